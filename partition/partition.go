package partition

import (
	"math"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"oncelog/config"
	"oncelog/log"
	"oncelog/logdir"
	"oncelog/partition/internal/horizon"
	"oncelog/protocol"
)

// Partition is one replica: its log, the state derived from the log, and its leadership.
//
// Every change to the log holds mu and publishes the new offsets to the view when it is complete.
// Readers do not hold mu. They read the log up to the offsets in the view.
type Partition struct {
	storage
	health
	view      view
	producers producerState
	epochs    epochCache
	horizon   horizon.Horizon
	syncs     syncScheduler
	cleaning  cleanerState
	mirror    mirrorState
	restoring atomic.Bool // see restore.go
	pin       pinState
	behind    writeBehind

	syncMu sync.Mutex // serializes syncs; acquired before mu
	mu     struct {
		sync.Mutex
		dir       dirState
		future    futureWarning
		following followerState
		active    bool // there was an append since the last quiesce
		// replayBytes is the number of bytes appended since the recovery point last advanced.
		replayBytes int64
	}
	repairScheduled atomic.Bool
	successor       atomic.Bool  // see SetSuccessor
	trimmedTo       atomic.Int64 // see logdir.TrimmedFile
	openedEmpty     atomic.Bool  // a crash may have reset the log; see restartIfBare
}

// newPartition returns a partition without a log.
func (s *LogDir) newPartition(k logdir.Key, id protocol.UUID, cfg *config.Topic) *Partition {
	p := new(Partition)
	f := &p.storage
	f.env = s.env
	f.key = k
	f.id = id
	f.dir = filepath.Join(s.dir, k.String())
	f.cfg.Store(cfg)
	p.health.storage = f
	p.health.view = &p.view
	p.producers.storage = f
	p.producers.snapshots.storage = f
	p.epochs.storage = f
	p.syncs.storage = f
	p.syncs.sync = p.sync
	p.epochs.set(nil)
	p.horizon.Init(s.env.fsys, p.dir)
	p.view.offsets.LeaderEpoch = -1
	p.cleaning.enqueueAt = math.MaxInt64
	return p
}

// Config returns the settings of the replica's topic.
func (p *Partition) Config() *config.Topic { return p.cfg.Load() }

// Offsets returns the current offsets. If the producer state fails to load, the partition goes
// offline and LSO does not advance.
func (p *Partition) Offsets() Offsets {
	_ = p.loadProducers()
	p.view.Lock()
	defer p.view.Unlock()
	return p.view.offsets
}

// Lead makes this node the leader at an epoch, with the given replicas and in-sync replicas. An
// older epoch is rejected. The current epoch updates the ISR.
func (p *Partition) Lead(epoch int32, replicas, isr []int32) (err error) {
	a := Assignment{LeaderEpoch: epoch, PartitionEpoch: -1, Replicas: replicas, ISR: isr}
	return p.Leader().Assign(a, time.Now())
}

// Resign ends leadership, unless the current leader epoch is newer than epoch. Until the next Lead,
// appends and leader-only reads fail with NOT_LEADER_OR_FOLLOWER.
func (p *Partition) Resign(epoch int32) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.view.resign(epoch)
}

// Follow ends leadership and adopts a leader epoch, which fences readers that know an older one. An
// older epoch is rejected. Once it returns, no client append is in progress, and later ones fail.
func (p *Partition) Follow(epoch int32) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.view.follow(epoch)
}

// publishLocked updates the view from the log and wakes its waiters. On a leader, it advances the
// high watermark as far as this replica and the followers allow.
func (p *Partition) publishLocked() { p.publishAppendLocked(false) }

// publishAppendLocked is like publishLocked, after an append with the given AppendRequest.Lazy.
func (p *Partition) publishAppendLocked(lazy bool) {
	p.view.Lock()
	defer p.view.Unlock()
	o := &p.view.offsets
	cfg := p.cfg.Load()
	before := *o
	o.Start = p.log.Start()
	o.End = p.log.End()
	o.HW = min(max(o.HW, o.Start, p.mu.following.highWatermark), o.End)
	if p.view.leading {
		replicated := p.view.replicas.replicated(cfg.MinInsyncReplicas)
		o.HW = max(o.HW, min(replicated, committable(p.log, cfg)))
	}
	o.LSO = p.producers.lastStable(o)
	if o.LSO >= p.cleaning.enqueueAt {
		p.cleaning.enqueueAt = math.MaxInt64
		p.env.cleaner.enqueue(p)
	}
	p.view.announceLocked(before, p.log.Durable(), lazy)
}

// setConfig changes the topic's settings.
func (p *Partition) setConfig(cfg *config.Topic) {
	p.mu.Lock()
	defer p.mu.Unlock()
	old := p.cfg.Swap(cfg)
	if p.Err() != nil {
		return
	}
	if old != nil && old.Tiered && !cfg.Tiered && p.declinedStartLocked() > p.log.Start() &&
		p.loadProducersLocked() == nil {
		_ = p.trimLocked(p.declinedStartLocked()) // trimLocked fails the replica if it must.
	}
	p.log.SetSettings(segmentSettings(cfg))
	if cfg.CleanupCompact {
		p.env.cleaner.enqueue(p)
	}
	p.publishLocked()
	p.syncs.requestForBacklog()
}

func (p *Partition) logOptions() log.Options {
	return log.Options{
		Files: p.env.fileCache, Settings: segmentSettings(p.cfg.Load()),
		OnFailure: func(err error) { _ = p.fail(err) },
		AllowsGaps: func() bool {
			_, compacted := p.cleaning.checkpoint()
			return compacted || p.cfg.Load().CleanupCompact
		},
	}
}

// segmentSettings converts a topic's settings to those of its log.
func segmentSettings(cfg *config.Topic) log.Settings {
	s := log.Settings{
		SegmentBytes:       cfg.SegmentBytes,
		SegmentMs:          cfg.SegmentMs,
		SegmentJitterMs:    cfg.SegmentJitterMs,
		IndexIntervalBytes: cfg.IndexIntervalBytes,
		SegmentIndexBytes:  cfg.SegmentIndexBytes,
	}
	if cfg.CleanupCompact && cfg.MaxCompactionLagMs > 0 && cfg.MaxCompactionLagMs < math.MaxInt64 {
		s.SegmentMs = min(s.SegmentMs, cfg.MaxCompactionLagMs)
	}
	return s
}
