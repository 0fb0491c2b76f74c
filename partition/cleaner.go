package partition

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime/debug"
	"sync"
	"time"

	"oncelog/config"
	"oncelog/log"
	"oncelog/partition/internal/background"
	"oncelog/partition/internal/offsetmap"
)

// cleaner compacts the logs of one log directory.
//
// It does not poll. A partition is enqueued when it may have become cleanable: the last stable
// offset passed the base of a new segment, the settings changed, or a compaction lag expired. The
// cleaner evaluates the queue and compacts the dirtiest log first until none is dirty enough. Then
// it backs off for log.cleaner.backoff.ms.
//
// mu is acquired after all locks of a partition. No lock is acquired while it is held.
type cleaner struct {
	env        *env
	config     func() *config.Broker // returns the current settings
	checkpoint func() error          // writes the cleaner checkpoint
	throttle   background.Throttle
	stats      cleanerStats
	wake       chan struct{} // capacity 1; a signal is dropped if one is pending
	evaluateMu sync.Mutex    // serializes evaluate; acquired before all other locks

	mu struct {
		sync.Mutex
		queue      []*Partition              // waiting for evaluation
		ready      map[*Partition]dirtyRange // dirty enough to compact
		running    map[*Partition]bool       // being compacted
		ended      chan struct{}             // closed when the next compaction ends
		backingOff bool                      // log.cleaner.backoff.ms has not elapsed
		workers    []context.CancelFunc
	}
	ctx     context.Context
	stop    context.CancelFunc
	running sync.WaitGroup
}

// newCleaner returns a cleaner without workers; configure starts them. It returns nil if
// log.cleaner.enable is false. A nil cleaner is valid and does nothing.
func newCleaner(e *env, cfg func() *config.Broker, checkpoint func() error) *cleaner {
	if !cfg().Bool("log.cleaner.enable") {
		return nil
	}
	c := &cleaner{env: e, config: cfg, checkpoint: checkpoint, wake: make(chan struct{}, 1)}
	c.ctx, c.stop = context.WithCancel(context.Background())
	c.mu.ready = map[*Partition]dirtyRange{}
	c.mu.running = map[*Partition]bool{}
	c.mu.ended = make(chan struct{})
	c.mu.backingOff = true
	c.startBackoffTimer()
	return c
}

// configure applies the broker's settings, starting or stopping workers as needed.
func (c *cleaner) configure(cfg *config.Broker) {
	if c == nil {
		return
	}
	c.throttle.SetRate(cfg.Double("log.cleaner.io.max.bytes.per.second"))
	threads := int(cfg.Int("log.cleaner.threads"))
	c.mu.Lock()
	defer c.mu.Unlock()
	for len(c.mu.workers) > threads {
		last := len(c.mu.workers) - 1
		c.mu.workers[last]()
		c.mu.workers = c.mu.workers[:last]
	}
	for len(c.mu.workers) < threads && c.ctx.Err() == nil {
		ctx, cancel := context.WithCancel(c.ctx)
		c.mu.workers = append(c.mu.workers, cancel)
		c.running.Go(func() { c.work(ctx) })
	}
}

// close cancels running compactions and waits for the workers to exit.
func (c *cleaner) close() {
	if c == nil {
		return
	}
	c.mu.Lock()
	c.stop()
	c.mu.Unlock()
	c.running.Wait()
}

// enqueue queues a partition for evaluation.
func (c *cleaner) enqueue(p *Partition) {
	if c == nil || p.cleaning.queued.Load() || p.cleaning.queued.Swap(true) {
		return
	}
	c.mu.Lock()
	c.mu.queue = append(c.mu.queue, p)
	backingOff := c.mu.backingOff
	c.mu.Unlock()
	if !backingOff {
		c.signal()
	}
}

func (c *cleaner) signal() {
	select {
	case c.wake <- struct{}{}:
	default:
	}
}

// enqueueAfter enqueues a partition after a delay, unless a pending timer does so sooner. The
// earliest timer is enough, because each evaluation sets the next.
func (c *cleaner) enqueueAfter(p *Partition, delay time.Duration) {
	deadline := time.Now().Add(delay)
	if !p.cleaning.setTimer(deadline) {
		return
	}
	c.env.scheduler.After(delay, func(time.Time) {
		p.cleaning.clearTimer(deadline)
		c.enqueue(p)
	})
}

func (c *cleaner) backoff() time.Duration {
	return millis(c.config().Int("log.cleaner.backoff.ms"))
}

// startBackoffTimer ends the current backoff after log.cleaner.backoff.ms.
func (c *cleaner) startBackoffTimer() {
	c.env.scheduler.After(c.backoff(), func(time.Time) {
		c.mu.Lock()
		c.mu.backingOff = false
		more := len(c.mu.queue) > 0
		c.mu.Unlock()
		if more {
			c.signal()
		}
	})
}

// work is the loop of one worker goroutine.
func (c *cleaner) work(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			c.signal() // pass on a signal that this worker may have consumed
			return
		case <-c.wake:
		}
		for ctx.Err() == nil {
			c.evaluate(c.env.clock.Now())
			p, d, ok := c.takeDirtiest()
			if !ok {
				break
			}
			c.clean(ctx, p, d, c.env.clock.Now())
		}
		c.mu.Lock()
		backingOff := c.mu.backingOff
		c.mu.backingOff = true
		c.mu.Unlock()
		if !backingOff {
			c.startBackoffTimer()
		}
	}
}

// evaluate drains the queue and marks the partitions that are dirty enough as ready.
func (c *cleaner) evaluate(now time.Time) {
	c.evaluateMu.Lock()
	defer c.evaluateMu.Unlock()
	c.mu.Lock()
	queue := c.mu.queue
	c.mu.queue = nil
	c.mu.Unlock()
	c.stats.recordEvaluation(now)
	for _, p := range queue {
		p.cleaning.queued.Store(false)
		_, skip := p.cleaning.status()
		c.mu.Lock()
		delete(c.mu.ready, p) // no compaction may start during the evaluation
		skip = skip || c.mu.running[p]
		c.mu.Unlock()
		if skip {
			continue // a running compaction enqueues the partition when it ends
		}
		d, recheck, err := p.findDirty(now)
		if err != nil {
			c.handleError(p, err)
			continue
		}
		p.cleaning.setDirty(d)
		if d.needsCompaction(p.cfg.Load()) {
			c.mu.Lock()
			c.mu.ready[p] = d
			c.mu.Unlock()
		}
		if recheck > 0 {
			c.enqueueAfter(p, recheck)
		}
	}
}

// takeDirtiest marks the dirtiest ready partition as running and returns it.
func (c *cleaner) takeDirtiest() (dirtiest *Partition, dirty dirtyRange, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for p, d := range c.mu.ready {
		if p.cleaning.excluded.Load() > 0 {
			delete(c.mu.ready, p)
			continue
		}
		if dirtiest == nil || d.ratio() > dirty.ratio() {
			dirtiest = p
			dirty = d
		}
	}
	if dirtiest == nil {
		return nil, dirty, false
	}
	delete(c.mu.ready, dirtiest)
	c.mu.running[dirtiest] = true
	if len(c.mu.ready) > 0 {
		c.signal() // wake another worker
	}
	return dirtiest, dirty, true
}

// clean compacts a partition returned by takeDirtiest and records the outcome.
func (c *cleaner) clean(ctx context.Context, p *Partition, d dirtyRange, now time.Time) {
	end, err := c.compact(ctx, p, d, now)
	if err == nil {
		p.cleaning.markCleaned(end)
	} else if p.log.Truncations() != d.truncations && p.log.Failed() == nil {
		err = errStopped
	}
	c.mu.Lock()
	delete(c.mu.running, p)
	close(c.mu.ended)
	c.mu.ended = make(chan struct{})
	c.mu.Unlock()
	if err != nil {
		c.handleError(p, err)
		return
	}
	c.enqueue(p)
	c.env.cleanerCheckpoint.Trigger(c.env.scheduler)
}

func (c *cleaner) compact(
	ctx context.Context, p *Partition, d dirtyRange, now time.Time,
) (end int64, err error) {
	defer func() {
		if v := recover(); v != nil {
			err = fmt.Errorf("panic: %v\n%s", v, debug.Stack())
		}
	}()
	if err := p.cleaning.markCompacted(d.from, c.checkpoint); err != nil {
		return 0, err
	}
	run := c.newCompaction(ctx, p, d, now.UnixMilli())
	end, err = run.run()
	took := c.env.clock.Now().Sub(now)
	c.stats.recordCompaction(run, took)
	if err != nil {
		return 0, err
	}
	attrs := []any{"clean", end, "keys", run.keys.Count, "read", run.read, "written", run.written,
		"size", p.log.Size(), "took", took.Round(time.Millisecond)}
	level := slog.LevelDebug
	if run.keyless > 0 {
		level = slog.LevelInfo // records were dropped without being superseded
		attrs = append(attrs, "without key", run.keyless)
	}
	p.logger().Log(ctx, level, "cleaned", attrs...)
	return end, nil
}

func (c *cleaner) newCompaction(
	ctx context.Context, p *Partition, d dirtyRange, nowMillis int64,
) *compaction {
	b := c.config()
	threads := max(1, b.Int("log.cleaner.threads"))
	mapBytes := b.Int("log.cleaner.dedupe.buffer.size") / threads
	return &compaction{
		dirtyRange: d, p: p, producers: &p.producers, ctx: ctx, cfg: p.cfg.Load(),
		now: nowMillis, pace: c.throttle.Wait,
		bufferBytes: int(b.Int("log.cleaner.io.buffer.size") / threads / 2),
		keys:        offsetmap.New(mapBytes, b.Double("log.cleaner.io.buffer.load.factor")),
	}
}

// exclude stops the compaction of a partition until include. It waits for a running one to end.
func (c *cleaner) exclude(p *Partition) {
	p.cleaning.excluded.Add(1)
	for c != nil {
		c.mu.Lock()
		running := c.mu.running[p]
		ended := c.mu.ended
		c.mu.Unlock()
		if !running {
			return
		}
		<-ended
	}
}

// include undoes exclude.
func (c *cleaner) include(p *Partition) {
	p.cleaning.excluded.Add(-1)
	c.enqueue(p)
}

// handleError handles a failed evaluation or compaction. An unexpected error marks the log as
// uncleanable until the next start.
func (c *cleaner) handleError(p *Partition, err error) {
	switch {
	case c.ctx.Err() != nil || p.Err() != nil:
	case errors.Is(err, log.ErrFailed):
		_ = p.fail(err)
	case errors.Is(err, errStopped):
		c.enqueue(p)
	case isNoSpace(err):
		if p.cleaning.markNoSpace() {
			p.logger().Warn("no space left to clean", "err", err)
		}
		c.enqueueAfter(p, c.backoff())
	default:
		p.noteReadError(err)
		p.cleaning.markUncleanable()
		p.logger().Error("log cannot be cleaned, skipping it until the next start", "err", err)
	}
}
