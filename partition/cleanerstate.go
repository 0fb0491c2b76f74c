package partition

import (
	"sync"
	"sync/atomic"
	"time"

	"oncelog/config"
)

// cleanerState is the cleaner's state for one partition.
type cleanerState struct {
	// enqueueAt is the last stable offset at which more of the log may become cleanable. It is
	// guarded by Partition.mu.
	enqueueAt int64
	// queued is set while the partition is in the cleaner's queue.
	queued atomic.Bool
	// urgent is set from Space.Compact until the next evaluation.
	urgent atomic.Bool
	// excluded counts the moves and truncations that cancel and prevent compactions.
	excluded atomic.Int32

	mu struct {
		sync.Mutex
		compacted     bool       // the log has an entry in the cleaner checkpoint
		firstDirty    int64      // the value of that entry
		uncleanable   bool       // the cleaner skips the log until the next start
		dirty         dirtyRange // from the last evaluation
		timer         time.Time  // deadline of the earliest enqueueAfter; zero if none
		noSpaceLogged bool       // the last compaction hit a full disk, which has been logged
	}
}

// checkpoint returns the log's entry in the cleaner checkpoint and reports whether it has one.
func (c *cleanerState) checkpoint() (firstDirty int64, compacted bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.firstDirty, c.mu.compacted
}

func (c *cleanerState) setCheckpoint(firstDirty int64, compacted bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.firstDirty = firstDirty
	c.mu.compacted = compacted
}

// markCompacted adds a log to the cleaner checkpoint before it gets its first offset gap. Recovery
// relies on that entry to accept gaps, even if the cleanup policy changes later.
func (c *cleanerState) markCompacted(firstDirty int64, checkpoint func() error) error {
	if _, compacted := c.checkpoint(); compacted {
		return nil
	}
	c.setCheckpoint(firstDirty, true)
	err := checkpoint()
	if err != nil {
		c.setCheckpoint(firstDirty, false)
	}
	return err
}

// markCleaned records a successful compaction of the offsets below end.
func (c *cleanerState) markCleaned(end int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.firstDirty = end
	c.mu.compacted = true
	c.mu.noSpaceLogged = false
}

// markNoSpace records a full disk and reports whether that is new since the last success.
func (c *cleanerState) markNoSpace() (first bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	first = !c.mu.noSpaceLogged
	c.mu.noSpaceLogged = true
	return first
}

func (c *cleanerState) markUncleanable() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.uncleanable = true
}

func (c *cleanerState) setDirty(d dirtyRange) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.dirty = d
}

// status returns the result of the last evaluation and reports whether the log is uncleanable.
func (c *cleanerState) status() (d dirtyRange, uncleanable bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.dirty, c.mu.uncleanable
}

// firstDirty returns the checkpointed first dirty offset, or the log start offset if there is no
// valid one.
func (c *cleanerState) firstDirty(f *storage, cfg *config.Topic) int64 {
	offset, truncated := f.log.TakeTruncated()
	c.mu.Lock()
	defer c.mu.Unlock()
	start := f.log.Start()
	end := f.log.End()
	if truncated {
		c.mu.firstDirty = min(c.mu.firstDirty, offset)
	}
	switch {
	case !c.mu.compacted:
		return start
	case c.mu.firstDirty < start, c.mu.firstDirty > end:
		if !cfg.CleanupDelete || c.mu.firstDirty > end {
			f.logger().Debug("resetting the first dirty offset to the log start",
				"start", start, "checkpoint", c.mu.firstDirty)
		}
		c.mu.firstDirty = start
	}
	return c.mu.firstDirty
}

// setTimer records a deadline and reports true, unless a pending timer fires no later.
func (c *cleanerState) setTimer(deadline time.Time) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.mu.timer.IsZero() && !deadline.Before(c.mu.timer) {
		return false
	}
	c.mu.timer = deadline
	return true
}

// clearTimer records that the timer with the given deadline has fired.
func (c *cleanerState) clearTimer(deadline time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.timer.Equal(deadline) {
		c.mu.timer = time.Time{}
	}
}
