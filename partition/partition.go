package partition

import (
	"fmt"
	"log/slog"
	"math"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/config"
	"oncelog/controlmarkers"
	"oncelog/idempotence"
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
	env   *env
	topic string
	index int32
	id    protocol.UUID
	dir   string

	log *log.Log // nil if opening failed; the partition is then offline
	// retryLoad is set if loading failed on a full disk, so that Create retries it. It is immutable
	// once the partition is registered.
	retryLoad bool
	// damaged is set if loading failed because records are corrupt or missing. It is immutable too.
	damaged         bool
	txns            *txnIndex
	cfg             atomic.Pointer[config.Topic]
	snapshots       snapshotStore
	epochs          epochCache
	horizon         horizon.Horizon
	producersLoaded atomic.Bool // mu.producers is not nil

	syncState syncState
	syncMu    sync.Mutex // serializes syncs; acquired before mu
	mu        struct {
		sync.Mutex
		producers *idempotence.Table // loaded on first use
		// unstableFloor is the base offset of the batch that contains the log start offset. As in
		// Kafka, it replaces the first offset of an open transaction that started below the log
		// start offset.
		unstableFloor  int64
		dir            dirState
		future         futureWarning
		flushMark      int64 // log end offset when flush.messages was last reached
		noSpaceLogged  bool  // the last write hit a full disk, which has been logged
		flushScheduled bool  // a flush.ms sync is scheduled
		active         bool  // there was an append since the last quiesce
		// replayBytes is the number of bytes appended since the recovery point last advanced.
		replayBytes int64
		following   followerState
	}
	view            view
	cleaning        cleanerState
	repairScheduled atomic.Bool
	unreadable      atomic.Bool // see Unreadable
}

// Topic returns the topic's name.
func (p *Partition) Topic() string { return p.topic }

// TopicID returns the topic's ID.
func (p *Partition) TopicID() [16]byte { return p.id }

// Index returns the partition's index within its topic.
func (p *Partition) Index() int32 { return p.index }

// Size returns the total size of the segments in bytes.
func (p *Partition) Size() int64 {
	if p.log == nil {
		return 0
	}
	return p.log.Size()
}

func (p *Partition) key() logdir.Key { return logdir.Key{Topic: p.topic, Index: p.index} }

func (p *Partition) logger() *slog.Logger { return p.env.loggerFor(p.key()) }

func (p *Partition) files() partitionFiles { return partitionFiles{p.env, p.key(), p.log} }

// setLog attaches the log while the partition is being created or opened.
func (p *Partition) setLog(l *log.Log) {
	p.log = l
	p.snapshots.partitionFiles = p.files()
}

// Err returns an error if the replica is offline, deleted or closed.
func (p *Partition) Err() error {
	p.view.Lock()
	defer p.view.Unlock()
	return p.view.err
}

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
	return p.Leader().Assign(Assignment{epoch, -1, replicas, isr}, time.Now())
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
func (p *Partition) publishLocked() {
	p.view.Lock()
	defer p.view.Unlock()
	o, cfg := &p.view.offsets, p.cfg.Load()
	before := *o
	o.Start, o.End = p.log.Start(), p.log.End()
	o.HW = min(max(o.HW, o.Start, p.mu.following.highWatermark), o.End)
	if p.view.leading {
		replicated := p.view.replicas.replicated(cfg.MinInsyncReplicas)
		o.HW = max(o.HW, min(replicated, committable(p.log, cfg)))
	}
	o.LSO = min(o.LSO, o.HW)
	if p.mu.producers != nil {
		first := p.mu.producers.FirstUnstable(o.HW)
		if first >= 0 && first < o.Start {
			first = p.mu.unstableFloor
		}
		o.LSO = controlmarkers.LastStable(first, o.HW)
	}
	if o.LSO >= p.cleaning.enqueueAt {
		p.cleaning.enqueueAt = math.MaxInt64
		p.env.cleaner.enqueue(p)
	}
	durable := p.log.Durable()
	synced := durable != p.view.durable
	p.view.durable = durable
	if *o != before {
		p.view.replicas.notify(o.End != before.End)
		if before.End = o.End; *o == before {
			p.view.wakeLogEndLocked()
		} else {
			p.view.wakeLocked(o.HW != before.HW)
		}
	}
	if synced || o.HW != before.HW {
		p.view.releaseLocked()
	}
}

// fail takes the partition offline permanently and logs the first cause. It returns the error that
// all further calls return.
func (p *Partition) fail(cause error, attrs ...any) error {
	err := fmt.Errorf("%s is offline: %w: %w", p.key(), kerr.KafkaStorageError, cause)
	if p.view.close(err) {
		p.logger().With("err", cause).Error("partition is offline", attrs...)
		p.env.reportError(cause)
		// Create returns the outcome of a retried load. A report would make its caller spin.
		if p.env.onReplicaFailure != nil && !p.retryLoad {
			p.env.onReplicaFailure(p.topic, p.index)
		}
	}
	return p.Err()
}

// storageErrorLocked handles a failed write. A full disk fails only this write. Any other error
// takes the partition offline.
func (p *Partition) storageErrorLocked(err error) error {
	if !isNoSpace(err) || p.log.Failed() != nil {
		return p.fail(err)
	}
	if !p.mu.noSpaceLogged {
		p.mu.noSpaceLogged = true
		p.logger().Error("no space left, rejecting appends", "err", err)
	}
	return fmt.Errorf("%w: %w", kerr.KafkaStorageError, err)
}

// failOnPanic recovers from a panic and takes the partition offline. Defer it before deferring any
// unlock, so that it runs without locks.
func (p *Partition) failOnPanic(err *error) {
	if v := recover(); v != nil {
		*err = p.fail(fmt.Errorf("panic: %v", v), "stack", string(debug.Stack()))
	}
}

// setConfig changes the topic's settings.
func (p *Partition) setConfig(cfg *config.Topic) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.cfg.Store(cfg)
	if p.Err() != nil {
		return
	}
	p.log.SetSettings(segmentSettings(cfg))
	if cfg.CleanupCompact {
		p.env.cleaner.enqueue(p)
	}
	p.publishLocked()
	p.syncBacklogLocked()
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
