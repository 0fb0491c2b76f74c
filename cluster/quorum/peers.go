package quorum

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net"
	"slices"
	"sync/atomic"

	"oncelog/protocol"
)

// A peer is a node that this one watches or is watched by.
type peer struct {
	id         int32
	wake       chan struct{} // capacity 1; ends the backoff of the watch
	commits    chan commit   // capacity 1; a new commit replaces the old
	offers     chan *stream  // capacity 1; a new offer replaces the old
	confirming chan struct{} // semaphore of maxConfirmations
	successor  atomic.Uint64 // the last term in which Resign chose it

	// Guarded by Member.mu.
	watch
	stop        context.CancelFunc // ends the watch; nil if there is none
	calls       []*stream          // its watches of this node
	claimed     string             // its address, as it or a voter last reported it
	offering    bool               // see status.offers
	remembers   bool               // when it last called, it knew this node with another disk
	rival       protocol.UUID      // the latest process that was refused its id
	rivalSince  uint64             // the value of received at its first call
	challenging bool               // a probe of the watched process is running
	expelled    expulsion          // the latest
	vacancy     vacancy
	progress    Progress
	// With acknowledged, the peer has this leader's whole log, and knows that all of it is
	// committed.
	acknowledged commit
}

func (p *peer) noteAddress(s *status) {
	p.offering = s.offers()
	if validAddress(s.Address) {
		p.claimed = s.Address
	}
}

func (p *peer) dropOffer() {
	select {
	case old := <-p.offers:
		go old.Close() // the caller holds Member.mu
	default:
	}
}

func (m *Member) peer(id int32) *peer {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.peers[id]
}

func (m *Member) addPeerLocked(id int32) *peer {
	if m.peers[id] == nil {
		m.peers[id] = &peer{
			id: id, watch: watch{err: errNotDialed}, wake: make(chan struct{}, 1),
			commits: make(chan commit, 1), offers: make(chan *stream, 1),
			confirming: make(chan struct{}, maxConfirmations),
		}
	}
	return m.peers[id]
}

// watches returns a copy of each running watch.
func (m *Member) watches() map[int32]*watch {
	m.mu.Lock()
	defer m.mu.Unlock()
	all := make(map[int32]*watch, len(m.peers))
	for id, p := range m.peers {
		if p.stop != nil {
			all[id] = new(p.watch)
		}
	}
	return all
}

// leaderStatus returns the status of a watched node that claims to lead, or a zero one.
func (m *Member) leaderStatus() (s status) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for id, p := range m.peers {
		if p.err == nil && p.last.Leader == id && id >= s.NodeID {
			s = p.last
		}
	}
	return s
}

// isLost reports whether this node needs its bootstrap servers, because it has found no leader.
func (m *Member) isLost() bool {
	return m.Leader() != m.self.NodeID && len(m.leaderStatus().Members) == 0 &&
		!(m.votes() && len(m.config().voters) == 1)
}

// updatePeers starts and ends watches. Every node watches the voters, by its own configuration and
// by that of the nodes that follow a leader. A voter also watches the observers and its callers.
func (m *Member) updatePeers() {
	c := m.config()
	votes := m.votes()
	lost := m.isLost()
	self := m.self.NodeID
	if m.Leader() == self || m.leaderStatus().Members[self] == m.self.Directory {
		m.autoJoin.Store(false)
	}
	wanted := slices.Clone(c.voters)
	if votes {
		wanted = append(wanted, c.observers...)
	}
	if lost || !c.dynamic {
		wanted = append(wanted, m.self.Voters...)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, contact := range m.contacts {
		if lost && !contact.incarnation.IsZero() {
			wanted = append(wanted, contact.id)
		}
	}
	for _, id := range slices.Sorted(maps.Keys(m.peers)) {
		if p := m.peers[id]; votes && len(p.calls) > 0 {
			wanted = append(wanted, id)
		}
		wanted = append(wanted, m.takeHintsLocked(m.peers[id])...)
	}
	if c.dynamic || len(m.self.Voters) < 2 {
		wanted = slices.DeleteFunc(wanted, func(id int32) bool { return id == self })
	}
	for _, id := range wanted {
		if p := m.addPeerLocked(id); p.stop == nil {
			var ctx context.Context
			ctx, p.stop = context.WithCancel(m.ctx)
			m.spawnLocked(func() { m.watch(ctx, p) })
			m.spawnLocked(func() { m.announce(ctx, p) })
		}
	}
	for _, id := range slices.Sorted(maps.Keys(m.peers)) {
		p := m.peers[id]
		if !slices.Contains(wanted, id) {
			if p.stop != nil {
				p.stop()
				p.stop = nil
				p.watch = watch{err: errNotDialed}
			}
			if len(p.calls) == 0 {
				delete(m.peers, id)
			}
		}
	}
}

// takeHintsLocked returns the voters that p names if it follows a leader, and notes the addresses
// of those that do not speak for themselves.
func (m *Member) takeHintsLocked(p *peer) []int32 {
	if p.err != nil || p.last.Leader < 0 || len(p.last.Members) > maxNodes {
		return nil
	}
	voters := slices.Sorted(maps.Keys(p.last.Members))
	for _, id := range voters {
		address := p.last.Addresses[id]
		if v := m.addPeerLocked(id); v.err != nil && len(v.calls) == 0 && address != "" &&
			validAddress(address) && (v.claimed == "" || p.last.Leader == p.id) {
			v.claimed = address
			v.offering = false
		}
	}
	return voters
}

// noteCaller registers a node's watch of this one until hangUp. It dials that node at once, because
// a watch of its previous process may not have noticed the end, as after a power failure.
func (m *Member) noteCaller(from *status, conn *stream) (hangUp func(), ok bool) {
	m.mu.Lock()
	if m.peers[from.NodeID] == nil && len(m.peers) >= maxNodes {
		m.mu.Unlock()
		return func() {}, false
	}
	p := m.addPeerLocked(from.NodeID)
	p.calls = append(p.calls, conn)
	p.noteAddress(from)
	directory, named := from.Members[m.self.NodeID]
	p.remembers = named && directory != m.self.Directory
	w := p.watch
	m.notifyLocked()
	m.mu.Unlock()
	if w.conn == nil || w.last.Incarnation != from.Incarnation {
		p.redial()
		if w.conn != nil && from.NodeID != m.self.NodeID {
			w.conn.Close()
		}
	}
	return func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		p.calls = slices.DeleteFunc(p.calls, func(s *stream) bool { return s == conn })
		if len(p.calls) == 0 {
			p.dropOffer()
			m.notifyLocked()
		}
	}, true
}

func (p *peer) redial() {
	select {
	case p.wake <- struct{}{}:
	default:
	}
}

// Address returns the address of a node's controller listener, or "" if none is known.
func (m *Member) Address(id int32) string {
	if listed := m.opts.listedAddress(id); listed != "" {
		return listed
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	claimed := m.claimedAddressLocked(id)
	for i, c := range m.contacts {
		// An address that has worked beats the node's own idea of it, until either changes.
		if c.id == id && id != m.self.NodeID && !c.incarnation.IsZero() &&
			(claimed == "" || claimed == c.claimed && !c.doubted) {
			return m.opts.Bootstrap[i]
		}
	}
	return claimed
}

// DialFailed makes Address prefer another address of a node, if it knows one. A bootstrap address
// may have led there by accident, as a stale name or that of a load balancer does.
func (m *Member) DialFailed(id int32, address string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for i, c := range m.contacts {
		if c.id == id {
			m.contacts[i].doubted = address == m.opts.Bootstrap[i] ||
				c.doubted && address != c.claimed
		}
	}
}

func (m *Member) claimedAddressLocked(id int32) string {
	n, _ := m.config().node(id)
	switch p := m.peers[id]; {
	case id == m.self.NodeID:
		return m.opts.Address
	case p != nil && (p.offering || p.claimed != ""):
		return p.claimed
	}
	return cmp.Or(n.Address, m.opts.listedAddress(id))
}

// call opens a stream to the node that h names.
func (m *Member) call(ctx context.Context, h hello) (net.Conn, status, error) {
	m.mu.Lock()
	p := m.peers[h.To]
	offering := p != nil && p.offering
	m.mu.Unlock()
	address := m.Address(h.To)
	conn, s, err := m.open(ctx, h, func(ctx context.Context) (net.Conn, error) {
		switch {
		case offering:
			return m.takeOffer(ctx, p)
		case m.opts.DialAddress == nil:
			return m.opts.Dial(ctx, h.To)
		case address == "":
			return nil, fmt.Errorf("the address of node %d is unknown", h.To)
		}
		return m.opts.DialAddress(ctx, address)
	})
	if err != nil {
		m.DialFailed(h.To, address)
	}
	return conn, s, err
}
