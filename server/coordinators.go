package server

import (
	"context"
	"time"

	"github.com/google/uuid"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/coordinator"
	"oncelog/groupcoordinator"
	"oncelog/internal/loglevel"
	"oncelog/internal/shared"
	"oncelog/partition"
	"oncelog/protocol"
	"oncelog/server/internal/adminapi"
	"oncelog/server/internal/groupapi"
	"oncelog/server/internal/handler"
	"oncelog/server/internal/mirror"
	"oncelog/server/internal/shareapi"
	"oncelog/server/internal/txnapi"
	"oncelog/sharecoordinator"
	"oncelog/sharepartition"
	"oncelog/txncoordinator"
)

// coordinators holds this node's coordinators and the components that carry out their decisions.
type coordinators struct {
	*env
	handler.Coordinators
	groupEffects *groupcoordinator.Background

	producerIDs *txnapi.ProducerIDs
	markers     txnapi.MarkerWriter
	sender      *txncoordinator.Sender
	txnMetrics  *txncoordinator.Metrics
	keepOutcome func(int32, *txncoordinator.Markers, txncoordinator.Partitions) func(
		context.Context) error

	persister       *sharecoordinator.Persister // reaches the share coordinators of all nodes
	sharePartitions *sharepartition.Host
	shareConfigs    *shareapi.Configs
}

// open creates the coordinators without any shard. local serves a request in this process.
func (c *coordinators) open(
	r *role, replicas *partition.LogDirs, creator *adminapi.TopicCreator,
	local func(context.Context, kmsg.Request) (kmsg.Response, error),
) {
	c.openTransactions(r, replicas)
	c.openShareState(replicas, creator)
	c.openGroups(r)
	c.openSharePartitions(r, creator, local)
}

// close stops the coordinators. Waiting requests fail with NOT_COORDINATOR.
func (c *coordinators) close() {
	c.sharePartitions.Close()
	c.Groups.Close()
	c.groupEffects.Close()
	c.Transactions.Close()
	c.Shares.Close()
	c.sender.Close()
}

// forgetTopics removes the share state and the committed offsets of deleted topics. Groups that
// are loading keep their offsets until they expire, but no longer return them.
func (c *coordinators) forgetTopics(names []string) {
	c.sharePartitions.Sweep()
	shares, _ := c.Shares.Shards()
	for _, shard := range shares {
		sharecoordinator.SubmitForgetDeletedTopics(shard)
	}
	shards, _ := c.Groups.Shards()
	for _, shard := range shards {
		for _, name := range names {
			groupcoordinator.SubmitForgetTopic(shard, name, c.node.TopicID)
		}
	}
}

func (c *coordinators) parkOffsets(kept map[string][16]byte) {
	shards, _ := c.Groups.Shards()
	for _, shard := range shards {
		groupcoordinator.ParkOffsets(shard, kept)
	}
}

// followUndeletions gives undeleted topics their offsets back, and forgets purged topics.
func (c *coordinators) followUndeletions(purged [][16]byte) {
	c.forgetTopics(nil)
	shards, _ := c.Groups.Shards()
	for _, shard := range shards {
		groupcoordinator.FollowUndeletions(shard, purged)
	}
}

// codec returns the compression codec that a setting names, or none if it is invalid.
func (c *coordinators) codec(key string) protocol.Codec {
	if codec := protocol.Codec(int8(c.node.Config().Int(key))); codec.Valid() {
		return codec
	}
	return protocol.CodecNone
}

func (c *coordinators) openGroups(r *role) {
	n := c.node
	log := c.loggers.Logger(loglevel.Groups)
	reg := c.opts.Registry
	cfg := n.Config()
	retention := cfg.Int(offsetsRetention) * time.Minute.Milliseconds()
	options := groupcoordinator.Options{
		Settings: groupcoordinator.Settings{
			SessionTimeoutMinMillis:     int32(cfg.Int("group.min.session.timeout.ms")),
			SessionTimeoutMaxMillis:     int32(cfg.Int("group.max.session.timeout.ms")),
			MaxSize:                     int32(cfg.Int("group.max.size")),
			InitialRebalanceDelayMillis: int32(cfg.Int("group.initial.rebalance.delay.ms")),
			MetadataMaxBytes:            int32(cfg.Int("offset.metadata.max.bytes")),
			RetentionMillis:             retention,
			RetentionCheckMillis:        cfg.Int("offsets.retention.check.interval.ms"),
		},
		Persister: c.persister,
		NewUUID:   uuid.NewString,
		TopicID:   n.TopicID,
		View:      func() groupcoordinator.View { return groupapi.ViewOf(n) },
		Logger:    log,
		Metrics:   groupcoordinator.NewMetrics(reg),

		Undeletions: func() groupcoordinator.Undeletions { return groupapi.UndeletionsOf(n) },
		// A mirror's source may have been gone for long, or have kept offsets for longer.
		RetainedSince: func() time.Time {
			if c.postponesOffsetExpiry() {
				return n.Clock.Now()
			}
			return time.UnixMilli(max(mirror.PromotedAt(n.Image()).UnixMilli(),
				cfg.Int(shared.RetentionStart)))
		},
	}
	effects := groupcoordinator.NewBackground(int(cfg.Int("group.coordinator.background.threads")))
	host := coordinator.NewHost(coordinator.Options[*groupcoordinator.Machine]{
		Topic: cluster.ConsumerOffsets,
		New: func(index, epoch int32) *groupcoordinator.Machine {
			return groupcoordinator.New(index, epoch, options)
		},
		Effects:       effects.Run,
		CommitTimeout: r.commitTimeout,
		Withdrawn:     n.Withdrawn,
		Suspended:     n.Mirroring,
		Clock:         n.Clock,
		Codec:         c.codec("offsets.topic.compression.codec"),
		Logger:        log,
		Registerer:    reg,
	})
	options.Admit = coordinator.LimitIDs(host, "max.groups", n.Limit)
	tasks := func() int64 { return coordinator.Sum(host, groupcoordinator.CountTasks) }
	options.AdmitTasks = func(more int64) bool {
		return tasks()+more <= n.Limit("max.streams.tasks")
	}
	reg.MustRegister(groupapi.Collector{Host: host}, prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "oncelog_streams_tasks",
		Help: "Tasks of the streams groups that this node coordinates.",
	}, func() float64 { return float64(tasks()) }))
	c.Groups = host
	c.groupEffects = effects
}

func (c *coordinators) openTransactions(r *role, replicas *partition.LogDirs) {
	n := c.node
	log := c.loggers.Logger(loglevel.Transactions)
	reg := c.opts.Registry
	c.producerIDs = txnapi.NewProducerIDs(r.allocateProducerIDs, log)
	c.producerIDs.First = func() int64 { return n.Image().FirstProducerID() }
	c.markers = txnapi.MarkerWriter{Node: n, Replicas: replicas, Coordinators: &c.Coordinators}
	metrics := txncoordinator.NewMetrics(reg)
	c.txnMetrics = metrics
	c.sender = txncoordinator.NewSender(txncoordinator.SenderOptions{
		NodeID:  n.NodeID,
		Leader:  c.markers.Destination,
		Local:   c.markers.WriteLocal,
		Remote:  c.markers.WriteRemote,
		Changed: n.Metadata.Load().Changed,
		Barrier: n.CatchUp,
		Logger:  log,
		Metrics: metrics,

		BrokerEpoch: func() int64 {
			if b := n.Image().Broker(n.NodeID); b != nil {
				return b.Epoch
			}
			return -1
		},
		LeaderEpoch: func(topic string, index int32) int32 {
			_, epoch := n.LeaderOf(topic, index)
			return epoch
		},
		TopicID:     n.TopicID,
		KeepOutcome: c.keepOutcome,
	})
	var admit func(id string) bool
	host := coordinator.NewHost(coordinator.Options[*txncoordinator.Machine]{
		Topic: cluster.TransactionState,
		New: func(index, epoch int32) *txncoordinator.Machine {
			return txncoordinator.New(txncoordinator.Options{
				CoordinatorEpoch: epoch,
				NextProducerID:   c.producerIDs.TryNext,
				Admit:            admit,
				Settings:         func() txncoordinator.Settings { return txnSettings(n) },
				Metrics:          metrics,
				Provisional: func(previous txncoordinator.Partitions) bool {
					p := replicas.Get(cluster.TransactionState, index)
					return p != nil && p.Leader().Streams() && outlastANode(n.Image(), previous)
				},
			})
		},
		Effects: c.sender.Send,
		// A partly loaded shard would make wrong decisions, so it stays unavailable.
		LoadFailed:    kerr.CoordinatorLoadInProgress,
		CommitTimeout: r.commitTimeout,
		Withdrawn:     n.Withdrawn,
		Suspended:     n.Mirroring,
		Clock:         n.Clock,
		Logger:        log,
		Registerer:    reg,
	})
	admit = coordinator.LimitIDs(host, "max.transactional.ids", n.Limit)
	reg.MustRegister(txnapi.Collector{Host: host, Clock: n.Clock})
	c.Transactions = host
}

// txnSettings returns the current settings of the transaction coordinator.
func txnSettings(n *handler.Node) txncoordinator.Settings {
	const (
		timeoutInterval    = "transaction.abort.timed.out.transaction.cleanup.interval.ms"
		expirationInterval = "transaction.remove.expired.transaction.cleanup.interval.ms"
	)
	return txncoordinator.Settings{
		TransactionVersion: n.Image().Features()["transaction.version"],
		TimeoutInterval:    n.Duration(timeoutInterval),
		Expiration:         n.Duration("transactional.id.expiration.ms"),
		ExpirationInterval: n.Duration(expirationInterval),
	}
}

// outlastANode reports whether partitions would still take markers after the loss of any node.
func outlastANode(im *cluster.Image, partitions txncoordinator.Partitions) bool {
	for _, topic := range partitions {
		t := im.Topic(topic.Name)
		for _, index := range topic.Partitions {
			if !handler.HasPartition(t, index) || len(t.Partitions[index].ISR) < 3 {
				return false
			}
		}
	}
	return true
}
