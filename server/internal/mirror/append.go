package mirror

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/partition"
	"oncelog/protocol"
)

// maxProducerID leaves room for the ids of a promoted cluster.
const maxProducerID = 1 << 62

// A stopError is a reason why a partition cannot be copied any further.
type stopError struct{ error }

func stopf(format string, args ...any) error { return stopError{fmt.Errorf(format, args...)} }

// A sourceError is an error code of the source for one partition.
type sourceError struct{ error }

// suggestsOtherBroker reports whether a new connection may end the error.
func (e sourceError) suggestsOtherBroker() bool {
	code, _ := errors.AsType[*kerr.Error](e.error)
	return slices.Contains([]*kerr.Error{
		kerr.NotLeaderForPartition, kerr.FencedLeaderEpoch, kerr.UnknownLeaderEpoch,
		kerr.UnknownTopicOrPartition, kerr.UnknownTopicID, kerr.InconsistentTopicID,
		kerr.ReplicaNotAvailable,
	}, code)
}

// responseError describes the error code in the response to a fetch at offset.
func responseError(code int16, offset int64) error {
	if code == kerr.TopicAuthorizationFailed.Code {
		return stopf("the login lacks READ on this topic of the source")
	}
	return sourceError{
		fmt.Errorf("the source responds at offset %d: %w", offset, kerr.ErrorForCode(code)),
	}
}

// apply appends the source's response for a partition.
func (f *fetcher) apply(x *slot, p *kmsg.FetchResponseTopicPartition, now time.Time) error {
	f.noteOutage(x, now)
	compacted := x.replica.Config().CleanupCompact
	switch end := p.DivergingEpoch.EndOffset; {
	case p.ErrorCode != 0:
		return responseError(p.ErrorCode, x.end)
	case end >= x.end && compacted && !x.unchecked: // a replica may lack an epoch that is compacted
		x.unchecked = true
		return nil
	case end >= 0:
		return f.afterComparing(x, false, errDiffers)
	case x.comparison != nil:
		return f.compare(x, p, now)
	}
	if err := x.checkStart(p.LogStartOffset); err != nil {
		return err
	}
	found, err := inspect(p.RecordBatches, x.end, x.lastEpoch, x.epoch)
	if found.bytes > 0 {
		err = f.append(x, p, found, now)
	}
	if errors.Is(err, errDiffers) {
		return f.afterComparing(x, false, err)
	}
	if err != nil {
		return err
	}
	return f.noteResponse(x, p, now)
}

// noteResponse records that the source has responded for a copy that it still has.
func (f *fetcher) noteResponse(x *slot, p *kmsg.FetchResponseTopicPartition, now time.Time) error {
	x.atEnd = x.end >= p.HighWatermark
	if x.atEnd && x.isPartial() {
		if err := f.complete(x); err != nil {
			return err
		}
	}
	f.copier.mu.Lock()
	defer f.copier.mu.Unlock()
	x.sourceStart = p.LogStartOffset
	x.sourceEnd = p.HighWatermark
	x.sourceStable = p.LastStableOffset
	x.heard = now
	x.agreed = !x.isPartial()
	// The end of a comparison does not show that the next batch can be copied.
	if x.atEnd || x.advanced {
		x.problem = ""
		x.stopped = false
	}
	if x.atEnd {
		f.noteCaughtUpLocked(x, now)
	}
	return nil
}

func (f *fetcher) noteCaughtUpLocked(x *slot, now time.Time) {
	x.heard = now
	x.agreed = !x.isPartial()
	x.fed = now
	switch {
	case x.isOutdated():
	case x.isPartial():
		x.problem = "its new copy must be longer than the old one, to replace it on all nodes: " +
			"write a record to this partition of the source"
	case x.staged != nil:
		x.readyCurrent = f.asked
		x.readyRetention.reset(f.link.sourceRetention(x.replica))
	default:
		x.caughtUp = now
		x.current = f.asked
		x.horizon = -1
		x.outages = outages{}
		x.retention.reset(f.link.sourceRetention(x.replica))
	}
}

// An inspection describes the leading batches of a response that may continue a log.
type inspection struct {
	bytes       int
	end         int64 // after the last of them
	gapEnd      int64 // after the last record that compaction has removed from them, or 0
	maxProducer int64
}

// lacksReason reports whether the batches have a gap, which may be due to later records of the
// source. The cleanup.policy does not matter, because it may have changed since the compaction.
func (found inspection) lacksReason(p *kmsg.FetchResponseTopicPartition) bool {
	return found.gapEnd > 0 && found.end < p.HighWatermark
}

// inspect stops at the first batch that cannot be copied. The error says why, unless that is a
// partial batch. The partition verifies the CRCs.
func inspect(records []byte, end int64, lastEpoch, localEpoch int32) (found inspection, _ error) {
	for rest := records; len(rest) > 0; found.bytes = len(records) - len(rest) {
		b, after, err := protocol.SplitBatch(rest)
		rest = after
		switch {
		case errors.Is(err, protocol.ErrShort):
			return found, nil
		case errors.Is(err, protocol.ErrMagic):
			return found, stopf("offset %d has message format 0 or 1, which cannot be copied: "+
				"produce the records that you need again, and delete the old ones on the source "+
				"(a compacted topic needs cleanup.policy=compact,delete for that)", end)
		case err != nil:
			return found, stopf("the source sends a damaged batch at offset %d: %w", end, err)
		}
		switch h := b.Header(); {
		case h.ProducerID >= maxProducerID:
			return found, stopf("offset %d has the producer id %d, above which too few remain",
				h.BaseOffset, h.ProducerID)
		case h.LeaderEpoch >= localEpoch:
			return found, fmt.Errorf("offset %d has the leader epoch %d, and the mirror has not "+
				"raised its own above that yet", h.BaseOffset, h.LeaderEpoch)
		case h.LeaderEpoch >= 0 && h.LeaderEpoch < lastEpoch:
			return found, errDiffers
		default:
			found.gapEnd = max(found.gapEnd, gapIn(&h, end))
			found.maxProducer = max(found.maxProducer, h.ProducerID)
			end = h.LastOffset() + 1
			found.end = end
			lastEpoch = max(lastEpoch, h.LeaderEpoch)
		}
	}
	return found, nil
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

// append appends the inspected batches of a response to the log, or to its new copy.
func (f *fetcher) append(
	x *slot, p *kmsg.FetchResponseTopicPartition, found inspection, now time.Time,
) (err error) {
	batches := p.RecordBatches[:found.bytes]
	// The budget's advice is not for a mirror.
	if f.copier.admitCopy(x.replica, len(batches)) != nil {
		return fmt.Errorf("the disk of node %d is full: give it more room, or remove what you do "+
			"not need from .truncated in its log directories", f.link.node.NodeID)
	}
	for old := f.copier.maxProducer.Load(); old < found.maxProducer; {
		f.copier.maxProducer.CompareAndSwap(old, found.maxProducer)
		old = f.copier.maxProducer.Load()
	}
	f.copier.mu.Lock() // No poll may see the records without this.
	x.resumed = latestOf(x.resumed, latestOf(f.connected, x.adopted))
	f.copier.mu.Unlock()
	x.writing.Lock()
	defer x.writing.Unlock()
	switch {
	case x.isOutdated():
		return errInstalling
	case x.staged != nil:
		err = f.stageLocked(x, p, found, now)
	default:
		err = f.extendLocked(x, p, found, now)
	}
	// After an error too, some batches may be in the log.
	f.noteGap(x, p.HighWatermark, found.gapEnd > 0)
	if errors.Is(err, kerr.CorruptMessage) {
		return stopf("the source sends a damaged batch at offset %d", firstDamaged(batches, x.end))
	}
	if err == nil {
		x.unchecked = false
		x.advanced = true
		x.fed = now
		f.copier.metrics.bytes.Add(float64(len(batches)))
	}
	return err
}

// extendLocked appends batches to the log, unless they show that it must be copied again.
func (f *fetcher) extendLocked(
	x *slot, p *kmsg.FetchResponseTopicPartition, found inspection, now time.Time,
) error {
	gapEnd := found.gapEnd
	f.copier.mu.Lock()
	if x.replica.Offsets().Start == x.end {
		x.current = f.asked
		x.vouched = true
	}
	begunHere := x.horizon >= 0 && !x.current.IsZero()
	if gapEnd > 0 && begunHere {
		x.horizon = max(x.horizon, gapEnd, p.HighWatermark)
	}
	horizon := x.horizon
	current := x.current
	complete := f.copier.complete
	f.copier.mu.Unlock()
	if gapEnd > 0 && (found.lacksReason(p) && !begunHere ||
		f.mayMissRemovals(x.retention.note(f.link.sourceRetention(x.replica)), now, current,
			complete) ||
		f.hasLostSight(x, now, current, complete, horizon < 0)) {
		if complete.IsZero() && current.IsZero() {
			return errors.New("waiting for the node that directs the mirror")
		}
		f.beginRecopyLocked(x, p.LogStartOffset, compactedEnd)
		return nil
	}
	got := partition.Fetched{
		Records:  p.RecordBatches[:found.bytes],
		Removals: protocol.Removals{Horizon: horizon},
	}
	end, err := x.follower.Append(got, now)
	if err == nil {
		x.end = end
		x.lastEpoch = partition.LastEpoch(x.replica).Epoch
	}
	return err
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

// skipTo restarts a log at the source's start, if that is why its end is out of range.
func (f *fetcher) skipTo(x *slot, start int64, now time.Time) error {
	x.writing.Lock()
	defer x.writing.Unlock()
	switch {
	case x.isOutdated():
		return errInstalling
	case x.isPartial():
		x.abandonLocked()
		return errBeginsAgain
	case start <= x.end:
		return diverged(x.end)
	case x.staged != nil:
		if err := x.staged.SetAside(); err != nil {
			f.copier.reload(x.progress)
			return err
		}
		x.staged = nil
		x.useLocked(nil)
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
