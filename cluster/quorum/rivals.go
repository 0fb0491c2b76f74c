package quorum

import (
	"context"
	"net"
	"slices"
	"time"

	"oncelog/protocol"
)

// Two events can leave two quorums that serve the same clients. The voters that a recovery has
// given up may return together, and emptied nodes may found a quorum while the others are down.

const (
	// The nodes of a recovered cluster call the voters that were given up at givenUpInterval, for
	// givenUpPeriod.
	givenUpInterval = time.Second
	givenUpPeriod   = 30 * 24 * time.Hour
	maxGivenUp      = 8

	// yieldPeriod is how long after its founding a quorum yields to an earlier one.
	yieldPeriod = time.Hour
)

// ErrGivenUp is the ErrRemoved of a node that a recovery has given up. It may have records that
// its cluster lacks.
var ErrGivenUp error = refusal(`this node has been given up by "oncelog cluster recover"`)

// Is makes ErrGivenUp an ErrRemoved.
func (r refusal) Is(target error) bool { return r == ErrGivenUp && target == ErrRemoved }

// ErrSecondCluster is the failure of a node that has founded a cluster in the place of another.
var ErrSecondCluster error = refusal("this node has lost its disk and founded a new cluster, " +
	"but nodes of its earlier cluster are running")

// givenUp is a voter that a recovery has given up.
type givenUp struct {
	ID        int32         `json:"id"`
	Directory protocol.UUID `json:"directory"`
	By        protocol.UUID `json:"by"` // the directory of the recovered node
	Address   string        `json:"address,omitempty"`
	Broker    string        `json:"broker,omitempty"`
	Until     time.Time     `json:"until"`
}

// GivenUpBrokers returns the addresses of the brokers that a recent recovery has given up, by node
// id. It omits those that a member has taken since.
func (m *Member) GivenUpBrokers() map[int32]string {
	r := m.memory.get()
	all := map[int32]string{}
	for _, g := range r.GivenUp {
		_, reused := m.config().node(g.ID)
		for _, s := range r.Seen {
			reused = reused || s.Broker == g.Broker && s.Directory != g.Directory
		}
		if g.Broker != "" && g.Broker != m.opts.BrokerAddress && !reused {
			all[g.ID] = g.Broker
		}
	}
	return all
}

// obeys reports whether this node must stop for a caller's list. It need not while it watches the
// original of the recovered node, because that one would refuse it if it had been recovered.
func (m *Member) obeys(all []givenUp) bool {
	i := slices.IndexFunc(all, func(g givenUp) bool { return g.Directory == m.self.Directory })
	if i < 0 {
		return false
	}
	for _, s := range m.statuses() {
		if s.Directory == all[i].By {
			return false
		}
	}
	return true
}

func isGivenUp(all []givenUp, directory protocol.UUID) bool {
	return slices.ContainsFunc(all, func(g givenUp) bool { return g.Directory == directory })
}

// noteGivenUp adopts another node's list, so that the calls outlast the recovered node.
func (me *memory) noteGivenUp(all []givenUp, now time.Time) {
	me.update(func(r *remembered) (changed bool) {
		for _, g := range all {
			if len(r.GivenUp) < maxGivenUp && now.Before(g.Until) && validAddress(g.Address) &&
				validAddress(g.Broker) && !isGivenUp(r.GivenUp, g.Directory) {
				r.GivenUp = append(slices.Clip(r.GivenUp), g)
				changed = true
			}
		}
		return changed
	})
}

// callGivenUp tells the voters that were given up, which may know no running node of this cluster.
// The leader calls, or every node while there is none. The hello lists them; see Member.answer.
func (m *Member) callGivenUp() {
	if leader := m.Leader(); leader >= 0 && leader != m.self.NodeID {
		return
	}
	for _, g := range m.memory.get().GivenUp {
		reused := slices.ContainsFunc(m.Nodes(),
			func(n Node) bool { return n.Address == g.Address && m.Peer(n.ID).Reachable })
		dial := func(ctx context.Context) (net.Conn, error) {
			return m.opts.DialAddress(ctx, g.Address)
		}
		if g.Address != "" && !reused {
			m.open(m.ctx, hello{To: g.ID, Probe: true}, dial) // a probe leaves no connection
		}
	}
}

// supplants reports whether the sender of h belongs to another quorum, in which a voter with this
// node's id had this node's address. A node that this quorum knows has only the wrong disk.
func (m *Member) supplants(h *hello) bool {
	from := &h.From
	_, known := m.config().node(from.NodeID)
	directory, voted := from.Members[m.self.NodeID]
	return h.To == m.self.NodeID && !known && voted && directory != m.self.Directory &&
		m.joined.Load() && from.Origin != *m.origin.Load() && m.votes()
}

// yields reports whether this node has founded its quorum so recently that it is the wrong one.
func (m *Member) yields() bool {
	founded := m.memory.get().Founded
	return !founded.IsZero() && time.Since(founded).Abs() < yieldPeriod
}

// noteFounding is called when this node joins a quorum.
func (m *Member) noteFounding() {
	if !m.self.listed() && slices.Contains(m.firstVoters(), m.self.NodeID) {
		m.memory.update(func(r *remembered) bool {
			r.Founded = time.Now()
			return true
		})
	}
}
