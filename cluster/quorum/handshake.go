package quorum

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"slices"
	"time"

	"oncelog/protocol"
)

// Level is raised by a release whose changes of the cluster the earlier ones cannot follow.
const Level = 1

// ManagedLevel is the first level whose metadata may hold the intentions of operators.
const ManagedLevel = 2

// BucketLevel is the level whose metadata may describe a bucket.
const BucketLevel = 3

// HistoryLevel is the level whose bucket has histories.
const HistoryLevel = 4

// SecurityLevel is the level of this release, whose metadata may hold a security policy.
const SecurityLevel = 5

const (
	handshakeVersion = 1
	handshakeTimeout = 5 * time.Second
)

// anyNode is the callee of a hello to a bootstrap server.
const anyNode = -1

// A hello opens a stream.
type hello struct {
	Version int    `json:"version"`
	From    status `json:"from"`
	To      int32  `json:"to"`
	// Directory is that of the node whom raft addresses. It is zero for a watch and an offer.
	Directory protocol.UUID `json:"directory,omitzero"`
	// Offer lets the callee use the stream later, to call a node without a controller listener.
	Offer bool `json:"offer,omitempty"`
	// Probe asks for status.End and status.Lacks, and for nothing else.
	Probe bool `json:"probe,omitempty"`
	// Outdated goes with Probe; see Member.ReportOutdated.
	Outdated bool `json:"outdated,omitempty"`
	// Unaware means that the caller has not read a refusal with status.InUse. So it may have
	// stopped long ago.
	Unaware bool `json:"unaware,omitempty"`
	// Stranger means that the caller does not know the callee's key; see strangers.go.
	Stranger bool     `json:"stranger,omitempty"`
	Proofs   [][]byte `json:"proofs,omitempty"` // of From.Applied, for a disk without keys
}

// A refusal is a peer's reason for closing a stream.
type refusal string

func (r refusal) Error() string { return string(r) }

// ErrRemoved is the failure of a node whose disk no longer belongs to its cluster.
var ErrRemoved error = refusal("this node has been removed from its cluster")

// A misdirection is a refusal by a node other than the one that was dialed. A stale name causes it,
// so it says nothing about the caller.
type misdirection string

func (m misdirection) Error() string { return string(m) }

func appendMessage(b []byte, message any) []byte {
	data, _ := json.Marshal(message) // both types always encode, and maxNodes bounds their size
	return append(binary.BigEndian.AppendUint16(b, uint16(len(data))), data...)
}

func readMessage(r io.Reader, message any) error {
	var size [2]byte
	if _, err := io.ReadFull(r, size[:]); err != nil {
		return err
	}
	data := make([]byte, binary.BigEndian.Uint16(size[:]))
	if _, err := io.ReadFull(r, data); err != nil {
		return err
	}
	return json.Unmarshal(data, message)
}

// refusalOf returns why the node s refuses h, or "", and whether the caller should try again. known
// is the caller's entry in the configuration of s, and running the status of the process that s
// watches under the caller's id. Both are zero if there is none.
func (s *status) refusalOf(h *hello, known Node, running *status) (reason string, retry bool) {
	from := &h.From
	reason = s.mismatch(h, known)
	if reason != "" {
		return reason, false
	}
	const used = "node id %d is used by a running node: give each node its own node.id"
	other := from.rivals(running)
	// For raft, the caller's configuration may be newer than that of s.
	replaced := h.Directory.IsZero() && !known.directory.IsZero() &&
		known.directory != from.Directory
	switch {
	case from.NodeID == s.NodeID && from.Incarnation != s.Incarnation,
		replaced && running.Directory == known.directory:
		return fmt.Sprintf(used, from.NodeID), false
	case other && (from.Directory == running.Directory || from.offers() ||
		from.Address != running.Address):
		return fmt.Sprintf(used, from.NodeID), true // unless that one has lost its power
	case replaced && known.Voter && !s.Dynamic && s.listed():
		return fmt.Sprintf("node %d has lost the disk with which it joined: bring that back, "+
			"or let it join as a new node with \"oncelog cluster replace %[1]d\"",
			from.NodeID), false
	}
	return "", false
}

// mismatch returns why the two ends of h do not belong together, or "".
func (s *status) mismatch(h *hello, known Node) string {
	from := &h.From
	acquainted := known.directory == from.Directory || from.Members[s.NodeID] == s.Directory
	// The list of an observer only gives it addresses.
	static := !s.Dynamic && !from.Dynamic && s.listed() &&
		(from.listed() || !from.offers() && len(from.Voters) > 1)
	switch {
	case h.Version != handshakeVersion:
		return fmt.Sprintf("node %d has version %d of the quorum protocol, and node %d has %d",
			from.NodeID, h.Version, s.NodeID, handshakeVersion)
	case from.NodeID < 0 || from.Directory.IsZero() || !validAddress(from.Address):
		return "the node's id or address is malformed"
	case from.ClusterID != "" && s.ClusterID != "" && from.ClusterID != s.ClusterID:
		return fmt.Sprintf("node %d belongs to cluster %.40s, and node %d to cluster %s: "+
			"check cluster.id and log.dirs", from.NodeID, from.ClusterID, s.NodeID, s.ClusterID)
	case h.To != s.NodeID && h.To != anyNode:
		return fmt.Sprintf("node %d answers at the address of voter %d: "+
			"check its name, node.id and controller.quorum.voters", s.NodeID, h.To)
	case static && !slices.Contains(s.Voters, from.NodeID):
		return fmt.Sprintf("node %d is not among the voters %v: check node.id and "+
			"controller.quorum.voters, or set process.roles=broker", from.NodeID, s.Voters)
	case static && !slices.Equal(from.Voters, s.Voters):
		return fmt.Sprintf("nodes %d and %d list different voters: "+
			"give all nodes the same controller.quorum.voters", from.NodeID, s.NodeID)
	case s.joined() && from.joined() && s.Origin != from.Origin && !acquainted:
		return fmt.Sprintf("nodes %d and %d have the same cluster id, but unrelated metadata: "+
			"a node can join only with empty directories", from.NodeID, s.NodeID)
	case !h.Directory.IsZero() && h.Directory != s.Directory:
		return fmt.Sprintf("node %d has another disk than the voter of that name", s.NodeID)
	}
	return ""
}

// open dials a node and exchanges the first messages. A refusal comes with the node's status.
func (m *Member) open(
	ctx context.Context, h hello, dial func(context.Context) (net.Conn, error),
) (conn net.Conn, peer status, err error) {
	ctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()
	conn, err = dial(ctx)
	if err != nil {
		return nil, peer, err
	}
	if s, ok := conn.(Stranger); ok {
		return nil, peer, m.tellStranger(ctx, s)
	}
	conn, err = m.streams.track(conn)
	if err != nil {
		return nil, peer, err
	}
	socket := conn // a return clears conn, possibly while the function below runs
	disarm := context.AfterFunc(ctx, func() { socket.Close() })
	h.Version = handshakeVersion
	h.From = m.status()
	h.From.Seen = m.sightingOf(h.To)
	h.Unaware = !m.toldInUse.Load()
	if m.opts.Keyless != nil && !m.opts.Keyless() {
		h.Proofs = m.proofsOf(h.From.Applied)
	}
	_, err = conn.Write(appendMessage([]byte(protocol.StreamMagic), h))
	if err == nil {
		err = readMessage(conn, &peer)
	}
	if !disarm() {
		err = errNoAnswer
	} else if err == nil {
		err = peer.refused(&h)
	}
	if err == refusal(ErrUnknownKey.Error()) {
		m.noteStranger(&peer)
	}
	if err == nil || peer.InUse {
		m.toldInUse.Store(peer.InUse)
	}
	if err == nil {
		err = m.checkSighting(peer.Seen)
	}
	if err != nil {
		conn.Close()
		return nil, peer, err
	}
	return conn, peer, nil
}

var errNoAnswer = errors.New("no answer")

// refused returns the error for the status s in answer to h, or nil.
func (s *status) refused(h *hello) error {
	switch {
	case s.Refusal == "":
		return nil
	case s.Refusal == ErrUnknownKey.Error():
		return refusal(s.Refusal)
	case s.NodeID >= 0 && s.NodeID != h.To && h.To != anyNode:
		return misdirection(s.Refusal)
	case s.NodeID >= 0 && s.Level < Level && !h.From.listed() &&
		(h.To == anyNode || h.From.offers()):
		return fmt.Errorf("node %d runs an earlier release, which admits no node: upgrade it",
			s.NodeID)
	case s.InUse:
		return inUse(s.Refusal)
	case s.Retry:
		return errors.New(s.Refusal)
	case refusal(s.Refusal) == ErrRemoved && isGivenUp(s.GivenUp, h.From.Directory):
		return ErrGivenUp
	}
	return refusal(s.Refusal)
}

// readHello reads the first message of a stream.
func readHello(conn net.Conn) (h hello, err error) {
	// A deadline could undo the one with which the listener interrupts reads.
	defer time.AfterFunc(handshakeTimeout, func() { conn.Close() }).Stop()
	err = readMessage(conn, &h)
	return h, err
}

func denial(why error) status {
	return status{identity: identity{NodeID: -1}, Refusal: why.Error()}
}

// Accept serves a stream whose magic has been read, until it ends or ctx is done. If denied is not
// nil, the caller may not talk to a voter and gets its text.
func (m *Member) Accept(ctx context.Context, socket net.Conn, denied error) {
	conn, err := m.streams.track(socket)
	if err != nil {
		return
	}
	defer conn.Close()
	h, err := readHello(conn)
	if err != nil {
		return
	}
	own := m.answer(&h, denied)
	isRaft := !h.Directory.IsZero()
	if own.Refusal == "" && !isRaft && !h.Offer {
		hangUp, ok := m.noteCaller(&h.From, conn)
		defer hangUp()
		if !ok {
			own.Refusal = fmt.Sprintf("a cluster has at most %d nodes", maxNodes)
		}
	}
	if _, err := conn.Write(appendMessage(nil, own)); err != nil {
		return
	}
	switch {
	case own.Refusal != "" && !isRaft && !own.Retry:
		m.opts.Logger.Log(ctx, m.warnings.Level("in", own.Refusal), "refused a node",
			slog.String("from", conn.RemoteAddr().String()), slog.String("reason", own.Refusal))
	case own.Refusal != "":
	case isRaft:
		m.streams.serve(ctx, conn)
	case h.Offer:
		m.keepOffer(ctx, h.From.NodeID, conn)
	default:
		m.serveWatch(ctx, conn)
	}
}

// answer returns this node's status for the sender of h. Raft's first message makes this node join
// the sender's quorum.
func (m *Member) answer(h *hello, denied error) status {
	if denied != nil && denied != ErrUnknownKey {
		return denial(denied)
	}
	if denied == nil && m.obeys(h.From.GivenUp) {
		m.noteExpulsion(ErrGivenUp)
	}
	if denied == nil && h.Stranger || denied != nil && m.isProven(h) {
		m.noteStranger(&h.From)
	}
	if h.Stranger {
		return status{identity: identity{NodeID: -1}, Refusal: "the call ends here", Retry: true}
	}
	own := m.status()
	// A caller with a valid login learns that from the controller, whose image is current.
	unwanted := denied != nil && m.opts.Unwanted != nil && m.opts.Unwanted(h.From.NodeID)
	if unwanted || m.opts.Retired(h.From.Directory) || isGivenUp(own.GivenUp, h.From.Directory) {
		if m.memory.get().Drill {
			return status{identity: identity{NodeID: -1}, Refusal: "a drill runs here", Retry: true}
		}
		removed := denial(ErrRemoved)
		removed.GivenUp = own.GivenUp
		return removed
	}
	if denied != nil {
		return m.denyStranger(h, &own)
	}
	if h.Probe {
		m.noteProbe(h, &own)
		own.End = m.position()
		own.Lacks = m.lacks(h.From.Applied)
		own.Refusal = "a probe ends here"
		own.Retry = true
		return own
	}
	if why := m.expulsionOf(h); why != nil {
		return denial(why)
	}
	m.examine(h, &own)
	if own.Refusal != "" {
		return own
	}
	own.Seen = m.sightingOf(h.From.NodeID)
	err := m.checkSighting(h.From.Seen)
	own.WentBack = m.WentBack()
	joins := !h.Directory.IsZero() && !(m.joined.Load() && own.joined())
	if err == nil && joins {
		err = m.join(h.From.Origin)
	}
	if err != nil {
		own.Refusal = err.Error()
		own.Retry = true
	} else if joins && *m.origin.Load() != h.From.Origin {
		own.Refusal = "it has joined another quorum"
	}
	return own
}

// examine puts the reason why h is refused, if there is one, into this node's status own.
func (m *Member) examine(h *hello, own *status) {
	from := &h.From
	known, _ := m.config().node(from.NodeID)
	running, err := m.watched(from.NodeID)
	if err != nil {
		running = status{}
	}
	own.Refusal, own.Retry = own.refusalOf(h, known, &running)
	switch {
	case own.Refusal == "":
	case own.Retry && running.Directory == from.Directory:
		own.InUse = true
		m.challenge(from)
	case m.supplants(h) && m.yields():
		own.Retry = true
		m.noteExpulsion(ErrSecondCluster)
	case m.supplants(h):
		m.noteDispute(Foreign, from)
	case !running.Directory.IsZero() && running.Directory != from.Directory:
		own.Retry = own.Retry || !m.outlives(from)
	}
}

// outlives reports whether the watched process with the id of rival has shown that it runs since
// rival first called. The watch of a node without power takes seconds to fail.
func (m *Member) outlives(rival *status) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	p := m.peers[rival.NodeID]
	if p == nil || rival.NodeID == m.self.NodeID {
		return true
	}
	if p.rival != rival.Incarnation {
		p.rival = rival.Incarnation
		p.rivalSince = p.received
	}
	return p.received > p.rivalSince+1 // One status may have been in flight.
}
