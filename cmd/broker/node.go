package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"

	"oncelog/config"
	"oncelog/console"
	"oncelog/faults"
	"oncelog/schema"
	"oncelog/security"
	"oncelog/security/setup"
	"oncelog/server"
	"oncelog/survey"
)

const (
	// stopTimeout limits a graceful shutdown. Remaining work is then aborted.
	stopTimeout = 30 * time.Second
	// resolveTimeout limits the DNS lookups of the advertised host names.
	resolveTimeout = 5 * time.Second
)

// component is a part of the process that is started and stopped as a unit.
type component struct {
	name  string
	start func(context.Context) error
	stop  func(context.Context) error
}

// node wires together the components of one broker process.
type node struct {
	cfg         *config.Broker
	secured     *setup.Node
	sockets     *setup.Sockets
	openClients *setup.Census // nil unless the security policy keeps listeners open
	log         *slog.Logger
	registry    *prometheus.Registry
	server      *server.Server
	faults      *faults.Injector // nil unless test.faults.enable is set
	console     *console.Console // nil unless it is open
	schemas     *schema.Library  // of the console
	history     survey.History
	restarts    chan restartRequest // capacity 1; a request is dropped while another waits
	stopping    chan struct{}       // closed when no more requests are read
	started     atomic.Bool         // the policy records that the server has started
	securing    sync.Mutex          // serializes setup.Node.Secure

	background sync.WaitGroup
	cancel     context.CancelFunc // cancels the background checks
}

func newNode(
	secured *setup.Node, sockets *setup.Sockets, logger *slog.Logger,
	progress func(done, total int64), holds server.Holds,
	processOf func(*node) *server.Process,
) (*node, error) {
	cfg := secured.Config
	n := &node{
		cfg: cfg, secured: secured, sockets: sockets, log: logger,
		registry: prometheus.NewRegistry(), restarts: make(chan restartRequest, 1),
		stopping: make(chan struct{}),
	}
	n.registry.MustRegister(collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}), buildInfo())
	if cfg.Bool("test.faults.enable") {
		n.faults = faults.New()
	}
	o := server.Options{
		Config: cfg, Logger: logger, Registry: n.registry, Progress: progress,
		Listen: sockets.Listen, Faults: n.faults, Reports: n.history.Reports(),
		Restart: n.restartAsMember, Enrollment: n.enrollment(), Process: processOf(n),
		Holds: holds,
	}
	o.Version, _ = buildVersion()
	if cfg.String("http.listener") != "" {
		o.Joining = n.openConsole // a node that waits for its voters must pass a liveness probe
	}
	err := n.preparePolicy(&o)
	if err == nil {
		n.server, err = server.New(o)
	}
	if err != nil {
		return nil, err
	}
	return n, nil
}

// id returns the id with which the server runs; see [config.Broker.NodeID].
func (n *node) id() int32 { return int32(n.cfg.Int("node.id")) }

// startConsole opens the console, unless it was opened during the server's start.
func (n *node) startConsole(ctx context.Context) error {
	if n.console != nil {
		return nil
	}
	return n.openConsole(ctx, nil)
}

func (n *node) openConsole(ctx context.Context, pending func() error) error {
	delayMillis := n.cfg.Int("connection.failed.authentication.delay.ms")
	o := console.Options{
		Address:      n.cfg.String("http.listener"),
		Request:      n.server.Request,
		Gatherer:     n.registry,
		Logger:       n.log,
		NodeID:       n.id(),
		Pending:      pending,
		AnyPort:      !n.cfg.IsGiven("http.listener"),
		FailureDelay: time.Duration(delayMillis) * time.Millisecond,
	}
	if n.cfg.Clustered() {
		o.RequestAt = n.server.RequestAt
		o.Lagging = n.server.Lagging
	}
	if n.cfg.ControllerOnly() {
		o.Request = nil
	} else if n.cfg.Bool("http.console.enable") {
		o.As = func(principal string, source netip.Addr) survey.Cluster {
			return n.server.As(principal, source)
		}
	}
	if n.cfg.AuthorizerEnabled() {
		o.Authorizer = &security.Authorizer{
			SuperUsers:   n.cfg.SuperUsers(),
			AllowIfNoACL: n.cfg.Bool("allow.everyone.if.no.acl.found"),
		}
	}
	o.Version, _ = buildVersion()
	secured := n.server.HTTPSecurity()
	o.TLS = secured.TLS
	o.Authenticate = secured.Authenticate
	o.Authorize = secured.Authorize
	o.Identify = secured.Identify
	o.PagesOnly = secured.PagesOnly
	o.Audit = secured.Audit
	// With http.security.protocol=PLAINTEXT, a link would bypass the logins of Kafka's listeners.
	o.LoginLinks = n.cfg.Bool("http.console.login.link.enable") &&
		!n.cfg.IsSet("http.security.protocol")
	o.Faults = n.faults
	o.AuthorizeAlter = secured.AuthorizeAlter
	schemas, err := newSchemas(n.cfg, n.registry)
	if err != nil {
		return err
	}
	o.Schemas = schemas
	c := console.New(o)
	err = c.Start(ctx)
	if err == nil {
		n.console = c
		n.schemas = schemas
	}
	return err
}

func newSchemas(cfg *config.Broker, metrics prometheus.Registerer) (*schema.Library, error) {
	schemas, err := schema.NewLibrary(schema.Options{
		Dir:              cfg.String("http.console.schema.dir"),
		RegistryURL:      cfg.String("http.console.schema.registry.url"),
		RegistryUserInfo: cfg.String("http.console.schema.registry.user.info"),
		DecoderArg:       decoderCommand,
		Metrics:          metrics,
	})
	if err != nil && cfg.String("http.listener") != "" {
		return nil, fmt.Errorf("http.console.schema.registry.url: %w", err)
	}
	return schemas, nil
}

// stopConsole does nothing unless the console is open.
func (n *node) stopConsole(ctx context.Context) error {
	c := n.console
	n.console = nil
	if c == nil {
		return nil
	}
	defer n.schemas.Close()
	return c.Stop(ctx)
}

// components returns the components in start order. They stop in reverse order.
func (n *node) components() []component {
	components := []component{
		{"server", n.startServer, n.stopServer},
		{"background checks", n.startChecks, n.stopChecks},
	}
	if n.cfg.String("http.listener") != "" {
		components = append(components, component{"http", n.startConsole, n.stopConsole})
	}
	return components
}

var errInterrupted = errors.New("interrupted by a signal")

// startAll starts the components in order and returns those that the caller must stop, even after
// an error. A signal aborts the startup.
func startAll(components []component, signals chan os.Signal) (started []component, err error) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	for _, c := range components {
		done := make(chan error, 1)
		go func() { done <- c.start(ctx) }()
		select {
		case err = <-done:
		case <-signals:
			cancel()
			err = <-done
			if err == nil {
				started = append(started, c)
			}
			return started, errInterrupted
		}
		if err != nil {
			return started, err
		}
		started = append(started, c)
	}
	return started, nil
}

func stopAll(started []component) error {
	ctx, cancel := context.WithTimeout(context.Background(), stopTimeout)
	defer cancel()
	var errs []error
	for _, c := range slices.Backward(started) {
		if err := c.stop(ctx); err != nil {
			errs = append(errs, fmt.Errorf("stop %s: %w", c.name, err))
		}
	}
	return errors.Join(errs...)
}

// logReady logs the ready line with the listener addresses and a recovery summary. Scripts parse
// it.
func (n *node) logReady(logger *slog.Logger, took time.Duration) {
	var listeners []string
	for name, addr := range n.server.Addrs() {
		listeners = append(listeners, name+"://"+addr.String())
	}
	slices.Sort(listeners)
	attrs := []any{slog.String("listeners", strings.Join(listeners, ","))}
	if n.console != nil {
		attrs = append(attrs, slog.String("http", n.console.URL()))
	}
	attrs = append(attrs, slog.Int64("node", n.cfg.Int("node.id")),
		slog.String("data", strings.Join(n.cfg.LogDirs(), ",")),
		slog.Int64("tookMs", took.Milliseconds()))
	if addr := n.server.AlternateAddr(); addr != nil {
		attrs = append(attrs, "alsoOn", addr.String())
	}
	if policy := n.secured.Policy; policy != nil {
		attrs = append(attrs, "locked", !policy.KeepOpen && policy.Stage == "")
	}
	startup := n.server.Startup()
	if startup.Partitions > 0 {
		attrs = append(attrs, "partitions", startup.Partitions)
	}
	if startup.Offline > 0 {
		attrs = append(attrs, "offline", startup.Offline)
	}
	if startup.Unclean {
		attrs = append(attrs,
			slog.Group("recovery", "bytes", startup.RecoveredBytes, "tailsCut", startup.TailsCut,
				"indexesRebuilt", startup.IndexesRebuilt, "ms", startup.Took.Milliseconds()))
	}
	logger.Info("ready", attrs...)
	if n.console != nil {
		n.console.LogLoginLink(logger)
	}
}

// startChecks runs checks and the history in the background, so that they do not delay the startup.
func (n *node) startChecks(context.Context) error {
	ctx, cancel := context.WithCancel(context.Background())
	n.cancel = cancel
	if n.cfg.ControllerOnly() {
		return nil
	}
	n.background.Go(func() {
		n.history.Run(ctx, survey.Local(n.id(), n.server.Request, n.server.RequestAt))
	})
	if n.cfg.IsSet("advertised.listeners") {
		n.background.Go(func() { n.checkAdvertised(ctx) })
	}
	return nil
}

func (n *node) stopChecks(context.Context) error {
	n.cancel()
	n.background.Wait()
	return nil
}

// checkAdvertised warns about advertised host names that do not resolve on this host. That is not
// an error, because they may resolve for clients.
func (n *node) checkAdvertised(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, resolveTimeout)
	defer cancel()
	for _, l := range n.cfg.AdvertisedListeners() {
		if l.Host == "" || net.ParseIP(l.Host) != nil {
			continue
		}
		_, err := net.DefaultResolver.LookupHost(ctx, l.Host)
		if err != nil && !errors.Is(ctx.Err(), context.Canceled) {
			n.log.Warn("advertised name does not resolve on this host; clients may fail to connect",
				slog.String("listener", l.Name), slog.String("host", l.Host),
				slog.Any("error", err))
		}
	}
}
