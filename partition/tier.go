package partition

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"sort"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/log"
	"oncelog/logdir"
	"oncelog/protocol"
)

// The oldest records of a tiered topic may be only in a bucket (KIP-405). Offsets.Start remains the
// start of the local log, which is all that followers see. A leader serves consumers from
// [Partition.LogStart] on.
//
// Invariant: every transaction with records in the tier has its marker below the high watermark.

// A TierRange is the offsets that the tier holds, according to the cluster's metadata. No record
// below Start exists in either tier.
type TierRange struct {
	Start, End int64
	LastEpoch  int32 // of the batch that ends at End, unless the range is empty
}

func (t TierRange) empty() bool { return t.Start >= t.End }

// A TierReader reads the tiers of the partitions that this node leads at an epoch. Only Search may
// block.
type TierReader interface {
	Range(p *Partition) TierRange
	// Read sets Slice and Aborted. If the records are not at hand, it sets Pending instead, and
	// calls [Tier.Wake] when another attempt may succeed.
	Read(p *Partition, epoch int32, r ReadRequest) (ReadResult, error)
	// Search returns the first record with at least a timestamp, or with the greatest for
	// MaxTimestamp, in the pieces that begin below end. Its offset is -1 if there is none.
	Search(
		ctx context.Context, p *Partition, epoch int32, timestamp, end int64,
	) (FoundOffset, error)
	// Epochs returns the leader epochs of the tier, or nil if they are not at hand.
	Epochs(p *Partition) []logdir.EpochStart
}

// A RollWatcher is a TierReader that learns when a tiered replica has closed a segment.
type RollWatcher interface {
	// Rolled runs under the replica's lock, and must not block.
	Rolled(p *Partition)
}

// ErrTiered means that the tier must take part in an operation. [Tier] has the method for it.
var ErrTiered = fmt.Errorf("the records are tiered: %w", kerr.RequestTimedOut)

// tierRange returns the range of the tier, which is zero unless the topic is tiered.
func (p *Partition) tierRange() TierRange {
	if !p.cfg.Load().Tiered || p.env.tier == nil {
		return TierRange{}
	}
	return p.env.tier.Range(p)
}

// servedTier is like tierRange, but zero on a follower.
func (p *Partition) servedTier() TierRange {
	t := p.tierRange()
	if t.End > 0 {
		if _, err := p.view.checkLeader(-1); err != nil {
			return TierRange{}
		}
	}
	return t
}

// listedTier returns the tier for a query of offsets. Only ReadLocal reaches a follower. A leader
// that is deposed during any other must not answer from its local log alone.
func (p *Partition) listedTier(i Isolation) TierRange {
	if i == ReadLocal {
		return p.servedTier()
	}
	return p.tierRange()
}

// logStart returns the first offset of both tiers, given that of the local log.
func (t TierRange) logStart(local int64) int64 {
	if t.empty() {
		return max(t.Start, local)
	}
	return t.Start
}

// LogStart returns the first offset of both tiers, even if this replica no longer leads.
func (p *Partition) LogStart() int64 {
	local := p.Offsets().Start // first, so that the tier is at least as new
	return p.tierRange().logStart(local)
}

// servedEpochs returns the leader epochs of both tiers.
func (p *Partition) servedEpochs(t TierRange, localStart int64) epochs {
	local := p.epochs.get()
	if t.logStart(localStart) >= localStart {
		return local
	}
	return epochs(p.env.tier.Epochs(p)).truncate(localStart).extend(local)
}

// readTier continues a consumer's read below the local log.
func (p *Partition) readTier(r *ReadRequest, t TierRange, res ReadResult) (ReadResult, error) {
	if r.Offset >= t.End { // a recovery of the quorum has lost the record of a copy
		return res, fmt.Errorf("offset %d is in neither tier: %w", r.Offset, kerr.KafkaStorageError)
	}
	got, err := p.env.tier.Read(p, res.LeaderEpoch, *r)
	res.Slice = got.Slice
	res.Pending = got.Pending
	res.Tiered = true
	if r.Isolation == ReadCommitted {
		res.Aborted = append([]AbortedTxn{}, got.Aborted...)
	}
	return res, err
}

// Tier is the interface of a replica for tiered storage and backups. It is safe for concurrent use.
type Tier struct{ p *Partition }

// Tier returns the Tier of p.
func (p *Partition) Tier() Tier { return Tier{p} }

// Wake notifies the replica's watchers.
func (t Tier) Wake() {
	t.p.view.Lock()
	defer t.p.view.Unlock()
	t.p.view.wakeLocked(false)
}

// OffsetFor is like [Partition.OffsetFor], but waits for the bucket instead of returning ErrTiered.
func (t Tier) OffsetFor(
	ctx context.Context, timestamp int64, i Isolation, currentLeaderEpoch int32,
) (FoundOffset, error) {
	search := func(epoch int32, end int64) (FoundOffset, error) {
		return t.p.env.tier.Search(ctx, t.p, epoch, timestamp, end)
	}
	return t.p.offsetFor(timestamp, i, currentLeaderEpoch, search)
}

type tierSearch func(epoch int32, end int64) (FoundOffset, error)

// searchTiers is like searchTimestamp, for both tiers. search may be nil.
func (p *Partition) searchTiers(
	timestamp int64, i Isolation, epoch int32, search tierSearch,
) (FoundOffset, error) {
	hit, err := searchTimestamp(p.log, timestamp)
	if err != nil {
		return hit, p.readError(err)
	}
	local := p.log.Start() // afterwards, so that no record leaves the local log unseen
	start := p.listedTier(i).logStart(local)
	if i == ReadLogEnd || start == local {
		return hit, nil
	}
	if start > local {
		if hit.Offset >= 0 && hit.Offset < start { // the local log is about to be trimmed
			return hit, kerr.OffsetNotAvailable
		}
		return hit, nil
	}
	if search == nil {
		return hit, ErrTiered
	}
	older, err := search(epoch, local)
	if older.Offset >= 0 && (hit.Offset < 0 || timestamp != MaxTimestamp ||
		older.Timestamp >= hit.Timestamp) {
		hit = older
	}
	return hit, err
}

// Batches is like [Partition.Batches], but begins at the log start at the earliest, and waits for
// the batches that are tiered.
func (t Tier) Batches(ctx context.Context, from int64) iter.Seq2[protocol.Batch, error] {
	p := t.p
	return func(yield func(protocol.Batch, error) bool) {
		from = max(from, p.LogStart())
		if !p.cfg.Load().Tiered {
			p.Batches(from)(yield)
			return
		}
		for end := p.Offsets().HW; from < end; {
			b, err := t.await(ctx, from)
			if start := p.LogStart(); err != nil && start > from {
				from = start
			} else if !yield(b, err) || err != nil {
				return
			} else {
				from = b.Header().LastOffset() + 1
			}
		}
	}
}

// await returns the batch at an offset, from either tier.
func (t Tier) await(ctx context.Context, offset int64) (protocol.Batch, error) {
	w := NewWaiter()
	t.p.WatchCommitted(w)
	defer t.p.Unwatch(w)
	for {
		res, err := t.p.Read(ReadRequest{
			Offset: offset, MinOne: true, CurrentLeaderEpoch: -1, LastFetchedEpoch: -1,
		})
		if err != nil {
			return nil, err
		}
		if !res.Pending {
			defer res.Slice.Release()
			run := make([]byte, res.Slice.Len)
			if n, err := res.Slice.ReadAt(run, 0); n == 0 || n < len(run) {
				return nil, errors.Join(kerr.KafkaStorageError, err)
			}
			return run, nil
		}
		select {
		case <-w:
		case <-time.After(time.Second):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// Align restarts the log at the end of the tier before the replica leads at epoch, if an unclean
// election has left it without the tier's last batch. The tier's records may have been read, and
// cannot be taken back.
func (t Tier) Align(tier TierRange, epoch int32, now time.Time) error {
	p := t.p
	o, err := p.view.checkLeader(-1)
	if err == nil && o.LeaderEpoch == epoch || p.Err() != nil || tier.End <= o.Start {
		return nil
	}
	// The epochs of a log that was once compacted may begin too late.
	_, compacted := p.cleaning.checkpoint()
	last := p.epochs.get().at(tier.End - 1)
	if tier.End <= o.End && (tier.empty() || compacted || last < 0 || last == tier.LastEpoch) {
		return nil
	}
	if err := p.Follow(epoch); err != nil {
		return err
	}
	f := NewFollower(p, epoch)
	if _, err := f.Position(); err != nil {
		return err
	}
	p.logger().Warn("the new leader lacks tiered records, and continues after them",
		"end", o.End, "tiered end", tier.End)
	lacked := p.epochs.get().outside(tier, o.End)
	if lacked < o.HW {
		lacked = o.Start // The two histories may part at any earlier offset.
	}
	return f.truncateKeeping(lacked, o.End, true,
		func() error { return f.restartLocked(tier.End, now) })
}

// outside returns the offset from which a log that ends at end, and lacks the last batch of a tier,
// is known to differ from that tier. That is end if the log may be a prefix.
func (e epochs) outside(tier TierRange, end int64) int64 {
	if tier.empty() {
		return end
	}
	if own := e.end(tier.LastEpoch, end); own.EndOffset >= 0 {
		end = min(end, own.EndOffset)
	}
	return min(end, tier.End-1)
}

// usesTier reports whether the records that leave the local log remain in the tier. Without copies,
// the local log continues the retention of the tier once that is empty.
func (p *Partition) usesTier(t TierRange) bool {
	cfg := p.cfg.Load()
	return cfg.Tiered && !(cfg.CopyDisabled && t.empty())
}

// countRemovable returns the number of leading segments that tiering allows to leave the disk.
func (p *Partition) countRemovable(segments []log.Segment, t TierRange) int {
	if !p.usesTier(t) {
		return len(segments)
	}
	return countBefore(segments, max(t.End, p.log.Start()))
}

// countBefore returns the number of segments that end by offset.
func countBefore(segments []log.Segment, offset int64) int {
	return sort.Search(len(segments), func(i int) bool { return segments[i].Next > offset })
}
