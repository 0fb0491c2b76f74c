package kclient

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/connection"
	"oncelog/internal/sleep"
	"oncelog/protocol"
	"oncelog/survey"
)

// How long a tool waits for a broker that cannot be reached.
const (
	// QueryTimeout lets a health check fail within its own time limit, commonly 5 s.
	QueryTimeout = 3 * time.Second
	// ChangeTimeout is Kafka's default. Init containers rely on it while the broker starts.
	ChangeTimeout = time.Minute
)

// dialTimeout lets a bootstrap list get past an address that drops packets.
const dialTimeout = 3 * time.Second

// Client holds one connection per broker. It is owned by one goroutine.
type Client struct {
	Bootstrap    []string
	clientID     string
	login        connection.Login
	pipes        *pipes        // nil if the brokers are reached by sockets
	Dialer       DialFunc      // nil for the system's
	RetryTimeout time.Duration // how long Retry keeps trying
	Timeout      time.Duration // per request
	Backoff      time.Duration
	OnSlow       func(error) // if not nil, called when an operation has failed for QueryTimeout

	fixedVersions bool // requests keep the version that the caller has set

	conns   map[string]*conn // by address
	Brokers map[int32]string // addresses, from the latest metadata
	Leaders map[survey.TopicPartition]int32
}

// A DialFunc opens a socket.
type DialFunc = func(ctx context.Context, network, address string) (net.Conn, error)

type conn struct {
	*protocol.Client
	connection.Session
}

// networkError is a failure to reach a broker or to get its response.
type networkError struct{ error }

// New records its errors in p.
func New(p *Properties, clientID string, wait time.Duration) *Client {
	c := &Client{
		login:        p.Login(),
		clientID:     p.Text("client.id", clientID),
		RetryTimeout: p.Duration("default.api.timeout.ms", wait),
		Timeout:      p.Duration("request.timeout.ms", 30*time.Second),
		Backoff:      p.Duration("retry.backoff.ms", 100*time.Millisecond),
		conns:        map[string]*conn{},
		Leaders:      map[survey.TopicPartition]int32{},
	}
	var invalid string
	c.Bootstrap, invalid = connection.ParseServers(p.Text("bootstrap.servers", ""))
	if invalid != "" {
		p.Failf("Invalid url in bootstrap.servers: %s (expected HOST:PORT)", invalid)
	}
	if c.Bootstrap == nil {
		p.Failf("--bootstrap-server must be specified")
	}
	return c
}

// Fork returns a client with the same settings and its own connections, for another goroutine.
func (c *Client) Fork() *Client {
	f := *c
	f.Bootstrap = slices.Clone(c.Bootstrap)
	f.conns = map[string]*conn{}
	f.Leaders = map[survey.TopicPartition]int32{}
	f.OnSlow = nil
	return &f
}

// Close closes the connections.
func (c *Client) Close() {
	for _, conn := range c.conns {
		conn.Close()
	}
}

// Dial returns the connection to address, and opens it if there is none.
func (c *Client) Dial(ctx context.Context, address string) (*conn, error) {
	if conn := c.conns[address]; conn != nil {
		if !conn.Expired() {
			return conn, nil
		}
		conn.Close()
		delete(c.conns, address)
	}
	socket, err := c.connectTo(ctx, address)
	if err != nil {
		return nil, networkError{err}
	}
	ctx, cancel := context.WithTimeout(ctx, min(c.Timeout, max(c.RetryTimeout, QueryTimeout)))
	defer cancel()
	conn, err := c.Open(ctx, socket, address)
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
	if c.Negotiate(req, first, last) {
		return nil
	}
	return Coded("The broker does not support "+kmsg.NameForKey(req.Key()), kerr.UnsupportedVersion)
}

// Endpoint sends requests to one address, without retries.
type Endpoint struct {
	client  *Client
	address string
}

// At returns the endpoint for an address.
func (c *Client) At(address string) Endpoint { return Endpoint{c, address} }

// Request implements kmsg.Requestor. It repeats a Fetch whose response a quota has emptied.
func (e Endpoint) Request(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	for deadline := time.Now().Add(ChangeTimeout); ; {
		resp, err := e.requestOnce(ctx, req)
		fetched, isFetch := resp.(*kmsg.FetchResponse)
		if !isFetch || fetched.ThrottleMillis <= 0 || len(fetched.Topics) > 0 {
			return resp, err
		}
		wait := time.Duration(fetched.ThrottleMillis) * time.Millisecond
		if time.Until(deadline) < wait {
			return nil, errors.New("the quota consumer_byte_rate is too low for this read")
		}
		if !sleep.For(ctx, wait) {
			return nil, ctx.Err()
		}
	}
}

func (e Endpoint) requestOnce(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	conn, err := e.client.Dial(ctx, e.address)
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
	ctx, cancel := context.WithTimeout(ctx, e.client.Timeout)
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
func (c *Client) Request(ctx context.Context, req kmsg.Request) (resp kmsg.Response, err error) {
	err = c.Retry(ctx, func() (err error) {
		for range c.Bootstrap {
			resp, err = c.At(c.Bootstrap[0]).Request(ctx, req)
			if !IsTransient(err) {
				break
			}
			c.Bootstrap = append(c.Bootstrap[1:], c.Bootstrap[0])
		}
		return err
	})
	return resp, err
}

// Nodes returns c for package survey, with the brokers of the latest metadata. It is not safe for
// concurrent use, so it suits only functions that send one request at a time.
func (c *Client) Nodes() survey.ClusterFunc {
	return func(ctx context.Context, node int32, req kmsg.Request) (kmsg.Response, error) {
		if node == survey.AnyNode {
			return c.Request(ctx, req)
		}
		return c.At(c.Brokers[node]).Request(ctx, req)
	}
}

// IsTransient reports whether an operation that failed with err may succeed when it is repeated.
func IsTransient(err error) bool {
	return errors.As(err, new(networkError)) || errors.Is(err, kerr.ConcurrentTransactions) ||
		kerr.IsRetriable(err) && !errors.Is(err, kerr.UnknownTopicOrPartition)
}

// Retry repeats op while it fails with a transient error, for up to c.RetryTimeout. Its own error
// is not transient, so nested calls do not multiply the wait.
func (c *Client) Retry(ctx context.Context, op func() error) error {
	start := time.Now()
	onSlow := c.OnSlow
	for {
		err := op()
		switch elapsed := time.Since(start); {
		case err != nil && ctx.Err() != nil:
			return ctx.Err()
		case !IsTransient(err):
			return err
		case elapsed >= c.RetryTimeout:
			return timeoutError(c.RetryTimeout, err)
		case elapsed >= QueryTimeout && onSlow != nil:
			onSlow(err)
			onSlow = nil
		}
		if !sleep.For(ctx, c.Backoff) {
			return ctx.Err()
		}
	}
}

// timeoutError reports the last error of an operation that was retried until its timeout.
func timeoutError(timeout time.Duration, last error) error {
	if errors.As(last, new(networkError)) {
		return Failf("Timed out waiting for a node assignment: %v", last)
	}
	return Failf("Timed out after %v: %v", timeout, last)
}
