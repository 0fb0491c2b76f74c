package partition

import (
	"errors"
	"fmt"
	"math"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/controlmarkers"
	"oncelog/log"
	"oncelog/protocol"
)

// pinState keeps the records of a backup's consistent point on disk until they are copied.
type pinState struct {
	stable       atomic.Int64 // the last stable offset at the pin, plus 1; 0 without a pin
	retentionDue bool         // guarded by Partition.mu
	tierEnd      int64        // likewise; the backup takes the offsets below it from the tier
}

// A Pin is the state of a log from before a backup's consistent point.
type Pin struct {
	Start     int64 // of both tiers
	Tier      TierRange
	Compacted bool // the log has gaps, or may get some
}

// Pin postpones the retention of what is not tiered, and the compaction of records that are not
// stable yet, until Unpin. The disk budget still deletes. A replica has one pin.
func (t Tier) Pin() (pin Pin, err error) {
	p := t.p
	err = p.Space().locked(func() error {
		o := p.Offsets()
		p.pin.stable.Store(o.LSO + 1)
		pin.Tier = p.tierRange()
		p.pin.tierEnd = pin.Tier.End
		pin.Start = pin.Tier.logStart(o.Start)
		_, pin.Compacted = p.cleaning.checkpoint()
		pin.Compacted = pin.Compacted || p.cfg.Load().CleanupCompact
		return nil
	})
	return pin, err
}

// Unpin ends a pin, and catches up on what it has postponed.
func (t Tier) Unpin() {
	p := t.p
	p.mu.Lock()
	pinned := p.pin.stable.Swap(0) > 0
	due := p.pin.retentionDue
	p.pin.retentionDue = false
	if pinned && p.Err() == nil && p.cfg.Load().CleanupCompact {
		p.env.cleaner.enqueue(p)
	}
	p.mu.Unlock()
	if due {
		_ = p.applyRetention(p.env.clock.At(time.Now())) // applyRetention logs its error.
	}
}

// An Extent is the batches of one segment that have offsets in [Base, Next).
type Extent struct {
	log.Slice
	Base int64
}

// ErrCompacted means that compaction has removed tombstones or markers that a copy needs.
var ErrCompacted = errors.New("compaction has passed the copy")

// Extents returns up to limit adjacent extents of the offsets in [from, to), which may begin below
// the log start. They stay readable until they are released. continues means that they extend an
// earlier copy.
func (t Tier) Extents(from, to int64, limit int, continues bool) (all []Extent, err error) {
	p := t.p
	defer p.failOnPanic(&err)
	version := p.horizon.Version()
	for at := from; at < to && len(all) < limit && err == nil; {
		var s log.Slice
		s, err = log.ReadSegment(p.log, at, to)
		if err != nil || s.Len == 0 {
			break
		}
		all = append(all, Extent{s, at})
		at = s.Next
	}
	// The rules are those for a follower; see removals.go.
	switch removals := p.horizon.Since(version); {
	case err != nil:
		err = p.readError(err)
	case from < p.log.First() && from < to:
		err = fmt.Errorf("offset %d was deleted before its copy: %w", from, log.ErrOutOfRange)
	case removals.Horizon > from && (continues || removals.Version == protocol.RemovalInProgress):
		err = ErrCompacted
	}
	if err != nil {
		for _, e := range all {
			e.Release()
		}
		return nil, err
	}
	return all, nil
}

// Sync makes the log durable below an offset. Unlike [Partition.Sync], it succeeds on a full disk.
func (t Tier) Sync(offset int64) error {
	if t.p.log.Durable() >= offset {
		return nil
	}
	err := t.p.Sync()
	if t.p.log.Durable() < offset {
		return errors.Join(err, kerr.KafkaStorageError)
	}
	return nil
}

// Segments returns the segments of the local log, with those below the log start.
func (t Tier) Segments() []log.Segment {
	if t.p.log == nil {
		return nil
	}
	return t.p.log.Segments()
}

// EpochAt returns the leader epoch of an offset in the local log, or -1.
func (t Tier) EpochAt(offset int64) int32 {
	if offset >= t.p.log.End() {
		return -1
	}
	return t.p.epochs.get().at(offset)
}

// Aborted returns the aborted transactions that overlap [from, to), which must be stable.
func (t Tier) Aborted(from, to int64) ([]controlmarkers.Aborted, error) {
	list, err := t.p.collectAborted(nil, from, to)
	if t.p.log.First() > from { // the index has gone with its segment
		return nil, log.ErrOutOfRange
	}
	if err != nil {
		return nil, t.p.fail(err)
	}
	return list, nil
}

// Unreadable reports a batch that a copy has found damaged.
func (t Tier) Unreadable(err error) { t.p.noteReadError(err) }

// compactionLimit returns the offset below which a pin allows compaction.
func (s *pinState) compactionLimit() int64 {
	if stable := s.stable.Load(); stable > 0 {
		return stable - 1
	}
	return math.MaxInt64
}
