package partition

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"oncelog/config"
	"oncelog/internal/vfs"
	"oncelog/log"
	"oncelog/logdir"
	"oncelog/partition/internal/background"
	"oncelog/protocol"
)

// OpenLogDir locks a log directory and loads its partitions. If it finds an unknown subdirectory,
// it fails before it changes any data. A partition that cannot be loaded is offline and does not
// affect the others.
//
// Background goroutines run until Close or Abandon.
func OpenLogDir(o Options, now time.Time) (*LogDir, error) {
	lock, err := logdir.Acquire(o.FS, o.Dir, o.NodeID)
	if err != nil {
		return nil, err
	}
	s := newLogDir(o, lock, now)
	if err := s.load(o, now); err != nil {
		return nil, errors.Join(err, lock.Release())
	}
	if s.registerer != nil {
		s.collector = collector{s}
		if err := s.registerer.Register(s.collector); err != nil {
			return nil, errors.Join(err, lock.Release())
		}
	}
	s.env.cleaner = newCleaner(s.env, s.brokerConfig, s.checkpointCleaned)
	ctx, stop := context.WithCancel(context.Background())
	s.stop = stop
	s.stopped.Go(func() { s.env.scheduler.Run(ctx) })
	if !s.clean {
		s.env.flusher.trigger() // so that another crash does not repeat this recovery
	}
	s.startHousekeeping()
	s.startCleaning()
	return s, nil
}

func newLogDir(o Options, lock *logdir.Lock, now time.Time) *LogDir {
	cached, unsynced := openFileLimits(vfs.OpenFilesMax(), o.dirs)
	s := &LogDir{
		env: &env{
			fsys:             o.FS,
			logger:           o.Logger,
			nodeID:           lock.NodeID,
			clock:            o.Clock,
			openedAt:         now,
			observeFlush:     o.ObserveFlush,
			onStorageError:   o.onStorageError,
			onReplicaFailure: o.ReplicaFailed,
			tier:             o.Tier,
			fileCache:        log.NewFileCache(o.FS, cached),
			scheduler:        background.NewScheduler(),
			createPool:       background.Pool{Limit: runtime.GOMAXPROCS(0)},
			syncPool:         background.Pool{Limit: maxConcurrentSyncs},
			writeBehindPool:  background.Pool{Limit: maxWriteBehinds},
			writeAllPool:     background.Pool{Limit: 1},
			dirSync:          dirSync{fsys: o.FS, dir: o.Dir},
			flusher:          newRecoveryPointFlusher(),
		},
		dir:           o.Dir,
		lock:          lock,
		registerer:    o.Registerer,
		brokerEpoch:   o.BrokerEpoch,
		previousEpoch: -1,
		idleCloser:    background.Pool{Limit: 1},
	}
	s.env.dir = s
	s.env.fileCache.KeepUnsynced(unsynced)
	s.env.fileCache.ObserveSyncs(o.ObserveSync)
	if o.Logger == nil {
		s.env.logger = slog.New(slog.DiscardHandler)
	}
	s.env.recoveryCheckpoint.Delay = func() time.Duration {
		b := s.brokerConfig()
		return millis(min(b.Int("log.flush.offset.checkpoint.interval.ms"),
			b.Int("log.flush.start.offset.checkpoint.interval.ms")))
	}
	s.env.recoveryCheckpoint.Do = s.checkpointTask(s.checkpointRecoveryPoints)
	s.env.flusher.round = s.advanceRecoveryPoints
	s.env.cleanerCheckpoint.Delay = func() time.Duration { return cleanerCheckpointDelay }
	s.env.cleanerCheckpoint.Do = s.checkpointTask(s.checkpointCleaned)
	s.env.watermarkCheckpoint.Delay = func() time.Duration {
		return millis(s.brokerConfig().Int("replica.high.watermark.checkpoint.interval.ms"))
	}
	s.env.watermarkCheckpoint.Do = s.checkpointTask(s.checkpointHighWatermarks)
	s.mu.names = map[logdir.Key]*Partition{}
	s.mu.ids = map[idKey]*Partition{}
	s.mu.topics = map[string][]*Partition{}
	s.checkpoints.written = map[string][]byte{}
	s.SetBrokerConfig(o.Config)
	return s
}

// loadEntry is a partition directory to load.
type loadEntry struct {
	logdir.Key
	task *loadTask
	kept *keptState // set for a replica of an undeleted topic
}

// load reads the checkpoints and loads all partitions.
func (s *LogDir) load(o Options, now time.Time) error {
	entries, leftovers, err := s.scan(o.RaftDir)
	if err != nil {
		return err
	}
	leftovers = s.resumeAside(leftovers)
	takeShutdown := logdir.TakeShutdownMarker
	if s.brokerConfig().Clustered() {
		takeShutdown = logdir.TakeMemberShutdown
	}
	s.previousEpoch, s.clean, err = takeShutdown(s.env.fsys, s.dir)
	if err != nil {
		return err
	}
	s.integrity.Store(new(logdir.ReadIntegrity(s.env.fsys, s.dir, s.clean, s.previousEpoch)))
	s.manifests = s.readManifests()
	initial := s.readCheckpoints()
	s.checkpoints.initial = initial
	topicConfig := o.TopicConfig
	if topicConfig == nil {
		defaults := o.Config.Topic(nil)
		topicConfig = func(string) *config.Topic { return defaults }
	}
	loading := cmp.Or(o.loading, &loadProgress{progress: o.Progress})
	for i, e := range entries {
		work := int64(openCost)
		if !s.clean && o.Progress != nil {
			work += s.bytesToRecover(e.Key, initial.recovery[e.Key])
		}
		entries[i].task = loading.addTask(work)
	}
	background.ForEach(slices.Values(entries), s.workers(), func(e loadEntry) {
		if !s.noteKept(filepath.Join(s.dir, e.String())) {
			s.loadPartition(e, topicConfig(e.Topic), initial, now)
		}
		e.task.advance(e.task.remaining)
	})
	loading.count(s)
	s.markRemoved(initial)
	s.checkLosses(initial, leftovers)
	s.manifests = nil // free the memory
	if err := s.loadKept(); err != nil {
		return err
	}
	for _, dir := range leftovers {
		s.removeLater(filepath.Join(s.dir, dir), o.Config.Int("log.segment.delete.delay.ms"))
	}
	return nil
}

func (s *LogDir) workers() int {
	return int(max(1, s.brokerConfig().Int("num.recovery.threads.per.data.dir")))
}

// scan lists the partition directories to load and the -delete directories to remove. An unknown
// subdirectory is an error, because its content would not survive a migration to Kafka and back.
func (s *LogDir) scan(raftDir string) (entries []loadEntry, leftovers []string, err error) {
	list, err := s.env.fsys.ReadDir(s.dir)
	if err != nil {
		return nil, nil, err
	}
	var unused []string
	for _, d := range list {
		name := d.Name()
		if d.IsDir() {
			s.noteCopies(name)
			if err := s.noteHeld(name); err != nil {
				return nil, nil, err
			}
		}
		if !d.IsDir() || logdir.IsHiddenDir(s.env.fsys, s.dir, name) {
			continue
		}
		if name == raftDir || logdir.IsOtherDir(name) {
			continue
		}
		topic, index, suffix, ok := logdir.ParseDirName(name)
		if !ok {
			return nil, nil, fmt.Errorf(
				"%s contains the directory %q, which is not a partition: move it away", s.dir, name)
		}
		switch suffix {
		case logdir.DeleteSuffix:
			leftovers = append(leftovers, name)
		case logdir.StraySuffix, logdir.FutureSuffix:
			if !isHeld(name) {
				unused = append(unused, name)
			}
		default:
			entries = append(entries, loadEntry{Key: logdir.Key{Topic: topic, Index: index}})
		}
	}
	if len(unused) > 0 {
		s.env.logger.Warn("unused -stray or -future directories take up space: remove them, or "+
			"import a stray one",
			"dir", s.dir, "count", len(unused), "first", unused[0])
	}
	return entries, leftovers, nil
}

// loadPartition loads and registers one partition. If loading fails, the partition is offline.
func (s *LogDir) loadPartition(
	e loadEntry, cfg *config.Topic, initial checkpointOffsets, now time.Time,
) {
	dir := filepath.Join(s.dir, e.String())
	id, err := logdir.ReadTopicID(s.env.fsys, dir)
	if isNotExist(err) || errors.Is(err, logdir.ErrMetadata) {
		if !s.removeIfEmpty(e.Key, dir, err) {
			s.quarantineUnidentified(e.Key, cfg, err)
		}
		return
	}
	p := s.newPartition(e.Key, id, cfg)
	cleaned, compacted := initial.cleaner[e.Key]
	p.cleaning.setCheckpoint(cleaned, compacted)
	if err == nil {
		p.damaged, err = checkDamage(p.env.fsys, p.dir)
	}
	clean := s.clean
	manifest := s.manifestOf(e.Key)
	if e.kept != nil {
		clean = true
		manifest = e.kept.manifest()
	}
	if err == nil {
		err = p.openWithManifest(log.Recovery{
			Clean: clean, RecoveryPoint: initial.recovery[e.Key], LogStart: initial.start[e.Key],
			AllowGaps: cfg.CleanupCompact || compacted, BeforeCut: s.markLost,
		}, manifest, initial.highWatermark[e.Key], initial.aborts[e.Key], e.task, now)
	}
	if err != nil {
		p.retryLoad = isNoSpace(err)
		p.damaged = p.damaged || errors.Is(err, log.ErrCorrupt)
		_ = p.fail(fmt.Errorf("load: %w", err))
	}
	if p.damaged {
		s.markLost()
	}
	s.register(p)
}

// reload retries loading a partition that failed to load on a full disk.
func (s *LogDir) reload(p *Partition, cfg *config.Topic, now time.Time) *Partition {
	s.unregister(p)
	s.loadPartition(loadEntry{Key: p.key}, cfg, s.checkpoints.initial, now)
	return s.Get(p.Topic(), p.Index())
}

// removeIfEmpty removes a partition directory without a topic ID if it has no records, and reports
// whether it had none. A power failure before the first append can leave such a directory.
func (s *LogDir) removeIfEmpty(k logdir.Key, dir string, cause error) bool {
	empty := true
	files, err := s.env.fsys.ReadDir(dir)
	for _, f := range files {
		if strings.HasSuffix(f.Name(), log.ExtLog) {
			st, statErr := f.Info()
			err = errors.Join(err, statErr)
			empty = empty && statErr == nil && st.Size() == 0
		}
	}
	if err != nil || !empty {
		return false
	}
	s.env.loggerFor(k).Debug("removing a partition without records and metadata", "err", cause)
	if err := s.env.fsys.RemoveAll(dir); err != nil {
		s.env.loggerFor(k).Error("cannot remove partition without metadata", "err", err)
	}
	return true
}

// quarantineUnidentified registers a partition without a readable topic ID, by name only. It stays
// offline until restoreMetadata or Stray is called.
func (s *LogDir) quarantineUnidentified(k logdir.Key, cfg *config.Topic, cause error) {
	p := s.newPartition(k, protocol.UUID{}, cfg)
	_ = p.fail(fmt.Errorf("load: %s: %w", filepath.Join(p.dir, logdir.MetadataFile), cause))
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.names[k] = p
}

// restoreMetadata writes the topic ID from the cluster metadata to a quarantined partition and
// loads it.
func (s *LogDir) restoreMetadata(
	p *Partition, id protocol.UUID, cfg *config.Topic, now time.Time,
) (*Partition, error) {
	if err := logdir.RestoreTopicID(s.env.fsys, p.dir, id); err != nil {
		return nil, err
	}
	p.logger().Warn("restored partition.metadata from the cluster metadata", "id", id)
	s.loadPartition(loadEntry{Key: p.key}, cfg, s.checkpoints.initial, now)
	return s.Get(p.Topic(), p.Index()), nil
}
