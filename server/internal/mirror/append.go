package mirror

import (
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/partition"
	"oncelog/protocol"
)

// minRetention is the least time for which a copy relies on the source to keep a tombstone.
const minRetention = 500 * time.Millisecond

// A stopError is a reason why a partition cannot be copied any further.
type stopError struct{ error }

func stopf(format string, args ...any) error { return stopError{fmt.Errorf(format, args...)} }

func diverged(offset int64) error {
	return stopf("the source no longer has what was copied below offset %d, as after an unclean "+
		"election; the mirror keeps its records", offset)
}

// apply appends the source's response for a partition.
func (f *fetcher) apply(x *slot, p *kmsg.FetchResponseTopicPartition, now time.Time) error {
	compacted := x.replica.Config().CleanupCompact
	switch end := p.DivergingEpoch.EndOffset; {
	case p.ErrorCode == kerr.TopicAuthorizationFailed.Code:
		return stopf("the login lacks READ on this topic of the source")
	case p.ErrorCode != 0:
		return fmt.Errorf("the source responds at offset %d: %w",
			x.end, kerr.ErrorForCode(p.ErrorCode))
	case end >= x.end && compacted && !x.unchecked: // a replica may lack an epoch that is compacted
		x.unchecked = true
		return nil
	case end >= 0:
		return diverged(x.end)
	}
	n, gapEnd, err := inspect(p.RecordBatches, x.end, x.lastEpoch, x.epoch, now)
	if n > 0 {
		err = f.append(x, p.RecordBatches[:n], gapEnd, p.LogStartOffset, now)
	}
	if err != nil {
		return err
	}
	x.atEnd = x.end >= p.HighWatermark
	f.copier.mu.Lock()
	defer f.copier.mu.Unlock()
	x.sourceStart = p.LogStartOffset
	x.sourceEnd = p.HighWatermark
	x.problem = ""
	x.stopped = false
	if x.atEnd {
		x.caughtUp = now
		x.current = f.asked
		x.horizon = -1
	}
	return nil
}

// inspect returns the size of the batches that may continue a log, and the offset after the last
// record that compaction has removed from them, or 0. The error says why it has stopped, unless the
// rest is a partial batch. The partition verifies the CRCs.
func inspect(
	records []byte, end int64, lastEpoch, localEpoch int32, now time.Time,
) (n int, gapEnd int64, err error) {
	for rest := records; len(rest) > 0; n = len(records) - len(rest) {
		var b protocol.Batch
		b, rest, err = protocol.SplitBatch(rest)
		switch {
		case errors.Is(err, protocol.ErrShort):
			return n, gapEnd, nil
		case errors.Is(err, protocol.ErrMagic):
			return n, gapEnd, stopf("offset %d has message format 0 or 1, which cannot be copied: "+
				"delete those records on the source", end)
		case err != nil:
			return n, gapEnd, stopf("the source sends a damaged batch at offset %d: %w", end, err)
		}
		switch h := b.Header(); {
		case h.ProducerID >= firstProducerID(now):
			return n, gapEnd, stopf("offset %d has the producer id %d, which this cluster may "+
				"issue", h.BaseOffset, h.ProducerID)
		case h.LeaderEpoch >= localEpoch:
			return n, gapEnd, stopf("offset %d has the leader epoch %d, which is not below the "+
				"mirror's", h.BaseOffset, h.LeaderEpoch)
		case h.LeaderEpoch >= 0 && h.LeaderEpoch < lastEpoch:
			return n, gapEnd, diverged(end)
		default:
			gapEnd = max(gapEnd, gapIn(&h, end))
			end = h.LastOffset() + 1
			lastEpoch = max(lastEpoch, h.LeaderEpoch)
		}
	}
	return n, gapEnd, nil
}

// gapIn returns an offset after the records that are missing in or before a batch which should
// begin at next, or 0.
func gapIn(h *protocol.BatchHeader, next int64) int64 {
	if h.NumRecords <= h.LastOffsetDelta {
		return h.LastOffset() + 1
	}
	if h.BaseOffset > next {
		return h.BaseOffset
	}
	return 0
}

// firstProducerID returns the lowest id of a cluster that is promoted now. No source has issued as
// many, and one that was promoted or repaired earlier stays below it too.
func firstProducerID(now time.Time) int64 { return now.UnixMicro() }

func (f *fetcher) append(x *slot, batches []byte, gapEnd, sourceStart int64, now time.Time) error {
	// The budget's advice is not for a mirror.
	if f.copier.admitCopy(x.replica, len(batches)) != nil {
		return fmt.Errorf("the disk of node %d is full: give it more room", f.link.node.NodeID)
	}
	f.copier.mu.Lock()
	if x.replica.Offsets().Start == x.end {
		x.current = f.asked
	}
	if x.horizon >= 0 && f.mayMissRemovals(x, now, f.copier.complete) {
		x.horizon = max(x.horizon, gapEnd)
	}
	horizon := x.horizon
	current := x.current
	complete := f.copier.complete
	f.copier.mu.Unlock()
	if gapEnd > 0 && f.mayMissRemovals(x, now, current, complete) {
		if complete.IsZero() && current.IsZero() {
			return errors.New("waiting for the node that directs the mirror")
		}
		return f.recopy(x, sourceStart, gapEnd, now)
	}
	got := partition.Fetched{Records: batches, Removals: protocol.Removals{Horizon: horizon}}
	end, err := x.follower.Append(got, now)
	if errors.Is(err, kerr.CorruptMessage) {
		return stopf("the source sends a damaged batch at offset %d", firstDamaged(batches, x.end))
	}
	if err != nil {
		return err
	}
	x.end = end
	x.lastEpoch = partition.LastEpoch(x.replica).Epoch
	x.unchecked = false
	f.copier.metrics.bytes.Add(float64(len(batches)))
	return nil
}

// firstDamaged returns the offset after the leading batches whose CRCs are right.
func firstDamaged(batches []byte, offset int64) int64 {
	for {
		b, rest, err := protocol.SplitBatch(batches)
		if err != nil || b.CheckCRC() != nil {
			return offset
		}
		batches = rest
		offset = b.Header().LastOffset() + 1
	}
}

// mayMissRemovals reports whether the source may have removed a tombstone or a marker for records
// that were copied. It keeps those for delete.retention.ms from the start of a compaction, of which
// half is left for that compaction and for the clocks.
func (f *fetcher) mayMissRemovals(x *slot, now time.Time, known ...time.Time) bool {
	cfg := x.replica.Config()
	for _, t := range append(known, f.link.node.Image().Mirror().Began) {
		if age := now.Sub(t); age < minRetention || age.Milliseconds() < cfg.DeleteRetentionMs/2 {
			return false
		}
	}
	return cfg.CleanupCompact
}

func (f *fetcher) recopy(x *slot, start, horizon int64, now time.Time) error {
	if err := x.follower.Recopy(max(start, 0), horizon, now); err != nil {
		return err
	}
	f.link.log.Warn("copying a compacted partition again, because it has lagged for too long",
		"topic", x.replica.Topic(), "partition", x.replica.Index(), "end", x.end)
	x.end = max(start, 0)
	x.lastEpoch = -1
	f.copier.mu.Lock()
	defer f.copier.mu.Unlock()
	repeated := x.horizon >= 0 && !x.current.IsZero()
	x.current = now
	x.horizon = max(x.horizon, horizon)
	if repeated {
		return stopf("it cannot be copied within half of its delete.retention.ms: " +
			"raise that on the source")
	}
	return nil
}

// skipTo restarts a log at the source's start, if that is why its end is out of range.
func (f *fetcher) skipTo(x *slot, start int64, now time.Time) error {
	if start <= x.end {
		return diverged(x.end)
	}
	if err := x.follower.Restart(start, now); err != nil {
		return err
	}
	f.copier.mu.Lock()
	begun := x.end > 0 || !x.current.IsZero() // an empty log may have been caught up
	f.copier.mu.Unlock()
	if begun {
		f.copier.lost.Add(start - x.end)
		f.link.log.Warn("the source has deleted records before they were copied",
			"topic", x.replica.Topic(), "partition", x.replica.Index(), "from", x.end, "to", start)
	}
	x.end = start
	x.lastEpoch = -1
	return nil
}
