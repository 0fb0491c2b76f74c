package server

import (
	"context"
	"log/slog"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/coordinator"
	"oncelog/partition"
	"oncelog/protocol"
	"oncelog/server/internal/handler"
	"oncelog/sharecoordinator"
)

type shareHost = coordinator.Host[*sharecoordinator.Machine]

// partitionsByID returns a function that counts the partitions of a topic, or returns 0.
func partitionsByID(n *handler.Node) func(id [16]byte) int32 {
	return func(id [16]byte) int32 {
		if t := n.Image().TopicByID(id); t != nil {
			return int32(len(t.Partitions))
		}
		return 0
	}
}

func newShareHost(
	n *handler.Node, replicas *partition.LogDirs, log *slog.Logger, reg prometheus.Registerer,
) *shareHost {
	cfg := n.Config()
	machine := sharecoordinator.Options{
		UpdatesPerSnapshot: int(cfg.Int("share.coordinator.snapshot.update.records.per.snapshot")),

		ColdInterval:  n.Duration("share.coordinator.cold.partition.snapshot.interval.ms"),
		PruneInterval: n.Duration("share.coordinator.state.topic.prune.interval.ms"),
		Partitions:    partitionsByID(n),
	}
	codec := protocol.Codec(int8(cfg.Int("share.coordinator.state.topic.compression.codec")))
	if !codec.Valid() {
		codec = protocol.CodecNone
	}
	return coordinator.NewHost(coordinator.Options[*sharecoordinator.Machine]{
		Topic: shareStateTopic,
		New:   func(_, _ int32) *sharecoordinator.Machine { return sharecoordinator.New(machine) },
		Effects: func(shard *sharecoordinator.Shard, effects []any) {
			for _, e := range effects {
				pruneShareState(replicas.Get(shareStateTopic, shard.Partition),
					e.(sharecoordinator.Prune).Offset, log)
			}
		},
		CommitTimeout: n.Duration("share.coordinator.write.timeout.ms"),
		Withdrawn:     n.Withdrawn,
		Clock:         n.Clock,
		Codec:         codec,
		Logger:        log,
		Registerer:    reg,
	})
}

func newPersister(
	n *handler.Node, host *shareHost, creator *topicCreator, peers *peers,
) *sharecoordinator.Persister {
	partitions := partitionsByID(n)
	options := sharecoordinator.PersisterOptions{
		NodeID: n.NodeID, Host: host, Partitions: partitions,
		Changed: n.Metadata.Load().Changed, Send: peers.request,

		StatePartitions: func() int32 { return partitions(n.TopicID(shareStateTopic)) },
		CreateTopic: func(ctx context.Context) error {
			_, err := creator.ensureInternalTopic(ctx, shareStateTopic)
			return err
		},
		Leader: func(index int32) int32 {
			leader, _ := n.LeaderOf(shareStateTopic, index)
			return leader
		},
	}
	if n.Barrier != nil {
		options.Confirm = func(ctx context.Context, index, epoch int32) error {
			return (&handler.Confirmer{Node: n}).Check(ctx, shareStateTopic, index, epoch)
		}
	}
	return sharecoordinator.NewPersister(options)
}

// pruneShareState deletes the records of p below offset. It syncs first, so that a power loss
// cannot take the snapshots together with the records that they replace.
func pruneShareState(p *partition.Partition, offset int64, log *slog.Logger) {
	if p == nil || offset <= p.Offsets().Start {
		return
	}
	err := p.Sync()
	if err == nil {
		_, err = p.DeleteRecords(offset)
	}
	if err != nil {
		log.Warn("share state was not pruned", "partition", p.Index(), "error", err)
	}
}

// highWatermark asks the leader of a partition, which may be this node.
func (h *replicaHandler) highWatermark(
	ctx context.Context, peers *peers, topic string, index int32,
) (int64, error) {
	leader, epoch := h.LeaderOf(topic, index)
	p := kmsg.ListOffsetsRequestTopicPartition{
		Partition: index, CurrentLeaderEpoch: epoch, Timestamp: partition.LatestTimestamp,
	}
	req := &kmsg.ListOffsetsRequest{Version: 7, ReplicaID: consumerID}
	if leader == h.NodeID {
		found, err := h.listOffset(req, topic, &p, handler.AssumeLeader)
		return found.Offset, err
	}
	req.Topics = []kmsg.ListOffsetsRequestTopic{
		{Topic: topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{p}},
	}
	resp, err := peers.request(ctx, leader, req)
	if err == nil {
		for _, t := range resp.(*kmsg.ListOffsetsResponse).Topics {
			if len(t.Partitions) == 1 {
				return t.Partitions[0].Offset, kerr.ErrorForCode(t.Partitions[0].ErrorCode)
			}
		}
	}
	return -1, kerr.LeaderNotAvailable
}
