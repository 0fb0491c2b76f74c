package peer

import (
	"context"
	"net"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/protocol"
)

// maxConnections limits the connections to one endpoint. Further requests wait.
const maxConnections = 64

// A Pool sends requests to other nodes on connections that it dials on demand and reuses.
type Pool struct {
	dialer *Dialer

	mu     sync.Mutex // guards the fields below, and target.idle
	byAddr map[destination]*target
	open   map[*protocol.Client]struct{} // nil once the pool is closed
}

// A destination is an endpoint and the node that must answer there, or anyNode.
type destination struct {
	node     int32
	endpoint cluster.Endpoint
}

const anyNode = -1

// A target holds the connections to one endpoint.
type target struct {
	slots chan struct{} // semaphore of maxConnections
	idle  []connection  // the most recently used is last
}

type connection struct {
	*protocol.Client
	expires time.Time // zero unless the session ends
}

// NewPool returns a pool without connections.
func NewPool(d *Dialer) *Pool {
	return &Pool{
		dialer: d,
		byAddr: map[destination]*target{},
		open:   map[*protocol.Client]struct{}{},
	}
}

// Request sends req to e once. After an error, the request may or may not have taken effect.
func (p *Pool) Request(
	ctx context.Context, e cluster.Endpoint, req kmsg.Request,
) (kmsg.Response, error) {
	return p.RequestNode(ctx, anyNode, e, req)
}

// RequestNode is like Request, but fails unless the node with the given id answers at e.
func (p *Pool) RequestNode(
	ctx context.Context, id int32, e cluster.Endpoint, req kmsg.Request,
) (kmsg.Response, error) {
	to := destination{id, e}
	t := p.target(to)
	select {
	case t.slots <- struct{}{}:
		defer func() { <-t.slots }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	c, err := p.connect(ctx, to, t)
	if err != nil {
		return nil, err
	}
	resp, err := c.Request(ctx, req)
	if err != nil {
		p.discard(c)
		return nil, err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	t.idle = append(t.idle, c)
	return resp, nil
}

func (p *Pool) target(to destination) *target {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.byAddr[to] == nil {
		p.byAddr[to] = &target{slots: make(chan struct{}, maxConnections)}
	}
	return p.byAddr[to]
}

// connect returns an idle connection that is still usable, or a new one.
func (p *Pool) connect(ctx context.Context, to destination, t *target) (connection, error) {
	for c, ok := p.takeIdle(t); ok; c, ok = p.takeIdle(t) {
		if c.Err() == nil && (c.expires.IsZero() || time.Now().Before(c.expires)) {
			return c, nil
		}
		p.discard(c)
	}
	conn, lifetime, err := p.dial(ctx, to)
	if err != nil {
		return connection{}, err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.open == nil {
		conn.Close()
		return connection{}, net.ErrClosed
	}
	c := connection{Client: protocol.NewClient(conn, p.dialer.ClientID)}
	if lifetime > 0 {
		c.expires = time.Now().Add(lifetime - lifetime/10)
	}
	p.open[c.Client] = struct{}{}
	return c, nil
}

func (p *Pool) dial(ctx context.Context, to destination) (net.Conn, time.Duration, error) {
	if to.node == anyNode {
		return p.dialer.Connect(ctx, to.endpoint)
	}
	return p.dialer.ConnectNode(ctx, to.node, to.endpoint)
}

func (p *Pool) takeIdle(t *target) (c connection, ok bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(t.idle) == 0 {
		return c, false
	}
	last := len(t.idle) - 1
	c = t.idle[last]
	t.idle[last] = connection{}
	t.idle = t.idle[:last]
	return c, true
}

func (p *Pool) discard(c connection) {
	c.Close()
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.open, c.Client)
}

// Close closes all connections, which fails the requests in flight and all later ones.
func (p *Pool) Close() {
	p.mu.Lock()
	open := p.open
	p.open = nil
	p.mu.Unlock()
	for c := range open {
		c.Close()
	}
}
