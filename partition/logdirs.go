package partition

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/config"
	"oncelog/logdir"
	"oncelog/protocol"
)

// LogDirs holds all replicas of a node, in one or more log directories.
//
// Directories fail independently. One that cannot be opened is skipped, and one that fails later
// takes its replicas offline until the next start. The node must stop when no directory is left.
type LogDirs struct {
	serial mirrorSerial

	dirs      []*directory // in configured order; immutable
	opened    []*LogDir    // the directories that could be opened; immutable
	onFailure func(remaining [][16]byte)
	logger    *slog.Logger

	startup Startup // immutable after OpenLogDirs

	ready  chan struct{}  // closed when OpenLogDirs returns
	probes sync.WaitGroup // running probes

	// placementMu is read-locked to create or remove a replica. It is write-locked while a moving
	// replica is in neither directory. It is acquired before all other locks.
	placementMu sync.RWMutex

	mu      sync.Mutex // guards the fields below; acquired after all locks of a partition
	closing bool
	moving  map[*move]bool
}

type directory struct {
	path    string
	logDir  *LogDir // nil if opening failed; immutable after OpenLogDirs
	err     atomic.Pointer[error]
	probing bool // guarded by LogDirs.mu
}

func (dir *directory) fail(err error) { dir.err.Store(&err) }

// failure returns the reason why the directory is offline, or nil.
func (dir *directory) failure() error {
	if err := dir.err.Load(); err != nil {
		return *err
	}
	return nil
}

// Directory describes a log directory.
type Directory struct {
	Path string   // absolute
	ID   [16]byte // zero if the directory is offline
	Err  error    // why the directory is offline
}

// OpenLogDirs opens a node's log directories concurrently. It ignores Options.Dir, and applies
// Options.RaftDir to the first path only.
//
// A storage error takes a directory offline, provided that another one is usable. OpenLogDirs fails
// if a directory belongs to another node or cluster, is locked, or contains an unknown
// subdirectory.
func OpenLogDirs(o Options, paths []string, now time.Time) (*LogDirs, error) {
	d := &LogDirs{
		ready: make(chan struct{}), moving: map[*move]bool{}, onFailure: o.DirectoryFailed,
		logger: cmp.Or(o.Logger, slog.New(slog.DiscardHandler)),
	}
	for _, path := range paths {
		d.dirs = append(d.dirs, &directory{path: path})
	}
	if len(paths) > 1 || o.ClusterID != "" {
		failed, err := logdir.FormatEach(o.FS, paths, o.ClusterID, o.NodeID)
		if err != nil {
			return nil, err
		}
		for _, dir := range d.dirs {
			if err := failed[dir.path]; err != nil {
				dir.fail(err)
			}
		}
	}
	if err := d.failGivenUp(o); err != nil {
		return nil, err
	}
	began := time.Now()
	o.loading = &loadProgress{progress: o.Progress}
	var opening sync.WaitGroup
	for i, dir := range d.dirs {
		if dir.failure() == nil {
			opening.Go(func() { d.openOne(dir, o, i == 0, now) })
		}
	}
	opening.Wait()
	d.startup = o.loading.summary
	d.startup.Took = time.Since(began)
	if err := d.collectOpened(); err != nil {
		close(d.ready)
		d.stopProbes()
		for _, s := range d.opened {
			s.Abandon()
		}
		return nil, err
	}
	close(d.ready)
	return d, nil
}

func (d *LogDirs) openOne(dir *directory, o Options, first bool, now time.Time) {
	o.Dir = dir.path
	o.dirs = len(d.dirs)
	if !first {
		o.RaftDir = ""
	}
	o.onStorageError = func() { d.startProbe(dir) }
	if len(d.dirs) > 1 && o.Registerer != nil {
		o.Registerer = prometheus.WrapRegistererWith(prometheus.Labels{"log_dir": dir.path},
			o.Registerer)
	}
	opened, err := OpenLogDir(o, now)
	if err != nil {
		dir.fail(err)
		return
	}
	dir.logDir = opened
}

// collectOpened fills d.opened and returns the errors that must abort the start.
func (d *LogDirs) collectOpened() error {
	var failed, fatal []error
	ids := map[protocol.UUID]string{}
	for _, dir := range d.dirs {
		switch {
		case dir.logDir != nil:
			d.opened = append(d.opened, dir.logDir)
			if other, taken := ids[dir.logDir.lock.DirectoryID]; taken {
				fatal = append(fatal, fmt.Errorf("%s and %s have the same directory.id: %w",
					other, dir.path, logdir.ErrProperties))
			}
			ids[dir.logDir.lock.DirectoryID] = dir.path
		case len(d.dirs) > 1 && logdir.IsStorageError(dir.failure()):
			failed = append(failed, dir.failure())
			d.logger.Error("log directory is offline", "dir", dir.path, "err", dir.failure())
		default:
			fatal = append(fatal, dir.failure())
		}
	}
	if len(d.opened) == 0 {
		fatal = append(fatal, failed...)
	}
	return errors.Join(fatal...)
}

// startProbe probes a directory in the background after a storage error in it.
func (d *LogDirs) startProbe(dir *directory) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.closing && !dir.probing && dir.failure() == nil {
		dir.probing = true
		d.probes.Go(func() { d.probe(dir) })
	}
}

// probe checks whether the whole directory has failed, and if so takes it offline.
func (d *LogDirs) probe(dir *directory) {
	<-d.ready
	defer func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		dir.probing = false
	}()
	if dir.logDir == nil {
		return
	}
	err := logdir.Probe(dir.logDir.env.fsys, dir.path)
	if err != nil && !isNoSpace(err) {
		d.takeOffline(dir, err)
	}
}

func (d *LogDirs) takeOffline(dir *directory, err error) {
	d.logger.Error("log directory has failed", "dir", dir.path, "err", err)
	dir.fail(err)
	for p := range dir.logDir.All() {
		_ = p.fail(fmt.Errorf("log directory %s: %w", dir.path, err))
	}
	if d.onFailure != nil {
		d.onFailure(d.IDs())
	}
}

func (d *LogDirs) stopProbes() {
	d.mu.Lock()
	d.closing = true
	d.mu.Unlock()
	d.probes.Wait()
}

// usable iterates over the directories that are online.
func (d *LogDirs) usable() iter.Seq[*LogDir] {
	return func(yield func(*LogDir) bool) {
		for _, dir := range d.dirs {
			if dir.logDir != nil && dir.failure() == nil && !yield(dir.logDir) {
				return
			}
		}
	}
}

// ClusterID returns the cluster ID that the directories share.
func (d *LogDirs) ClusterID() string { return d.opened[0].ClusterID() }

// IDs returns the IDs of the online directories, in configured order.
func (d *LogDirs) IDs() [][16]byte {
	var ids [][16]byte
	for s := range d.usable() {
		ids = append(ids, s.DirectoryID())
	}
	return ids
}

// Cordoned returns the IDs of the online directories that cordoned.log.dirs includes.
func (d *LogDirs) Cordoned() (ids [][16]byte) {
	for s := range d.usable() {
		if s.brokerConfig().Cordons(s.dir) {
			ids = append(ids, s.DirectoryID())
		}
	}
	return ids
}

// Directories returns all directories, in configured order.
func (d *LogDirs) Directories() []Directory {
	var all []Directory
	for _, dir := range d.dirs {
		path := dir.path
		if abs, err := filepath.Abs(path); err == nil {
			path = abs
		}
		row := Directory{Path: path, Err: dir.failure()}
		if dir.logDir != nil && row.Err == nil {
			row.ID = dir.logDir.DirectoryID()
		}
		all = append(all, row)
	}
	return all
}

// DirectoryOf returns the ID of the directory that holds a replica.
func (d *LogDirs) DirectoryOf(p *Partition) [16]byte {
	if s := d.logDirOf(p); s != nil {
		return s.DirectoryID()
	}
	return [16]byte{}
}

func (d *LogDirs) logDirOf(p *Partition) *LogDir {
	for _, s := range d.opened {
		if s.env == p.env {
			return s
		}
	}
	return nil
}

// Get returns a replica by topic name, or nil.
func (d *LogDirs) Get(topic string, index int32) *Partition {
	for _, s := range d.opened {
		if p := s.Get(topic, index); p != nil {
			return p
		}
	}
	return nil
}

// GetByID returns a replica by topic ID, or nil.
func (d *LogDirs) GetByID(id [16]byte, index int32) *Partition {
	for _, s := range d.opened {
		if p := s.GetByID(id, index); p != nil {
			return p
		}
	}
	return nil
}

// All iterates over all replicas, in no particular order.
func (d *LogDirs) All() iter.Seq[*Partition] {
	return func(yield func(*Partition) bool) {
		for _, s := range d.opened {
			for p := range s.All() {
				if !yield(p) {
					return
				}
			}
		}
	}
}

// Create is like [LogDir.Create], but returns an existing replica from any directory. A zero dir
// selects the directory with the fewest replicas. An unknown or offline one results in
// KAFKA_STORAGE_ERROR.
func (d *LogDirs) Create(
	dir [16]byte, topic string, id [16]byte, index int32, cfg *config.Topic, now time.Time,
) (*Partition, error) {
	d.placementMu.RLock()
	defer d.placementMu.RUnlock()
	if p := d.Get(topic, index); p != nil && p.id == id {
		return d.logDirOf(p).Create(topic, id, index, cfg, now)
	}
	s, err := d.selectLogDir(dir)
	if err != nil {
		return nil, err
	}
	for _, other := range d.opened {
		if other != s {
			if err := other.Stray(topic, index); err != nil {
				return nil, err
			}
		}
	}
	return s.Create(topic, id, index, cfg, now)
}

func (d *LogDirs) selectLogDir(dir [16]byte) (*LogDir, error) {
	var fewest *LogDir
	for s := range d.usable() {
		if s.DirectoryID() == dir {
			return s, nil
		}
		if fewest == nil || s.replicaCount() < fewest.replicaCount() {
			fewest = s
		}
	}
	if dir != [16]byte{} || fewest == nil {
		return nil, fmt.Errorf("log directory %s: %w", protocol.UUID(dir), kerr.KafkaStorageError)
	}
	return fewest, nil
}

// Delete deletes a replica; see [LogDir.Delete].
func (d *LogDirs) Delete(topic string, index int32) error {
	d.placementMu.RLock()
	defer d.placementMu.RUnlock()
	var errs []error
	for _, s := range d.opened {
		errs = append(errs, s.Delete(topic, index))
	}
	return errors.Join(errs...)
}

// Stray retires a replica that is not in the cluster metadata; see [LogDir.Stray].
func (d *LogDirs) Stray(p *Partition) error {
	d.placementMu.RLock()
	defer d.placementMu.RUnlock()
	if s := d.logDirOf(p); s != nil {
		return s.Stray(p.key.Topic, p.key.Index)
	}
	return nil
}

// SetConfig changes the settings of a topic's partitions.
func (d *LogDirs) SetConfig(topic string, cfg *config.Topic) {
	for _, s := range d.opened {
		s.SetConfig(topic, cfg)
	}
}

// SetBrokerConfig changes the node's settings.
func (d *LogDirs) SetBrokerConfig(cfg *config.Broker) {
	for _, s := range d.opened {
		s.SetBrokerConfig(cfg)
	}
}

// Close closes the online directories, as [LogDir.Close] does, and abandons the failed ones.
func (d *LogDirs) Close() error {
	d.stopProbes()
	for _, dir := range d.dirs {
		if dir.logDir != nil && dir.failure() != nil {
			dir.logDir.Abandon()
		}
	}
	var errs []error
	var closing sync.WaitGroup
	var mu sync.Mutex
	for s := range d.usable() {
		closing.Go(func() {
			err := s.Close()
			mu.Lock()
			defer mu.Unlock()
			errs = append(errs, err)
		})
	}
	closing.Wait()
	return errors.Join(errs...)
}
