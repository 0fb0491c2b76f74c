package relay

import (
	"cmp"
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/kclient"
	"oncelog/internal/outbox"
	"oncelog/survey"
)

// lossOf finds the partitions of a topic that lack their last record.
func (r *relay) lossOf(ctx context.Context, v topicView) (loss, error) {
	mark := r.last.Marks[v.name]
	var partitions, holes, unmarked []int32
	for i, last := range mark.Ends {
		found, err := r.judge(ctx, v, int32(i), last)
		switch {
		case err != nil:
			return loss{}, err
		case found == lost:
			partitions = append(partitions, int32(i))
		case found == compacted:
			holes = append(holes, int32(i))
		case last.Offset == 0:
			unmarked = append(unmarked, int32(i))
		}
	}
	// A partition without an end may have had rows before a gap, or before the mark was dropped.
	if v.replaces(mark) && (partitions != nil || mark.Lost > 0) {
		holes = append(holes, unmarked...)
	}
	if partitions != nil && v.replaces(mark) {
		return loss{topicView: v, lost: partitions, holes: holes}, nil
	}
	all := slices.Concat(partitions, holes)
	return loss{topicView: v, lost: all, doubtful: partitions == nil}, nil
}

// judge says whether a partition has its last record, and has it committed. It returns compacted
// only if the log may have gone back before retention or compaction has removed the evidence.
func (r *relay) judge(
	ctx context.Context, v topicView, partition int32, last outbox.End,
) (presence, error) {
	mark := r.last.Marks[v.name]
	overwritten := r.history.overwritten[v.name]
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
	if sameLog && r.checked[v.name].hasLogOf(v.checkedTopic, partition) {
		return present, nil
	}
	// Metadata that has gone back gives out an epoch again, so that spares only a slow read.
	if sameLog && last.Epoch == v.epochs[partition] && r.isInBucket(ctx, v, partition, last) {
		return present, nil
	}
	othersFollow := end > last.Offset+1 // One offset is the marker's.
	switch {
	case v.isReadable():
	case overwritten, v.replaces(mark) && othersFollow:
		return lost, nil
	case sameLog && last.Epoch != outbox.NoEpoch:
		epoch, err := r.endOfEpoch(ctx, v, partition, last.Epoch)
		if epoch.EndOffset >= 0 && epoch.EndOffset < last.Offset {
			return lost, err
		}
		return present, err
	default:
		return present, nil
	}
	found, err := r.findLast(ctx, v, partition, last)
	if err != nil && sameLog && r.isInBucket(ctx, v, partition, last) {
		if continues, _ := r.continues(ctx, v, partition, last); continues {
			return present, nil
		}
	}
	if err != nil || found == present || found == lost {
		return found, err
	}
	switch {
	case sameLog && last.Epoch == outbox.NoEpoch, v.mirrors(mark) && !othersFollow:
		return present, nil
	case sameLog, v.mirrors(mark): // A mirror keeps the epochs of its source.
		if continues, err := r.continues(ctx, v, partition, last); continues || err != nil {
			return present, err
		}
	}
	rules, err := r.producer.Rules(ctx, v.name)
	if found == compacted && !rules.NeedsKey && !rules.Assumed {
		return lost, err // A restore has skipped the offset.
	}
	return compacted, err
}

// isInBucket reports whether only the tier has a last record.
func (r *relay) isInBucket(ctx context.Context, v topicView, index int32, last outbox.End) bool {
	const earliestLocal = -4
	p := kclient.PartitionOf(v.name, index)
	starts, _, _ := survey.ListOffsetsWithin(ctx, r.leaderOf(v.name, index),
		[]survey.TopicPartition{p}, earliestLocal, watchInterval)
	return starts[p] > last.Offset
}

// continues reports whether a log's history reaches beyond a record that cannot be read, as a
// consumer checks that (KIP-320). The record's marker takes another offset.
func (r *relay) continues(
	ctx context.Context, v topicView, partition int32, last outbox.End,
) (bool, error) {
	answer, err := r.endOfEpoch(ctx, v, partition, last.Epoch)
	return err == nil && answer.LeaderEpoch == last.Epoch && answer.EndOffset > last.Offset, err
}

// endOfEpoch returns where a leader epoch ends. A log that has never had it names an earlier one.
func (r *relay) endOfEpoch(
	ctx context.Context, v topicView, partition, epoch int32,
) (answer kmsg.OffsetForLeaderEpochResponseTopicPartition, _ error) {
	asked := kmsg.NewOffsetForLeaderEpochRequestTopicPartition()
	asked.Partition = partition
	asked.CurrentLeaderEpoch = v.epochs[partition]
	asked.LeaderEpoch = epoch
	req := kmsg.NewPtrOffsetForLeaderEpochRequest()
	req.ReplicaID = -1
	req.Topics = []kmsg.OffsetForLeaderEpochRequestTopic{{Topic: v.name}}
	req.Topics[0].Partitions = append(req.Topics[0].Partitions, asked)
	resp, err := req.RequestWith(ctx, r.leaderOf(v.name, partition))
	if err != nil || len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return answer, cmp.Or(err, errUnsure)
	}
	answer = resp.Topics[0].Partitions[0]
	return answer, kerr.ErrorForCode(answer.ErrorCode)
}

func (r *relay) leaderOf(topic string, partition int32) kclient.Endpoint {
	return r.client.At(r.client.Leader(kclient.PartitionOf(topic, partition)))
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
