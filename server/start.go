package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"oncelog/cluster"
	"oncelog/config"
	"oncelog/internal/loglevel"
	"oncelog/network"
	"oncelog/partition"
	"oncelog/protocol"
)

// A step is one stage of startup and the corresponding stage of shutdown.
type step struct {
	name  string
	start func(ctx context.Context) error
	stop  func(ctx context.Context) error // nil: nothing to stop
}

// steps returns the startup order; shutdown reverses it.
//
// Listeners open first, so that a port conflict leaves the data untouched and the registration can
// include the ports. They accept connections last. Shutdown stops the coordinators before it waits
// for responses, because many responses wait for a coordinator.
func (s *Server) steps() []step {
	if s.opts.Config.Clustered() {
		return s.clusterSteps()
	}
	return []step{
		{"listeners", s.openListeners, s.closeListeners},
		{"log directories", s.checkDataDirs, nil},
		{"replicas", s.openReplicas, s.closeReplicas},
		{"metadata", s.openMetadata, s.closeMetadata},
		{"responses", nil, s.awaitResponses},
		{"coordinators", s.openCoordinators, s.closeCoordinators},
		{"registration", s.register, nil},
		{"security", s.secureListeners, s.closeLogins},
		{"partitions", s.startReconciler, s.stopReconciler},
		{"handlers", s.wireHandlers, nil},
		{"create.topics", s.createInitialTopics, nil},
		{"disk budget", s.handlers.budget.start, s.handlers.budget.stop},
		{"connections", s.serve, s.stopServing},
	}
}

// clusterSteps returns the startup order of a clustered node.
//
// The node votes before it opens its logs, because their recovery may take long and a new node
// learns its cluster id from the quorum. The broker is unfenced only when its replicas have their
// roles, and it hands them over before it stops serving.
func (s *Server) clusterSteps() []step {
	m := s.member
	return []step{
		{"listeners", s.openListeners, s.closeListeners},
		{"log directories", s.checkDataDirs, nil},
		{"metadata", s.openMetadata, s.closeMetadata},
		{"security", s.secureListeners, s.closeLogins},
		{"controller listeners", m.serveVoters, s.awaitResponses},
		{"joining the cluster", m.join, nil},
		{"replicas", s.openReplicas, s.closeReplicas},
		{"responses", nil, s.awaitResponses},
		{"coordinators", s.openCoordinators, s.closeCoordinators},
		{"registration", s.register, m.endHeartbeats},
		{"replication", m.startReplication, m.stopReplication},
		{"partitions", s.startReconciler, s.stopReconciler},
		{"handlers", s.wireHandlers, nil},
		{"brokers for create.topics", m.awaitBrokers, nil},
		{"unfencing", m.unfence, nil},
		{"create.topics", s.createInitialTopics, nil},
		{"disk budget", s.handlers.budget.start, s.handlers.budget.stop},
		{"connections", s.serve, s.stopServing},
		{"watchdog", m.startWatchdog, m.stopWatchdog},
		{"inter-broker listener", m.awaitAcceptance, nil},
		{"controlled shutdown", nil, m.handOver},
	}
}

// Start returns when the server is serving requests. A clustered node needs a majority of the
// voters for that. On an error it stops everything that it has started.
// ctx bounds only the startup.
func (s *Server) Start(ctx context.Context) error {
	if s.opts.Config.Clustered() {
		// Its steps wait for other nodes, which may refuse it instead.
		var cancel context.CancelFunc
		ctx, cancel = context.WithCancel(ctx)
		defer cancel()
		defer context.AfterFunc(s.failure, cancel)()
	}
	for _, st := range s.steps() {
		if st.start != nil {
			if err := st.start(ctx); err != nil {
				if errors.Is(err, context.Canceled) && s.failure.Err() != nil {
					err = context.Cause(s.failure)
				}
				err = fmt.Errorf("%s: %w", st.name, err)
				return errors.Join(err, s.Stop(context.WithoutCancel(ctx)))
			}
		}
		s.started = append(s.started, st)
	}
	return nil
}

// Stop stops accepting connections, completes requests in flight until ctx is done, and marks the
// log directories as cleanly shut down. A clustered node first hands over its partitions.
func (s *Server) Stop(ctx context.Context) error {
	var errs []error
	for len(s.started) > 0 {
		st := s.started[len(s.started)-1]
		s.started = s.started[:len(s.started)-1]
		if st.stop == nil {
			continue
		}
		if err := st.stop(ctx); err != nil {
			errs = append(errs, fmt.Errorf("stop %s: %w", st.name, err))
		}
	}
	s.cancel()
	s.tracer.Close()
	return errors.Join(errs...)
}

func (s *Server) openReplicas(context.Context) error {
	known, err := s.knownClusterID()
	if err != nil {
		return err
	}
	fsys := s.opts.FS
	var observeFlush func(time.Duration)
	if s.member != nil {
		fsys, observeFlush = s.member.watchdog.FS, s.member.watchdog.Flushes.Observe
	}
	s.replicas, err = partition.OpenLogDirs(partition.Options{
		FS:          fsys,
		NodeID:      s.node.NodeID,
		ClusterID:   cmp.Or(known, s.newClusterID()),
		RaftDir:     raftDirName(s.opts.Config),
		BrokerEpoch: s.brokerEpoch.Load,
		Config:      s.opts.Config,
		TopicConfig: s.node.TopicConfig,
		Logger:      s.loggers.Logger(loglevel.Replicas),
		Registerer:  s.opts.Registry,
		Progress:    s.opts.Progress,
		ObserveSync: registerDiskMetrics(s.opts),
		Clock:       s.node.Clock,

		ObserveFlush:    observeFlush,
		DirectoryFailed: s.directoryFailed,
		ReplicaFailed:   s.member.replicaFailed,
	}, s.opts.Config.LogDirs(), s.node.Clock.Now())
	id := s.opts.Config.String("cluster.id")
	if err == nil && id != "" && id != s.replicas.ClusterID() {
		s.node.Log.Warn("cluster.id is ignored: the log directories are already formatted",
			"configured", id, "clusterId", s.replicas.ClusterID())
	}
	return err
}

func (s *Server) closeReplicas(context.Context) error { return s.replicas.Close() }

// openMetadata opens the controller, and wires the handlers that need nothing else.
func (s *Server) openMetadata(context.Context) error {
	clusterID, err := storedClusterID(s.opts.FS, s.opts.Config)
	if err != nil {
		return err
	}
	o := cluster.Options{
		NodeID:     s.node.NodeID,
		ClusterID:  cmp.Or(clusterID, s.newClusterID()),
		Dial:       s.peers.connectVoter,
		Dir:        MetadataDir(s.opts.Config),
		Stores:     s.opts.RaftStores,
		Config:     s.opts.Config,
		Logger:     s.loggers.Logger(loglevel.Metadata),
		Registerer: s.opts.Registry,
		Clock:      s.node.Clock,
		Failed:     s.fail,
		CheckConfig: func(next *config.Broker, keys []string) error {
			return s.logins.CheckUpdate(next, keys)
		},
	}
	if s.member != nil {
		o.Examine = s.member.watchdog.Examine
	}
	s.ctrl, err = cluster.Open(o)
	s.node.Metadata.Store(s.ctrl)
	h, ctrl := &s.handlers, &controllerClient{Controller: s.ctrl, log: s.node.Log, ctx: s.ctx}
	if s.member == nil {
		s.node.Synced.Store(err == nil)
	} else {
		ctrl.link = s.member.connect(s.ctrl)
	}
	h.admin = adminHandler{s.node, ctrl, s.loggers}
	h.controller.ctrl, h.controller.apis = s.ctrl, s.apis
	h.versions = versionsHandler{s.node, s.apis}
	return err
}

func (s *Server) closeMetadata(context.Context) error {
	s.peers.pool.Close()
	s.peers.users.Close()
	return s.ctrl.Close()
}

// register registers this incarnation of the broker with the controller.
func (s *Server) register(ctx context.Context) error {
	r := cluster.Registration{
		BrokerID:  s.node.NodeID,
		ClusterID: s.replicas.ClusterID(),
		Endpoints: s.endpoints(),
		LogDirs:   s.replicas.IDs(),
	}
	if rack, null := s.opts.Config.Value("broker.rack"); !null {
		r.Rack = &rack
	}
	if s.member != nil {
		return s.member.register(ctx, r, s.replicas, s.reconciler)
	}
	r.Incarnation = protocol.NewUUID()
	epoch, err := s.ctrl.Register(ctx, r)
	s.brokerEpoch.Store(epoch)
	return err
}

func (s *Server) serve(context.Context) error {
	if s.opts.Faults != nil {
		s.handlers.attachFaults(s.opts.Faults, s.peers)
	}
	s.ready.Store(true)
	s.network.SetLimits(connectionLimits(s.node.Config()))
	// A clustered node serves its controller listeners already.
	s.network.Serve(slices.DeleteFunc(slices.Clone(s.node.Listeners),
		func(l *network.Listener) bool { return l.Controller && s.member != nil }))
	return nil
}

func (s *Server) stopServing(ctx context.Context) error {
	s.network.Drain(ctx)
	s.opts.Faults.Detach()
	return nil
}

// awaitResponses waits for the remaining responses until ctx is done.
func (s *Server) awaitResponses(ctx context.Context) error {
	// Close waits for handlers, and some of them block on s.ctx.
	defer context.AfterFunc(ctx, s.cancel)()
	s.network.Drain(ctx)
	s.network.Close(ctx)
	s.cancel()
	s.creator.running.Wait()
	return nil
}
