package tools

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/sleep"
	"oncelog/protocol"
	"oncelog/survey"
)

// How long a tool waits for a broker that cannot be reached.
const (
	// queryTimeout lets a health check fail within its own time limit, commonly 5 s.
	queryTimeout = 3 * time.Second
	// changeTimeout is Kafka's default. Init containers rely on it while the broker starts.
	changeTimeout = time.Minute
)

// dialTimeout lets a bootstrap list get past an address that drops packets.
const dialTimeout = 3 * time.Second

// client holds one connection per broker. It is owned by one goroutine.
type client struct {
	bootstrap    []string
	clientID     string
	login        login
	pipes        *pipes        // nil if the brokers are reached by sockets
	dialer       dialFunc      // nil for the system's
	retryTimeout time.Duration // how long retry keeps trying
	timeout      time.Duration // per request
	backoff      time.Duration
	onSlow       func(error) // if not nil, called when an operation has failed for queryTimeout

	fixedVersions bool // requests keep the version that the caller has set

	conns   map[string]*conn // by address
	brokers map[int32]string // addresses, from the latest metadata
	leaders map[partition]int32
}

type dialFunc = func(ctx context.Context, network, address string) (net.Conn, error)

type conn struct {
	*protocol.Client
	apis   []kmsg.ApiVersionsResponseApiKey
	expiry time.Time // shortly before the SASL session ends; zero if it does not
}

// networkError is a failure to reach a broker or to get its response.
type networkError struct{ error }

// connect sets up the client of an administrative tool. Connections are opened on first use.
func (c *command) connect(wait time.Duration) error {
	return c.connectWith(c.properties("command-config", ""), "adminclient-1", wait)
}

// connectWith sets up the client from p, whose other keys the caller has already read.
func (c *command) connectWith(p *properties, clientID string, wait time.Duration) error {
	if err := c.applyProfile(p); err != nil {
		return cmp.Or(p.err, err)
	}
	p.values["bootstrap.servers"] = cmp.Or(c.value("bootstrap-server"),
		p.values["bootstrap.servers"])
	c.client = newClient(p, clientID, wait)
	c.onSlow = func(err error) { c.warnf("Still trying: %v", err) }
	return c.finish(p)
}

// applyProfile adds the connection that --profile names, or the default one if nothing else names
// a broker. A file of client properties has its own login, and gets only the address.
func (c *command) applyProfile(p *properties) error {
	inFile := p.values["bootstrap.servers"] != ""
	switch named := c.has("profile"); {
	case named && (c.connection == nil || c.value("profile") == ""):
		return usagef("there is no profile %q", c.value("profile"))
	case named && inFile:
		return usagef("The client properties name their own brokers: leave out --profile")
	case !named && (c.connection == nil || p.err != nil || inFile || c.has("bootstrap-server")):
		return nil
	}
	values, err := c.connection(c.value("profile"))
	hasFile := c.among("command-config admin.config")
	for key, value := range values {
		if _, set := p.values[key]; key == "bootstrap.servers" || !set && len(hasFile) == 0 {
			p.values[key] = value
		}
	}
	return err
}

// newClient records its errors in p.
func newClient(p *properties, clientID string, wait time.Duration) *client {
	c := &client{
		login:        p.login(),
		clientID:     p.text("client.id", clientID),
		retryTimeout: p.duration("default.api.timeout.ms", wait),
		timeout:      p.duration("request.timeout.ms", 30*time.Second),
		backoff:      p.duration("retry.backoff.ms", 100*time.Millisecond),
		conns:        map[string]*conn{},
		leaders:      map[partition]int32{},
	}
	servers := p.text("bootstrap.servers", "")
	for server := range strings.FieldsSeq(strings.ReplaceAll(servers, ",", " ")) {
		if _, address, ok := strings.Cut(server, "://"); ok {
			server = address
		}
		_, port, _ := net.SplitHostPort(server)
		if _, err := strconv.ParseUint(port, 10, 16); err != nil {
			p.failf("Invalid url in bootstrap.servers: %s (expected HOST:PORT)", server)
		}
		c.bootstrap = append(c.bootstrap, server)
	}
	if c.bootstrap == nil {
		p.failf("--bootstrap-server must be specified")
	}
	return c
}

// fork returns a client with the same settings and its own connections, for another goroutine.
func (c *client) fork() *client {
	f := *c
	f.bootstrap = slices.Clone(c.bootstrap)
	f.conns = map[string]*conn{}
	f.leaders = map[partition]int32{}
	f.onSlow = nil
	return &f
}

func (c *client) close() {
	for _, conn := range c.conns {
		conn.Close()
	}
}

// dial returns the connection to address, and opens it if there is none.
func (c *client) dial(ctx context.Context, address string) (*conn, error) {
	if conn := c.conns[address]; conn != nil {
		if conn.expiry.IsZero() || time.Now().Before(conn.expiry) {
			return conn, nil
		}
		conn.Close()
		delete(c.conns, address)
	}
	socket, err := c.connectTo(ctx, address)
	if err != nil {
		return nil, networkError{err}
	}
	ctx, cancel := context.WithTimeout(ctx, min(c.timeout, max(c.retryTimeout, queryTimeout)))
	defer cancel()
	conn, err := c.open(ctx, socket, address)
	if err == nil {
		c.conns[address] = conn
	}
	return conn, err
}

// versions returns the range of versions of an API whose fields this package and survey fill.
// Earlier ones take a single group, and later ones identify topics by id.
func versions(req kmsg.Request) (first, last int16) {
	switch kmsg.Key(req.Key()) {
	case kmsg.Fetch:
		return 0, 12
	case kmsg.OffsetCommit:
		return 0, 9
	case kmsg.OffsetFetch:
		return 8, 9
	case kmsg.DeleteTopics:
		return 0, 5
	case kmsg.FindCoordinator:
		return 4, math.MaxInt16
	case kmsg.OffsetDelete:
		return 0, 0
	}
	return 0, math.MaxInt16
}

// negotiate sets the highest version of req that both sides support.
func (c *conn) negotiate(req kmsg.Request) error {
	first, last := versions(req)
	for _, api := range c.apis {
		version := min(api.MaxVersion, req.MaxVersion(), last)
		if api.ApiKey == req.Key() && version >= max(api.MinVersion, first) {
			req.SetVersion(version)
			return nil
		}
	}
	return failure{
		"The broker does not support " + kmsg.NameForKey(req.Key()), kerr.UnsupportedVersion,
	}
}

// endpoint sends requests to one address, without retries.
type endpoint struct {
	client  *client
	address string
}

func (c *client) at(address string) endpoint { return endpoint{c, address} }

// Request implements kmsg.Requestor.
func (e endpoint) Request(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	conn, err := e.client.dial(ctx, e.address)
	if err != nil {
		return nil, err
	}
	settle := conn.negotiate
	if e.client.fixedVersions {
		settle = conn.supports
	}
	if err := settle(req); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, e.client.timeout)
	defer cancel()
	resp, err := conn.Request(ctx, req)
	if err != nil {
		conn.Close()
		delete(e.client.conns, e.address)
		return nil, networkError{
			fmt.Errorf("%s request to %s: %w", kmsg.NameForKey(req.Key()), e.address, err),
		}
	}
	return resp, nil
}

// Request sends req to the first bootstrap server that responds, with retries.
func (c *client) Request(ctx context.Context, req kmsg.Request) (resp kmsg.Response, err error) {
	err = c.retry(ctx, func() (err error) {
		for range c.bootstrap {
			resp, err = c.at(c.bootstrap[0]).Request(ctx, req)
			if !isTransient(err) {
				break
			}
			c.bootstrap = append(c.bootstrap[1:], c.bootstrap[0])
		}
		return err
	})
	return resp, err
}

// nodes returns c for package survey, with the brokers of the latest metadata. It is not safe for
// concurrent use, so it suits only functions that send one request at a time.
func (c *client) nodes() survey.ClusterFunc {
	return func(ctx context.Context, node int32, req kmsg.Request) (kmsg.Response, error) {
		if node == survey.AnyNode {
			return c.Request(ctx, req)
		}
		return c.at(c.brokers[node]).Request(ctx, req)
	}
}

// isTransient reports whether an operation that failed with err may succeed when it is repeated.
func isTransient(err error) bool {
	return errors.As(err, new(networkError)) || errors.Is(err, kerr.ConcurrentTransactions) ||
		kerr.IsRetriable(err) && !errors.Is(err, kerr.UnknownTopicOrPartition)
}

// retry repeats op while it fails with a transient error, for up to c.retryTimeout. Its own error
// is not transient, so nested calls do not multiply the wait.
func (c *client) retry(ctx context.Context, op func() error) error {
	start := time.Now()
	onSlow := c.onSlow
	for {
		err := op()
		switch elapsed := time.Since(start); {
		case err != nil && ctx.Err() != nil:
			return ctx.Err()
		case !isTransient(err):
			return err
		case elapsed >= c.retryTimeout:
			return timeoutError(c.retryTimeout, err)
		case elapsed >= queryTimeout && onSlow != nil:
			onSlow(err)
			onSlow = nil
		}
		if !sleep.For(ctx, c.backoff) {
			return ctx.Err()
		}
	}
}

// timeoutError reports the last error of an operation that was retried until its timeout.
func timeoutError(timeout time.Duration, last error) error {
	if errors.As(last, new(networkError)) {
		return failf("Timed out waiting for a node assignment: %v", last)
	}
	return failf("Timed out after %v: %v", timeout, last)
}
