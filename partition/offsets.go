package partition

import (
	"fmt"
	"math"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/log"
	"oncelog/logdir"
)

// OffsetFor looks up an offset by a timestamp in milliseconds or by a special timestamp. All fields
// of the result are -1 if nothing matches. currentLeaderEpoch is -1 for any.
//
// Records beyond the isolation level's bound do not match. While a new leader's high watermark is
// below the start of its epoch, such lookups fail with OFFSET_NOT_AVAILABLE instead. The caller
// checks that the request version supports a special timestamp. A search that needs the bucket
// fails with ErrTiered.
func (p *Partition) OffsetFor(
	timestamp int64, i Isolation, currentLeaderEpoch int32,
) (FoundOffset, error) {
	return p.offsetFor(timestamp, i, currentLeaderEpoch, nil)
}

func (p *Partition) offsetFor(
	timestamp int64, i Isolation, currentLeaderEpoch int32, search tierSearch,
) (f FoundOffset, err error) {
	defer p.failOnPanic(&err)
	f = FoundOffset{Offset: -1, Timestamp: -1, LeaderEpoch: -1}
	if err := p.loadProducers(); err != nil {
		return f, err
	}
	checkEpoch := currentLeaderEpoch != -1
	o, epochStart, err := p.view.checkRead(currentLeaderEpoch, checkEpoch, i == ReadLocal)
	if err != nil {
		return f, err
	}
	if i != ReadLogEnd && i != ReadLocal && p.restoring.Load() {
		return f, errRestoringRead
	}
	var notAvailable error
	if i != ReadLogEnd && i != ReadLocal && o.HW < epochStart {
		notAvailable = fmt.Errorf("high watermark %d, epoch began at %d: %w",
			o.HW, epochStart, kerr.OffsetNotAvailable)
	}
	tier := p.listedTier(i)
	switch {
	case timestamp == LatestTimestamp:
		if notAvailable != nil {
			return f, notAvailable
		}
		f.Offset = o.bound(i)
		f.LeaderEpoch = o.LeaderEpoch
	case timestamp == EarliestTimestamp && i != ReadLogEnd:
		f.Offset = tier.logStart(o.Start)
		f.LeaderEpoch = p.servedEpochs(tier, o.Start).at(f.Offset)
	case timestamp == EarliestTimestamp, timestamp == EarliestLocalTimestamp:
		f.Offset = o.Start
		f.LeaderEpoch = p.epochs.get().at(o.Start)
	case timestamp == LatestTieredTimestamp:
		if !tier.empty() {
			f.Offset = tier.End - 1
			f.LeaderEpoch = tier.LastEpoch
		}
	case timestamp == EarliestPendingUploadTimestamp:
		if !tier.empty() && o.Start < o.End {
			f.Offset = tier.End
			f.LeaderEpoch = p.epochs.get().at(tier.End)
		}
	case timestamp == MaxTimestamp, timestamp >= 0:
		hit, err := p.searchTiers(timestamp, i, o.LeaderEpoch, search)
		switch {
		case err != nil:
			return f, err
		case hit.Offset >= o.bound(i):
			return f, notAvailable
		}
		f = hit
	default:
		return f, fmt.Errorf("timestamp %d: %w", timestamp, kerr.UnsupportedVersion)
	}
	return f, nil
}

// searchTimestamp finds a record by timestamp, regardless of the isolation level.
func searchTimestamp(l *log.Log, timestamp int64) (_ FoundOffset, err error) {
	var hit log.TimestampOffset
	var ok bool
	if timestamp == MaxTimestamp {
		hit, ok, err = l.MaxTimestamp()
	} else {
		hit, ok, err = l.OffsetAt(timestamp)
	}
	if !ok {
		return FoundOffset{Offset: -1, Timestamp: -1, LeaderEpoch: -1}, err
	}
	return FoundOffset(hit), err
}

// EndOffsetForEpoch returns the end offset of a leader epoch, for OffsetForLeaderEpoch.
// currentLeaderEpoch is -1 for any.
func (p *Partition) EndOffsetForEpoch(currentLeaderEpoch, epoch int32) (EpochEnd, error) {
	o, _, err := p.view.checkRead(currentLeaderEpoch, currentLeaderEpoch != -1, false)
	if err != nil {
		return EpochEnd{Epoch: -1, EndOffset: -1}, err
	}
	known := p.servedEpochs(p.tierRange(), o.Start)
	if p.mirror.at(o.LeaderEpoch) && epoch >= max(known.latest(), 0) {
		return EpochEnd{epoch, math.MaxInt64}, nil
	}
	return known.end(epoch, o.End), nil
}

// LastEpoch returns the log end offset and the epoch of the last batch, or -1, in any role.
func LastEpoch(p *Partition) EpochEnd {
	end := p.Offsets().End
	return EpochEnd{Epoch: p.epochs.get().at(end - 1), EndOffset: end}
}

// EpochBefore returns the epoch of the record before offset, and where that epoch starts in the
// log. Both are -1 if the log has no such record.
func EpochBefore(p *Partition, offset int64) logdir.EpochStart {
	known := p.epochs.get().truncate(offset)
	if len(known) == 0 {
		return logdir.EpochStart{Epoch: -1, Start: -1}
	}
	return known[len(known)-1]
}
