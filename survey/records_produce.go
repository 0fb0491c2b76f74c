package survey

import (
	"cmp"
	"context"
	"math/rand/v2"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol"
)

// Produce appends one record, waits for all in-sync replicas, and returns its place. With
// AllPartitions it chooses the partition like Kafka's Java client.
func Produce(ctx context.Context, c Cluster, topic string, r Record) (Record, error) {
	t, err := FindTopic(ctx, c, topic)
	switch {
	case err != nil:
		return r, err
	case r.Partition != AllPartitions || t.Partitions == 0:
		if err := t.checkPartition(r.Partition); err != nil {
			return r, err
		}
	case r.Key != nil:
		r.Partition = protocol.KeyPartition(r.Key, int32(t.Partitions))
	default:
		r.Partition = rand.Int32N(int32(t.Partitions))
	}
	leader, err := LeaderOf(ctx, c, TopicPartition{topic, r.Partition})
	if err != nil {
		return r, err
	}
	codec, _ := protocol.ParseCodec(r.Compression)
	batch, err := protocol.AppendBatch(nil, protocol.BatchSpec{
		LeaderEpoch: -1, ProducerID: -1, ProducerEpoch: -1, BaseSequence: -1,
		BaseTimestamp: time.Now().UnixMilli(), Codec: codec,
	}, []protocol.Record{{Key: r.Key, Value: r.Value, Headers: r.Headers}})
	if err != nil {
		return r, err
	}
	req := &kmsg.ProduceRequest{
		Version: 9, Acks: -1, TimeoutMillis: int32(NodeTimeout.Milliseconds()),
		Topics: []kmsg.ProduceRequestTopic{{
			Topic: topic,
			Partitions: []kmsg.ProduceRequestTopicPartition{
				{Partition: r.Partition, Records: batch},
			},
		}},
	}
	resp, err := req.RequestWith(ctx, At(c, leader))
	if err != nil || len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return r, cmp.Or(err, errIncomplete)
	}
	row := resp.Topics[0].Partitions[0]
	r.Offset = row.BaseOffset
	if len(row.ErrorRecords) > 0 {
		row.ErrorMessage = cmp.Or(row.ErrorRecords[0].ErrorMessage, row.ErrorMessage)
	}
	return r, CodeError(row.ErrorCode, row.ErrorMessage)
}

// ReadWholeRecord is like [ReadRecord], but leaves out no header, so that [Produce] makes an exact
// copy of the result.
func ReadWholeRecord(
	ctx context.Context, c Cluster, p TopicPartition, offset int64,
) (Record, error) {
	return readRecord(ctx, c, RecordQuery{unabridged: true}, p, offset)
}
