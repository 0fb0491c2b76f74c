package handler

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"maps"
	"net"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/config"
	"oncelog/internal/clock"
	"oncelog/network"
	"oncelog/partition"
	"oncelog/quota"
	"oncelog/replication"
	"oncelog/security"
	"oncelog/security/access"
	"oncelog/server/internal/container"
)

// A Node is a handler's read-only view of this broker: its identity, its configuration and the
// cluster metadata. Every handler embeds it. It is safe for concurrent use.
type Node struct {
	NodeID    int32
	Log       *slog.Logger
	Clock     *clock.Clock // the time of records and coordinators; nil unless it can jump
	Guard     *access.Guard
	Quotas    *quota.Manager
	Peers     *Peers
	Warnings  network.LogLimiter
	Listeners []*network.Listener // immutable once they are open
	// Neighbors has the container's network for each listener of config.AdvertisesToNeighbors.
	Neighbors map[string]*container.Network

	// The node's role sets these fields.
	//
	// Barrier returns once the image holds everything that was committed before the call.
	Barrier func(context.Context) error
	// Suspect reports whether the active controller suspects a node.
	Suspect func(id int32) bool
	// Voters returns the voters with their controller listeners, for the client of r.
	Voters func(n *Node, r *network.Request) []kmsg.DescribeQuorumResponseNode
	// AwaitAcks returns the Pending of a Produce that waits for replication or an fsync.
	AwaitAcks func(func(context.Context) kmsg.Response) network.Pending
	Leaders   Leaders
	// SourceDefaults returns the defaults for the topics of a mirror that replace this node's.
	SourceDefaults func(*cluster.Image) map[string]string

	Settings atomic.Pointer[config.Broker]      // read through Config
	Metadata atomic.Pointer[cluster.Controller] // read through Image; nil until it is open
	Synced   atomic.Bool                        // the image is at least as new as this process
	// HoldsCleanup means that nothing expires. A mirror still follows its source.
	HoldsCleanup atomic.Bool
}

// Leaders tracks the followers of the partitions that this node leads; see replication.Leaders.
type Leaders interface {
	Fetched(*partition.Partition, partition.Progress) (settled bool, err error)
	Throttles(p *partition.Partition, follower int32, offset int64) bool
	Throttle() *replication.Throttle
	PreferredReplica(p *partition.Partition, rack string, offset int64) int32
	AwaitLowWatermark(
		ctx context.Context, p *partition.Partition, offset int64, changed func() <-chan struct{},
	) (low int64, err error)
}

// Image returns this node's current view of the cluster metadata.
func (n *Node) Image() *cluster.Image { return n.Metadata.Load().Image() }

// Mirroring reports whether the cluster is a mirror that accepts no writes yet.
func (n *Node) Mirroring() bool { return n.Image().Mirroring() }

// Config returns the node's configuration, including dynamic configs.
func (n *Node) Config() *config.Broker { return n.Settings.Load() }

// Authorized makes the checks that need a handler's own state. The guard has made all others.
func (n *Node) Authorized(r *network.Request, op kmsg.ACLOperation, res security.Resource) bool {
	return n.Guard.Authorized(r, op, res)
}

// IsBroker reports whether the sender of r has a broker's rights. The check is not logged.
func (n *Node) IsBroker(r *network.Request) bool {
	return n.Guard.Allows(r, kmsg.ACLOperationClusterAction, access.Cluster)
}

const centuryMillis = 100 * 365 * 24 * 3_600_000

// keepingAll returns settings that delete no record. A segment that is in the tier may still leave
// the disk.
func keepingAll(cfg config.Topic) *config.Topic {
	cfg.RetentionMs = -1
	cfg.RetentionBytes = -1
	cfg.MinCompactionLagMs = centuryMillis
	if cfg.CopyDisabled {
		cfg.LocalRetentionMs = -1
		cfg.LocalRetentionBytes = -1
	}
	return &cfg
}

// awaitsCleanerOff reports whether the cleaner runs only because the node has not started again.
func (n *Node) awaitsCleanerOff() bool {
	const key = "log.cleaner.enable"
	return strings.EqualFold(n.Image().SharedSettings()[key], "false") && n.Config().Bool(key)
}

// TopicConfig returns the effective configuration of a topic, whether or not it exists.
func (n *Node) TopicConfig(topic string) *config.Topic {
	var overrides map[string]string
	if n.Synced.Load() {
		im := n.Image()
		overrides = im.Config(kmsg.ConfigResourceTypeTopic, topic)
		if im.Mirroring() && n.SourceDefaults != nil && topic != cluster.MirrorSamples {
			own := overrides
			overrides = n.SourceDefaults(im)
			maps.Copy(overrides, own)
		}
	} else {
		// Partitions are opened before the metadata is complete. Until the reconciler applies a
		// topic's own settings, the broker's defaults must neither delete nor compact its records.
		overrides = map[string]string{
			"retention.ms": "-1", "retention.bytes": "-1",
			"min.compaction.lag.ms": strconv.FormatInt(centuryMillis, 10),
		}
	}
	cfg := n.Config().Topic(overrides)
	if n.HoldsCleanup.Load() && n.Synced.Load() && !n.Mirroring() && !cluster.IsInternal(topic) {
		cfg = keepingAll(*cfg)
	}
	if n.Synced.Load() && !cluster.IsInternal(topic) && n.awaitsCleanerOff() {
		cfg = new(*cfg)
		cfg.MinCompactionLagMs = centuryMillis
	}
	if n.Synced.Load() && n.Image().Mirror().Phase != cluster.NoMirror {
		cfg = new(*cfg)
		cfg.Mirrored = true
		if n.Mirroring() { // A mirror follows the source's log start offset instead.
			cfg.SourceRetentionMs = cfg.RetentionMs
			cfg.SourceRetentionBytes = cfg.RetentionBytes
			cfg.RetentionMs = -1
			cfg.RetentionBytes = -1
		}
	}
	if topic == cluster.MirrorSamples { // No replica may lose a ledger that has taken effect.
		cfg = new(*cfg)
		cfg.FlushMessages = 1
	}
	if cluster.IsInternal(topic) {
		cfg = new(*cfg) // the original may be shared
		cfg.RollEarly = true
		if topic == cluster.ShareGroupState {
			cfg.RetentionBytes = -1 // log.retention.bytes would delete live snapshots
			cfg.Pruned = true
		}
	}
	return cfg
}

// Duration returns the current value of a setting that is given in milliseconds.
func (n *Node) Duration(key string) time.Duration {
	return time.Duration(n.Config().Int(key)) * time.Millisecond
}

// Limit returns the current value of an integer setting.
func (n *Node) Limit(setting string) int64 { return n.Config().Int(setting) }

// RequestTimeout bounds waits for the controller and for other brokers.
func (n *Node) RequestTimeout() time.Duration { return n.Duration("request.timeout.ms") }

// NoReplicaError returns the error for a partition that has no replica on this node.
func (n *Node) NoReplicaError(topic string, index int32) error {
	if !HasPartition(n.Image().Topic(topic), index) {
		return kerr.UnknownTopicOrPartition
	}
	return kerr.NotLeaderForPartition
}

// LeaderOf returns the leader and the leader epoch of a partition, or -1 for both if it is unknown.
func (n *Node) LeaderOf(topic string, index int32) (leader, epoch int32) {
	t := n.Image().Topic(topic)
	if !HasPartition(t, index) || n.Suspect(n.NodeID) && n.superseded(&t.Partitions[index]) {
		return -1, -1
	}
	return t.Partitions[index].Leader, t.Partitions[index].LeaderEpoch
}

// AwaitTopic blocks until a topic is in the image or ctx is done.
func (n *Node) AwaitTopic(ctx context.Context, topic string) (*cluster.Topic, error) {
	for {
		changed := n.Metadata.Load().Changed()
		if t := n.Image().Topic(topic); t != nil {
			return t, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// TopicID returns the id of a topic, or zero if it is unknown.
func (n *Node) TopicID(topic string) (id [16]byte) {
	if t := n.Image().Topic(topic); t != nil {
		id = t.ID
	}
	return id
}

// TopicName returns the name of a topic, or "" if it is unknown.
func (n *Node) TopicName(id [16]byte) string {
	if t := n.Image().TopicByID(id); t != nil {
		return t.Name
	}
	return ""
}

// Endpoint returns the address of b on the listener that received r. The host is "" if b has no
// such listener. If this node advertises no host, or the client is a neighbor of its container, it
// is the local address of the client's connection.
func (n *Node) Endpoint(r *network.Request, b *cluster.Broker) (host string, port int32) {
	name := r.Session.Listener.Name
	for _, e := range b.Endpoints {
		if e.Name != name {
			continue
		}
		if e.Host == "" && b.ID == n.NodeID {
			host, port = n.localEndpoint(r, name)
			return host, cmp.Or(e.Port, port)
		}
		if n.Neighbors[name].IsNeighbor(r.Session) {
			return n.localEndpoint(r, name)
		}
		return e.Host, e.Port
	}
	return "", 0
}

func (n *Node) localEndpoint(r *network.Request, name string) (host string, port int32) {
	if r.Session.LocalAddr != nil {
		return network.SplitAddr(r.Session.LocalAddr)
	}
	for _, l := range n.Listeners {
		if l.Name == name {
			host, port = network.SplitAddr(l.Addr())
			if ip := net.ParseIP(host); ip != nil && ip.IsUnspecified() {
				host = "127.0.0.1"
			}
			return host, port
		}
	}
	return "", 0
}

// LeaderEndpoint returns the address at which r's sender can reach a leader.
func (n *Node) LeaderEndpoint(
	r *network.Request, leader int32,
) (host string, port int32, rack *string, ok bool) {
	b := n.Image().Broker(leader)
	if b == nil {
		return "", 0, nil, false
	}
	host, port = n.Endpoint(r, b)
	return host, port, b.Rack, host != ""
}

// Reachable returns the live brokers that have the listener of r.
func (n *Node) Reachable(r *network.Request, im *cluster.Image) map[int32]bool {
	brokers := make(map[int32]bool)
	for _, b := range im.Brokers() {
		if host, _ := n.Endpoint(r, b); host != "" && !b.Fenced {
			brokers[b.ID] = true
		}
	}
	return brokers
}

// CodeOf is like ErrorCode, but logs unexpected errors with the given attributes.
func (n *Node) CodeOf(err error, attrs ...any) int16 {
	code := ErrorCode(err)
	if code == kerr.UnknownServerError.Code && !errors.Is(err, kerr.UnknownServerError) &&
		!errors.Is(err, context.Canceled) {
		n.Log.Error("request failed with an unexpected error",
			append([]any{slog.Any("error", err)}, attrs...)...)
	}
	return code
}
