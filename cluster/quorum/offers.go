package quorum

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"syscall"
	"time"

	"oncelog/protocol"
)

// offerLifetime renews an unused stream before a NAT gateway forgets it.
const offerLifetime = 45 * time.Second

// offer keeps one unused stream open at a voter until ctx is done.
func (m *Member) offer(ctx context.Context, to int32) {
	for pause := minRedial; ctx.Err() == nil; {
		conn, _, err := m.call(ctx, hello{To: to, Offer: true})
		if err == nil {
			disarm := context.AfterFunc(ctx, func() { conn.Close() })
			conn.SetReadDeadline(time.Now().Add(offerLifetime))
			_, err = io.ReadFull(conn, make([]byte, len(protocol.StreamMagic)))
			conn.SetReadDeadline(time.Time{})
			if disarm() && err == nil {
				m.spawn(func() { m.Accept(m.ctx, conn, nil) })
				pause = minRedial
				continue
			}
			conn.Close()
			if errors.Is(err, os.ErrDeadlineExceeded) {
				continue
			}
		}
		select {
		case <-time.After(pause):
			pause = min(2*pause, maxRedial)
		case <-ctx.Done():
		}
	}
}

// keepOffer holds a node's stream for takeOffer, and blocks until it is closed or ctx is done.
func (m *Member) keepOffer(ctx context.Context, from int32, conn *stream) {
	m.mu.Lock()
	p := m.peers[from]
	watching := p != nil && len(p.calls) > 0
	if watching {
		p.dropOffer()
		p.offers <- conn
		if p.err != nil {
			p.redial()
		}
	}
	m.mu.Unlock()
	if watching {
		conn.await(ctx)
	}
}

var errNoOffer = errors.New("the node has not connected")

// takeOffer returns the next stream that p offers. If p has hung up, its broker port tells whether
// the process has ended.
func (m *Member) takeOffer(ctx context.Context, p *peer) (net.Conn, error) {
	probe, cancel := context.WithCancel(ctx)
	defer cancel()
	var probed chan error
	for {
		m.mu.Lock()
		changed := m.changed
		calls := slices.Clone(p.calls)
		address := p.last.BrokerAddress
		m.mu.Unlock()
		if len(calls) == 0 && probed == nil {
			if address == "" || m.opts.Probe == nil {
				return nil, errNoOffer
			}
			probed = make(chan error, 1)
			m.spawn(func() { probed <- m.opts.Probe(probe, address) })
		}
		select {
		case conn := <-p.offers:
			return conn, nil
		case <-changed:
		case err := <-probed:
			if !errors.Is(err, syscall.ECONNREFUSED) {
				err = errNoOffer
			}
			return nil, err
		case <-ctx.Done():
			for _, conn := range calls {
				if errors.Is(ctx.Err(), context.DeadlineExceeded) {
					conn.Close() // The peer has not noticed the loss of its last offer.
				}
			}
			return nil, errNoOffer
		}
	}
}
