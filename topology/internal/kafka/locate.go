package kafka

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/topology/internal/lane"
)

func (t *Transport) Locate(ctx context.Context, timeMillis int64) (int64, error) {
	if timeMillis < 0 { // the special values are those of ListOffsets
		return t.listOffset(ctx, t.stage.Input, timeMillis, uncommitted)
	}
	// The end comes first, so that a record which arrives between the requests is not passed.
	end, err := t.listOffset(ctx, t.stage.Input, latest, uncommitted)
	if err != nil {
		return 0, err
	}
	offset, err := t.listOffset(ctx, t.stage.Input, timeMillis, uncommitted)
	if offset < 0 {
		offset = end
	}
	return offset, err
}

func (t *Transport) EpochEnd(ctx context.Context, epoch int32) (int64, error) {
	partition := kmsg.NewOffsetForLeaderEpochRequestTopicPartition()
	partition.Partition = t.partition
	partition.LeaderEpoch = epoch
	req := kmsg.NewPtrOffsetForLeaderEpochRequest()
	req.ReplicaID = -1
	req.Topics = []kmsg.OffsetForLeaderEpochRequestTopic{{Topic: t.stage.Input}}
	req.Topics[0].Partitions = append(req.Topics[0].Partitions, partition)
	resp, err := req.RequestWith(ctx, t.client)
	if err != nil {
		return -1, Classify(err)
	}
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return -1,
			fmt.Errorf("topic %s is missing from the response about its epochs", t.stage.Input)
	}
	found := resp.Topics[0].Partitions[0]
	return found.EndOffset, topicError(t.stage.Input, found.ErrorCode, nil)
}

func (t *Transport) FirstProgress(ctx context.Context) (lane.Record, error) {
	reader, err := t.config.NewReader(0)
	if err != nil {
		return lane.Record{}, err
	}
	defer reader.Close()
	end, err := reader.StableEnd(ctx, t.stage.Log)
	for chunk := (lane.Chunk{}); err == nil && chunk.Next < end; {
		chunk, err = reader.ReadTable(ctx, t.stage.Log, chunk.Next)
		for _, r := range chunk.Records {
			if string(r.Key) == lane.ProgressKey {
				return r, nil
			}
		}
	}
	return lane.Record{}, err
}
