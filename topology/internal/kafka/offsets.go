package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Special timestamps and isolation levels of ListOffsets.
const (
	earliest    = -2
	latest      = -1
	uncommitted = 0
	committed   = 1
)

// A Partition is one partition of a topic.
type Partition struct {
	Topic string
	Index int32
}

// An OffsetRange holds the log start offset, last stable offset and high watermark of a partition.
type OffsetRange struct{ Start, Stable, End int64 }

// OffsetRanges returns the offset ranges of the partitions whose leaders respond.
func OffsetRanges(
	ctx context.Context, client *kgo.Client, partitions map[Partition]bool,
) map[Partition]OffsetRange {
	// The end comes first, so that Stable < End proves an open transaction.
	ends := listOffsets(ctx, client, partitions, latest, uncommitted)
	stables := listOffsets(ctx, client, partitions, latest, committed)
	ranges := map[Partition]OffsetRange{}
	for p, start := range listOffsets(ctx, client, partitions, earliest, uncommitted) {
		end, hasEnd := ends[p]
		if stable, ok := stables[p]; ok && hasEnd {
			ranges[p] = OffsetRange{start, stable, end}
		}
	}
	return ranges
}

func listOffsets(
	ctx context.Context, client *kgo.Client, partitions map[Partition]bool,
	timestamp int64, isolation int8,
) map[Partition]int64 {
	topics := map[string][]kmsg.ListOffsetsRequestTopicPartition{}
	for p := range partitions {
		entry := kmsg.NewListOffsetsRequestTopicPartition()
		entry.Partition = p.Index
		entry.Timestamp = timestamp
		topics[p.Topic] = append(topics[p.Topic], entry)
	}
	req := kmsg.NewPtrListOffsetsRequest()
	req.IsolationLevel = isolation
	for name, list := range topics {
		req.Topics = append(req.Topics, kmsg.ListOffsetsRequestTopic{Topic: name, Partitions: list})
	}
	resp, _ := req.RequestWith(ctx, client) // after an error, it has the other leaders' answers
	if resp == nil {
		return nil
	}
	offsets := map[Partition]int64{}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if p.ErrorCode == 0 {
				offsets[Partition{t.Topic, p.Partition}] = p.Offset
			}
		}
	}
	return offsets
}
