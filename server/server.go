package server

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/budget"
	"oncelog/cluster"
	"oncelog/config"
	"oncelog/faults"
	"oncelog/internal/fetch"
	"oncelog/internal/loglevel"
	"oncelog/internal/vfs"
	"oncelog/network"
	"oncelog/partition"
	"oncelog/reconcile"
	"oncelog/security/login"
	"oncelog/server/internal/handler"
	"oncelog/server/internal/watchdog"
	"oncelog/telemetry"
	"oncelog/tracing"
	"oncelog/txncoordinator"
)

// Options configure a Server. Only Config is required.
type Options struct {
	Config *config.Broker
	FS     vfs.FS // nil: the operating system's file system
	// Listen opens a listener, and Dial connects to another broker. Both default to package net.
	Listen     func(ctx context.Context, network, address string) (net.Listener, error)
	Dial       func(ctx context.Context, network, address string) (net.Conn, error)
	RaftStores cluster.StoresFunc    // nil: on disk
	Logger     *slog.Logger          // nil: slog.Default()
	Registry   prometheus.Registerer // nil: metrics are not exported
	Version    string                // of the release, for reports

	// Faults, if not nil, applies its rules to the requests of clients and supplies the clock.
	Faults *faults.Injector
	// Progress, if not nil, is called while Start loads the logs; see partition.Options.
	Progress func(done, total int64)
	// Observe, if not nil, sees each request before it is handled. It is called concurrently.
	Observe func(*network.Request)
	// Joining, if not nil, is called by Start before a clustered node waits for the other voters.
	// pending returns why the node does not serve clients yet, or nil once it does.
	Joining func(ctx context.Context, pending func() error) error
}

// A Server is one broker. It starts, connects and stops the broker's components. Start and Stop may
// each be called once.
type Server struct {
	// Set by New.
	opts       Options // with defaults filled in; Config lacks the dynamic configs
	node       *handler.Node
	loggers    *loglevel.Registry
	metrics    *metrics
	sessions   *fetch.Sessions
	telemetry  *telemetry.Receiver
	tracer     *tracing.Tracer
	apis       apiTable
	network    *network.Service
	failed     chan error      // capacity 1; holds the first fatal error
	failure    context.Context // canceled with that error as its cause
	setFailure context.CancelCauseFunc
	ready      atomic.Bool // see dispatcher.ready
	peers      *peers
	member     *member         // nil on a single node
	ctx        context.Context // canceled when Stop no longer waits for requests
	cancel     context.CancelFunc

	// Set by Start.
	replicas     *partition.LogDirs
	ctrl         *cluster.Controller
	logins       *login.Listeners
	producerIDs  *producerIDs
	markers      markerWriter
	coordinators coordinators
	sender       *txncoordinator.Sender
	brokerEpoch  atomic.Int64 // -1 until the broker has registered
	reconciler   *reconcile.Reconciler
	assigning    context.Context // of assignDirectories; canceled when the reconciler stops
	endAssigning context.CancelFunc
	mover        *replicaMover
	creator      topicCreator
	handlers     handlers

	started []step // owned by Start, then by Stop
}

// New returns a server that is not started yet.
func New(o Options) (*Server, error) {
	if o.Config == nil {
		return nil, errors.New("server needs a configuration")
	}
	if o.FS == nil {
		o.FS = vfs.OS
	}
	if o.Listen == nil {
		o.Listen = new(net.ListenConfig).Listen
	}
	if o.Dial == nil {
		o.Dial = new(net.Dialer).DialContext
	}
	if o.Registry == nil {
		o.Registry = prometheus.NewRegistry()
	}
	loggers := loglevel.New(cmp.Or(o.Logger, slog.Default()).Handler())
	sessions := fetch.NewSessions(int(o.Config.Int("max.incremental.fetch.session.cache.slots")))
	n := &handler.Node{NodeID: int32(o.Config.Int("node.id")), Log: loggers.Logger(loglevel.Server)}
	n.Clock = o.Faults.Clock()
	s := &Server{
		opts:      o,
		node:      n,
		loggers:   loggers,
		metrics:   newMetrics(o.Registry, sessions),
		sessions:  sessions,
		telemetry: telemetry.New(int(o.Config.Int("telemetry.max.bytes")), o.Registry),
		failed:    make(chan error, 1),
	}
	s.apis = s.handlers.apiTable()
	if o.Config.Clustered() {
		s.handlers.addClusterAPIs(s.apis)
	}
	s.peers = newPeers(o, n)
	n.Guard = s.apis.guard(o, n, loggers)
	s.brokerEpoch.Store(-1)
	s.node.Settings.Store(o.Config)
	n.Quotas = newQuotas(n, o.Registry)
	var err error
	if s.tracer, err = newTracer(n, o.Registry); err != nil {
		return nil, err
	}
	latency := newLatencyObservers(o.Registry, s.apis)
	d := &dispatcher{s.apis, latency, loggers, n.Quotas, s.tracer, &s.ready}
	s.handlers.clients = newClientsHandler(n)
	s.network = network.New(network.Options{
		Handler: observed(o.Faults.Wrap(d), o.Observe),
		Stream: func(ctx context.Context, from *network.Session, conn net.Conn) {
			acceptVoter(ctx, n, from, conn)
		},
		Watch:           s.handlers.clients.tracker.Watch,
		ConnectionRate:  n.Quotas,
		MaxRequestBytes: o.Config.Int("socket.request.max.bytes"),
		MaxQueuedBytes:  o.Config.Int("queued.max.request.bytes"),
		Login:           loginOptions(n),
		Logger:          loggers.Logger(loglevel.Network),
		Registerer:      o.Registry,
	})
	s.handlers.controller.relay = &relay{n, s.network, s.peers, s.apis, &s.ready}
	s.handlers.traffic = trafficReporter{latency, s.network}
	s.handlers.budget.Keeper = budget.New(budget.Options{
		NodeID: n.NodeID, FS: o.FS, Config: n.Config, TopicConfig: n.TopicConfig,
		Replicas: func() *partition.LogDirs { return s.replicas },
		Logger:   loggers.Logger(loglevel.Replicas), Registerer: o.Registry,
	})
	s.ctx, s.cancel = context.WithCancel(context.Background())
	s.failure, s.setFailure = context.WithCancelCause(context.Background())
	if o.Config.Clustered() {
		s.member = &member{
			Node: n, fs: o.FS, registry: o.Registry, loggers: loggers, network: s.network,
			peers: s.peers, epoch: &s.brokerEpoch, failure: s.failure, ready: &s.ready,
			joining: o.Joining, budget: s.handlers.budget,
			watchdog: watchdog.New(n, o.FS, s.peers.dialer),
		}
		s.peers.failed = s.member.watchdog.Redial
	}
	return s, nil
}

// Startup returns what Start found in the log directories.
func (s *Server) Startup() partition.Startup { return s.replicas.Startup() }

// Request serves an in-process request as if it had arrived on the first listener. The caller sets
// the request's version.
func (s *Server) Request(ctx context.Context, req kmsg.Request) (resp kmsg.Response, err error) {
	return s.network.Call(ctx, s.node.Listeners[0], req)
}

// RequestAt sends a request to another broker of the cluster, with this broker's login. The caller
// sets the request's version.
func (s *Server) RequestAt(
	ctx context.Context, broker int32, req kmsg.Request,
) (kmsg.Response, error) {
	return s.peers.request(ctx, broker, req)
}

// Failed returns a channel that receives an error when no disk is left for data or metadata. Apache
// Kafka halts in that case; the caller should call Stop.
func (s *Server) Failed() <-chan error { return s.failed }

// fail reports a fatal error. Only the first one is kept.
func (s *Server) fail(err error) {
	s.setFailure(err)
	select {
	case s.failed <- err:
	default:
	}
}
