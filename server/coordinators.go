package server

import (
	"context"
	"iter"
	"log/slog"
	"time"

	"github.com/google/uuid"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/cluster"
	"oncelog/coordinator"
	"oncelog/groupcoordinator"
	"oncelog/partition"
	"oncelog/protocol"
	"oncelog/server/internal/handler"
	"oncelog/sharecoordinator"
	"oncelog/txncoordinator"
)

// The internal topics that store coordinator state.
const (
	offsetsTopic      = cluster.ConsumerOffsets
	transactionsTopic = cluster.TransactionState
	shareStateTopic   = cluster.ShareGroupState
)

// completionWait bounds how long a request waits for a transaction whose markers are being written.
// It is far more than three rounds of healthy replication need, and little compared to a client's
// retry.
const completionWait = 50 * time.Millisecond

// replicationWait bounds how long a coordinator in a cluster holds a reply for the high watermark.
// The client then looks for the coordinator again, which may have moved.
const replicationWait = 5 * time.Second

func commitTimeout(n *handler.Node) time.Duration {
	if n.Barrier == nil {
		return 0
	}
	return replicationWait
}

type (
	groupHost = coordinator.Host[*groupcoordinator.Machine]
	txnHost   = coordinator.Host[*txncoordinator.Machine]
)

// coordinators selects a coordinator by its internal topic.
type coordinators struct {
	groups       *groupHost
	groupEffects *groupcoordinator.Background
	txns         *txnHost
	shares       *shareHost

	persister *sharecoordinator.Persister // reaches the share coordinators of all nodes
}

// An anyHost is the part of a coordinator.Host that does not depend on its machine.
type anyHost interface {
	Load(partition, epoch int32, log coordinator.Log)
	Unload(partition, epoch int32)
	AwaitLoaded(ctx context.Context, partition int32) error
}

// host returns the coordinator of a topic, or nil if it has none.
func (c *coordinators) host(topic string) anyHost {
	switch topic {
	case transactionsTopic:
		return c.txns
	case offsetsTopic:
		return c.groups
	case shareStateTopic:
		return c.shares
	}
	return nil
}

// load starts loading the coordinator of a partition that this node leads at epoch. It does not
// block, and it ignores topics without a coordinator.
func (c *coordinators) load(topic string, index, epoch int32, p *partition.Partition) {
	if h := c.host(topic); h != nil {
		h.Load(index, epoch, coordinatorLog{p.CoordinatorLog(epoch), p})
	}
}

// unload stops the coordinator of a partition if it was loaded at epoch or earlier.
func (c *coordinators) unload(topic string, index, epoch int32) {
	if h := c.host(topic); h != nil {
		h.Unload(index, epoch)
	}
}

// loaded reports whether the coordinator of a partition accepts requests on this node.
func (c *coordinators) loaded(topic string, index int32) bool {
	var err error
	switch topic {
	case transactionsTopic:
		_, err = c.txns.Get(index)
	case offsetsTopic:
		_, err = c.groups.Get(index)
	default:
		_, err = c.shares.Get(index)
	}
	return err == nil
}

// awaitLoaded blocks until the coordinator of a partition is loaded or ctx is done.
func (c *coordinators) awaitLoaded(ctx context.Context, topic string, index int32) error {
	return c.host(topic).AwaitLoaded(ctx, index)
}

// submitMarker queues a transaction marker on the coordinator of a partition, which must be loaded
// at epoch unless that is -1.
func (c *coordinators) submitMarker(
	topic string, index, epoch int32, m coordinator.Marker,
) handler.Call[struct{}] {
	switch topic {
	case transactionsTopic:
		return handler.Submit(c.txns.At(epoch), index, coordinator.SubmitMarker, m)
	case offsetsTopic:
		return handler.Submit(c.groups.At(epoch), index, coordinator.SubmitMarker, m)
	}
	return handler.Submit(c.shares.At(epoch), index, coordinator.SubmitMarker, m)
}

// coordinatorLog adapts a partition to coordinator.Log.
type coordinatorLog struct {
	*partition.CoordinatorLog
	partition *partition.Partition
}

func (l coordinatorLog) Append(a coordinator.AppendRequest) (lastOffset int64, err error) {
	guard, _ := a.Guard.(partition.Guard)
	return l.CoordinatorLog.Append(a.Batch, guard, a.TransactionVersion, a.Now)
}

func (l coordinatorLog) Batches(from int64) iter.Seq2[protocol.Batch, error] {
	return l.CoordinatorLog.Batches(max(from, l.partition.Offsets().Start))
}

// newGroupHost returns the group coordinator and the runner of its effects.
func newGroupHost(
	n *handler.Node, persister *sharecoordinator.Persister,
	log *slog.Logger, reg prometheus.Registerer,
) (*groupHost, *groupcoordinator.Background) {
	cfg := n.Config()
	codec := protocol.Codec(int8(cfg.Int("offsets.topic.compression.codec")))
	if !codec.Valid() {
		codec = protocol.CodecNone
	}
	retention := cfg.Int("offsets.retention.minutes") * time.Minute.Milliseconds()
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
		Persister: persister,
		NewUUID:   uuid.NewString,
		TopicID:   n.TopicID,
		View:      func() groupcoordinator.View { return groupView{n.Image(), n.Config()} },
		Logger:    log,
		Metrics:   groupcoordinator.NewMetrics(reg),
	}
	effects := groupcoordinator.NewBackground(int(cfg.Int("group.coordinator.background.threads")))
	host := coordinator.NewHost(coordinator.Options[*groupcoordinator.Machine]{
		Topic: offsetsTopic,
		New: func(index, epoch int32) *groupcoordinator.Machine {
			return groupcoordinator.New(index, epoch, options)
		},
		Effects:       effects.Run,
		CommitTimeout: commitTimeout(n),
		Withdrawn:     n.Withdrawn,
		Clock:         n.Clock,
		Codec:         codec,
		Logger:        log,
		Registerer:    reg,
	})
	options.Admit = coordinator.LimitIDs(host, "max.groups", n.Limit)
	tasks := func() int64 { return coordinator.Sum(host, groupcoordinator.CountTasks) }
	options.AdmitTasks = func(more int64) bool {
		return tasks()+more <= n.Limit("max.streams.tasks")
	}
	reg.MustRegister(groupCollector{host}, prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "oncelog_streams_tasks",
		Help: "Tasks of the streams groups that this node coordinates.",
	}, func() float64 { return float64(tasks()) }))
	return host, effects
}

// newTxnHost returns the transaction coordinator and the sender of its markers.
func newTxnHost(
	n *handler.Node, markers *markerWriter, ids *producerIDs, imageChanged func() <-chan struct{},
	log *slog.Logger, reg prometheus.Registerer,
) (*txnHost, *txncoordinator.Sender) {
	metrics := txncoordinator.NewMetrics(reg)
	options := txncoordinator.SenderOptions{
		NodeID:  n.NodeID,
		Leader:  markers.markerDestination,
		Local:   markers.writeLocalMarkers,
		Remote:  markers.writeRemoteMarkers,
		Changed: imageChanged,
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
		TopicID: n.TopicID,
	}
	if n.Barrier != nil {
		options.Barrier = n.CatchUp
	}
	sender := txncoordinator.NewSender(options)
	var admit func(id string) bool
	host := coordinator.NewHost(coordinator.Options[*txncoordinator.Machine]{
		Topic: transactionsTopic,
		New: func(_, epoch int32) *txncoordinator.Machine {
			return txncoordinator.New(txncoordinator.Options{
				CoordinatorEpoch: epoch,
				NextProducerID:   ids.tryNext,
				Admit:            admit,
				Settings:         func() txncoordinator.Settings { return txnSettings(n) },
				Metrics:          metrics,
			})
		},
		Effects: sender.Send,
		// A partly loaded shard would make wrong decisions, so it stays unavailable.
		LoadFailed:    kerr.CoordinatorLoadInProgress,
		CommitTimeout: commitTimeout(n),
		Withdrawn:     n.Withdrawn,
		Clock:         n.Clock,
		Logger:        log,
		Registerer:    reg,
	})
	admit = coordinator.LimitIDs(host, "max.transactional.ids", n.Limit)
	reg.MustRegister(txnCollector{host, n.Clock})
	return host, sender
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
