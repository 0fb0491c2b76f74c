package relay

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/kclient"
	"oncelog/internal/outbox"
	"oncelog/internal/request"
	"oncelog/protocol"
)

// appendSkew is by how much a broker's clock may differ from the relay's.
const appendSkew = time.Minute

// lossOf finds the partitions of a topic that lack their last record.
func (r *relay) lossOf(ctx context.Context, v topicView) (loss, error) {
	var partitions, holes, marked []int32
	hidden := false // A last record has been removed, so the newest one may be gone.
	mark := r.last.Marks[v.name]
	overwritten := r.history.overwritten[v.name]
	checked := r.checked[v.name] == v.checkedTopic && !overwritten
	newest := int64(0)
	for i, last := range mark.Ends {
		partition := int32(i)
		end, answered := v.ends[partition]
		isLost := false
		switch {
		case last == 0:
		case partition >= v.partitions:
			isLost = true
		case !answered:
			return loss{}, errUnsure
		case end < last:
			isLost = true
		case checked:
		case !v.isReadable(): // Only the marker may follow, unless others have written since.
			isLost = overwritten || v.replaces(mark) && end > last+1
		default:
			found, err := r.findMarked(ctx, v, partition, mark)
			if err != nil {
				return loss{}, err
			}
			isLost = found.presence == lost
			hidden = hidden || found.millis == 0
			marked = append(marked, partition)
			if found.presence == compacted && end > last+1 {
				holes = append(holes, partition)
			}
			newest = max(newest, found.millis)
		}
		if isLost {
			partitions = append(partitions, partition)
		}
	}
	switch {
	case !v.replaces(mark):
	case newest < mark.Time && !hidden && marked != nil:
		// A backup from before rows were sent again has other records at their offsets.
		partitions = slices.Compact(slices.Sorted(slices.Values(append(partitions, marked...))))
	case partitions == nil && holes != nil: // Others may have written there after the restore.
		return loss{v, holes, true}, nil
	}
	return loss{v, partitions, false}, nil
}

// A sighting is what a partition has at the offset of its mark.
type sighting struct {
	presence
	millis int64 // the latest time at which the record there may have been written, or 0
}

// findMarked looks for the last record of a partition whose log reaches beyond it.
func (r *relay) findMarked(
	ctx context.Context, v topicView, partition int32, mark outbox.Mark,
) (sighting, error) {
	offset := mark.Ends[partition] - 1
	leader := r.client.At(r.client.Leader(kclient.PartitionOf(v.name, partition)))
	for _, committed := range []bool{true, false} {
		req := request.Fetch(1, committed)
		request.AddPartition(req, v.name, partition, offset, 1)
		resp, err := req.RequestWith(ctx, leader)
		if err != nil || len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
			return sighting{}, cmp.Or(err, errUnsure)
		}
		p := &resp.Topics[0].Partitions[0]
		if committed && p.ErrorCode == 0 && p.LastStableOffset <= offset {
			continue // An open transaction hides the offset.
		}
		return sightingIn(p, offset, mark.Time)
	}
	return sighting{}, errUnsure
}

// sightingIn judges the result of a fetch at the offset of a record that had been written by a
// time. The restore of a topic changes the epochs of its producers, so those are not compared.
func sightingIn(p *kmsg.FetchResponseTopicPartition, offset, millis int64) (sighting, error) {
	found := sighting{presence: present}
	batch, _, err := protocol.SplitBatch(p.RecordBatches)
	switch {
	case p.ErrorCode == kerr.OffsetOutOfRange.Code: // Retention has removed the record.
		return found, nil
	case p.ErrorCode != 0:
		return found, kerr.ErrorForCode(p.ErrorCode)
	case p.HighWatermark <= offset: // The log has just been longer.
		return found, errUnsure
	case err != nil: // Compaction has left nothing from there on.
		found.presence = compacted
		return found, nil
	}
	h := batch.Header()
	skew := int64(0)
	if h.LogAppendTime() {
		skew = appendSkew.Milliseconds()
	}
	isAborted := slices.ContainsFunc(p.AbortedTransactions,
		func(t kmsg.FetchResponseTopicPartitionAbortedTransaction) bool {
			return t.ProducerID == h.ProducerID && t.FirstOffset <= offset
		})
	decoded, _ := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{Offset: offset}, p,
		kgo.DefaultDecompressor(), nil)
	switch {
	case h.BaseOffset > offset || h.LastOffset() < offset:
		found.presence = compacted
	case isAborted || h.Control() || !h.Transactional() || h.MaxTimestamp > millis+skew:
		found.presence = lost
	case decoded.Err != nil:
		return found, decoded.Err
	case len(decoded.Records) == 0 || decoded.Records[0].Offset != offset:
		found.presence = compacted
	case kclient.Header(decoded.Records[0], rowHeader) == "":
		found.presence = lost
	default:
		found.millis = h.MaxTimestamp + skew
	}
	return found, nil
}

// checkCurrent returns an error unless most brokers confirm a view, and none knows later leaders.
// A deposed leader reports an end of the log that is before the last record.
func (r *relay) checkCurrent(ctx context.Context, v topicView) error {
	epochs := epochsOf(v.metadata)
	isLater := func(p kmsg.MetadataResponseTopicPartition) bool {
		epoch, known := epochs[p.Partition]
		return !known || p.LeaderEpoch > epoch
	}
	agreeing := 0
	for _, address := range r.client.Brokers {
		briefly, cancel := context.WithTimeout(ctx, watchInterval/4)
		m, err := kclient.NamedTopics(v.name).RequestWith(briefly, r.client.At(address))
		cancel()
		if err != nil || len(m.Topics) != 1 {
			continue
		}
		t := m.Topics[0]
		if t.TopicID != v.metadata.TopicID || slices.ContainsFunc(t.Partitions, isLater) {
			return errUnsure
		}
		agreeing++
	}
	if 2*agreeing <= len(r.client.Brokers) {
		return errUnsure
	}
	return nil
}
