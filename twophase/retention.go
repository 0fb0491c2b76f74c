package twophase

import (
	"context"
	"encoding/hex"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const logStart = -2 // as a timestamp of ListOffsets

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

// checkRetained returns errExpired if a partition begins after the offset that goes with it.
func (s *sweeper) checkRetained(ctx context.Context, topic string, firsts map[int32]int64) error {
	if len(firsts) == 0 {
		return nil
	}
	req := kmsg.NewPtrListOffsetsRequest()
	req.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: topic}}
	for _, partition := range slices.Sorted(maps.Keys(firsts)) {
		asked := kmsg.NewListOffsetsRequestTopicPartition()
		asked.Partition = partition
		asked.Timestamp = logStart
		req.Topics[0].Partitions = append(req.Topics[0].Partitions, asked)
	}
	resp, err := req.RequestWith(ctx, s.admin)
	if err != nil {
		return err
	}
	for _, answered := range resp.Topics {
		for _, p := range answered.Partitions {
			if p.ErrorCode != 0 {
				return kerr.ErrorForCode(p.ErrorCode)
			}
			if p.Offset > firsts[p.Partition] {
				return errExpired
			}
		}
	}
	return nil
}
