package replication

import (
	"cmp"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/partition"
	"oncelog/protocol"
)

// realign handles OFFSET_OUT_OF_RANGE. A log that ends beyond the leader's is truncated, and one
// that ends before the leader's begins is restarted there.
func (f *fetcher) realign(slots []*slot) error {
	ends, err := f.listOffsets(slots, partition.LatestTimestamp)
	if err != nil {
		return err
	}
	starts, err := f.listOffsets(slots, partition.EarliestTimestamp)
	if err != nil {
		return err
	}
	for _, x := range slots {
		name := nameOf(x)
		now := time.Now()
		end := ends[name]
		start := starts[name]
		switch {
		case end == nil || start == nil:
			err = kerr.UnknownTopicOrPartition
		case end.ErrorCode != 0 || start.ErrorCode != 0:
			err = kerr.ErrorForCode(cmp.Or(end.ErrorCode, start.ErrorCode))
		case end.Offset < x.sent.End:
			err = x.follower.Truncate(end.Offset, now)
		case start.Offset > x.sent.End,
			start.Offset == x.sent.End && x.assignment.p.Config().Tiered:
			err = x.follower.RestartWith(start.Offset, protocol.ProducersOf(start), now)
		default:
			err = kerr.OffsetOutOfRange
		}
		if err != nil {
			f.suspend(x, err, now)
			continue
		}
		f.owner.metrics.truncations.Inc()
		f.session.markDirty(x)
	}
	return nil
}

// partitionName identifies a partition in ListOffsets.
type partitionName struct {
	topic string
	index int32
}

func nameOf(x *slot) partitionName { return partitionName{x.assignment.p.Topic(), x.key.index} }

func (f *fetcher) listOffsets(
	slots []*slot, timestamp int64,
) (map[partitionName]*kmsg.ListOffsetsResponseTopicPartition, error) {
	req := kmsg.ListOffsetsRequest{Version: listOffsetsVersion, ReplicaID: f.req.ReplicaState.ID}
	for _, x := range slots {
		req.Topics = append(req.Topics, kmsg.ListOffsetsRequestTopic{
			Topic: nameOf(x).topic,
			Partitions: []kmsg.ListOffsetsRequestTopicPartition{{
				Partition: x.key.index, Timestamp: timestamp,
				CurrentLeaderEpoch: x.assignment.epoch,
			}},
		})
	}
	var resp kmsg.ListOffsetsResponse
	if err := f.link.request(&req, &resp, 0); err != nil {
		return nil, err
	}
	found := map[partitionName]*kmsg.ListOffsetsResponseTopicPartition{}
	for _, t := range resp.Topics {
		for i, p := range t.Partitions {
			found[partitionName{t.Topic, p.Partition}] = &t.Partitions[i]
		}
	}
	return found, nil
}
