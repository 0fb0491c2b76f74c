package tools

import (
	"context"
	"strconv"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/kclient"
	"oncelog/protocol"
	"oncelog/survey"
)

const partitionFilters = "unavailable-partitions under-replicated-partitions " +
	"under-min-isr-partitions at-min-isr-partitions"

type partitionState = kmsg.DescribeTopicPartitionsResponseTopicPartition

func describeTopics(ctx context.Context, c *command) error {
	filters := c.among(partitionFilters)
	onlyOverrides := c.has("topics-with-overrides")
	if len(filters) > 0 && onlyOverrides {
		return conflict(filters[0], "topics-with-overrides")
	}
	topics, err := selectTopics(ctx, c)
	if err != nil {
		return err
	}
	// A user who may not list the reassignments still gets the topics, as in Kafka.
	listMoves := sync.OnceValue(
		func() map[partition]survey.Reassignment { return survey.KnownMoves(ctx, c.Nodes()) })
	for _, t := range topics {
		partitions, err := describePartitions(ctx, c, *t.Topic)
		if err != nil {
			return err
		}
		configs, err := describeConfigs(ctx, c, kmsg.ConfigResourceTypeTopic, *t.Topic)
		if err != nil {
			return err
		}
		moveOf := func(p partitionState) (m survey.Reassignment) {
			if len(p.ISR) < len(p.Replicas) {
				m = listMoves()[kclient.PartitionOf(*t.Topic, p.Partition)]
			}
			return m
		}
		factor := func(p partitionState) int { return len(p.Replicas) - len(moveOf(p).Adding) }
		var overrides []string
		var minISR int
		for _, entry := range configs {
			if entry.Source != kmsg.ConfigSourceDefaultConfig {
				overrides = append(overrides, entry.Name+"="+orNull(entry.Value))
			}
			if entry.Name == "min.insync.replicas" {
				minISR, _ = strconv.Atoi(orNull(entry.Value))
			}
		}
		if len(filters) == 0 && (!onlyOverrides || len(overrides) > 0) {
			c.printf("Topic: %s\tTopicId: %s\tPartitionCount: %d\t"+
				"ReplicationFactor: %d\tConfigs: %s\n",
				*t.Topic, protocol.UUID(t.TopicID), len(partitions), factor(partitions[0]),
				joinAsHashMap(overrides, len(configs), ","))
		}
		for _, p := range partitions {
			if onlyOverrides || len(filters) > 0 && !passesFilter(c, p, factor(p), minISR) {
				continue
			}
			leader := "none"
			if p.LeaderID >= 0 {
				leader = strconv.Itoa(int(p.LeaderID))
			}
			c.printf("\tTopic: %s\tPartition: %d\tLeader: %s\tReplicas: %s\tIsr: %s",
				*t.Topic, p.Partition, leader, joinIDs(p.Replicas), joinIDs(p.ISR))
			if m := moveOf(p); m.Replicas != nil {
				c.printf("\tAdding Replicas: %s\tRemoving Replicas: %s",
					joinIDs(m.Adding), joinIDs(m.Removing))
			}
			c.printf("\tElr: %s\tLastKnownElr: %s\n",
				joinIDs(p.EligibleLeaderReplicas), joinIDs(p.LastKnownELR))
		}
	}
	return nil
}

// passesFilter reports whether any of the given partition filters selects p.
func passesFilter(c *command, p partitionState, factor, minISR int) bool {
	return c.has("unavailable-partitions") && c.Brokers[p.LeaderID] == "" ||
		c.has("under-replicated-partitions") && len(p.ISR) < factor ||
		c.has("under-min-isr-partitions") && (p.LeaderID < 0 || len(p.ISR) < minISR) ||
		c.has("at-min-isr-partitions") && len(p.ISR) == minISR
}

// describePartitions returns the partitions of a topic, at least one, page by page (KIP-966).
func describePartitions(
	ctx context.Context, c *command, topic string,
) (partitions []partitionState, err error) {
	req := kmsg.DescribeTopicPartitionsRequest{
		Topics:                 []kmsg.DescribeTopicPartitionsRequestTopic{{Topic: topic}},
		ResponsePartitionLimit: int32(max(1, c.number("partition-size-limit-per-response", 2000))),
	}
	for {
		resp, err := req.RequestWith(ctx, c)
		if err != nil {
			return nil, err
		}
		before := len(partitions)
		for _, t := range resp.Topics {
			if err := kclient.CodeError(t.ErrorCode, nil); err != nil {
				return nil, err
			}
			partitions = append(partitions, t.Partitions...)
		}
		if len(partitions) == before {
			return nil, kclient.ErrIncomplete
		}
		if resp.NextCursor == nil {
			return partitions, nil
		}
		req.Cursor = &kmsg.DescribeTopicPartitionsRequestCursor{
			Topic: topic, Partition: resp.NextCursor.Partition,
		}
	}
}
