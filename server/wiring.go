package server

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/config"
	"oncelog/doctor/host"
	"oncelog/groupcoordinator"
	"oncelog/internal/loglevel"
	"oncelog/network"
	"oncelog/reconcile"
	"oncelog/server/internal/groupapi"
	"oncelog/server/internal/shareapi"
	"oncelog/sharecoordinator"
	"oncelog/sharepartition"
	"oncelog/txncoordinator"
)

// wireHandlers gives each handler its dependencies, except those that openMetadata has wired.
func (s *Server) wireHandlers(context.Context) error {
	n, h := s.node, &s.handlers
	verifier := &txnVerifier{n, s.coordinators.txns, s.peers}

	h.produce = produceHandler{n, s.replicas, verifier, s.metrics, h.budget}
	h.fetch = fetchHandler{n, s.replicas, s.sessions, s.metrics}
	h.replicas = replicaHandler{n, s.replicas}
	h.metadata = metadataHandler{n, &s.creator, &s.coordinators, nil}
	h.groups = groupapi.Handler{
		Node: n, Groups: s.coordinators.groups, CreateTopics: s.creator.createForStreams,
		VerifyOffsets: func(req *kmsg.TxnOffsetCommitRequest, i int32) (any, error) {
			return verifier.verifyOffsets(s.ctx, req, s.replicas.Get(offsetsTopic, i))
		},
		ShareState: s.coordinators.persister,
		HighWatermark: func(ctx context.Context, topic string, index int32) (int64, error) {
			return h.replicas.highWatermark(ctx, s.peers, topic, index)
		},
	}
	h.shareState = shareapi.Handler{Node: n, Persister: s.coordinators.persister}
	h.txns = txnHandler{n, s.coordinators.txns, s.producerIDs}
	h.markers = s.markers
	h.logDirs = logDirHandler{n, s.replicas, s.mover, s.opts.FS}
	h.telemetry = telemetryHandler{n, s.telemetry}
	h.host = hostReporter{n, &host.Prober{FS: s.opts.FS}, s.network, s.peers, s.opts.Version}
	h.metadata.reports = h.reportTable()
	return nil
}

func (s *Server) createInitialTopics(ctx context.Context) error {
	return s.creator.createInitialTopics(ctx, s.opts.Config.InitialTopics())
}

// openCoordinators creates the coordinators, and the reconciler that will load their partitions.
func (s *Server) openCoordinators(context.Context) error {
	allocate := func(ctx context.Context) (int64, int32, error) {
		if s.member != nil {
			return s.member.link.AllocateProducerIDs(ctx, s.brokerEpoch.Load())
		}
		return s.ctrl.AllocateProducerIDs(ctx, s.node.NodeID, s.brokerEpoch.Load())
	}
	txnLog, groupLog := s.loggers.Logger(loglevel.Transactions), s.loggers.Logger(loglevel.Groups)
	s.producerIDs = newProducerIDs(allocate, txnLog)
	s.markers = markerWriter{s.node, s.replicas, &s.coordinators, s.peers, new(txncoordinator.Gate)}
	s.coordinators.txns, s.sender = newTxnHost(
		s.node, &s.markers, s.producerIDs, s.ctrl.Changed, txnLog, s.opts.Registry)
	s.coordinators.shares = newShareHost(s.node, s.replicas, groupLog, s.opts.Registry)
	s.coordinators.persister = newPersister(s.node, s.coordinators.shares, &s.creator, s.peers)
	s.coordinators.groups, s.coordinators.groupEffects = newGroupHost(
		s.node, s.coordinators.persister, groupLog, s.opts.Registry)
	s.reconciler = reconcile.New(s.node.NodeID, s.ctrl, s.replicas, reconcile.Hooks{
		Load:          s.coordinators.load,
		Unload:        s.coordinators.unload,
		TopicsDeleted: s.topicsDeleted,
		SetConfig:     s.setConfig,
		TopicConfig:   s.node.TopicConfig,
		Assign:        s.assignDirectories,
	}, s.loggers.Logger(loglevel.StateChanges))
	// A coordinator may create topics as soon as it is loaded.
	ctrl := s.handlers.admin.ctrl
	ctrl.reconciler = s.reconciler
	s.creator = topicCreator{
		Node: s.node, controller: ctrl, slots: make(chan struct{}, maxAutoCreations),
	}
	s.handlers.delivery = newDelivery(&s.creator, s.replicas, s.metrics, sharepartition.Options{
		Persister: s.coordinators.persister, Logger: groupLog, Registerer: s.opts.Registry,
	}, s.Request, s.peers)
	return nil
}

// closeCoordinators stops the coordinators. Waiting requests fail with NOT_COORDINATOR.
func (s *Server) closeCoordinators(context.Context) error {
	s.handlers.delivery.Host.Close()
	s.coordinators.groups.Close()
	s.coordinators.groupEffects.Close()
	s.coordinators.txns.Close()
	s.coordinators.shares.Close()
	s.sender.Close()
	return nil
}

// startReconciler applies the metadata and allocates the first block of producer IDs. Both need the
// broker's registration.
func (s *Server) startReconciler(ctx context.Context) error {
	s.assigning, s.endAssigning = context.WithCancel(s.ctx)
	s.reconciler.Start()
	s.mover = &replicaMover{
		ctx: s.ctx, replicas: s.replicas, log: s.node.Log,
		assign: s.assignDirectories, moved: s.reconciler.Revisit,
	}
	if err := s.producerIDs.fill(ctx); err != nil {
		// Stop skips a step that failed to start.
		return errors.Join(err, s.stopReconciler(ctx))
	}
	return nil
}

func (s *Server) stopReconciler(context.Context) error {
	s.mover.close()
	s.endAssigning()
	s.reconciler.Stop()
	s.producerIDs.close()
	return nil
}

// topicsDeleted removes the share state and the committed offsets of deleted topics. Groups that
// are loading keep their offsets until they expire, but no longer return them.
func (s *Server) topicsDeleted(names []string) {
	s.metrics.forgetTopics(names)
	s.handlers.delivery.Host.Sweep()
	shares, _ := s.coordinators.shares.Shards()
	for _, shard := range shares {
		sharecoordinator.SubmitForgetDeletedTopics(shard)
	}
	shards, _ := s.coordinators.groups.Shards()
	for _, shard := range shards {
		for _, name := range names {
			groupcoordinator.SubmitForgetTopic(shard, name, s.node.TopicID)
		}
	}
}

// assignDirectories records the log directories of replicas in the metadata.
func (s *Server) assignDirectories(placements []cluster.Placement) error {
	ctx, cancel := context.WithTimeout(s.assigning, s.node.RequestTimeout())
	defer cancel()
	if s.member != nil {
		return s.member.link.AssignDirectories(ctx, s.brokerEpoch.Load(), placements)
	}
	return s.ctrl.AssignDirectories(ctx, s.node.NodeID, placements)
}

// directoryFailed records the remaining log directories in the metadata. If none remains, the
// server fails.
func (s *Server) directoryFailed(remaining [][16]byte) {
	if len(remaining) == 0 {
		s.fail(errors.New("all log directories have failed"))
		return
	}
	if s.member != nil {
		s.member.reportLogDirs()
		return
	}
	ctx, cancel := context.WithTimeout(s.ctx, s.node.RequestTimeout())
	defer cancel()
	if s.brokerEpoch.Load() < 0 {
		return // the registration will list them
	}
	if err := s.ctrl.SetLogDirs(ctx, s.node.NodeID, s.brokerEpoch.Load(), remaining); err != nil {
		s.node.Log.Error("cannot record failed log directory in the metadata",
			slog.Any("error", err))
	}
}

// setConfig replaces the dynamic configs and returns the resulting configuration.
func (s *Server) setConfig(clusterDefault, perBroker map[string]string) *config.Broker {
	cfg := s.opts.Config.WithDynamic(clusterDefault, perBroker)
	s.node.Settings.Store(cfg)
	s.network.SetLimits(connectionLimits(cfg))
	s.logins.Update(cfg)
	s.handlers.budget.Reconsider()
	return cfg
}

func connectionLimits(cfg *config.Broker) network.Limits {
	idleMillis := max(cfg.Int("connections.max.idle.ms"), 0)
	limits := network.Limits{
		PerListener:    map[string]int{},
		MaxConnections: int(cfg.Int("max.connections")),
		MaxPerIP:       int(cfg.Int("max.connections.per.ip")),
		IPOverrides:    network.ResolveIPOverrides(cfg.String("max.connections.per.ip.overrides")),
		MaxIdle:        time.Duration(idleMillis) * time.Millisecond,
	}
	const key = "max.connections"
	for _, l := range slices.Concat(cfg.Listeners(), cfg.ControllerListeners()) {
		if view := cfg.ForListener(l.Name); view.Key(key) != key {
			limits.PerListener[l.Name] = int(view.Int(key))
		}
	}
	if len(cfg.Listeners()) > 1 {
		limits.Protected = cfg.InterBrokerListener()
	}
	return limits
}
