package server

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"oncelog/cluster"
	"oncelog/coordinator"
	"oncelog/internal/loglevel"
	"oncelog/internal/vfs"
	"oncelog/logdir"
	"oncelog/membership"
	"oncelog/network"
	"oncelog/partition"
	"oncelog/reconcile"
	"oncelog/replication"
	"oncelog/server/internal/handler"
	"oncelog/server/internal/watchdog"
)

// A member starts and stops the components that only a clustered node has.
type member struct {
	// Set by New.
	*handler.Node
	fs       vfs.FS
	registry prometheus.Registerer
	loggers  *loglevel.Registry
	network  *network.Service
	peers    *peers
	epoch    *atomic.Int64
	failure  context.Context
	ready    *atomic.Bool
	budget   diskBudget
	watchdog *watchdog.Watchdog
	joining  func(context.Context, func() error) error // may be nil

	// Set by Start.
	link       *membership.Link
	reconciler *reconcile.Reconciler
	followers  *replication.Followers
	refusal    atomic.Pointer[error]                // why a node that serves is not ready yet
	lifecycle  atomic.Pointer[membership.Lifecycle] // nil until the broker has registered
}

// connect returns the link from this node's controller to the active one.
func (m *member) connect(ctrl *cluster.Controller) *membership.Link {
	m.link = &membership.Link{NodeID: m.NodeID, Controller: ctrl, Send: m.peers.requestVoter}
	m.Barrier = coordinator.ShareBarrier(m.link.Barrier)
	return m.link
}

func (m *member) serveVoters(context.Context) error {
	m.network.Serve(slices.DeleteFunc(slices.Clone(m.Listeners),
		func(l *network.Listener) bool { return !l.Controller }))
	return nil
}

// acceptVoter serves a stream from another voter. A single node has no use for one.
func acceptVoter(ctx context.Context, n *handler.Node, from *network.Session, conn net.Conn) {
	if quorum := n.Metadata.Load().Member(); quorum != nil {
		quorum.Accept(ctx, conn, n.Guard.AdmitVoter(from))
		return
	}
	n.Log.Log(ctx, n.Warnings.Level(from.IP.String()), "refused a node",
		slog.String("from", conn.RemoteAddr().String()),
		slog.String("reason", "it lists this single node in its controller.quorum.voters"))
}

// join keeps a new node from formatting its directories until the cluster has taken it.
func (m *member) join(ctx context.Context) error {
	secured := func(l *network.Listener) bool {
		return l.Name == m.Config().InterBrokerListener() && l.Protocol != "PLAINTEXT"
	}
	if m.Config().AuthorizerEnabled() || slices.ContainsFunc(m.Listeners, secured) {
		m.refusal.Store(new(errors.New("starting")))
	}
	stored, err := storedClusterID(m.fs, m.Config())
	if err == nil && m.joining != nil {
		err = m.joining(ctx, m.pending)
	}
	if err == nil && stored == "" {
		err = m.link.AwaitClusterID(ctx)
	}
	return err
}

// pending returns why the node does not serve clients yet, or nil.
func (m *member) pending() error {
	if err := m.refusal.Load(); m.ready.Load() && err != nil {
		return *err
	} else if m.ready.Load() {
		return nil
	}
	quorum := m.link.Controller.Member()
	if up, all := quorum.Reachable(), len(quorum.Voters()); up < all && quorum.Leader() < 0 {
		return fmt.Errorf("waiting for the other voters, with %d of %d reachable", up, all)
	}
	return errors.New("starting")
}

// register blocks until the broker is registered and its image is up to date.
func (m *member) register(
	ctx context.Context, r cluster.Registration,
	replicas *partition.LogDirs, reconciler *reconcile.Reconciler,
) error {
	found := replicas.Integrity()
	m.reconciler, r.PreviousEpoch = reconciler, found.Epoch
	if found.Lost {
		r.PreviousEpoch = cluster.EpochAfterLoss
	}
	lc, err := membership.Register(ctx, membership.LifecycleOptions{
		Link: m.link, Registration: r, Epoch: m.epoch,
		Interval: m.Duration("broker.heartbeat.interval.ms"),
		Applied:  reconciler.Progress, LogDirs: replicas.IDs,
		// A kill during the registration must neither look like a loss of records nor hide one.
		Registering: func(r cluster.Registration) {
			replicas.SetIntegrity(logdir.Integrity{
				Epoch: max(r.PreviousEpoch, -1), Pending: r.Incarnation,
				Lost: r.PreviousEpoch == cluster.EpochAfterLoss,
			})
		},
		Registered: replicas.Registered, Pending: found.Pending,
		LogEnd: func(topicID [16]byte, index int32) cluster.LogEnd {
			return logEnd(replicas.GetByID(topicID, index))
		},
		Logger: m.loggers.Logger(loglevel.Metadata),
	})
	m.lifecycle.Store(lc)
	m.Synced.Store(err == nil)
	return err
}

// logEnd returns the end of a replica's log. A missing replica has an empty one.
func logEnd(p *partition.Partition) cluster.LogEnd {
	switch {
	case p == nil:
		return cluster.LogEnd{Epoch: -1}
	case p.Err() != nil:
		return cluster.LogEnd{Epoch: -1, Offset: -1}
	}
	last := partition.LastEpoch(p)
	return cluster.LogEnd{Epoch: last.Epoch, Offset: last.EndOffset}
}

func (m *member) endHeartbeats(context.Context) error {
	m.lifecycle.Load().Close()
	return nil
}

// reportLogDirs tells the controller of a failed log directory.
func (m *member) reportLogDirs() {
	if lc := m.lifecycle.Load(); lc != nil { // otherwise the first heartbeat will
		lc.Wake()
	}
}

// replicaFailed lets another replica take over. m is nil on a single node, which has no other.
func (m *member) replicaFailed(topic string, index int32) {
	if m != nil && m.lifecycle.Load() != nil { // otherwise the first round will see it
		m.reconciler.Revisit(topic, index)
	}
}

func (m *member) startReplication(context.Context) error {
	log := m.loggers.Logger(loglevel.Replicas)
	m.Leaders = replication.NewLeaders(replication.LeaderOptions{
		NodeID: m.NodeID, BrokerEpoch: m.epoch.Load, Config: m.Config, Image: m.Image,
		AlterPartition: m.link.AlterPartition, Suspect: m.Suspect,
		Logger: log, Registerer: m.registry,
	})
	m.followers = replication.NewFollowers(replication.FollowerOptions{
		NodeID: m.NodeID, BrokerEpoch: m.epoch.Load, Config: m.Config,
		Connect: m.peers.connect, AdmitCopy: m.budget.AdmitCopy,
		Logger: log, Registerer: m.registry,
	})
	m.reconciler.Replicate(m.Leaders, m.followers)
	return nil
}

func (m *member) stopReplication(context.Context) error {
	m.followers.Close()
	m.Leaders.Close()
	return nil
}

func (m *member) startWatchdog(context.Context) error {
	m.watchdog.Start(func() int64 {
		applied, _ := m.reconciler.Progress()
		return applied
	}, m.network.Disconnect)
	return nil
}

// awaitAcceptance blocks while the nodes refuse each other's certificates, logins or rights. The
// quorum would not notice, because it has its own listener.
func (m *member) awaitAcceptance(ctx context.Context) error {
	retry := time.NewTicker(time.Second)
	defer retry.Stop()
	for m.refusal.Load() != nil {
		err := m.peers.dialer.CheckAccepted(ctx, m.Image())
		if err == nil {
			m.refusal.Store(nil)
			break
		}
		m.refusal.Store(new(fmt.Errorf("cannot replicate with %w", err)))
		m.Log.Log(ctx, m.Warnings.Level("replication refused"),
			"not ready, because this node cannot replicate; check the certificates, logins and "+
				"rights of the inter-broker listener", "error", err)
		select {
		case <-retry.C:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

func (m *member) stopWatchdog(context.Context) error {
	m.watchdog.Stop()
	return nil
}

// awaitBrokers blocks until enough brokers are registered for the missing topics of create.topics.
// The node stays fenced meanwhile, because it serves no clients before they exist.
func (m *member) awaitBrokers(ctx context.Context) error {
	for logged := false; ; logged = true {
		changed := m.link.Controller.Changed()
		im, cfg, needed := m.Image(), m.Config(), 0
		for _, t := range cfg.InitialTopics() {
			if im.Topic(t.Name) != nil {
				continue
			} else if t.Replicas < 0 {
				needed = max(needed, int(cfg.Int("default.replication.factor")))
			}
			needed = max(needed, int(t.Replicas))
		}
		if needed <= len(im.Brokers()) || needed > len(cfg.Voters()) { // the latter cannot succeed
			return nil
		}
		if !logged {
			m.Log.Info("waiting for more brokers to register, for the topics of create.topics",
				slog.Int("registered", len(im.Brokers())), slog.Int("needed", needed))
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (m *member) unfence(ctx context.Context) error {
	if err := m.lifecycle.Load().Serve(ctx); err != nil {
		return err
	}
	return m.reconciler.Await(ctx, m.Image().Index)
}

// handOver moves this node's leaderships to other nodes. If that fails, the controller does the
// same once it notices that the node is gone.
func (m *member) handOver(ctx context.Context) error {
	if ctx.Err() != nil || m.failure.Err() != nil {
		return nil
	}
	if m.Config().Bool("controlled.shutdown.enable") {
		if err := m.lifecycle.Load().Shutdown(ctx); err != nil {
			m.Log.Warn("stopping without a controlled shutdown", slog.Any("reason", err))
		}
	}
	m.link.Controller.Member().Resign()
	return nil
}
