package partition

import (
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/idempotence"
	"oncelog/internal/vfs"
	"oncelog/log"
	"oncelog/logdir"
	"oncelog/protocol"
)

// A follower that lacks tiered records copies only the tail (KIP-1023). Its leader answers
// OFFSET_OUT_OF_RANGE, and then lists the tail's first offset as the earliest, with the producer
// state there. So replication downloads no records from the bucket.

// ErrNeedsTail means that a follower must ask its leader for the earliest offset, and restart
// there.
var ErrNeedsTail = fmt.Errorf("the log must restart with the leader's producers: %w",
	kerr.OffsetOutOfRange)

// tailStart returns the offset below which a follower need not copy, or 0 if that is the log start.
// It prefers the base of a segment, which has a snapshot. It is provisional while pending is true.
func (p *Partition) tailStart(t TierRange, localStart int64) (start int64, pending bool) {
	if t.empty() {
		return 0, false
	}
	start = max(localStart, floorBase(p.log, t.End))
	if g, ok := p.env.tier.(TierGuard); ok && start > max(localStart, t.Start) {
		var found int64
		found, pending = g.Skippable(p, start)
		if !pending {
			start = max(localStart, floorBase(p.log, found))
		}
	}
	if start > t.Start {
		return start, pending
	}
	return 0, false
}

// needsTail reports whether a follower must restart at the tail. One that has records goes on with
// them as long as this log can continue them.
func (p *Partition) needsTail(r *ReadRequest, t TierRange, localStart int64) bool {
	if r.Offset >= localStart && r.LastFetchedEpoch >= 0 ||
		t.empty() || r.Offset >= max(localStart, floorBase(p.log, t.End)) {
		return false
	}
	tail, _ := p.tailStart(t, localStart)
	return r.Offset < tail
}

// Tail returns where a follower restarts, if that is not the log start. The replica must lead.
func (t Tier) Tail() (start int64, producers protocol.Producers, err error) {
	p := t.p
	if err := p.Err(); err != nil {
		return 0, producers, err
	}
	defer p.failOnPanic(&err)
	table := idempotence.New()
	now := p.env.clock.Now().UnixMilli()
	p.mu.Lock()
	start, pending := p.tailStart(p.tierRange(), p.log.Start())
	if pending {
		p.mu.Unlock()
		return 0, producers, kerr.OffsetNotAvailable
	}
	truncations := p.log.Truncations()
	from := start
	if start > 0 {
		from, err = p.producers.snapshots.loadNewest(table, start, now)
	}
	p.mu.Unlock()
	if err == nil {
		err = p.replayAt(now, table, from, start, nil)
	}
	switch {
	case start == 0:
		return 0, producers, nil
	case p.log.Truncations() != truncations || p.log.First() > from:
		return 0, producers, kerr.OffsetNotAvailable
	case err != nil:
		return 0, producers, p.readError(err)
	}
	producers.Snapshot = table.AppendSnapshot(nil)
	producers.Windows = table.AppendWindows(nil, producers.Snapshot)
	return start, producers, nil
}

// recopyFrom returns where a follower restarts that gives up its log and needs the records from
// offset on. A tiered one starts below any tail, so that it receives the producers with it.
func (f *Follower) recopyFrom(offset int64) int64 {
	if f.p.cfg.Load().Tiered {
		return 0
	}
	return offset
}

// restartIfBare gives up the start of a log that has neither records nor producers, if the tier has
// what precedes it. A crash may have taken the producers of those records, and the tail brings them
// back. It runs at the first Position, unless MarkComplete was called.
func (f *Follower) restartIfBare(at Position) (err error) {
	p := f.p
	bare := false
	if !f.leads && at.Start == at.End && at.End <= p.tierRange().End {
		p.mu.Lock()
		err = p.loadProducersLocked()
		if err == nil {
			producers, _ := p.producers.table.Len()
			bare = producers == 0
		}
		p.mu.Unlock()
	}
	if bare {
		err = f.Restart(0, time.Now())
	}
	if err == nil {
		p.openedEmpty.Store(false)
	}
	return err
}

// MarkComplete records that the replica is in the ISR or the ELR. It has then lost nothing in a
// crash, and must keep its end: it may be elected after the tier has been deleted.
func (t Tier) MarkComplete() { t.p.openedEmpty.Store(false) }

// RestartWith is like Restart, with the leader's producer state at offset if there is any.
func (f *Follower) RestartWith(offset int64, producers protocol.Producers, now time.Time) error {
	if producers.Snapshot == nil {
		return f.Restart(offset, now)
	}
	entries, err := idempotence.ParseSnapshot(producers.Snapshot)
	if err != nil {
		return fmt.Errorf("%w: %w", kerr.CorruptMessage, err)
	}
	windows, err := idempotence.ParseWindows(producers.Windows, producers.Snapshot)
	if err != nil {
		return fmt.Errorf("%w: %w", kerr.CorruptMessage, err)
	}
	p := f.p
	return f.whileTruncating(true, func() error {
		// A start removes the snapshot unless the log has been reset too.
		err := f.restartAfterLocked(offset, now, func() error {
			write := func(ext string, data []byte) error {
				return vfs.WriteFileAtomic(p.env.fsys, p.path(offset, ext), data)
			}
			return errors.Join(write(logdir.ExtWindow, producers.Windows),
				write(log.ExtSnapshot, producers.Snapshot))
		})
		if err == nil {
			p.producers.snapshots.offsets = []int64{offset}
			p.producers.table.Restore(entries, windows, p.env.clock.At(now).UnixMilli())
		}
		return err
	})
}
