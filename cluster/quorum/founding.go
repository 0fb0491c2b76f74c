package quorum

import (
	"cmp"
	"context"
	"net"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"oncelog/protocol"
)

// A contact is the node that last answered at a bootstrap address.
type contact struct {
	id          int32
	incarnation protocol.UUID // zero until a node has accepted this one
	claimed     string        // its own idea of its address
	err         error         // of the last attempt
	joined      bool          // the node had a configuration
	doubted     bool          // the address has since failed to lead to that node
}

func (m *Member) contactList() []contact {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Clone(m.contacts)
}

// search finds out who answers at one bootstrap address, whenever this node may need to know.
func (m *Member) search(i int) {
	dial := func(ctx context.Context) (net.Conn, error) {
		return m.opts.DialAddress(ctx, m.opts.Bootstrap[i])
	}
	for pause := minRedial; m.ctx.Err() == nil; {
		changed := m.Changed()
		c := m.contactList()[i]
		var retry <-chan time.Time
		if m.needsContact(c) {
			conn, s, err := m.open(m.ctx, hello{To: anyNode}, dial)
			c.err = err
			if err == nil {
				conn.Close()
				// Only a cluster replaces a live contact, or a second quorum could be founded.
				if joined := len(s.Members) > 0; joined || !m.isLive(c) {
					c = contact{id: s.NodeID, incarnation: s.Incarnation, claimed: s.Address}
					c.joined = joined
				}
			}
			m.noteContact(i, c)
			changed = nil
			retry = time.After(pause)
			pause = min(2*pause, maxRedial)
		} else {
			pause = minRedial
		}
		select {
		case <-changed:
		case <-retry:
		case <-m.ctx.Done():
		}
	}
}

// isLive reports whether the process that has answered is still watched.
func (m *Member) isLive(c contact) bool {
	return !c.incarnation.IsZero() && m.Peer(c.id).Incarnation == c.incarnation
}

// needsContact reports whether the address of c may lead to a leader or a missing voter.
func (m *Member) needsContact(c contact) bool {
	if m.isLive(c) {
		// A stale name or a load balancer may have led to a node that is searching too.
		return !c.joined && m.isLost()
	}
	voters := m.config().voters
	return m.isLost() || m.countReachable(voters) < len(voters)
}

func (m *Member) noteContact(i int, c contact) {
	m.mu.Lock()
	defer m.mu.Unlock()
	before := m.contacts[i]
	m.contacts[i] = c
	if isExpulsion(c.err) {
		m.expelled = c.err
	}
	if c.incarnation == before.incarnation && (c.err == nil) == (before.err == nil) {
		if _, refused := c.err.(refusal); !refused {
			return
		}
	}
	defer m.notifyLocked()
	if p := m.peers[c.id]; p != nil && c.err == nil {
		p.redial()
	}
	var ids []int32
	for _, c := range m.contacts {
		if c.incarnation.IsZero() {
			return
		}
		ids = append(ids, c.id)
	}
	if m.opts.FoundWithBootstrap && m.founders == nil && slices.Contains(ids, m.self.NodeID) {
		slices.Sort(ids)
		m.founders = slices.Compact(ids)
	}
}

// firstVoters returns the nodes with which this one may found a quorum, or nil.
func (m *Member) firstVoters() []int32 {
	if m.self.listed() {
		return m.self.Voters
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	// A sole founder may have lost its disk and been formatted again by a start script.
	if len(m.founders) == 1 && slices.ContainsFunc(m.contacts,
		func(c contact) bool { return c.joined || c.err == nil && c.incarnation.IsZero() }) {
		return nil
	}
	return m.founders
}

// survivor returns a caller from a quorum in which this node's earlier disk votes, or -1.
func (m *Member) survivor() int32 {
	m.mu.Lock()
	defer m.mu.Unlock()
	id := int32(-1)
	for _, p := range m.peers {
		if p.remembers && len(p.calls) > 0 {
			id = max(id, p.id)
		}
	}
	return id
}

// foundingDelay returns the time until this node's turn to write the first configuration. Whoever
// writes it campaigns at once. The bootstrap servers may omit a voter, which needs time to call.
func (m *Member) foundingDelay() time.Duration {
	delay := time.Duration(slices.Index(m.firstVoters(), m.self.NodeID)) * campaignStep
	if !m.self.listed() {
		delay += max(0, maxRedial+campaignStep-time.Since(m.opened))
	}
	return delay
}

// firstConfiguration returns the configuration of a new quorum, which is the same on each voter. ok
// is true if all voters are present, agree on who they are, and none has a configuration.
func (m *Member) firstConfiguration() (c raft.Configuration, origin protocol.UUID, ok bool) {
	clusterID := ""
	voters := m.firstVoters()
	static := m.self.listed()
	if len(m.config().nodes) > 0 || len(voters) == 0 || m.survivor() >= 0 {
		return c, origin, false
	}
	for i, id := range voters {
		s, err := m.watched(id)
		if id == m.self.NodeID {
			s = m.status()
			err = nil
		}
		clusterID = cmp.Or(clusterID, s.ClusterID)
		if err != nil || len(s.Members) > 0 || s.ClusterID != "" && s.ClusterID != clusterID ||
			static && !s.listed() || !static && !slices.Equal(s.Founders, voters) {
			return c, origin, false
		}
		if i == 0 {
			origin = s.Directory
		}
		if s.Level < Level {
			origin = protocol.UUID{}
		}
		// The leader fills in the descriptions later, because they may still change.
		n := Node{ID: id, directory: s.Directory, described: !static}
		c.Servers = append(c.Servers, raft.Server{ID: serverID(id), Address: n.raftAddress()})
	}
	return c, origin, true
}

// bootstrap writes the first configuration, unless another voter has been faster.
func (m *Member) bootstrap() {
	c, origin, ok := m.firstConfiguration()
	if !ok {
		return
	}
	if err := m.join(origin); err != nil {
		m.fail(err)
	} else if m.raft.BootstrapCluster(c).Error() == nil {
		m.notify()
	}
}
