package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"oncelog/budget"
	"oncelog/cluster"
	"oncelog/cluster/quorum"
	"oncelog/coordinator"
	"oncelog/internal/loglevel"
	"oncelog/logdir"
	"oncelog/membership"
	"oncelog/network"
	"oncelog/partition"
	"oncelog/reconcile"
	"oncelog/replication"
	"oncelog/server/internal/adminapi"
	"oncelog/server/internal/handler"
	"oncelog/server/internal/watchdog"
)

// shareLease is sharepartition.Options.Lease in a cluster. A share partition waits that long after
// its load, and an unacknowledged stream of deliveries costs one write in that time.
const shareLease = 100 * time.Millisecond

// memberRole returns the role of a voter or an observer.
//
// The node votes before it opens its logs, because their recovery may take long and a new node
// learns its cluster ID from the quorum. The broker is unfenced only when its replicas have their
// roles, and it hands them over before it stops serving.
func (s *Server) memberRole() role {
	n := s.node
	link := s.controller.Link
	m := &member{
		env: s.env, Node: n, frontend: &s.frontend, budget: s.budget, link: link,
		watchdog: watchdog.New(n, s.opts.FS, n.Peers.Dialer),
	}
	m.pacer = replication.NewPacer(n.NodeID, n.Config, n.Image, s.opts.Registry)
	m.meter = &meter{member: m, controller: -1}
	_, hasController := s.opts.Config.AdvertisedController()
	s.handlers.addClusterAPIs(s.apis, hasController)
	n.Barrier = coordinator.ShareBarrier(link.Barrier)
	n.Suspect = func(id int32) bool { return m.quorum().IsSuspect(id) }
	n.Voters = adminapi.Controllers
	n.AwaitAcks = network.LongPoll // the fetches that end the wait need request memory too
	m.connectPeers()
	r := role{
		steps: []step{
			{"listeners", s.openListeners, s.closeListeners},
			{"log directories", s.dirs.check, nil},
			{"metadata", s.openMetadata, s.closeMetadata},
			{"security", s.secureListeners, always(s.closeLogins)},
			s.custodian.followStep(),
			{"controller listeners", always(s.serveControllers), s.awaitResponses},
			m.recallStep(),
			{"joining the cluster", m.join, nil},
			{"replicas", s.openReplicas, s.closeReplicas},
			{"responses", nil, s.awaitResponses},
			{"coordinators", always(s.openCoordinators), always(s.coordinators.close)},
			{"registration", s.register, always(m.endHeartbeats)},
			s.settingsStep(),
			s.custodian.keepStep(),
			{"users", s.provision, nil},
			{"mirror", s.beginMirror, nil},
			{"replication", always(m.startReplication), always(m.stopReplication)},
			{"partitions", s.startReconciler, always(s.stopReconciler)},
			s.cleanupStep(),
			s.clientsStep(),
			{"load", always(func() { m.meter.start(s.replicas) }), always(m.meter.stop)},
			{"brokers for create.topics", m.awaitBrokers, nil},
			{"unfencing", m.unfence, nil},
			{"create.topics", s.createInitialTopics, nil},
			{"disk budget", always(s.startBudget), always(s.stopBudget)},
			{"bucket", always(s.tiers.Start), s.tiers.Stop},
			{"connections", always(s.serve), s.stopServing},
			{"copying", always(s.startMirror), always(s.stopMirror)},
			{"watchdog", always(m.startWatchdog), always(m.watchdog.Stop)},
			{"inter-broker listener", m.awaitAcceptance, nil},
			{"controlled shutdown", nil, m.handOver},
		},
		commitTimeout:  handler.ReplicationWait,
		shareLease:     shareLease,
		examine:        m.watchdog.Examine,
		produced:       m.pacer.Observe,
		membership:     m.membership,
		enroll:         s.newEnroller(),
		answerRecall:   answerRecallAsMember,
		replicaOptions: m.replicaOptions,
		// The log directories are not open yet.
		loginSeed: func() []byte { return fmt.Append(nil, m.quorum().Directory()) },
		acceptVoter: func(ctx context.Context, from *network.Session, conn net.Conn) {
			m.quorum().Accept(ctx, conn, m.admitVoter(from))
		},
		register: func(ctx context.Context, r cluster.Registration) error {
			return m.register(ctx, r, s.replicas, s.reconciler)
		},
		allocateProducerIDs: func(ctx context.Context) (int64, int32, error) {
			return link.AllocateProducerIDs(ctx, s.brokerEpoch.Load())
		},
		assignDirectories: func(ctx context.Context, placements []cluster.Placement) error {
			return link.AssignDirectories(ctx, s.brokerEpoch.Load(), placements)
		},
		reportLogDirs: m.reportLogDirs,
		reportCordons: m.reportLogDirs,
	}
	if s.opts.Config.ControllerOnly() {
		r.steps = s.controllerSteps(m)
	}
	return r
}

// A member starts and stops the components that only a clustered node has.
type member struct {
	// Set by New.
	*env
	*handler.Node
	frontend *frontend
	budget   *budget.Keeper
	link     *membership.Link
	watchdog *watchdog.Watchdog
	pacer    *replication.Pacer
	meter    *meter

	// Set by Start.
	reconciler *reconcile.Reconciler
	leaders    *replication.Leaders
	followers  *replication.Followers
	refusal    atomic.Pointer[error]                // why a node that serves is not ready yet
	lifecycle  atomic.Pointer[membership.Lifecycle] // nil until the broker has registered
}

// connectPeers lets the quorum and the watchdog see the dials to other nodes.
func (m *member) connectPeers() {
	m.Peers.Failed = m.watchdog.Redial
	m.Peers.Dialer.ClusterID = func() string { return m.quorum().ClusterID() }
	m.Peers.Dialer.Address = func(id int32) string { return m.quorum().Address(id) }
	m.Peers.Dialer.Failed = func(id int32, address string) { m.quorum().DialFailed(id, address) }
}

func (m *member) quorum() *quorum.Member { return m.Metadata.Load().Member() }

func (m *member) admitVoter(from *network.Session) error {
	if from.Principal == "" {
		return quorum.ErrUnknownKey
	}
	return m.Guard.AdmitVoter(from)
}

func (m *member) replicaOptions(o *partition.Options) error {
	stored, err := storedClusterID(o.FS, o.Config)
	o.ClusterID = cmp.Or(stored, m.Image().ClusterID)
	o.FS = m.watchdog.FS
	o.ObserveFlush = m.watchdog.Flushes.Observe
	o.ReplicaFailed = func(topic string, index int32) {
		if m.lifecycle.Load() != nil { // otherwise the reconciler's first round will see it
			m.reconciler.Revisit(topic, index)
		}
	}
	return err
}

// join keeps a new node from formatting its directories until the cluster has admitted it.
func (m *member) join(ctx context.Context) error {
	secured := func(l *network.Listener) bool {
		return l.Name == m.Config().InterBrokerListener() && l.Protocol != "PLAINTEXT"
	}
	if m.Config().AuthorizerEnabled() || slices.ContainsFunc(m.Listeners, secured) {
		m.refusal.Store(new(errors.New("starting")))
	}
	stored, err := storedClusterID(m.opts.FS, m.Config())
	if err == nil && m.opts.Joining != nil {
		err = m.opts.Joining(ctx, m.pending)
	}
	if err == nil && stored == "" {
		err = m.link.AwaitClusterID(ctx)
	}
	// A broker formats its log directories when it opens them.
	cfg := m.opts.Config
	if home := cfg.MetadataHome(); err == nil &&
		(cfg.ControllerOnly() || !slices.Contains(cfg.LogDirs(), home)) {
		id := cmp.Or(stored, m.Image().ClusterID)
		err = logdir.Format(m.opts.FS, []string{home}, id, m.NodeID)
		m.loadDirectoryID()
	}
	return err
}

// pending returns why the node does not serve clients yet, or nil.
func (m *member) pending() error {
	q := m.quorum()
	ready := m.frontend.ready.Load()
	if err := m.refusal.Load(); ready && err != nil {
		return *err
	}
	if ready && (q.Leader() >= 0 || !m.Config().ControllerOnly()) {
		return nil
	}
	if len(q.Voters()) == 0 {
		return errors.New("waiting for the controllers")
	}
	if up, all := q.Reachable(), len(q.Voters()); up < all && q.Leader() < 0 {
		return fmt.Errorf("waiting for the other voters, with %d of %d reachable", up, all)
	}
	return errors.New("starting")
}

func (m *member) endHeartbeats() { m.lifecycle.Load().Close() }

// reportLogDirs sends a heartbeat, which lists the failed and the cordoned log directories.
func (m *member) reportLogDirs([][16]byte) {
	if lc := m.lifecycle.Load(); lc != nil { // otherwise the first heartbeat will
		lc.Wake()
	}
}

func (m *member) startReplication() {
	log := m.loggers.Logger(loglevel.Replicas)
	m.leaders = replication.NewLeaders(replication.LeaderOptions{
		NodeID: m.NodeID, BrokerEpoch: m.brokerEpoch.Load, Config: m.Config, Image: m.Image,
		AlterPartition: m.link.AlterPartition, Suspect: m.Suspect, Pacer: m.pacer,
		Logger: log, Registerer: m.opts.Registry,
	})
	m.followers = replication.NewFollowers(replication.FollowerOptions{
		NodeID: m.NodeID, BrokerEpoch: m.brokerEpoch.Load, Config: m.Config,
		Connect: func(ctx context.Context, id int32) (net.Conn, time.Duration, error) {
			conn, lifetime, err := m.Peers.Connect(ctx, id)
			return m.frontend.network.Track(conn), lifetime, err
		},
		AdmitCopy: m.budget.AdmitCopy, Pacer: m.pacer, Logger: log, Registerer: m.opts.Registry,
	})
	m.Leaders = m.leaders
	m.reconciler.Replicate(m.leaders, m.followers)
}

func (m *member) stopReplication() {
	m.followers.Close()
	m.leaders.Close()
}

func (m *member) startWatchdog() {
	m.watchdog.Start(func() int64 {
		applied, _ := m.reconciler.Progress()
		return applied
	}, m.frontend.network.Disconnect)
}

// awaitAcceptance blocks while the nodes refuse each other's certificates, logins or rights. The
// quorum would not notice, because it has its own listener.
func (m *member) awaitAcceptance(ctx context.Context) error {
	retry := time.NewTicker(time.Second)
	defer retry.Stop()
	for m.refusal.Load() != nil {
		err := m.Peers.Dialer.CheckAccepted(ctx, m.Image())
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

// awaitBrokers blocks until enough brokers are registered for the missing topics of create.topics.
// The node stays fenced meanwhile, because it serves no clients before they exist.
func (m *member) awaitBrokers(ctx context.Context) error {
	for logged := false; ; logged = true {
		changed := m.link.Controller.Changed()
		im := m.Image()
		cfg := m.Config()
		needed := 0
		for _, t := range cfg.InitialTopics() {
			if im.Topic(t.Name) != nil || im.Mirroring() {
				continue
			}
			if t.Replicas < 0 {
				needed = max(needed, int(cfg.Int("default.replication.factor")))
			}
			needed = max(needed, int(t.Replicas))
		}
		listed := len(cfg.Voters())
		if needed <= len(im.Brokers()) ||
			listed > 1 && needed > listed && m.quorum().BrokerVoters() != nil { // surely a mistake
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
	if lc := m.lifecycle.Load(); lc != nil && m.Config().Bool("controlled.shutdown.enable") {
		if err := lc.Shutdown(ctx); err != nil {
			m.Log.Warn("stopping without a controlled shutdown", slog.Any("reason", err))
		}
	}
	m.quorum().Resign()
	return nil
}
