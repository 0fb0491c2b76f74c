package partition

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/config"
	"oncelog/internal/clock"
	"oncelog/internal/vfs"
	"oncelog/logdir"
	"oncelog/partition/internal/background"
	"oncelog/partition/internal/checkpoint"
	"oncelog/protocol"
)

const (
	// maxOpenFiles is the size of a log directory's file cache. It excludes files pinned by
	// fetches.
	maxOpenFiles = 1024
	// maxUnsyncedFiles is the number of additional files kept open for their unsynced writes.
	maxUnsyncedFiles = 1 << 16
)

// openFileLimits scales both limits to the process's file descriptor limit. The log directories
// share half of it. The other half is for connections and everything else.
func openFileLimits(limit, dirs int) (cached, unsynced int) {
	share := max(16, limit/2/max(1, dirs))
	cached = min(maxOpenFiles, share/2)
	return cached, min(maxUnsyncedFiles, share-cached)
}

// Options configures OpenLogDir and OpenLogDirs.
type Options struct {
	FS      vfs.FS
	Dir     string // the log directory; created if missing
	NodeID  int32
	RaftDir string // name of a subdirectory of Dir to ignore; "" for none
	// BrokerEpoch returns the epoch for the clean-shutdown marker. Unless it is positive, the
	// marker keeps the previous epoch. It may be nil.
	BrokerEpoch func() int64
	Config      *config.Broker
	// TopicConfig returns the settings to load a topic's partitions with. If it is nil, the
	// broker's defaults apply.
	TopicConfig func(topic string) *config.Topic
	// ClusterID is the expected cluster ID, or "" for that of the directories. OpenLogDirs only.
	ClusterID string
	// DirectoryFailed is called with the IDs of the remaining directories when one fails.
	// OpenLogDirs only.
	DirectoryFailed func(remaining [][16]byte)
	// ReplicaFailed, if not nil, is called when a replica gets a Fault. It must not block.
	ReplicaFailed func(topic string, index int32)
	Tier          TierReader            // nil: no topic has a tier
	Clock         *clock.Clock          // nil: real time
	Logger        *slog.Logger          // nil logs nothing
	Registerer    prometheus.Registerer // nil for no metrics
	// Progress, if not nil, is called while partitions are loaded, one call at a time. The unit is
	// an estimate of work, so only the ratio has a meaning. total grows until every log directory
	// has been listed.
	Progress func(done, total int64)
	// ObserveSync, if not nil, is called with the duration of each fsync of a partition's file.
	ObserveSync func(time.Duration)
	// ObserveFlush, if not nil, is called with the duration of each sync that flush.messages=1
	// makes acknowledgements wait for.
	ObserveFlush func(time.Duration)

	dirs           int           // number of log directories; 0 outside OpenLogDirs
	loading        *loadProgress // shared by all directories; nil outside OpenLogDirs
	onStorageError func()        // may be nil
}

// LogDir holds the replicas in one log directory. Its scheduler runs checkpoints, retention,
// producer expiry and delayed file removal.
type LogDir struct {
	env           *env
	dir           string
	lock          *logdir.Lock
	brokerEpoch   func() int64
	registerer    prometheus.Registerer
	collector     prometheus.Collector
	previousEpoch int64                            // see PreviousBrokerEpoch
	integrity     atomic.Pointer[logdir.Integrity] // as found by the start
	leftovers     leftovers
	copies        rescued
	kept          keptReplicas
	// marked is what the boot marker holds, or nil until the marker has been written.
	marked    atomic.Pointer[logdir.Integrity]
	lossOnce  sync.Once                        // see markLost
	clean     bool                             // the last shutdown was clean
	manifests map[logdir.Key]*shutdownManifest // only while loading; nil if unavailable

	changeMu sync.Mutex // serializes creation and deletion; acquired before mu
	mu       struct {
		sync.RWMutex
		config *config.Broker
		names  map[logdir.Key]*Partition
		ids    map[idKey]*Partition
		topics map[string][]*Partition // unordered
	}
	checkpoints struct {
		sync.Mutex
		initial checkpointOffsets // read at the start; used for partitions that failed to load
		written map[string][]byte // last written content, by file name
	}
	// recoveryWriter covers both the recovery points and the log start offsets.
	recoveryWriter, watermarkWriter, cleanerWriter checkpoint.Writer
	cleanerFileWritten                             bool // guarded by cleanerWriter

	idleCloser background.Pool // closes idle files
	stop       context.CancelFunc
	stopped    sync.WaitGroup
}

type idKey struct {
	id    protocol.UUID
	index int32
}

// ClusterID returns the directory's cluster ID.
func (s *LogDir) ClusterID() string { return s.lock.ClusterID }

// DirectoryID returns the directory's ID.
func (s *LogDir) DirectoryID() [16]byte { return s.lock.DirectoryID }

// PreviousBrokerEpoch returns the broker epoch at the last shutdown, or -1 if that was not clean.
func (s *LogDir) PreviousBrokerEpoch() int64 { return s.previousEpoch }

// Get returns a replica by topic name, or nil.
func (s *LogDir) Get(topic string, index int32) *Partition {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.mu.names[logdir.Key{Topic: topic, Index: index}]
}

// GetByID returns a replica by topic ID, or nil.
func (s *LogDir) GetByID(id [16]byte, index int32) *Partition {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.mu.ids[idKey{id, index}]
}

// All iterates over the replicas that exist at the time of the call, in no particular order.
func (s *LogDir) All() iter.Seq[*Partition] {
	s.mu.RLock()
	all := slices.Collect(maps.Values(s.mu.names))
	s.mu.RUnlock()
	return slices.Values(all)
}

func (s *LogDir) brokerConfig() *config.Broker {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.mu.config
}

func (s *LogDir) register(p *Partition) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.names[p.key] = p
	s.mu.ids[idKey{p.id, p.key.Index}] = p
	s.mu.topics[p.key.Topic] = append(s.mu.topics[p.key.Topic], p)
}

func (s *LogDir) unregister(p *Partition) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.mu.names, p.key)
	delete(s.mu.ids, idKey{p.id, p.key.Index})
	siblings := s.mu.topics[p.key.Topic]
	i := slices.Index(siblings, p)
	last := len(siblings) - 1
	if i < 0 {
		return
	}
	siblings[i] = siblings[last]
	siblings[last] = nil
	s.mu.topics[p.key.Topic] = siblings[:last]
	if last == 0 {
		delete(s.mu.topics, p.key.Topic)
	}
}

// SetConfig changes the settings of a topic's partitions.
func (s *LogDir) SetConfig(topic string, cfg *config.Topic) {
	s.mu.RLock()
	partitions := slices.Clone(s.mu.topics[topic])
	s.mu.RUnlock()
	for _, p := range partitions {
		p.setConfig(cfg)
	}
}

// SetBrokerConfig changes the node's settings. The caller updates dependent topic settings with
// SetConfig.
func (s *LogDir) SetBrokerConfig(cfg *config.Broker) {
	s.mu.Lock()
	s.mu.config = cfg
	s.mu.Unlock()
	s.env.flusher.limit.Store(cfg.Int("log.recovery.max.bytes"))
	s.env.skipVerification.Store(!cfg.Bool("transaction.partition.verification.enable"))
	s.env.maxProducerIDs.Store(cfg.Int(maxProducerIDs))
	s.env.maxDecompressedBytes.Store(cfg.Int(maxDecompressedBytes))
	s.env.cleaner.configure(cfg)
}

// Delete deletes a replica. It renames the directory immediately and removes it after
// file.delete.delay.ms.
func (s *LogDir) Delete(topic string, index int32) error {
	s.changeMu.Lock()
	defer s.changeMu.Unlock()
	p := s.Get(topic, index)
	if p == nil || !p.mirror.copies.Load() {
		s.removeCopiesOf(topic, index)
	}
	if p == nil {
		return nil
	}
	p.mirror.aside.Store(p.setsAside())
	return s.retire(p, logdir.DeleteSuffix)
}

// Stray retires a replica that is not in the cluster metadata. It renames the directory and keeps
// the data.
func (s *LogDir) Stray(topic string, index int32) error {
	s.changeMu.Lock()
	defer s.changeMu.Unlock()
	if p := s.Get(topic, index); p != nil {
		return s.retire(p, logdir.StraySuffix)
	}
	return nil
}

// retire closes a replica and renames its directory to end in suffix.
func (s *LogDir) retire(p *Partition, suffix string) error {
	s.copies.holding.Add(1)
	defer s.copies.holding.Add(-1)
	s.unregister(p)
	s.markCheckpointsStale(p.key)
	p.syncMu.Lock() // a running sync could write into a successor's directory
	p.mu.Lock()
	renamed := filepath.Join(s.dir, p.suffixedName(suffix))
	if suffix == logdir.DeleteSuffix && p.hasTiered() {
		renamed = filepath.Join(s.dir, heldName(p, heldMark, suffix))
	} else if p.mirror.aside.Load() {
		renamed = filepath.Join(s.dir, asideName(p))
	}
	p.view.close(fmt.Errorf("%s was removed: %w", p.key, kerr.UnknownTopicOrPartition))
	if p.log != nil {
		p.log.Abandon()
	}
	p.mu.Unlock()
	if p.Mirror().HasReplacement() && p.setAsideReplacements() != nil &&
		suffix == logdir.DeleteSuffix {
		renamed = filepath.Join(s.dir, asideName(p)) // The files stay with the whole directory.
	}
	p.syncMu.Unlock()
	if err := s.env.fsys.Rename(p.dir, renamed); err != nil && !isNotExist(err) {
		return fmt.Errorf("%w: %w", kerr.KafkaStorageError, err)
	}
	level := slog.LevelInfo
	if suffix == logdir.DeleteSuffix {
		level = slog.LevelDebug
	}
	s.env.logger.Log(context.Background(), level, "renamed the directory of a removed partition",
		"topic", p.key.Topic, "partition", p.key.Index, "dir", filepath.Base(renamed))
	s.env.scheduleCheckpoints()
	if _, compacted := p.cleaning.checkpoint(); compacted {
		s.env.cleanerCheckpoint.Trigger(s.env.scheduler)
	}
	if suffix == logdir.DeleteSuffix {
		s.removeLater(renamed, p.cfg.Load().FileDeleteDelayMs)
	}
	return nil
}

// Close stops background work, saves the producer state and syncs everything. It writes the
// clean-shutdown marker if every partition closed cleanly.
func (s *LogDir) Close() error {
	s.stopBackground()
	var unclean atomic.Bool
	var failed atomic.Pointer[error]
	background.ForEach(s.All(), max(s.workers(), maxConcurrentSyncs), func(p *Partition) {
		clean, err := p.close()
		if err != nil {
			failed.CompareAndSwap(nil, &err)
			p.logger().Error("cannot close partition cleanly", "err", err)
		}
		if !clean {
			unclean.Store(true)
		}
	})
	err := s.checkpointAll()
	if err == nil && !unclean.Load() {
		err = errors.Join(s.writeManifest(), s.markClean())
	}
	s.closeFiles()
	if first := failed.Load(); first != nil {
		err = errors.Join(*first, err)
	}
	return errors.Join(err, s.lock.Release())
}

// Abandon stops background work and leaves the directory as a crash would.
func (s *LogDir) Abandon() {
	s.stopBackground()
	for p := range s.All() {
		p.mu.Lock()
		p.view.close(errClosed)
		if p.log != nil {
			p.log.Abandon()
		}
		p.mu.Unlock()
	}
	s.closeFiles()
	_ = s.lock.Release()
}

func (s *LogDir) closeFiles() {
	s.env.fileCache.Close()
	s.idleCloser.Close() // The closer has nothing left to sync.
}

// errClosed is returned by the partitions of a closed LogDir.
var errClosed = fmt.Errorf("the node is stopping: %w", kerr.NotLeaderForPartition)

func (s *LogDir) stopBackground() {
	s.env.cleaner.close()
	s.stop()
	s.stopped.Wait()
	s.env.flusher.close()
	s.env.createPool.Close()
	s.env.writeBehindPool.Close()
	s.env.writeAllPool.Close()
	s.env.syncPool.Close()
	if s.collector != nil {
		s.registerer.Unregister(s.collector)
	}
}

func (s *LogDir) replicaCount() int {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return len(s.mu.names)
}

// markClean writes the clean-shutdown marker. A node that has not registered keeps its previous
// epoch, because the controller has not been notified of an earlier loss.
func (s *LogDir) markClean() error {
	epoch := s.integrity.Load().Epoch
	if s.brokerEpoch != nil && s.brokerEpoch() > 0 {
		epoch = s.brokerEpoch()
	}
	if marked := s.marked.Load(); marked != nil {
		return logdir.WriteMemberShutdown(s.env.fsys, s.dir, epoch, *marked)
	}
	return logdir.WriteShutdownMarker(s.env.fsys, s.dir, epoch)
}
