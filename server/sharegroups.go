package server

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/coordinator"
	"oncelog/internal/loglevel"
	"oncelog/partition"
	"oncelog/server/internal/adminapi"
	"oncelog/server/internal/handler"
	"oncelog/server/internal/shareapi"
	"oncelog/sharecoordinator"
	"oncelog/sharepartition"
)

func (c *coordinators) openShareState(replicas *partition.LogDirs, creator *adminapi.TopicCreator) {
	const topic = cluster.ShareGroupState
	n := c.node
	log := c.loggers.Logger(loglevel.Groups)
	partitions := func(id [16]byte) int32 {
		im := n.Image()
		if t := im.TopicByID(id); t != nil {
			return int32(len(t.Partitions))
		}
		if t := im.DeletedTopic(id); t != nil { // Its state stays for an undelete.
			return int32(len(t.Partitions))
		}
		return 0
	}
	machine := sharecoordinator.Options{
		UpdatesPerSnapshot: int(n.Limit("share.coordinator.snapshot.update.records.per.snapshot")),

		ColdInterval:  n.Duration("share.coordinator.cold.partition.snapshot.interval.ms"),
		PruneInterval: n.Duration("share.coordinator.state.topic.prune.interval.ms"),
		Partitions:    partitions,
	}
	c.Shares = coordinator.NewHost(coordinator.Options[*sharecoordinator.Machine]{
		Topic: topic,
		New:   func(_, _ int32) *sharecoordinator.Machine { return sharecoordinator.New(machine) },
		Effects: func(shard *sharecoordinator.Shard, effects []any) {
			for _, e := range effects {
				shareapi.PruneState(replicas.Get(topic, shard.Partition),
					e.(sharecoordinator.Prune).Offset, log)
			}
		},
		CommitTimeout: n.Duration("share.coordinator.write.timeout.ms"),
		Withdrawn:     n.Withdrawn,
		Suspended:     n.Mirroring,
		Clock:         n.Clock,
		Codec:         c.codec("share.coordinator.state.topic.compression.codec"),
		Logger:        log,
		Registerer:    c.opts.Registry,
	})
	c.persister = sharecoordinator.NewPersister(sharecoordinator.PersisterOptions{
		NodeID: n.NodeID, Host: c.Shares, Partitions: partitions,
		Changed: n.Metadata.Load().Changed, Send: n.Peers.Request,

		StatePartitions: func() int32 { return partitions(n.TopicID(topic)) },
		CreateTopic: func(ctx context.Context) error {
			_, err := creator.EnsureInternalTopic(ctx, topic)
			return err
		},
		Leader: func(index int32) int32 {
			leader, _ := n.LeaderOf(topic, index)
			return leader
		},
		Confirm: func(ctx context.Context, index, epoch int32) error {
			return (&handler.Confirmer{Node: n}).Check(ctx, topic, index, epoch)
		},
	})
}

func (c *coordinators) openSharePartitions(
	r *role, creator *adminapi.TopicCreator,
	local func(context.Context, kmsg.Request) (kmsg.Response, error),
) {
	n := c.node
	send := func(ctx context.Context, node int32, req kmsg.Request) (kmsg.Response, error) {
		if node == n.NodeID {
			return local(ctx, req)
		}
		return n.Peers.Request(ctx, node, req)
	}
	c.shareConfigs = &shareapi.Configs{Node: n}
	c.sharePartitions = sharepartition.NewHost(sharepartition.Options{
		Persister:   c.persister,
		DeadLetters: &shareapi.DeadLetters{Node: n, Create: creator.Create, Send: send},
		Settings:    c.shareConfigs.Settings,
		Lease:       r.shareLease,
		MaxSessions: int(n.Limit("group.share.max.share.sessions")),
		Partitions:  func() int { return n.Image().NumPartitions() },
		Clock:       n.Clock,
		Logger:      c.loggers.Logger(loglevel.Groups),
		Registerer:  c.opts.Registry,
	})
}
