package kclient

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/survey"
)

// AllTopics returns a request for the metadata of every topic.
func AllTopics() *kmsg.MetadataRequest { return &kmsg.MetadataRequest{} }

// NamedTopics returns a request for the metadata of the brokers and of the given topics, if any.
func NamedTopics(names ...string) *kmsg.MetadataRequest {
	req := &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{}}
	for _, name := range names {
		req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &name})
	}
	return req
}

// Metadata sends req and records brokers and leaders. The topics of the response are sorted, and
// none has a nil name.
func (c *Client) Metadata(
	ctx context.Context, req *kmsg.MetadataRequest,
) (*kmsg.MetadataResponse, error) {
	resp, err := req.RequestWith(ctx, c)
	if err != nil {
		return nil, err
	}
	c.Brokers = map[int32]string{}
	for _, b := range resp.Brokers {
		c.Brokers[b.NodeID] = HostPort(b.Host, b.Port)
	}
	resp.Topics = slices.DeleteFunc(resp.Topics, func(t kmsg.MetadataResponseTopic) bool {
		return t.Topic == nil
	})
	if len(resp.Topics) < len(req.Topics) {
		return nil, ErrIncomplete
	}
	slices.SortFunc(resp.Topics, func(a, b kmsg.MetadataResponseTopic) int {
		return strings.Compare(*a.Topic, *b.Topic)
	})
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			c.Leaders[PartitionOf(*t.Topic, p.Partition)] = p.Leader
		}
	}
	return resp, nil
}

// HostPort joins a host and a port into an address.
func HostPort(host string, port int32) string { return net.JoinHostPort(host, fmt.Sprint(port)) }

// PartitionOf returns the partition of a topic with an index.
func PartitionOf(topic string, index int32) survey.TopicPartition {
	return survey.TopicPartition{Topic: topic, Partition: index}
}

// SortedPartitions returns the keys of m in order.
func SortedPartitions[V any](m map[survey.TopicPartition]V) []survey.TopicPartition {
	return slices.SortedFunc(maps.Keys(m), survey.TopicPartition.Compare)
}

// ByTopic returns the indexes of the partitions of each topic.
func ByTopic(partitions []survey.TopicPartition) map[string][]int32 {
	topics := map[string][]int32{}
	for _, p := range partitions {
		topics[p.Topic] = append(topics[p.Topic], p.Partition)
	}
	return topics
}

// PartitionsOf returns the partitions of the topics, sorted.
func PartitionsOf(topics ...kmsg.MetadataResponseTopic) (partitions []survey.TopicPartition) {
	for _, t := range topics {
		for _, p := range t.Partitions {
			partitions = append(partitions, PartitionOf(*t.Topic, p.Partition))
		}
	}
	slices.SortFunc(partitions, survey.TopicPartition.Compare)
	return partitions
}

// Leader returns the address of p's leader in the latest metadata, or "".
func (c *Client) Leader(p survey.TopicPartition) string {
	if id, ok := c.Leaders[p]; ok {
		return c.Brokers[id]
	}
	return ""
}

// Timestamps with a special meaning in ListOffsets.
const (
	Latest   = -1
	Earliest = -2
)

// ListOffsets returns the offsets of partitions at a timestamp. It leaves out partitions that do
// not exist, have no leader or have no such offset.
func (c *Client) ListOffsets(
	ctx context.Context, partitions []survey.TopicPartition, timestamp int64, isolation int8,
) (map[survey.TopicPartition]int64, error) {
	offsets := map[survey.TopicPartition]int64{}
	return offsets, c.Retry(ctx, func() error {
		if _, err := c.Metadata(ctx,
			NamedTopics(slices.Sorted(maps.Keys(ByTopic(partitions)))...)); err != nil {
			return err
		}
		leaders := map[string][]survey.TopicPartition{}
		for _, p := range partitions {
			leaders[c.Leader(p)] = append(leaders[c.Leader(p)], p)
		}
		delete(leaders, "")
		for address, led := range leaders {
			found, failed, err := survey.ListOffsets(ctx, c.At(address), led, timestamp, isolation)
			for _, reason := range failed {
				if !errors.Is(reason, kerr.UnknownTopicOrPartition) {
					err = reason
				}
			}
			maps.Copy(offsets, found)
			if err != nil {
				return PlainError(err)
			}
		}
		return nil
	})
}
