package mirror

import (
	"context"
	"time"

	"oncelog/partition"
)

// One goroutine of the copier loads the ready copies that a new leader finds, and installs the
// copies that the director releases (hold.go). It does not need the source.

// install runs until ctx is done.
func (c *copier) install(ctx context.Context) {
	for retry := (<-chan time.Time)(nil); ; {
		select {
		case <-c.installable:
		case <-retry:
		case <-ctx.Done():
			return
		}
		retry = nil
		for _, p := range c.dueForInstall() {
			if c.installOne(ctx, p) != nil {
				retry = time.After(maxBackoff)
			}
		}
	}
}

// reload pauses the appends until install has read the files of the new copies. It does not block.
func (c *copier) reload(p *progress) {
	p.installing.Store(true)
	select {
	case c.installable <- struct{}{}:
	default:
	}
}

// releaseLocked has the ready copy of a partition installed, if there is one. p may be nil.
func (c *copier) releaseLocked(p *progress) {
	if p != nil && !p.installing.Load() && p.ready.Load() != nil {
		p.released = true
		c.reload(p)
	}
}

func (c *copier) dueForInstall() (due []*progress) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, p := range c.copies {
		if p.installing.Load() {
			due = append(due, p)
		}
	}
	return due
}

// installOne resumes the appends, unless it returns an error. A release counts for one attempt,
// because the source may be gone by the next.
func (c *copier) installOne(ctx context.Context, p *progress) (err error) {
	p.writing.Lock() // No fetcher uses the copies after this.
	c.mu.Lock()
	released := p.released
	p.released = false
	c.mu.Unlock()
	p.writing.Unlock()
	if released {
		err = c.commit(ctx, p)
	}
	var ready *partition.Replacement
	if err == nil {
		ready, err = c.load(ctx, p)
	}
	p.writing.Lock()
	defer p.writing.Unlock()
	c.mu.Lock()
	defer c.mu.Unlock()
	p.useLocked(ready)
	p.installed = time.Now()
	p.installErr = err
	p.installing.Store(err != nil)
	return err
}

func (c *copier) commit(ctx context.Context, p *progress) error {
	verified, err := p.replica.Mirror().LoadReady(ctx, p.epoch)
	if err != nil || verified == nil {
		return err
	}
	lacks, err := c.rememberShortfall(ctx, p.replica, verified)
	if err != nil {
		return err
	}
	p.replica.Mirror().KeepOldLog(lacks)
	if err := verified.Commit(); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	p.current = p.readyCurrent
	p.retention.millis.Store(p.readyRetention.note(c.link.sourceRetention(p.replica)))
	p.horizon = 0 // The new copy has a horizon of its own, which may be lower.
	p.vouched = true
	return nil
}

// load fills the log from a committed copy, and returns the ready copy or nil.
func (c *copier) load(ctx context.Context, p *progress) (*partition.Replacement, error) {
	replica := p.replica.Mirror()
	committed := replica.ReplacementEnd()
	counted := c.link.memory().Shortfalls[keyOf(p.replica.TopicID(), 0).Topic][p.replica.Index()]
	if committed > 0 && committed == counted.End { // The node has restarted since the count.
		replica.KeepOldLog(true)
	}
	if err := replica.Replace(ctx, p.epoch); err != nil {
		return nil, err
	}
	if committed > 0 {
		replica.KeepOldLog(false)
	}
	if err := replica.ExpireReplacement(); err != nil {
		return nil, err
	}
	return replica.LoadReady(ctx, p.epoch)
}

// expireReplacement removes the files of a new copy that is not needed. p is nil unless this node
// leads the replica.
func expireReplacement(replica *partition.Partition, p *progress) {
	if p != nil {
		if !p.writing.TryLock() {
			return
		}
		defer p.writing.Unlock()
		if p.replacement.Load() != nil || p.installing.Load() {
			return
		}
	}
	_ = replica.Mirror().ExpireReplacement() // The next poll repeats it.
}
