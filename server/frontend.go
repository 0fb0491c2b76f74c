package server

import (
	"os"
	"slices"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/activity"
	"oncelog/config"
	"oncelog/internal/loglevel"
	"oncelog/internal/vfs"
	"oncelog/network"
	"oncelog/protocol/report"
	"oncelog/quota"
	"oncelog/security/login"
	"oncelog/server/internal/container"
	"oncelog/server/internal/handler"
	"oncelog/tracing"
)

// A frontend accepts connections, authenticates them and dispatches their requests.
type frontend struct {
	*env
	apis    apiTable
	network *network.Service
	tracer  *tracing.Tracer
	tracker *activity.Tracker
	monitor *container.Monitor    // nil unless a listener advertises to neighbors
	latency []prometheus.Observer // by API key
	ready   atomic.Bool           // see dispatcher.ready
	enrolls bool

	// Set by Start.
	logins *login.Listeners
	idle   []*network.Listener // open, but not served yet
}

// init creates the request path. The API table must be complete.
func (f *frontend) init(r *role) (err error) {
	o := &f.opts
	n := f.node
	n.Guard = f.apis.guard(*o, n, f.loggers)
	n.Quotas = quota.New(quota.Options{
		Image: n.Image, Config: n.Config, IsBroker: n.IsBroker, Registerer: o.Registry,
	})
	f.tracer, err = tracing.New(tracing.Options{
		Config: o.Config, Getenv: os.Getenv, TopicName: n.TopicName,
		Logger: n.Log, Registerer: o.Registry,
	})
	if err != nil {
		return err
	}
	f.tracker = activity.New(func(name string, id [16]byte) string {
		if name == "" {
			return n.TopicName(id)
		}
		if t := n.Image().Topic(name); t != nil {
			return t.Name
		}
		return ""
	})
	f.enrolls = r.enroll != nil
	f.turnAway = f.closeToClients
	f.initContainer()
	f.latency = newLatencyObservers(o.Registry, f.apis)
	d := &dispatcher{
		f.apis, f.latency, f.loggers, n.Quotas, f.tracer, f.monitor, &f.ready, r.produced,
		&f.clientHold,
	}
	f.network = network.New(network.Options{
		Handler:         observed(o.Faults.Wrap(d), o.Observe),
		Stream:          r.acceptVoter,
		Enroll:          r.enroll,
		Recall:          r.answerRecall,
		Watch:           f.tracker.Watch,
		ConnectionRate:  n.Quotas,
		MaxRequestBytes: o.Config.Int("socket.request.max.bytes"),
		MaxQueuedBytes:  o.Config.Int("queued.max.request.bytes"),
		Login:           f.loginOptions(),
		Logger:          f.loggers.Logger(loglevel.Network),
		Registerer:      o.Registry,
	})
	return nil
}

// initContainer lets listeners tell other containers of the same network the address that they
// connected to, instead of a loopback address.
func (f *frontend) initContainer() {
	n := f.node
	own := &container.Network{Root: os.DirFS("/"), Pod: os.Getenv("KUBERNETES_SERVICE_HOST") != ""}
	n.Neighbors = map[string]*container.Network{}
	for _, l := range f.opts.Config.Listeners() {
		if f.opts.Config.AdvertisesToNeighbors(l.Name) {
			n.Neighbors[l.Name] = own
		}
	}
	if len(n.Neighbors) == 0 {
		return
	}
	f.monitor = &container.Monitor{Networks: n.Neighbors, Log: n.Log}
	f.monitor.Clients = func() []report.Client {
		all, _ := f.tracker.Report("", func(kmsg.ACLResourceType, string) bool { return false })
		return all.Clients
	}
}

func (f *frontend) loginOptions() network.LoginOptions {
	n := f.node
	files := vfs.OpenFilesMax() / 4 // the rest is for the logs and for clients that have logged in
	return network.LoginOptions{
		Timeout:       n.Duration("connections.max.login.ms"),
		FailureDelay:  n.Duration("connection.failed.authentication.delay.ms"),
		MaxPending:    min(int(n.Config().Int("max.unauthenticated.connections")), files),
		ErrorResponse: handler.ErrorResponse,
		LoggedIn:      func(c network.Credential, address string) { f.logins.LoggedIn(c, address) },
	}
}

// secure needs the metadata, which holds the users and may name other TLS stores.
func (f *frontend) secure(seed []byte) (err error) {
	n := f.node
	f.logins, err = login.Secure(n.Listeners, login.Options{
		Config:     n.Image().BrokerConfig(f.opts.Config, n.NodeID),
		Image:      n.Image,
		Clock:      n.Clock,
		Seed:       seed,
		Logger:     f.loggers.Logger(loglevel.Network),
		Registerer: f.opts.Registry,
		Node:       f.opts.Credentials.Store,
	})
	return err
}

func (f *frontend) closeLogins() { f.logins.Close() }

// serveControllers serves the controller listeners ahead of the others.
func (f *frontend) serveControllers() {
	f.idle = slices.DeleteFunc(f.idle, func(l *network.Listener) bool {
		if l.Controller {
			l.Uncounted = true // clients must not crowd out the quorum
			f.network.Serve([]*network.Listener{l})
		}
		return l.Controller
	})
}

// serveAll serves the remaining listeners. All handlers must be wired.
func (f *frontend) serveAll() {
	f.ready.Store(true)
	f.network.SetLimits(connectionLimits(f.node.Config()))
	f.network.Serve(f.idle)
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
