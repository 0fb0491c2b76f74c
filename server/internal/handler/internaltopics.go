package handler

import (
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/protocol"
)

// InternalPartitions returns the partition count that an internal topic has or will be created
// with.
func (n *Node) InternalPartitions(topic string) int32 {
	if t := n.Image().Topic(topic); t != nil {
		return int32(len(t.Partitions))
	}
	return n.InternalTopic(topic).NumPartitions
}

// InternalTopic returns the CreateTopics entry for an internal topic. Unless they are set
// explicitly, the replication factor and min.insync.replicas are capped at the number of brokers or
// voters, including those that are away.
func (n *Node) InternalTopic(topic string) kmsg.CreateTopicsRequestTopic {
	cfg := n.Config()
	brokers := max(len(n.Image().Brokers()), len(n.Metadata.Load().Quorum().Voters))
	capped := func(key string, limit int) int {
		if v := int(cfg.Int(key)); cfg.IsSet(key) || v < limit {
			return v
		}
		return max(limit, 1)
	}
	t := kmsg.CreateTopicsRequestTopic{Topic: topic}
	config := func(key, value string) {
		t.Configs = append(t.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: key, Value: &value})
	}
	switch topic {
	case cluster.ConsumerOffsets:
		t.NumPartitions = int32(cfg.Int("offsets.topic.num.partitions"))
		t.ReplicationFactor = int16(capped("offsets.topic.replication.factor", brokers))
		config("cleanup.policy", "compact")
		config("compression.type", "producer")
		config("segment.bytes", strconv.FormatInt(cfg.Int("offsets.topic.segment.bytes"), 10))
	case cluster.TransactionState:
		factor := capped("transaction.state.log.replication.factor", brokers)
		t.NumPartitions = int32(cfg.Int("transaction.state.log.num.partitions"))
		t.ReplicationFactor = int16(factor)
		config("cleanup.policy", "compact")
		config("compression.type", "uncompressed")
		config("unclean.leader.election.enable", "false")
		config("min.insync.replicas", strconv.Itoa(capped("transaction.state.log.min.isr", factor)))
		config("segment.bytes",
			strconv.FormatInt(cfg.Int("transaction.state.log.segment.bytes"), 10))
	case cluster.ShareGroupState:
		const prefix = "share.coordinator.state.topic."
		factor := capped(prefix+"replication.factor", brokers)
		t.NumPartitions = int32(cfg.Int(prefix + "num.partitions"))
		t.ReplicationFactor = int16(factor)
		config("cleanup.policy", "delete") // updates add to a snapshot, so the coordinator prunes
		config("retention.ms", "-1")
		config("compression.type", "producer")
		config("min.insync.replicas", strconv.Itoa(capped(prefix+"min.isr", factor)))
		config("segment.bytes", strconv.FormatInt(cfg.Int(prefix+"segment.bytes"), 10))
	}
	return t
}

// GroupPartition returns the partition of the offsets topic that stores a group.
func (n *Node) GroupPartition(group string) int32 {
	return protocol.CoordinatorPartition(group, n.InternalPartitions(cluster.ConsumerOffsets))
}
