package tools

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

	"oncelog/config"
	"oncelog/survey"
)

// allTopics returns a request for the metadata of every topic.
func allTopics() *kmsg.MetadataRequest { return &kmsg.MetadataRequest{} }

// namedTopics returns a request for the metadata of the brokers and of the given topics, if any.
func namedTopics(names ...string) *kmsg.MetadataRequest {
	return &kmsg.MetadataRequest{
		Topics: mapSlice(names, func(name string) kmsg.MetadataRequestTopic {
			return kmsg.MetadataRequestTopic{Topic: &name}
		}),
	}
}

// metadata sends req and records brokers and leaders. The topics of the response are sorted, and
// none has a nil name.
func (c *client) metadata(
	ctx context.Context, req *kmsg.MetadataRequest,
) (*kmsg.MetadataResponse, error) {
	resp, err := req.RequestWith(ctx, c)
	if err != nil {
		return nil, err
	}
	c.brokers = map[int32]string{}
	for _, b := range resp.Brokers {
		c.brokers[b.NodeID] = hostPort(b.Host, b.Port)
	}
	resp.Topics = slices.DeleteFunc(resp.Topics, func(t kmsg.MetadataResponseTopic) bool {
		return t.Topic == nil
	})
	if len(resp.Topics) < len(req.Topics) {
		return nil, errIncomplete
	}
	slices.SortFunc(resp.Topics, func(a, b kmsg.MetadataResponseTopic) int {
		return strings.Compare(*a.Topic, *b.Topic)
	})
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			c.leaders[partitionOf(*t.Topic, p.Partition)] = p.Leader
		}
	}
	return resp, nil
}

func hostPort(host string, port int32) string { return net.JoinHostPort(host, fmt.Sprint(port)) }

// topicPattern compiles a topic filter as Kafka's IncludeList does: commas separate alternatives,
// and spaces and surrounding quotes are dropped.
func topicPattern(expr string) (*config.Pattern, error) {
	expr = strings.NewReplacer(",", "|", " ", "").Replace(strings.TrimSpace(expr))
	expr = strings.Trim(expr, `"'`)
	pattern, err := config.CompilePattern(expr)
	if err != nil {
		return nil, failf("%s is an invalid regex.", expr)
	}
	return pattern, nil
}

type partition = survey.TopicPartition

func partitionOf(topic string, index int32) partition {
	return partition{Topic: topic, Partition: index}
}

func sortedPartitions[V any](m map[partition]V) []partition {
	return slices.SortedFunc(maps.Keys(m), partition.Compare)
}

// byTopic returns the indexes of the partitions of each topic.
func byTopic(partitions []partition) map[string][]int32 {
	topics := map[string][]int32{}
	for _, p := range partitions {
		topics[p.Topic] = append(topics[p.Topic], p.Partition)
	}
	return topics
}

func partitionsIn(topic string, indexes []int32) []partition {
	return mapSlice(indexes, func(i int32) partition { return partitionOf(topic, i) })
}

// partitionsOf returns the partitions of the topics, sorted.
func partitionsOf(topics ...kmsg.MetadataResponseTopic) (partitions []partition) {
	for _, t := range topics {
		for _, p := range t.Partitions {
			partitions = append(partitions, partitionOf(*t.Topic, p.Partition))
		}
	}
	slices.SortFunc(partitions, partition.Compare)
	return partitions
}

// leader returns the address of p's leader in the latest metadata, or "".
func (c *client) leader(p partition) string {
	if id, ok := c.leaders[p]; ok {
		return c.brokers[id]
	}
	return ""
}

// Timestamps with a special meaning in ListOffsets.
const (
	latest   = -1
	earliest = -2
)

// listOffsets returns the offsets of partitions at a timestamp. It leaves out partitions that do
// not exist, have no leader or have no such offset.
func (c *client) listOffsets(
	ctx context.Context, partitions []partition, timestamp int64, isolation int8,
) (map[partition]int64, error) {
	offsets := map[partition]int64{}
	return offsets, c.retry(ctx, func() error {
		if _, err := c.metadata(ctx, namedTopics(sortedKeys(byTopic(partitions))...)); err != nil {
			return err
		}
		leaders := map[string][]partition{}
		for _, p := range partitions {
			leaders[c.leader(p)] = append(leaders[c.leader(p)], p)
		}
		delete(leaders, "")
		for address, led := range leaders {
			found, failed, err := survey.ListOffsets(ctx, c.at(address), led, timestamp, isolation)
			for _, reason := range failed {
				if !errors.Is(reason, kerr.UnknownTopicOrPartition) {
					err = reason
				}
			}
			maps.Copy(offsets, found)
			if err != nil {
				return plainError(err)
			}
		}
		return nil
	})
}
