package partition

import (
	"context"
	"time"
)

// CatchUp runs the retention, producer expiry and compaction that a jump of the clock has made due,
// and waits for them. It must not run concurrently with Close.
func (d *LogDirs) CatchUp(ctx context.Context) error {
	for _, s := range d.opened {
		now := s.env.clock.Now()
		s.expireProducersAt(now)
		for p := range s.All() {
			_ = p.applyRetention(now) // applyRetention logs its error.
			if p.Err() == nil && p.cfg.Load().CleanupCompact {
				p.rollIfOld(now)
				s.env.cleaner.enqueue(p)
			}
		}
		s.env.cleaner.drain(ctx)
	}
	return ctx.Err()
}

// rollIfOld rolls an active segment that has outlived segment.ms. An append would not, because it
// measures the age with the producers' timestamps, which do not jump.
func (p *Partition) rollIfOld(now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	segments := p.log.Segments()
	cfg := p.cfg.Load()
	first, err := p.log.FirstTimestamp(segments[len(segments)-1].Base)
	if err == nil && first >= 0 &&
		now.UnixMilli()-first > min(cfg.SegmentMs, cfg.MaxCompactionLagMs) {
		if err := p.rollLocked(now); err != nil {
			_ = p.storageErrorLocked(err)
		}
	}
}

// drain compacts alongside the workers until no log is dirty enough or being compacted.
func (c *cleaner) drain(ctx context.Context) {
	for c != nil && ctx.Err() == nil {
		c.mu.Lock()
		ended := c.mu.ended
		c.mu.Unlock()
		c.evaluate(c.env.clock.Now())
		if p, d, ok := c.takeDirtiest(); ok {
			c.clean(ctx, p, d, c.env.clock.Now())
			continue
		}
		c.mu.Lock()
		idle := len(c.mu.running) == 0 && c.mu.ended == ended
		c.mu.Unlock()
		if idle {
			return
		}
		<-ended
	}
}
