package coordinator

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"runtime/debug"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/internal/clock"
	"oncelog/protocol"
)

// Options configures a Host. Topic and New are required.
type Options[M Machine] struct {
	Topic string // the internal topic, for logs and metrics
	// New creates the empty machine for a partition that this node leads at epoch.
	New func(partition, epoch int32) M
	// Effects handles the effects of committed operations. Calls for one shard are sequential and
	// in order. It may queue operations on the shard, but must not wait for them.
	Effects func(s *Shard[M], effects []any)
	// LoadFailed is the error that Get returns for a partition that failed to load. The default is
	// kerr.NotCoordinator.
	LoadFailed error
	// CommitTimeout, if positive, bounds how long a reply waits for the high watermark. Its caller
	// then receives COORDINATOR_NOT_AVAILABLE, although the operation may still commit.
	CommitTimeout time.Duration
	// Withdrawn, if not nil, reports that another node has taken over a partition that is still
	// loaded here. It must not block.
	Withdrawn func(topic string, partition int32) bool
	// Suspended, if not nil, reports that the cluster has no coordinators. It must not block.
	Suspended func() bool

	Clock      *clock.Clock   // nil: real time
	Codec      protocol.Codec // compression of appended batches
	Logger     *slog.Logger   // defaults to slog.Default()
	Registerer prometheus.Registerer
}

// Host holds a shard for each partition of an internal topic that this node leads.
type Host[M Machine] struct {
	// Immutable.
	options   Options[M]
	logger    *slog.Logger
	metrics   *metrics
	loadSlots chan struct{} // semaphore that limits concurrent loads
	loaders   sync.WaitGroup

	mu      sync.Mutex           // guards this group of fields
	hosted  map[int32]*hosted[M] // by partition
	changed chan struct{}        // closed and replaced when hosted or a load state changes
	retired []*Shard[M]          // stopped shards that may still be running an operation
	closed  bool
}

// hosted is one partition that this node leads.
type hosted[M Machine] struct {
	shard *Shard[M]
	state loadState // guarded by Host.mu
}

// healthy reports whether the partition is loading or serving. The caller must hold Host.mu.
func (e *hosted[M]) healthy() bool { return e.state != loadFailed && !e.shard.Ended() }

type loadState int8

const (
	loading loadState = iota
	loaded
	loadFailed
)

// NewHost returns a host without shards.
func NewHost[M Machine](o Options[M]) *Host[M] {
	if o.Logger == nil {
		o.Logger = slog.Default()
	}
	if o.LoadFailed == nil {
		o.LoadFailed = kerr.NotCoordinator
	}
	if o.Effects == nil {
		o.Effects = func(*Shard[M], []any) {}
	}
	h := &Host[M]{
		options:   o,
		logger:    o.Logger.With(slog.String("topic", o.Topic)),
		metrics:   newMetrics(o.Registerer, o.Topic),
		loadSlots: make(chan struct{}, runtime.GOMAXPROCS(0)),
		hosted:    make(map[int32]*hosted[M]),
		changed:   make(chan struct{}),
	}
	return h
}

// Load starts loading a partition that this node leads at epoch, and does not block. It replaces a
// shard of an older epoch, or a failed shard of the same epoch. If the partition has any other
// shard, Load does nothing.
func (h *Host[M]) Load(partition, epoch int32, log Log) {
	logger := h.logger.With(slog.Int("partition", int(partition)), slog.Int("epoch", int(epoch)))
	s := &Shard[M]{
		Partition: partition,
		Epoch:     epoch,
		log:       log,
		clock:     h.options.Clock,
		codec:     h.options.Codec,
		logger:    logger,
		effects:   h.options.Effects,
		timeout:   h.options.CommitTimeout,
		stopped:   make(chan struct{}),
	}
	s.idle.L = &s.mu
	h.mu.Lock()
	old := h.hosted[partition]
	keepOld := old != nil && (old.shard.Epoch > epoch || old.shard.Epoch == epoch && old.healthy())
	if h.closed || keepOld {
		h.mu.Unlock()
		return
	}
	entry := &hosted[M]{shard: s}
	h.hosted[partition] = entry
	h.changedLocked()
	h.loaders.Add(1)
	h.mu.Unlock()
	if old != nil {
		h.retire(old.shard)
	}
	go h.load(entry)
}

// load replays the log of a shard and starts serving it. It returns early if the shard is stopped.
func (h *Host[M]) load(entry *hosted[M]) {
	defer h.loaders.Done()
	s := entry.shard
	select {
	case h.loadSlots <- struct{}{}:
		defer func() { <-h.loadSlots }()
	case <-s.stopped:
		return
	}
	start := time.Now()
	err := h.replayLog(s)
	if s.Ended() {
		return
	}
	state := loaded
	if err != nil {
		state = loadFailed
		s.logger.Error("coordinator partition can't be loaded", slog.Any("error", err))
	}
	h.metrics.loadSeconds.Observe(time.Since(start).Seconds())
	if err == nil {
		s.mu.Lock()
		s.enqueueAndUnlock(task[M]{wake: wakeRecover}) // runs before any caller's operation
	}
	h.mu.Lock()
	entry.state = state
	h.changedLocked()
	h.mu.Unlock()
	if err == nil {
		s.run(unlimited)
	}
}

// replayLog builds the machine of s from its log.
func (h *Host[M]) replayLog(s *Shard[M]) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("panic: %v\n%s", p, debug.Stack())
		}
	}()
	s.machine = h.options.New(s.Partition, s.Epoch)
	for b, err := range s.log.Batches(0) {
		if err != nil {
			return err
		}
		if s.Ended() {
			return nil
		}
		if err := ReplayBatch(s.machine, b); err != nil {
			return err
		}
		s.end = b.Header().LastOffset() + 1
	}
	return nil
}

// Unload stops the shard of a partition unless its epoch is newer than epoch. Outstanding calls
// fail with NOT_COORDINATOR.
func (h *Host[M]) Unload(partition, epoch int32) {
	h.mu.Lock()
	entry := h.hosted[partition]
	if entry == nil || entry.shard.Epoch > epoch {
		h.mu.Unlock()
		return
	}
	delete(h.hosted, partition)
	h.changedLocked()
	h.mu.Unlock()
	h.retire(entry.shard)
}

// retire stops a shard and tracks it until it is idle, so that Close can wait for it.
func (h *Host[M]) retire(s *Shard[M]) {
	s.stop()
	h.mu.Lock()
	defer h.mu.Unlock()
	h.retired = slices.DeleteFunc(h.retired, (*Shard[M]).isIdle)
	h.retired = append(h.retired, s)
}

func (h *Host[M]) changedLocked() {
	close(h.changed)
	h.changed = make(chan struct{})
	n := 0
	for _, e := range h.hosted {
		if e.state == loaded {
			n++
		}
	}
	h.metrics.loaded.Set(float64(n))
}

// Get returns the shard of a partition. It fails with kerr.CoordinatorLoadInProgress while the
// partition is loading, and with kerr.NotCoordinator if this node does not lead it.
func (h *Host[M]) Get(partition int32) (*Shard[M], error) {
	o := &h.options
	if o.Withdrawn != nil && o.Withdrawn(o.Topic, partition) {
		return nil, kerr.NotCoordinator
	}
	if o.Suspended != nil && o.Suspended() {
		return nil, kerr.CoordinatorNotAvailable
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.getLocked(partition)
}

// At returns a variant of Get that also fails with kerr.NotCoordinator if the shard has another
// epoch. The epoch -1 matches any.
func (h *Host[M]) At(epoch int32) func(partition int32) (*Shard[M], error) {
	return func(partition int32) (*Shard[M], error) {
		s, err := h.Get(partition)
		if err == nil && epoch >= 0 && s.Epoch != epoch {
			return nil, kerr.NotCoordinator
		}
		return s, err
	}
}

func (h *Host[M]) getLocked(partition int32) (*Shard[M], error) {
	entry := h.hosted[partition]
	switch {
	case entry == nil:
		return nil, kerr.NotCoordinator
	case entry.state == loading:
		return nil, kerr.CoordinatorLoadInProgress
	case entry.state == loadFailed:
		return nil, h.options.LoadFailed
	}
	return entry.shard, nil
}

// AwaitLoaded blocks until the load of a partition has succeeded or failed, or ctx is done. It may
// be called before Load, for a partition that this node is about to lead.
func (h *Host[M]) AwaitLoaded(ctx context.Context, partition int32) error {
	for {
		h.mu.Lock()
		_, err := h.getLocked(partition)
		changed := h.changed
		entry := h.hosted[partition]
		final := h.closed || entry != nil && entry.state != loading
		h.mu.Unlock()
		if final {
			return err
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// Shards returns the loaded shards, sorted by partition. more reports whether Get would fail with
// kerr.CoordinatorLoadInProgress for any partition.
func (h *Host[M]) Shards() (shards []*Shard[M], more bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for p := range h.hosted {
		shard, err := h.getLocked(p)
		if err == nil {
			shards = append(shards, shard)
		}
		more = more || errors.Is(err, kerr.CoordinatorLoadInProgress)
	}
	slices.SortFunc(shards, func(a, b *Shard[M]) int { return int(a.Partition - b.Partition) })
	return shards, more
}

// Close stops all shards and waits for their goroutines.
func (h *Host[M]) Close() {
	h.mu.Lock()
	all := h.retired
	for _, e := range h.hosted {
		all = append(all, e.shard)
	}
	h.hosted = make(map[int32]*hosted[M])
	h.retired = nil
	h.closed = true
	h.changedLocked()
	h.mu.Unlock()
	for _, s := range all {
		s.stop()
	}
	h.loaders.Wait()
	for _, s := range all {
		s.wait()
	}
}
