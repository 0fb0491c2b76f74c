package relay

import (
	"cmp"
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/kclient"
	"oncelog/internal/outbox"
	"oncelog/internal/request"
)

// lossOf finds the partitions of a topic that lack their last record.
func (r *relay) lossOf(ctx context.Context, v topicView) (loss, error) {
	mark := r.last.Marks[v.name]
	var partitions, holes []int32
	for i, last := range mark.Ends {
		found, err := r.judge(ctx, v, int32(i), last)
		switch {
		case err != nil:
			return loss{}, err
		case found == lost:
			partitions = append(partitions, int32(i))
		case found == compacted:
			holes = append(holes, int32(i))
		}
	}
	if partitions != nil && v.replaces(mark) {
		return loss{topicView: v, lost: partitions, holes: holes}, nil
	}
	all := slices.Concat(partitions, holes)
	return loss{topicView: v, lost: all, doubtful: partitions == nil}, nil
}

// judge says whether a partition has its last record. It returns compacted only if the log may have
// gone back before compaction has removed the evidence.
func (r *relay) judge(
	ctx context.Context, v topicView, partition int32, last outbox.End,
) (presence, error) {
	mark := r.last.Marks[v.name]
	overwritten := r.history.overwritten[v.name]
	checked := r.checked[v.name]
	end, answered := v.ends[partition]
	switch {
	case last.Offset == 0:
		return present, nil
	case partition >= v.partitions() || answered && end < last.Offset:
		return lost, nil
	case !answered:
		return lost, errUnsure
	}
	sameLog := v.id == mark.ID && !overwritten
	if sameLog && checked.id == v.id && checked.epochOf(partition) == v.epochs[partition] {
		return present, nil
	}
	if sameLog && last.Epoch != outbox.NoEpoch {
		if continues, err := r.continues(ctx, v, partition, last); continues || err != nil {
			return present, err
		}
	}
	othersFollow := end > last.Offset+1 // One offset is the marker's.
	if !v.isReadable() && (overwritten || v.replaces(mark) && othersFollow) {
		return lost, nil
	}
	if !v.isReadable() {
		return present, nil
	}
	found, err := r.findLast(ctx, v, partition, last)
	switch {
	case found != compacted || err != nil:
		return found, err
	case !othersFollow, sameLog && last.Epoch == outbox.NoEpoch:
		return present, nil
	case v.mirrors(mark): // It keeps the epochs of its source.
		if continues, err := r.continues(ctx, v, partition, last); continues || err != nil {
			return present, err
		}
	}
	return compacted, nil
}

// continues reports whether a log's history reaches beyond a record, as a consumer checks that
// (KIP-320). It needs neither the right to read nor the record, which may be in a bucket.
func (r *relay) continues(
	ctx context.Context, v topicView, partition int32, last outbox.End,
) (bool, error) {
	if last.Epoch == v.epochs[partition] && v.id == r.last.Marks[v.name].ID {
		return true, nil
	}
	asked := kmsg.NewOffsetForLeaderEpochRequestTopicPartition()
	asked.Partition = partition
	asked.CurrentLeaderEpoch = v.epochs[partition]
	asked.LeaderEpoch = last.Epoch
	req := kmsg.NewPtrOffsetForLeaderEpochRequest()
	req.ReplicaID = -1
	req.Topics = []kmsg.OffsetForLeaderEpochRequestTopic{{Topic: v.name}}
	req.Topics[0].Partitions = append(req.Topics[0].Partitions, asked)
	resp, err := req.RequestWith(ctx, r.leaderOf(v.name, partition))
	if err != nil || len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return false, cmp.Or(err, errUnsure)
	}
	answer := resp.Topics[0].Partitions[0]
	// A log that has never had the epoch answers with an earlier one.
	continues := answer.LeaderEpoch == last.Epoch && answer.EndOffset >= last.Offset
	return continues, kerr.ErrorForCode(answer.ErrorCode)
}

func (r *relay) leaderOf(topic string, partition int32) kclient.Endpoint {
	return r.client.At(r.client.Leader(kclient.PartitionOf(topic, partition)))
}

// findLast reads the last record of a partition whose log reaches beyond it.
func (r *relay) findLast(
	ctx context.Context, v topicView, partition int32, last outbox.End,
) (presence, error) {
	for _, committed := range []bool{true, false} {
		req := request.Fetch(1, committed)
		request.AddPartition(req, v.name, partition, last.Offset-1, 1)
		resp, err := req.RequestWith(ctx, r.leaderOf(v.name, partition))
		if err != nil || len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
			return lost, cmp.Or(err, errUnsure)
		}
		p := &resp.Topics[0].Partitions[0]
		if committed && p.ErrorCode == 0 && p.LastStableOffset < last.Offset {
			continue // An open transaction hides the offset.
		}
		found, epoch, err := presenceOf(last, p)
		if found == present && err == nil && epoch != last.Epoch {
			r.setEpoch(v.name, partition, epoch) // The leader had changed just before the write.
		}
		return found, err
	}
	return lost, errUnsure
}

// presenceOf judges the result of a fetch of a last record, and returns that record's epoch.
func presenceOf(
	last outbox.End, p *kmsg.FetchResponseTopicPartition,
) (_ presence, epoch int32, _ error) {
	offset := last.Offset - 1
	switch {
	case p.ErrorCode == kerr.OffsetOutOfRange.Code: // Retention has removed the record.
		return present, last.Epoch, nil
	case p.ErrorCode != 0:
		return lost, 0, kerr.ErrorForCode(p.ErrorCode)
	case p.HighWatermark <= offset: // The log has just been longer.
		return lost, 0, errUnsure
	}
	decoded, _ := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{
		Offset: offset, KeepControlRecords: true,
	}, p, kgo.DefaultDecompressor(), nil)
	if len(decoded.Records) == 0 || decoded.Records[0].Offset != offset {
		return compacted, 0, decoded.Err
	}
	record := decoded.Records[0]
	isAborted := slices.ContainsFunc(p.AbortedTransactions,
		func(t kmsg.FetchResponseTopicPartitionAbortedTransaction) bool {
			return t.ProducerID == record.ProducerID && t.FirstOffset <= offset
		})
	if isAborted || rowDigest(record) != last.Row {
		return lost, 0, nil
	}
	return present, record.LeaderEpoch, nil
}

// checkCurrent returns an error unless most brokers confirm a view, and none knows later leaders.
// A deposed leader reports an end of the log that is before the last record.
func (r *relay) checkCurrent(ctx context.Context, v topicView) error {
	isLater := func(p kmsg.MetadataResponseTopicPartition) bool {
		return p.Partition >= v.partitions() || p.LeaderEpoch > v.epochOf(p.Partition)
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
