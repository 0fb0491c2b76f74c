package console

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"syscall"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/console/internal/profiles"
	"oncelog/console/ui"
	"oncelog/schema"
	"oncelog/security"
	"oncelog/survey"
)

const (
	readTimeout    = 10 * time.Second // for the TLS handshake, and for each request
	writeTimeout   = 2 * time.Minute
	maxHeaderBytes = 32 << 10
	idleTimeout    = 2 * time.Minute
	// probeTimeout limits how long a readiness probe waits for the broker.
	probeTimeout = 2 * time.Second
	// maxScrapes limits concurrent scrapes. Further ones get status 503.
	maxScrapes = 4
)

// Request sends req to the broker, using the version set in req, and returns the response.
type Request func(ctx context.Context, req kmsg.Request) (kmsg.Response, error)

// Options configure a Console. Address and Gatherer are required, and so is Request unless the
// node has no broker.
type Options struct {
	Address  string // host:port to listen on; port 0 selects a free port
	Request  Request
	Gatherer prometheus.Gatherer // the broker's own metrics
	Logger   *slog.Logger        // nil: slog.Default()

	// RequestAt is like Request, but for any broker. It is nil on a single node.
	RequestAt func(ctx context.Context, broker int32, req kmsg.Request) (kmsg.Response, error)
	NodeID    int32 // of this broker; needed with RequestAt

	// Pending, if not nil, returns why the broker has not started yet, or nil once it has. Until
	// then only the probes are served, and Request, Gatherer and the logins are not used.
	Pending func() error
	// Lagging, if not nil, returns the number of the node's replicas that are not in sync.
	Lagging func() int

	AnyPort bool   // fall back to a free port if Address is in use
	Version string // shown on the front page

	// TLS turns on HTTPS. If it requires a client certificate, the probes still work without one.
	TLS *tls.Config
	// Authenticate turns on basic authentication for all but the probes. An error means that it
	// could not decide, and is not shown to the client.
	Authenticate func(ctx context.Context, user, password string) (bool, error)
	// Authorize, if not nil, decides whether to admit a client that has passed the other checks.
	// user is empty without Authenticate, and state is nil without TLS.
	Authorize    func(user string, state *tls.ConnectionState, source netip.Addr) bool
	FailureDelay time.Duration // how long the answer to a wrong password waits
	// PagesOnly limits the login to the pages and the profiles, which are then for local clients
	// that have logged in. Without Authenticate nobody gets them.
	PagesOnly bool
	// LoginLinks also opens the pages to a browser that has used a link from the log; see
	// Console.LogLoginLink. It has no effect with TLS, Authenticate or PagesOnly.
	LoginLinks bool

	// As turns on the pages under /ui/. It returns the cluster as a principal may use it.
	As func(principal string, source netip.Addr) survey.Cluster
	// Identify returns the principal of a client that has passed the checks, or "" if the client
	// has not logged in. user is verified only with Authenticate.
	Identify func(user string, state *tls.ConnectionState) string
	Schemas  *schema.Library // for records; nil: only those that users upload
	// Authorizer has the settings with which the broker checks ACLs. It is nil if it checks none.
	Authorizer *security.Authorizer
	// Audit, if not nil, logs each change that a user makes on a page.
	Audit func(principal string, source netip.Addr, details ...any)

	// Faults, if not nil, serves /faults to the clients that AuthorizeAlter admits. That is like
	// Authorize, and nil if the port has no users.
	Faults         http.Handler
	AuthorizeAlter func(user string, state *tls.ConnectionState, source netip.Addr) bool
}

// Console is the HTTP server.
type Console struct {
	address       string
	anyPort       bool
	version       string
	request       Request
	pending       func() error
	lagging       func() int // may be nil
	nodeID        int32      // -1 on a single node
	log           *slog.Logger
	tls           *tls.Config
	site          *ui.Site // nil if the pages are off
	authenticator *authenticator
	profiles      *profiles.Handler
	server        *http.Server
	listener      net.Listener
	served        chan struct{} // closed when the serving goroutine returns
}

// New returns a console. It does not listen until Start is called.
func New(o Options) *Console {
	c := &Console{
		address: o.Address,
		anyPort: o.AnyPort,
		version: o.Version,
		request: o.Request,
		pending: o.Pending, lagging: o.Lagging,
		nodeID: -1,
		log:    o.Logger,
		tls:    o.TLS,
		served: make(chan struct{}),

		profiles: profiles.New(),
	}
	if c.log == nil {
		c.log = slog.Default()
	}
	if c.pending == nil {
		c.pending = func() error { return nil }
	}
	counter := survey.NewCounter()
	if o.As != nil {
		c.site = newSite(o, counter)
	}
	own := prometheus.NewRegistry()
	if o.RequestAt != nil {
		c.nodeID = o.NodeID
	}
	if o.Request != nil {
		own.MustRegister(newLagCollector(o, counter, c.log))
	}
	c.authenticator = newAuthenticator(o, c.pending, own, c.log)
	routes := c.routes(prometheus.Gatherers{o.Gatherer, own})
	routeFaults(routes, o)
	conns := newConnections(maxConnections)
	c.server = &http.Server{
		Handler:        c.authenticator.protect(c.authenticator.withCaller(o, routes)),
		ConnContext:    withCertificateRule,
		ConnState:      conns.track,
		MaxHeaderBytes: maxHeaderBytes,
		ReadTimeout:    readTimeout,
		WriteTimeout:   writeTimeout,
		IdleTimeout:    idleTimeout,
		ErrorLog:       slog.NewLogLogger(c.log.Handler(), slog.LevelDebug),
	}
	c.server.RegisterOnShutdown(conns.closeWaiting)
	return c
}

func (c *Console) routes(g prometheus.Gatherer) *http.ServeMux {
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", promhttp.HandlerFor(g, promhttp.HandlerOpts{
		MaxRequestsInFlight: maxScrapes, ErrorHandling: promhttp.ContinueOnError,
	}))
	mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintln(w, "ok")
	})
	mux.HandleFunc("GET /readyz", c.ready)
	mux.HandleFunc("GET /v1/status/ready", c.ready) // the path that Redpanda health checks use
	mux.HandleFunc("GET /{$}", c.index)
	mux.HandleFunc(ui.Root, c.pages)
	mux.HandleFunc(loginPath, c.login)
	mux.Handle("GET "+profiles.Root, c.profiles)
	return mux
}

// isProbe reports whether r is for one of the routes that need no login.
func isProbe(r *http.Request) bool {
	path := r.URL.EscapedPath()
	return path == "/healthz" || path == "/readyz" || path == "/v1/status/ready"
}

// Start opens the listener and serves in the background until Stop is called.
func (c *Console) Start(ctx context.Context) error {
	listener, err := new(net.ListenConfig).Listen(ctx, "tcp", c.address)
	if c.anyPort && errors.Is(err, syscall.EADDRINUSE) {
		host, _, _ := net.SplitHostPort(c.address)
		listener, err = new(net.ListenConfig).Listen(ctx, "tcp", net.JoinHostPort(host, "0"))
		if err == nil {
			c.log.Info(
				"the default HTTP port is in use, using a free port; set http.listener to choose",
				"default", c.address, "address", listener.Addr().String())
		}
	}
	if err != nil {
		return fmt.Errorf("http.listener %s: %w", c.address, err)
	}
	if c.tls != nil {
		listener = tls.NewListener(listener, deferCertificateRule(c.tls))
	}
	c.listener = listener
	c.authenticator.loopback = listener.Addr().(*net.TCPAddr).IP.IsLoopback()
	go func() {
		defer close(c.served)
		if err := c.server.Serve(listener); !errors.Is(err, http.ErrServerClosed) {
			c.log.Error("http server failed", slog.Any("error", err))
		}
	}()
	return nil
}

// Addr returns the listener's address. Start must have succeeded.
func (c *Console) Addr() net.Addr { return c.listener.Addr() }

// URL returns the scheme and address of the listener. Start must have succeeded.
func (c *Console) URL() string {
	if c.tls != nil {
		return "https://" + c.Addr().String()
	}
	return "http://" + c.Addr().String()
}

// Stop closes the listener and blocks until active requests finish or ctx is done.
func (c *Console) Stop(ctx context.Context) error {
	c.profiles.Close()
	if c.site != nil {
		c.site.Close()
	}
	err := c.server.Shutdown(ctx)
	if err != nil {
		err = errors.Join(err, c.server.Close())
	}
	<-c.served
	return err
}

// ready handles the readiness probe. The broker is ready if it responds, is registered and not
// fenced, and has a controller.
func (c *Console) ready(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), probeTimeout)
	defer cancel()
	err := c.checkReady(ctx)
	if err == nil && r.URL.Query().Has("synced") && c.lagging != nil {
		if n := c.lagging(); n > 0 {
			err = fmt.Errorf("%d replicas of this node are not in sync", n)
		}
	}
	if err != nil {
		http.Error(w, "not ready: "+err.Error(), http.StatusServiceUnavailable)
		return
	}
	fmt.Fprintln(w, "ready")
}

func (c *Console) checkReady(ctx context.Context) error {
	if err := c.pending(); err != nil || c.request == nil {
		return err
	}
	req := kmsg.NewPtrDescribeClusterRequest()
	resp, err := roundTrip[*kmsg.DescribeClusterResponse](ctx, c.request, req)
	switch {
	case err != nil:
		return err
	case resp.ErrorCode != 0:
		return fmt.Errorf("describe cluster: error %d", resp.ErrorCode)
	case resp.ControllerID < 0:
		return errors.New("no controller")
	case len(resp.Brokers) == 0:
		return errors.New("no broker is registered")
	case c.nodeID >= 0 && !slices.ContainsFunc(resp.Brokers,
		func(b kmsg.DescribeClusterResponseBroker) bool { return b.NodeID == c.nodeID }):
		return errors.New("this node is fenced")
	}
	return nil
}

// roundTrip sends req and returns the response as type R.
func roundTrip[R kmsg.Response](
	ctx context.Context, request Request, req kmsg.Request,
) (resp R, err error) {
	if request == nil {
		return resp, errors.New("this node has no broker")
	}
	r, err := request(ctx, req)
	if err != nil {
		return resp, err
	}
	resp, ok := r.(R)
	if !ok {
		return resp, fmt.Errorf("%s: unexpected response type %T", kmsg.NameForKey(req.Key()), r)
	}
	return resp, nil
}
