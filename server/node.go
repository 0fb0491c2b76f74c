package server

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/config"
	"oncelog/network"
	"oncelog/quota"
	"oncelog/replication"
	"oncelog/security"
	"oncelog/security/access"
)

// A node is a handler's read-only view of this broker: its identity, its configuration and the
// cluster metadata. Every handler embeds it. It is safe for concurrent use.
type node struct {
	nodeID    int32
	log       *slog.Logger
	guard     *access.Guard
	quotas    *quota.Manager
	warnings  network.LogLimiter
	listeners []*network.Listener // immutable once they are open
	// barrier returns once the image holds everything that was committed before the call. It is nil
	// on a single node, and set before the coordinators open.
	barrier func(context.Context) error
	leaders *replication.Leaders // nil on a single node

	config   atomic.Pointer[config.Broker]      // read through cfg
	metadata atomic.Pointer[cluster.Controller] // read through image; nil until it is open
	synced   atomic.Bool                        // the image is at least as new as this process
}

// image returns this node's current view of the cluster metadata.
func (n *node) image() *cluster.Image { return n.metadata.Load().Image() }

// cfg returns the node's configuration, including dynamic configs.
func (n *node) cfg() *config.Broker { return n.config.Load() }

// authorized is for the checks that need a handler's own state. The guard has made all others.
func (n *node) authorized(r *network.Request, op kmsg.ACLOperation, res security.Resource) bool {
	return n.guard.Authorized(r, op, res)
}

// topicConfig returns the effective configuration of a topic, whether or not it exists.
func (n *node) topicConfig(topic string) *config.Topic {
	var overrides map[string]string
	if n.synced.Load() {
		overrides = n.image().Config(kmsg.ConfigResourceTypeTopic, topic)
	} else {
		// Partitions are opened before the metadata is complete. Until the reconciler applies a
		// topic's own settings, the broker's defaults must neither delete nor compact its records.
		const century = "3153600000000"
		overrides = map[string]string{
			"retention.ms": "-1", "retention.bytes": "-1", "min.compaction.lag.ms": century,
		}
	}
	cfg := n.cfg().Topic(overrides)
	if cluster.IsInternal(topic) {
		cfg = new(*cfg) // the original may be shared
		cfg.RollEarly = true
	}
	return cfg
}

// duration returns the current value of a setting that is given in milliseconds.
func (n *node) duration(key string) time.Duration {
	return time.Duration(n.cfg().Int(key)) * time.Millisecond
}

// requestTimeout bounds waits for the controller and for other brokers.
func (n *node) requestTimeout() time.Duration { return n.duration("request.timeout.ms") }

// noReplicaError returns the error for a partition that has no replica on this node.
func (n *node) noReplicaError(topic string, index int32) error {
	t := n.image().Topic(topic)
	if !hasPartition(t, index) {
		return kerr.UnknownTopicOrPartition
	}
	return kerr.NotLeaderForPartition
}

// leaderOf returns the leader and the leader epoch of a partition, or -1 for both if it is unknown.
func (n *node) leaderOf(topic string, index int32) (leader, epoch int32) {
	t := n.image().Topic(topic)
	if !hasPartition(t, index) {
		return -1, -1
	}
	return t.Partitions[index].Leader, t.Partitions[index].LeaderEpoch
}

// topicID returns the id of a topic, or zero if it is unknown.
func (n *node) topicID(topic string) (id [16]byte) {
	if t := n.image().Topic(topic); t != nil {
		id = t.ID
	}
	return id
}

// endpoint returns the address of b on the listener that received r. The host is "" if b has no
// such listener. If this node advertises no host, it is the local address of the client's
// connection.
func (n *node) endpoint(r *network.Request, b *cluster.Broker) (host string, port int32) {
	name := r.Session.Listener.Name
	for _, e := range b.Endpoints {
		if e.Name != name {
			continue
		}
		if e.Host == "" && b.ID == n.nodeID {
			host, port = n.localEndpoint(r, name)
			return host, cmp.Or(e.Port, port)
		}
		return e.Host, e.Port
	}
	return "", 0
}

func (n *node) localEndpoint(r *network.Request, name string) (host string, port int32) {
	if r.Session.RemoteAddr != nil {
		return network.SplitAddr(r.Session.LocalAddr)
	}
	for _, l := range n.listeners {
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

// leaderEndpoint returns the address at which r's sender can reach a leader.
func (n *node) leaderEndpoint(
	r *network.Request, leader int32,
) (host string, port int32, rack *string, ok bool) {
	b := n.image().Broker(leader)
	if b == nil {
		return "", 0, nil, false
	}
	host, port = n.endpoint(r, b)
	return host, port, b.Rack, host != ""
}

// reachable returns the live brokers that have the listener of r.
func (n *node) reachable(r *network.Request, im *cluster.Image) map[int32]bool {
	brokers := make(map[int32]bool)
	for _, b := range im.Brokers() {
		if host, _ := n.endpoint(r, b); host != "" && !b.Fenced {
			brokers[b.ID] = true
		}
	}
	return brokers
}

// codeOf is like errorCode, but logs unexpected errors with the given attributes.
func (n *node) codeOf(err error, attrs ...any) int16 {
	code := errorCode(err)
	if code == kerr.UnknownServerError.Code && !errors.Is(err, kerr.UnknownServerError) &&
		!errors.Is(err, context.Canceled) {
		n.log.Error("request failed with an unexpected error",
			append([]any{slog.Any("error", err)}, attrs...)...)
	}
	return code
}
