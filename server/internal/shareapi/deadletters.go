package shareapi

import (
	"context"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol"
	"oncelog/server/internal/handler"
)

const queueEnable = "errors.deadletterqueue.group.enable"

// DeadLetters implements sharepartition.DeadLetterQueue. It writes in the broker's own name, so a
// topic must have the configured prefix and must opt in.
type DeadLetters struct {
	*handler.Node
	// Create creates topics in the broker's own name.
	Create func(context.Context, *kmsg.CreateTopicsRequest) *kmsg.CreateTopicsResponse
	// Send sends a request to a broker, which may be this one.
	Send func(ctx context.Context, node int32, req kmsg.Request) (kmsg.Response, error)
}

// Open checks a dead-letter topic, which it creates if it is missing and the settings allow that.
func (q *DeadLetters) Open(ctx context.Context, topic string) (maxBytes int, err error) {
	const prefixKey = "errors.deadletterqueue.topic.name.prefix"
	cfg := q.Config()
	if prefix := cfg.String(prefixKey); !strings.HasPrefix(topic, prefix) {
		return 0, fmt.Errorf("the name does not start with %q (%s)", prefix, prefixKey)
	}
	if q.Image().Topic(topic) == nil {
		const createKey = "errors.deadletterqueue.auto.create.topics.enable"
		if !cfg.Bool(createKey) {
			return 0, fmt.Errorf("the topic does not exist, and %s is false", createKey)
		}
		if err := q.create(ctx, topic); err != nil {
			return 0, err
		}
	}
	settings := q.TopicConfig(topic)
	if !settings.DeadLetterQueue {
		return 0, fmt.Errorf("the topic's %s is false", queueEnable)
	}
	return int(min(settings.MaxMessageBytes, settings.SegmentBytes)), nil
}

func (q *DeadLetters) create(ctx context.Context, topic string) error {
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Version = 7
	req.TimeoutMillis = int32(q.RequestTimeout().Milliseconds())
	req.Topics = []kmsg.CreateTopicsRequestTopic{{
		Topic: topic, NumPartitions: -1, ReplicationFactor: -1,
		Configs: []kmsg.CreateTopicsRequestTopicConfig{
			{Name: queueEnable, Value: new("true")},
			{Name: "message.timestamp.type", Value: new("CreateTime")},
		},
	}}
	for _, t := range q.Create(ctx, req).Topics {
		if t.ErrorCode != 0 && t.ErrorCode != kerr.TopicAlreadyExists.Code {
			return fmt.Errorf("creating the topic: %w", kerr.ErrorForCode(t.ErrorCode))
		}
	}
	if _, err := q.AwaitTopic(ctx, topic); err != nil {
		return kerr.UnknownTopicOrPartition
	}
	return nil
}

// Produce writes a batch to the partition of the queue that the source partition maps to.
func (q *DeadLetters) Produce(
	ctx context.Context, topic string, source int32, batch protocol.Batch,
) error {
	t := q.Image().Topic(topic)
	if t == nil {
		return kerr.UnknownTopicOrPartition
	}
	index := source % int32(len(t.Partitions))
	leader := t.Partitions[index].Leader
	if leader < 0 {
		return kerr.LeaderNotAvailable
	}
	resp, err := q.Send(ctx, leader, &kmsg.ProduceRequest{
		Version: 13, Acks: -1, TimeoutMillis: int32(q.RequestTimeout().Milliseconds()),
		Topics: []kmsg.ProduceRequestTopic{{
			TopicID:    t.ID,
			Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: index, Records: batch}},
		}},
	})
	if err != nil {
		return fmt.Errorf("%w: %w", kerr.NetworkException, err)
	}
	for _, t := range resp.(*kmsg.ProduceResponse).Topics {
		for _, p := range t.Partitions {
			return kerr.ErrorForCode(p.ErrorCode)
		}
	}
	return kerr.NetworkException
}
