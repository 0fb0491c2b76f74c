package kafka

import (
	"cmp"
	"context"
	"encoding/base64"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Topic is the metadata of a topic. The zero value is a topic that does not exist.
type Topic struct {
	ID         string
	Partitions int32
	ClusterID  string
}

// Describe returns the current metadata of the named topics.
func Describe(ctx context.Context, client *kgo.Client, names ...string) (map[string]Topic, error) {
	req := kmsg.NewPtrMetadataRequest()
	req.AllowAutoTopicCreation = false
	for _, name := range names {
		req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &name})
	}
	resp, err := req.RequestWith(ctx, client)
	if err != nil {
		return nil, Classify(err)
	}
	topics := map[string]Topic{}
	for _, t := range resp.Topics {
		if t.Topic == nil || t.ErrorCode == kerr.UnknownTopicOrPartition.Code {
			continue
		}
		if err := topicError(*t.Topic, t.ErrorCode, nil); err != nil {
			return nil, err
		}
		id := base64.RawURLEncoding.EncodeToString(t.TopicID[:])
		topics[*t.Topic] = Topic{id, int32(len(t.Partitions)), *cmp.Or(resp.ClusterID, new(string))}
	}
	return topics, nil
}

// Create creates a topic with the broker's default replication factor, unless it exists.
func Create(
	ctx context.Context, client *kgo.Client, name string, partitions int32,
	configs map[string]string,
) error {
	topic := kmsg.NewCreateTopicsRequestTopic()
	topic.Topic = name
	topic.NumPartitions = partitions
	topic.ReplicationFactor = -1
	for key, value := range configs {
		config := kmsg.CreateTopicsRequestTopicConfig{Name: key, Value: &value}
		topic.Configs = append(topic.Configs, config)
	}
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Topics = append(req.Topics, topic)
	resp, err := req.RequestWith(ctx, client)
	if err != nil || len(resp.Topics) == 0 ||
		resp.Topics[0].ErrorCode == kerr.TopicAlreadyExists.Code {
		return Classify(err)
	}
	return topicError(name, resp.Topics[0].ErrorCode, resp.Topics[0].ErrorMessage)
}

// Settings returns those of a topic that the broker discloses.
func Settings(
	ctx context.Context, client *kgo.Client, topic string, names ...string,
) (map[string]string, error) {
	req := kmsg.NewPtrDescribeConfigsRequest()
	req.Resources = []kmsg.DescribeConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic, ConfigNames: names,
	}}
	resp, err := req.RequestWith(ctx, client)
	if err != nil {
		return nil, Classify(err)
	}
	settings := map[string]string{}
	for _, resource := range resp.Resources {
		for _, config := range resource.Configs {
			if config.Value != nil {
				settings[config.Name] = *config.Value
			}
		}
	}
	return settings, nil
}

// Set changes one setting of a topic.
func Set(ctx context.Context, client *kgo.Client, topic, name, value string) error {
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: name, Value: &value}},
	}}
	resp, err := req.RequestWith(ctx, client)
	if err != nil || len(resp.Resources) == 0 {
		return err
	}
	return kerr.ErrorForCode(resp.Resources[0].ErrorCode)
}

// Grow raises the partition count of a topic.
func Grow(ctx context.Context, client *kgo.Client, name string, partitions int32) error {
	req := kmsg.NewPtrCreatePartitionsRequest()
	req.Topics = []kmsg.CreatePartitionsRequestTopic{{Topic: name, Count: partitions}}
	resp, err := req.RequestWith(ctx, client)
	if err != nil || len(resp.Topics) == 0 {
		return Classify(err)
	}
	return topicError(name, resp.Topics[0].ErrorCode, resp.Topics[0].ErrorMessage)
}

func topicError(topic string, code int16, message *string) error {
	err := kerr.ErrorForCode(code)
	if err == nil {
		return nil
	}
	if message != nil {
		err = fmt.Errorf("%w %s", err, *message)
	}
	return Classify(fmt.Errorf("topic %s: %w", topic, err))
}
