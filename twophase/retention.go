package twophase

import (
	"context"
	"encoding/hex"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// The timestamps of ListOffsets for the two ends of a log.
const (
	logEnd   = -1
	logStart = -2
)

// topicID returns the id of a topic in hex, or "" if the brokers tell none.
func topicID(ctx context.Context, client *kgo.Client, topic string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	req := &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &topic}}}
	resp, err := req.RequestWith(ctx, client)
	if err != nil || len(resp.Topics) != 1 || resp.Topics[0].TopicID == [16]byte{} {
		return "", err
	}
	return hex.EncodeToString(resp.Topics[0].TopicID[:]), nil
}

// checkSameTopic returns kerr.UnknownTopicOrPartition if another topic has taken the name of the
// one with an id. The id may be "".
func (s *sweeper) checkSameTopic(ctx context.Context, topic, id string) error {
	now, err := topicID(ctx, s.admin, topic)
	if err == nil && id != "" && now != id {
		return kerr.UnknownTopicOrPartition
	}
	return err
}

// checkRetained returns errExpired if one of the partitions has deleted all records from before a
// transaction's start. It may then have deleted that transaction's too, and a replica that was
// copied afterwards has never known them.
func (s *sweeper) checkRetained(
	ctx context.Context, t state, topic string, partitions []int32,
) error {
	for _, partition := range partitions {
		var offsets [3]int64
		for i, timestamp := range []int64{logStart, t.StartTimestamp, logEnd} {
			var err error
			offsets[i], err = s.offsetAt(ctx, topic, partition, timestamp)
			if err != nil {
				return err
			}
		}
		start := offsets[0]
		if start > 0 && (start == offsets[1] || start == offsets[2]) {
			return errExpired
		}
	}
	return nil
}

// offsetAt returns the result of ListOffsets for one partition.
func (s *sweeper) offsetAt(
	ctx context.Context, topic string, partition int32, timestamp int64,
) (int64, error) {
	asked := kmsg.NewListOffsetsRequestTopicPartition()
	asked.Partition = partition
	asked.Timestamp = timestamp
	req := kmsg.NewPtrListOffsetsRequest()
	req.Topics = []kmsg.ListOffsetsRequestTopic{
		{Topic: topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{asked}},
	}
	resp, err := req.RequestWith(ctx, s.admin)
	if err != nil {
		return 0, err
	}
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return 0, kerr.UnknownServerError
	}
	answer := resp.Topics[0].Partitions[0]
	return answer.Offset, kerr.ErrorForCode(answer.ErrorCode)
}
