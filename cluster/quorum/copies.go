package quorum

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"slices"
	"sync"
	"syscall"
	"time"

	"oncelog/protocol"
)

// A clone has every id of its original. It shows only by running at the same time: the watched
// process completes a new handshake after the other has called. Pulses would not prove that,
// because those of a dead process may still be buffered.

// ErrClone is the failure of a node whose directory is a copy of one that is in use.
var ErrClone error = refusal("this directory is a copy of a node that is running")

// inUse is the refusal of a process while another seems to run with its directory.
type inUse string

func (u inUse) Error() string { return string(u) }

// challenge finds out whether the watched process of a node still runs, now that rival has called
// with the same directory. If so, rival is the clone, unless the watched process is known to lack
// metadata that rival has. It does not block.
func (m *Member) challenge(rival *status) {
	m.mu.Lock()
	defer m.mu.Unlock()
	p := m.peers[rival.NodeID]
	if p == nil || p.challenging || p.conn == nil {
		return
	}
	p.challenging = true
	w := p.watch
	m.spawnLocked(func() {
		_, s, err := m.call(m.ctx, hello{To: p.id, Probe: true})
		both := s.Incarnation == w.last.Incarnation
		older := (s.WentBack || s.Gap != nil) && s.Applied.Index < rival.Applied.Index
		if both && older {
			m.expel(&s, ErrClone, Cloned)
		}
		m.mu.Lock()
		p.challenging = false
		if both && !older {
			p.expelled = expulsion{incarnation: rival.Incarnation, why: ErrClone, unproven: true}
		}
		m.mu.Unlock()
		if s.Incarnation == rival.Incarnation || errors.Is(err, syscall.ECONNREFUSED) {
			w.conn.Close() // the watch has not noticed the end, as after a power failure
		}
	})
}

// callOriginal asks at this voter's address in the configuration, if it has another one now. The
// only voter may have no other witness of its clone.
func (m *Member) callOriginal() {
	defer m.notify()
	defer m.awaitsOriginal.Store(false)
	n, _ := m.config().node(m.self.NodeID)
	dial := func(ctx context.Context) (net.Conn, error) {
		return m.opts.DialAddress(ctx, n.Address)
	}
	_, s, _ := m.open(m.ctx, hello{To: n.ID, Probe: true}, dial) // a probe leaves no connection
	if own := m.status(); own.isCloneOf(&s) {
		m.noteExpulsion(ErrClone)
	}
}

// isCloneOf reports whether s, which has moved, must yield to the process at its old address.
func (s *status) isCloneOf(other *status) bool {
	return s.Directory == other.Directory && s.Incarnation != other.Incarnation &&
		s.Applied.Index <= other.Applied.Index
}

// noteProbe reports a caller that is about to stop. own is this node's status.
func (m *Member) noteProbe(h *hello, own *status) {
	known, _ := m.config().node(h.From.NodeID)
	switch {
	case h.From.isCloneOf(own):
		m.noteDispute(Cloned, &h.From)
	case h.Outdated && known.directory == h.From.Directory:
		m.noteDispute(Outdated, &h.From)
	}
}

// hasMoved reports whether this node is a voter with another address than in the configuration.
func (m *Member) hasMoved() bool {
	n, _ := m.config().node(m.self.NodeID)
	return m.votes() && n.Address != "" && n.Address != m.opts.Address
}

// An expulsion is the reason why one process of a node must stop.
type expulsion struct {
	incarnation protocol.UUID
	why         error
	// unproven means that the process is known only from a call, which may have been delayed until
	// after a restart of its node.
	unproven bool
}

func (e expulsion) concerns(h *hello) bool {
	return e.incarnation == h.From.Incarnation && !(e.unproven && h.Unaware)
}

// expel makes a watched process call again, to be refused.
func (m *Member) expel(s *status, why error, kind DisputeKind) {
	m.mu.Lock()
	p := m.peers[s.NodeID]
	if p == nil || p.expelled.incarnation == s.Incarnation {
		m.mu.Unlock()
		return
	}
	p.expelled = expulsion{incarnation: s.Incarnation, why: why}
	calls := slices.Clone(p.calls)
	m.mu.Unlock()
	m.noteDispute(kind, s)
	for _, conn := range calls {
		conn.Close()
	}
}

// expulsionOf returns why a caller must stop, or nil.
func (m *Member) expulsionOf(h *hello) (why error) {
	caller := &h.From
	m.mu.Lock()
	if p := m.peers[caller.NodeID]; p != nil && p.expelled.concerns(h) {
		why = p.expelled.why
	}
	m.mu.Unlock()
	if caller.Directory == m.self.Directory && caller.Incarnation != m.incarnation &&
		m.Leader() >= 0 {
		why = ErrClone
	}
	if why == ErrClone {
		m.noteDispute(Cloned, caller)
	}
	return why
}

// A DisputeKind is a way in which nodes disagree about what their cluster is.
type DisputeKind string

// The kinds of disputes.
const (
	// Cloned means that a second process has called with the directory of a running node.
	Cloned DisputeKind = "clone"
	// Outdated means that a node has found its disk to be an old copy, and has stopped.
	Outdated DisputeKind = "outdated"
	// Forked means that a node has applied metadata that the leader lacks.
	Forked DisputeKind = "fork"
	// Behind means that a voter lacks metadata, and that no running voter may lead.
	Behind DisputeKind = "behind"
	// Abstains means that a voter has gone back, and that no leader is elected without its vote.
	Abstains DisputeKind = "abstains"
	// Foreign means that a node of another cluster takes this cluster's nodes for its own.
	Foreign DisputeKind = "foreign"
	// Alone means that a standalone broker runs at the address of a node, and Emptied that one has
	// run there and has obeyed the call to stop.
	Alone   DisputeKind = "alone"
	Emptied DisputeKind = "emptied"
)

const (
	// disputeLifetime is how long a dispute is reported after the caller was last refused.
	disputeLifetime = time.Hour
	maxDisputes     = 8
)

// A Dispute is a disagreement that a node has met.
type Dispute struct {
	Kind    DisputeKind `json:"kind"`
	Node    int32       `json:"node"`
	Holder  int32       `json:"holder,omitempty"`  // the node that has more, or may have
	Address string      `json:"address,omitempty"` // of the refused process, as it has claimed
}

type dispute struct {
	Dispute
	incarnation protocol.UUID
	at          time.Time
}

func (m *Member) noteDispute(kind DisputeKind, with *status) {
	d := dispute{Dispute{Kind: kind, Node: with.NodeID}, with.Incarnation, time.Now()}
	for _, address := range []string{with.Address, with.BrokerAddress} {
		if address != "" && validAddress(address) {
			d.Address = address
		}
	}
	m.mu.Lock()
	before := len(m.disputes)
	m.disputes = slices.DeleteFunc(m.disputes,
		func(old dispute) bool { return old.Dispute == d.Dispute })
	isNew := len(m.disputes) == before
	m.disputes = append(m.disputes[max(0, len(m.disputes)+1-maxDisputes):], d)
	m.notifyLocked()
	m.mu.Unlock()
	if isNew {
		m.opts.Logger.Warn(disputeMessages[kind], slog.Int("node", int(d.Node)),
			slog.String("address", d.Address))
	}
}

var disputeMessages = map[DisputeKind]string{
	Cloned:   "refused a copy of a running node",
	Forked:   "refused a node that has metadata which the cluster lacks",
	Foreign:  "refused a node of another cluster, which had a voter at this address",
	Outdated: "a node has stopped, because its disk is an old copy",
}

// ReportOutdated tells the other voters that this node stops, because its disk is an old copy.
func (m *Member) ReportOutdated(ctx context.Context) {
	var calls sync.WaitGroup
	defer calls.Wait()
	for _, id := range m.Voters() {
		if id != m.self.NodeID && m.Peer(id).Reachable {
			calls.Go(func() { m.call(ctx, hello{To: id, Probe: true, Outdated: true}) })
		}
	}
}

// ownDisputes returns those that this node has met, and that still matter.
func (m *Member) ownDisputes() (all []Dispute) {
	if g := m.stuckOn(); g != nil && m.votes() {
		all = append(all, Dispute{Kind: Behind, Node: m.self.NodeID, Holder: g.Holder})
	}
	if id := m.blockedBy(); id >= 0 {
		all = append(all, Dispute{Kind: Abstains, Node: m.self.NodeID, Holder: id})
	}
	if m.opts.Disputes != nil {
		all = append(all, m.opts.Disputes()...)
	}
	c := m.config()
	seen := m.memory.get().Seen
	m.mu.Lock()
	defer m.mu.Unlock()
	m.disputes = slices.DeleteFunc(m.disputes, func(d dispute) bool {
		_, member := c.node(d.Node)
		if (d.Kind == Forked || d.Kind == Outdated) && member {
			p := m.peers[d.Node]
			return p != nil && p.err == nil && p.last.Incarnation != d.incarnation
		}
		for id, s := range seen {
			if d.Kind == Cloned && id != d.Node && s.Broker == d.Address && d.Address != "" {
				return true // the clone has joined as a new node
			}
		}
		return time.Since(d.at) > disputeLifetime
	})
	for _, d := range m.disputes {
		all = append(all, d.Dispute)
	}
	return all[:min(len(all), maxDisputes)]
}

// Disputes returns those of this node and of the nodes that it watches, which include the voters.
func (m *Member) Disputes() []Dispute {
	all := m.ownDisputes()
	statuses := m.statuses()
	for _, n := range m.config().nodes {
		if s := statuses[n.ID]; s != nil {
			for _, d := range s.Disputes[:min(len(s.Disputes), maxDisputes)] {
				if !slices.Contains(all, d) {
					all = append(all, d)
				}
			}
		}
	}
	return all
}
