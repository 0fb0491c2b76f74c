package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"oncelog/cluster"
	"oncelog/config"
	"oncelog/internal/loglevel"
	"oncelog/internal/refusal"
	"oncelog/logdir"
	"oncelog/protocol"
)

// A step is one stage of startup and the corresponding stage of shutdown.
type step struct {
	name  string
	start func(ctx context.Context) error
	stop  func(ctx context.Context) error // nil: nothing to stop
}

// always returns f as a stage that cannot fail.
func always(f func()) func(context.Context) error {
	return func(context.Context) error {
		f()
		return nil
	}
}

// Start returns when the server is serving requests. A clustered node needs a majority of the
// voters for that. On an error it stops everything that it has started.
// ctx bounds only the startup.
func (s *Server) Start(ctx context.Context) error {
	if err := refusal.Check(s.opts.FS, s.opts.Config.MetadataHome()); err != nil {
		return errors.Join(err, s.Stop(ctx))
	}
	// A step may wait for other nodes. Stop waiting if they refuse this node.
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(s.failure, cancel)()
	for _, st := range s.role.steps {
		if st.start != nil {
			if err := st.start(ctx); err != nil {
				if errors.Is(err, context.Canceled) && s.failure.Err() != nil {
					err = context.Cause(s.failure)
				}
				err = fmt.Errorf("%s: %w", st.name, s.storeRefusal(err))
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
	for _, st := range slices.Backward(s.started) {
		if st.stop == nil {
			continue
		}
		if err := st.stop(ctx); err != nil {
			errs = append(errs, fmt.Errorf("stop %s: %w", st.name, err))
		}
	}
	s.started = nil
	s.cancel()
	s.tracer.Close()
	return errors.Join(errs...)
}

func (s *Server) openReplicas(context.Context) error    { return s.storage.open(&s.role) }
func (s *Server) secureListeners(context.Context) error { return s.secure(s.role.loginSeed()) }

func (s *Server) openMetadata(context.Context) error {
	clusterID, err := storedClusterID(s.opts.FS, s.opts.Config)
	if err != nil {
		return err
	}
	s.loadDirectoryID()
	membership := s.role.membership()
	membership.DirectoryID = func() protocol.UUID { return s.directoryID.Load().(protocol.UUID) }
	c, err := cluster.Open(cluster.Options{
		NodeID:     s.node.NodeID,
		ClusterID:  cmp.Or(clusterID, s.dirs.newClusterID()),
		Membership: membership,
		Dir:        MetadataDir(s.opts.Config),
		Stores:     s.opts.RaftStores,
		Config:     s.opts.Config,
		Logger:     s.loggers.Logger(loglevel.Metadata),
		Registerer: s.opts.Registry,
		Clock:      s.node.Clock,
		Failed:     s.fail,
		Examine:    s.role.examine,
		CheckConfig: func(next *config.Broker, keys []string) error {
			return s.logins.CheckUpdate(next, keys)
		},
	})
	s.node.Metadata.Store(c)
	s.controller.Controller = c
	s.controller.Link.Controller = c
	s.handlers.voter.Controller = c
	return err
}

// loadDirectoryID keeps the ID in memory, because the quorum must not wait for a disk to report it.
func (e *env) loadDirectoryID() {
	if p, err := logdir.ReadProperties(e.opts.FS, e.opts.Config.MetadataHome()); err == nil {
		e.directoryID.Store(p.DirectoryID)
	}
}

func (s *Server) closeMetadata(context.Context) error {
	s.node.Peers.Close()
	return s.controller.Close()
}

// register blocks until this incarnation of the broker is registered and its image is up to date.
func (s *Server) register(ctx context.Context) error {
	s.loadDirectoryID()
	r := cluster.Registration{
		BrokerID:  s.node.NodeID,
		ClusterID: s.replicas.ClusterID(),
		Endpoints: s.endpoints(),
		LogDirs:   s.replicas.IDs(),
	}
	if rack, null := s.opts.Config.Value("broker.rack"); !null {
		r.Rack = &rack
	}
	isOld, err := s.handlers.mirror.CheckMetadata(ctx)
	if err != nil {
		return err
	}
	err = s.role.register(ctx, r)
	s.node.Synced.Store(err == nil)
	if err == nil && isOld {
		return s.handlers.mirror.AcceptMetadata(ctx)
	}
	return err
}

// startReconciler applies the metadata and allocates the first block of producer IDs. Both need the
// broker's registration.
func (s *Server) startReconciler(ctx context.Context) error {
	s.assigning, s.endAssigning = context.WithCancel(s.ctx)
	s.reconciler.Start()
	if err := s.coordinators.producerIDs.Fill(ctx); err != nil {
		s.stopReconciler() // Stop skips a step that failed to start
		return err
	}
	return nil
}

func (s *Server) stopReconciler() {
	s.handlers.logDirs.Mover.Close()
	s.endAssigning()
	s.reconciler.Stop()
	s.coordinators.producerIDs.Close()
}

func (s *Server) beginMirror(ctx context.Context) error { return s.handlers.mirror.Begin(ctx) }
func (s *Server) startMirror()                          { s.handlers.mirror.Start() }
func (s *Server) stopMirror()                           { s.handlers.mirror.Stop() }

func (s *Server) createInitialTopics(ctx context.Context) error {
	return s.creator.CreateInitialTopics(ctx, s.opts.Config.InitialTopics())
}

func (s *Server) serve() {
	if s.opts.Faults != nil {
		s.attachFaults()
	}
	s.serveAll()
}

func (s *Server) stopServing(ctx context.Context) error {
	s.network.Drain(ctx)
	s.opts.Faults.Detach()
	return nil
}

// awaitResponses waits for the remaining responses until ctx is done. The coordinators stop first,
// because many responses wait for one.
func (s *Server) awaitResponses(ctx context.Context) error {
	// Close waits for handlers, and some of them block on s.ctx.
	defer context.AfterFunc(ctx, s.cancel)()
	s.network.Drain(ctx)
	s.network.Close(ctx)
	s.cancel()
	s.creator.Wait()
	return nil
}
