package partition

import (
	"fmt"
	"iter"
	"math"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/controlmarkers"
	"oncelog/log"
	"oncelog/protocol"
)

// Read locates the records for one fetch. It runs concurrently with appends.
func (p *Partition) Read(r ReadRequest) (res ReadResult, err error) {
	defer p.failOnPanic(&err)
	if err := p.loadProducers(); err != nil {
		return res, err
	}
	for {
		truncations := p.log.Truncations()
		version := p.horizon.Version()
		res, err = p.read(&r)
		if p.log.Truncations() == truncations {
			if res.Slice.Len > 0 && !res.Tiered {
				res.p = p
				res.truncations = truncations
				if r.Isolation == ReadLogEnd {
					res.Removals = p.removalsSince(version)
				}
			}
			return res, err
		}
		if err == nil { // the records may not be those that the offsets described
			res.Slice.Release()
		}
	}
}

func (p *Partition) read(r *ReadRequest) (res ReadResult, err error) {
	o, _, err := p.view.checkRead(r.CurrentLeaderEpoch, r.CurrentLeaderEpoch >= 0, r.AnyReplica)
	if err != nil {
		return res, err
	}
	if r.Isolation != ReadLogEnd && p.restoring.Load() {
		return res, errRestoringRead
	}
	res = ReadResult{HW: o.HW, LSO: o.LSO, LogStart: o.Start, LeaderEpoch: o.LeaderEpoch}
	tier := p.servedTier()
	localStart := o.Start
	if r.Isolation != ReadLogEnd {
		// A follower may trim its log only at its next retention check.
		o.Start = max(tier.logStart(localStart), min(p.tierRange().Start, o.HW))
		res.LogStart = o.Start
	} else if p.needsTail(r, tier, localStart) {
		// The follower gives up its log for the tail, and must first keep what the tier lacks.
		o.Start = tier.Start
		res.Diverging, _ = p.servedEpochs(tier, localStart).diverging(*r, o)
		if res.Diverging != nil {
			return res, nil
		}
		return res, fmt.Errorf("offset %d is before the tail: %w", r.Offset, kerr.OffsetOutOfRange)
	}
	if r.LastFetchedEpoch >= 0 {
		res.Diverging, err = p.withOwnEpoch(p.servedEpochs(tier, localStart), o).diverging(*r, o)
		if err == nil && res.Diverging == nil && r.Isolation == ReadLogEnd {
			res.Diverging, err = p.divergingInGap(r, o)
		}
		if res.Diverging != nil && r.Isolation == ReadLogEnd {
			res.Gap, err = p.gapBefore(r.Offset, o)
			if err == nil && res.Gap == 0 && res.Diverging.EndOffset < r.Offset {
				res.Gap, err = p.gapBefore(res.Diverging.EndOffset, o)
				res.Gap = -res.Gap
			}
		}
		if err == nil && res.Diverging == nil && r.Isolation == ReadLogEnd {
			res.Diverging, res.Gap, err = p.divergingInBatch(r, o)
		}
		if err != nil || res.Diverging != nil {
			return res, err
		}
	}
	mayBeAhead := r.Isolation != ReadLogEnd && p.mirror.at(o.LeaderEpoch)
	if r.Offset < o.Start || r.Offset > o.End && !mayBeAhead {
		return res, fmt.Errorf("offset %d, the log has [%d, %d): %w",
			r.Offset, o.Start, o.End, kerr.OffsetOutOfRange)
	}
	if r.Offset < localStart {
		return p.readTier(r, tier, res)
	}
	if r.Isolation == ReadLogEnd && r.Offset < o.End {
		if err := p.checkCopyable(r.Offset); err != nil {
			return res, err
		}
	}
	local, err := p.readLocal(r, o.bound(r.Isolation), res)
	// A read that races with a deletion may skip the deleted segment or its aborted transactions.
	if p.cfg.Load().Tiered && r.Isolation != ReadLogEnd && r.Offset < p.log.Start() {
		if err == nil {
			local.Slice.Release()
		}
		tier = p.servedTier()
		if r.Offset >= tier.logStart(p.log.Start()) {
			return p.readTier(r, tier, res)
		}
		return res, fmt.Errorf("offset %d is deleted: %w", r.Offset, kerr.OffsetOutOfRange)
	}
	return local, err
}

func (p *Partition) readLocal(
	r *ReadRequest, bound int64, res ReadResult,
) (_ ReadResult, err error) {
	if r.Isolation == ReadCommitted {
		res.Aborted = []AbortedTxn{}
	}
	if r.Offset >= bound {
		return res, nil
	}
	for {
		res.Slice, err = p.log.Read(r.Offset, r.MaxBytes, r.MinOne, bound)
		if err != nil {
			return res, p.readError(err)
		}
		if p.log.NeedsIndexRepair() {
			p.scheduleRepair()
		}
		if r.Isolation != ReadCommitted || res.Slice.Len == 0 {
			return res, nil
		}
		res.Aborted, err = p.abortedTxns(r.Offset, res)
		if err != nil {
			res.Slice.Release()
			return ReadResult{}, err
		}
		if !res.Slice.Stale() {
			return res, nil
		}
		// Compaction replaced the segment and may have dropped index entries that the slice needs.
		res.Slice.Release()
		res.Slice = log.Slice{}
		res.Aborted = []AbortedTxn{}
	}
}

// bound returns the exclusive upper bound of reads at an isolation level.
func (o Offsets) bound(i Isolation) int64 {
	switch i {
	case ReadCommitted:
		return o.LSO
	case ReadLogEnd, ReadLocal:
		return o.End
	default:
		return o.HW
	}
}

// abortedTxns returns the aborted transactions that the reader of a slice must skip. As in Kafka,
// the range has the granularity of the offset index, so some may start after the slice.
func (p *Partition) abortedTxns(from int64, res ReadResult) ([]AbortedTxn, error) {
	if !p.producers.txns.mayHaveAbortFrom(from) {
		return res.Aborted, nil
	}
	to, err := res.Slice.UpperBound()
	if err != nil {
		return nil, p.readError(err)
	}
	var buf [16]controlmarkers.Aborted
	found, err := p.collectAborted(buf[:0], from, to)
	if err != nil {
		return nil, p.fail(err)
	}
	list := make([]AbortedTxn, 0, len(found))
	for _, a := range found {
		list = append(list, AbortedTxn{a.ProducerID, a.First})
	}
	return list, nil
}

// Readable returns the number of bytes between offset and the isolation level's bound.
func (p *Partition) Readable(offset int64, i Isolation) int64 {
	bound := p.Offsets().bound(i)
	if offset >= bound {
		return 0
	}
	n, err := p.log.Distance(offset, bound)
	if err != nil {
		return math.MaxInt64 // prompt the caller to read and get the error
	}
	return n
}

// Batches iterates from the batch that contains the offset to the current log end. Each batch is
// valid only until the next iteration. A wrong CRC marks the replica as Unreadable, but is not an
// error.
func (p *Partition) Batches(from int64) iter.Seq2[protocol.Batch, error] {
	if err := p.Err(); err != nil {
		return func(yield func(protocol.Batch, error) bool) { yield(nil, err) }
	}
	return func(yield func(protocol.Batch, error) bool) {
		result := ReadResult{p: p, truncations: p.log.Truncations()}
		for b, err := range p.log.Batches(from) {
			if err != nil {
				result.Failed(err)
			} else {
				result.Failed(b.CheckCRC())
			}
			if !yield(b, err) {
				return
			}
		}
	}
}
