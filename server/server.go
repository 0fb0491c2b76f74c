package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/cluster/quorum"
	"oncelog/config"
	"oncelog/faults"
	"oncelog/internal/fetch"
	"oncelog/internal/loglevel"
	"oncelog/internal/objstore"
	"oncelog/internal/vfs"
	"oncelog/membership"
	"oncelog/network"
	"oncelog/partition"
	"oncelog/protocol"
	"oncelog/protocol/report"
	"oncelog/reconcile"
	"oncelog/security/access"
	"oncelog/security/login"
	"oncelog/server/internal/adminapi"
	"oncelog/server/internal/control"
	"oncelog/server/internal/dataapi"
	"oncelog/server/internal/handler"
	"oncelog/server/internal/recall"
	"oncelog/server/internal/tiered"
	"oncelog/server/internal/upkeep"
	"oncelog/telemetry"
)

// Options configure a Server. Only Config is required.
type Options struct {
	Config *config.Broker
	FS     vfs.FS // nil: the operating system's file system
	// Listen opens a listener, and Dial connects to another broker. Both default to package net.
	Listen     func(ctx context.Context, network, address string) (net.Listener, error)
	Dial       func(ctx context.Context, network, address string) (net.Conn, error)
	Bucket     objstore.Store        // nil: the one that remote.log.storage.url names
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
	// Reports are further kinds of reports, which the server serves beside its own.
	Reports map[report.Kind]report.Source
	// Joining, if not nil, is called by Start before a clustered node waits for the other voters.
	// pending returns why the node does not serve clients yet, or nil once it does.
	Joining func(ctx context.Context, pending func() error) error
	// Restart, if not nil, is called when another node wants to join a single node. Unless it
	// returns an error, the caller must soon stop this server and start one with next. It must not
	// block, and may be called again until then.
	Restart func(next *config.Broker) error

	// Process is nil if the server is a part of another program.
	Process *Process
	Holds   Holds

	// Enrollment, if not nil, lets nodes with a token join a member's cluster.
	Enrollment *Enrollment
	// SharedSecrets are known to a secured single node and to the cluster that grows from it, and
	// to no client. They must be too random to guess. With one of them, that cluster stops a
	// backup of the single node that runs at a member's address. LaterSecrets, if not nil, returns
	// those that the node has now, because a member gets them only after its login.
	SharedSecrets [][]byte
	LaterSecrets  func() [][]byte
	// Credentials are zero unless "oncelog secure" has set the node up.
	Credentials Credentials
	// Provision, if not nil, is a command that a member has run before it serves clients.
	Provision *report.Command
	// While a running cluster is being secured, KeepOpen lets the listeners also take plaintext,
	// and DialOpen keeps the traffic between nodes in plaintext.
	KeepOpen, DialOpen bool
}

// A Server is one broker. It starts, connects and stops the broker's components. Start and Stop may
// each be called once.
type Server struct {
	*env
	frontend
	storage
	role         role
	coordinators coordinators
	handlers     handlers

	controller *adminapi.ControllerClient
	operations *control.Table
	custodian  *custodian
	upkeep     *upkeep.Service
	creator    *adminapi.TopicCreator
	sessions   *fetch.Sessions
	metrics    *dataapi.Metrics

	// Set by Start.
	reconciler   *reconcile.Reconciler
	assigning    context.Context // of assignDirectories; canceled when the reconciler stops
	endAssigning context.CancelFunc
	started      []step // owned by Start, then by Stop
}

// An env is what all parts of a server share. New sets its fields.
type env struct {
	opts        Options // with defaults filled in; Config lacks the dynamic configs
	node        *handler.Node
	loggers     *loglevel.Registry
	clientHold  clientHold
	brokerEpoch atomic.Int64 // -1 until the broker has registered
	directoryID atomic.Value // protocol.UUID: of the metadata's meta.properties, or zero

	ctx        context.Context // canceled when Stop no longer waits for requests
	cancel     context.CancelFunc
	failed     chan error      // capacity 1; holds the first fatal error
	failure    context.Context // canceled with that error as its cause
	setFailure context.CancelCauseFunc

	caller   recall.Caller // has no targets on a single node
	turnAway func()        // closes the listeners and the connections of clients
	refusing sync.Once
	refused  error // set by refusing

	startedBare time.Time // when a single node has started without topics, or zero
}

// A role is all that differs between a single node and a member of a cluster.
type role struct {
	steps []step // in the order of startup

	commitTimeout time.Duration                       // see coordinator.Options
	shareLease    time.Duration                       // see sharepartition.Options
	examine       func(time.Duration) quorum.Findings // see cluster.Options
	produced      func(time.Duration)                 // sees the latency of Produce; may be nil

	membership     func() quorum.Membership                          // see cluster.Options
	replicaOptions func(*partition.Options) error                    // completes the options
	loginSeed      func() []byte                                     // see login.Options
	enroll         func(context.Context, *network.Session, net.Conn) // may be nil
	acceptVoter    func(context.Context, *network.Session, net.Conn)
	answerRecall   func(context.Context, *network.Session, net.Conn)

	// The broker's requests to the controller.
	register            func(context.Context, cluster.Registration) error
	allocateProducerIDs func(context.Context) (first int64, n int32, err error)
	assignDirectories   func(context.Context, []cluster.Placement) error
	reportLogDirs       func(remaining [][16]byte)
	reportCordons       func(dirs [][16]byte)
}

// New returns a server that is not started yet.
func New(o Options) (*Server, error) {
	if o.Config == nil {
		return nil, errors.New("server needs a configuration")
	}
	if o.FS == nil {
		o.FS = vfs.OS
	}
	o.Config = resolve(o.FS, o.Config)
	if o.Config.ControllerOnly() && !o.Config.Clustered() {
		return nil, fmt.Errorf("%s holds the data of a single node, which needs its broker: "+
			"set process.roles=broker,controller, or restore %s if a cluster's node has lost it",
			o.Config.MetadataHome(), o.Config.QuorumFile())
	}
	e := newEnv(o)
	n := e.node
	cfg := o.Config
	reg := e.opts.Registry
	s := &Server{env: e, frontend: frontend{env: e}, coordinators: coordinators{env: e}}
	o.Holds.register(reg)
	s.storage.init(e)
	s.controller = &adminapi.ControllerClient{
		Link: &membership.Link{NodeID: n.NodeID, Send: n.Peers.RequestVoter},
		Log:  n.Log, Context: e.ctx,
	}
	s.operations = control.NewTable(e.ctx, n, s.controller.Link)
	s.custodian = &custodian{e, &s.frontend, s.operations.Client(), o.Credentials.Store}
	s.upkeep = s.newUpkeep()
	s.creator = adminapi.NewTopicCreator(n, s.controller)
	var err error
	s.tiers, err = tiered.New(tiered.Options{
		Node: n, Store: o.Bucket, Replicas: func() *partition.LogDirs { return s.replicas },
		Coordinators: &s.coordinators.Coordinators, Control: s.operations.Client(),
		AdmitCopy: s.budget.AdmitCopy, EnsureTopic: s.creator.EnsureInternalTopic,
		ForBackup: s.custodian.forBackup,
		Logger:    e.loggers.Logger(loglevel.Replicas), Registerer: reg,
	})
	if err != nil {
		return nil, err
	}
	s.deleted = s.newUndeleter()
	s.sessions = fetch.NewSessions(int(cfg.Int("max.incremental.fetch.session.cache.slots")))
	s.metrics = dataapi.NewMetrics(reg, s.sessions)
	s.handlers.telemetry = adminapi.Telemetry{
		Node: n, Receiver: telemetry.New(int(cfg.Int("telemetry.max.bytes")), reg),
	}
	s.handlers.markers = &s.coordinators.markers
	s.apis = s.handlers.apiTable()
	s.addOperations()
	if cfg.Clustered() {
		s.role = s.memberRole()
	} else {
		s.role = s.singleRole()
	}
	if err := s.frontend.init(&s.role); err != nil {
		return nil, err
	}
	s.wireAdminHandlers()
	return s, nil
}

func newEnv(o Options) *env {
	if o.Listen == nil {
		o.Listen = new(net.ListenConfig).Listen
	}
	if o.Dial == nil {
		o.Dial = dialNode
	}
	if o.Registry == nil {
		o.Registry = prometheus.NewRegistry()
	}
	loggers := loglevel.New(cmp.Or(o.Logger, slog.Default()).Handler())
	n := &handler.Node{
		NodeID: int32(o.Config.Int("node.id")), Log: loggers.Logger(loglevel.Server),
		Clock: o.Faults.Clock(),
	}
	n.Settings.Store(o.Config)
	n.Peers = handler.NewPeers(n, o.Dial)
	n.Peers.Dialer.Open = o.DialOpen
	n.Peers.Dialer.Credentials = o.Credentials.Store
	e := &env{opts: o, node: n, loggers: loggers, failed: make(chan error, 1)}
	e.startHolds()
	e.brokerEpoch.Store(-1)
	e.directoryID.Store(protocol.UUID{})
	e.ctx, e.cancel = context.WithCancel(context.Background())
	e.failure, e.setFailure = context.WithCancelCause(context.Background())
	return e
}

// Startup returns what Start found in the log directories.
func (s *Server) Startup() partition.Startup {
	if s.replicas == nil {
		return partition.Startup{}
	}
	return s.replicas.Startup()
}

// Addrs returns the address of each listener by name. It must be called after Start.
func (s *Server) Addrs() map[string]net.Addr {
	addrs := make(map[string]net.Addr, len(s.node.Listeners))
	for _, l := range s.node.Listeners {
		addrs[l.Name] = l.Addr()
	}
	return addrs
}

// AlternateAddr returns the second address of the only client listener, or nil. It must be called
// after Start.
func (s *Server) AlternateAddr() net.Addr {
	if sockets := s.node.Listeners[0].Sockets; len(sockets) > 1 {
		return sockets[1].Addr()
	}
	return nil
}

// HTTPSecurity returns the checks of the HTTP port, which admit those who may describe the cluster.
// It must be called after Start, or from Options.Joining.
func (s *Server) HTTPSecurity() login.HTTP {
	requiring := func(op kmsg.ACLOperation) login.HTTP {
		return s.logins.HTTP(func(client *network.Session) bool {
			return s.node.Guard.Allows(&network.Request{Session: client}, op, access.Cluster)
		})
	}
	h := requiring(kmsg.ACLOperationDescribe)
	h.AuthorizeAlter = requiring(kmsg.ACLOperationAlter).Authorize
	h.Audit = s.node.Guard.AuditConsole
	s.clientHold.applyTo(&h)
	return h
}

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
	return s.node.Peers.Request(ctx, broker, req)
}

// ErrRemoved is the failure of a node that has been removed from its cluster.
var ErrRemoved = quorum.ErrRemoved

// ErrGivenUp is the ErrRemoved of a node that a recovery has given up.
var ErrGivenUp = quorum.ErrGivenUp

// Lagging returns the number of this node's replicas that are not in sync with their leader, apart
// from those that a reassignment adds. It must be called after Start.
func (s *Server) Lagging() int { return s.node.Image().Lagging(s.node.NodeID) }

// Failed returns a channel that receives an error when no disk is left for data or metadata, in
// which case Apache Kafka halts, and for ErrRemoved and ErrRefused. The caller should call Stop.
func (s *Server) Failed() <-chan error { return s.failed }

// fail reports a fatal error. Only the first one is kept.
func (e *env) fail(err error) {
	err = e.storeRefusal(err)
	e.setFailure(err)
	select {
	case e.failed <- err:
	default:
	}
}
