package tools

import (
	"cmp"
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
			c.leaders[partition{*t.Topic, p.Partition}] = p.Leader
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

type partition struct {
	topic string
	index int32
}

func (p partition) String() string { return fmt.Sprint(p.topic, "-", p.index) }

func (p partition) compare(q partition) int {
	return cmp.Or(cmp.Compare(p.topic, q.topic), cmp.Compare(p.index, q.index))
}

func sortedPartitions[V any](m map[partition]V) []partition {
	return slices.SortedFunc(maps.Keys(m), partition.compare)
}

// byTopic returns the indexes of the partitions of each topic.
func byTopic(partitions []partition) map[string][]int32 {
	topics := map[string][]int32{}
	for _, p := range partitions {
		topics[p.topic] = append(topics[p.topic], p.index)
	}
	return topics
}

func partitionsIn(topic string, indexes []int32) []partition {
	return mapSlice(indexes, func(i int32) partition { return partition{topic, i} })
}

// partitionsOf returns the partitions of the topics, sorted.
func partitionsOf(topics ...kmsg.MetadataResponseTopic) (partitions []partition) {
	for _, t := range topics {
		for _, p := range t.Partitions {
			partitions = append(partitions, partition{*t.Topic, p.Partition})
		}
	}
	slices.SortFunc(partitions, partition.compare)
	return partitions
}

// byLeader groups partitions by their leader's address in the latest metadata, "" if there is none.
func (c *client) byLeader(partitions []partition) map[string][]partition {
	groups := map[string][]partition{}
	for _, p := range partitions {
		groups[c.leader(p)] = append(groups[c.leader(p)], p)
	}
	return groups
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
		leaders := c.byLeader(partitions)
		delete(leaders, "")
		for address, led := range leaders {
			req := offsetsRequest(led, timestamp)
			req.IsolationLevel, req.TimeoutMillis = isolation, millis(c.timeout)
			resp, err := req.RequestWith(ctx, c.at(address))
			if err != nil {
				return err
			}
			for _, t := range resp.Topics {
				for _, p := range t.Partitions {
					switch err := codeError(p.ErrorCode, nil); {
					case err == nil && p.Offset >= 0:
						offsets[partition{t.Topic, p.Partition}] = p.Offset
					case err != nil && !errors.Is(err, kerr.UnknownTopicOrPartition):
						return err
					}
				}
			}
		}
		return nil
	})
}

// offsetsRequest returns a consumer's request for the offsets of partitions at a timestamp.
func offsetsRequest(partitions []partition, timestamp int64) *kmsg.ListOffsetsRequest {
	req := kmsg.NewPtrListOffsetsRequest()
	req.ReplicaID = -1
	for topic, indexes := range byTopic(partitions) {
		t := kmsg.ListOffsetsRequestTopic{Topic: topic}
		for _, i := range indexes {
			t.Partitions = append(t.Partitions, kmsg.ListOffsetsRequestTopicPartition{
				Partition: i, CurrentLeaderEpoch: -1, Timestamp: timestamp,
			})
		}
		req.Topics = append(req.Topics, t)
	}
	return req
}
