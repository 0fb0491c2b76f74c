package server

import (
	"context"
	"fmt"
	"net"
	"strconv"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/config"
	"oncelog/protocol"
	"oncelog/security/login"
)

// peers holds the connections to other brokers. Each broker has one pipelined connection, dialed on
// demand, so requests to it arrive in order.
type peers struct {
	dial     func(ctx context.Context, network, address string) (net.Conn, error)
	broker   func(id int32) *cluster.Broker
	config   func() *config.Broker
	clientID string

	mu     sync.Mutex
	conns  map[int32]*peer // guarded by mu
	closed bool            // guarded by mu
}

// A peer is the connection to one incarnation of a broker.
type peer struct {
	epoch   int64
	mu      sync.Mutex       // held while dialing
	client  *protocol.Client // guarded by mu; nil before the first request
	expires time.Time        // guarded by mu; zero unless the session ends
	calls   sync.WaitGroup   // requests on client; added to under mu
}

// request sends req to a broker. A failed connection is dropped, and the next request redials.
func (ps *peers) request(ctx context.Context, id int32, req kmsg.Request) (kmsg.Response, error) {
	b := ps.broker(id)
	if b == nil {
		return nil, fmt.Errorf("broker %d: %w", id, kerr.BrokerNotAvailable)
	}
	p, err := ps.peer(b)
	if err != nil {
		return nil, err
	}
	client, err := ps.connect(ctx, p, b)
	if err != nil {
		return nil, err
	}
	resp, err := client.Request(ctx, req)
	p.calls.Done()
	if err != nil {
		ps.drop(id, p)
		return nil, fmt.Errorf("broker %d: %w", id, err)
	}
	return resp, nil
}

func (ps *peers) peer(b *cluster.Broker) (*peer, error) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if ps.closed {
		return nil, net.ErrClosed
	}
	p := ps.conns[b.ID]
	if p == nil || p.epoch != b.Epoch {
		if p != nil {
			p.close()
		}
		p = &peer{epoch: b.Epoch}
		ps.conns[b.ID] = p
	}
	return p, nil
}

// connect returns a client whose session has time left. The caller must call p.calls.Done.
func (ps *peers) connect(
	ctx context.Context, p *peer, b *cluster.Broker,
) (*protocol.Client, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.client != nil {
		if p.expires.IsZero() || time.Now().Before(p.expires) {
			p.calls.Add(1)
			return p.client, nil
		}
		p.calls.Wait() // keeps requests in order across the two connections
		p.client.Close()
	}
	e := ps.endpoint(b)
	if e == nil {
		return nil, fmt.Errorf("broker %d has no inter-broker listener: %w",
			b.ID, kerr.BrokerNotAvailable)
	}
	conn, err := ps.dial(ctx, "tcp", net.JoinHostPort(e.Host, strconv.Itoa(int(e.Port))))
	if err != nil {
		return nil, fmt.Errorf("broker %d: %w", b.ID, err)
	}
	client, lifetime, err := login.Peer(ctx, ps.config(), e, conn, ps.clientID)
	if err != nil {
		return nil, fmt.Errorf("broker %d: %w", b.ID, err)
	}
	p.client, p.expires = client, time.Time{}
	if lifetime > 0 {
		p.expires = time.Now().Add(lifetime - lifetime/10)
	}
	p.calls.Add(1)
	return client, nil
}

func (ps *peers) endpoint(b *cluster.Broker) *cluster.Endpoint {
	for i := range b.Endpoints {
		e := &b.Endpoints[i]
		if e.Host != "" && e.Name == ps.config().InterBrokerListener() {
			return e
		}
	}
	return nil
}

func (ps *peers) drop(id int32, p *peer) {
	ps.mu.Lock()
	if ps.conns[id] == p {
		delete(ps.conns, id)
	}
	ps.mu.Unlock()
	p.close()
}

func (p *peer) close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.client != nil {
		p.client.Close()
	}
}

func (ps *peers) close() {
	ps.mu.Lock()
	conns := ps.conns
	ps.conns, ps.closed = nil, true
	ps.mu.Unlock()
	for _, p := range conns {
		p.close()
	}
}
