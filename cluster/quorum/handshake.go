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

const (
	handshakeVersion = 1
	handshakeTimeout = 5 * time.Second
)

// A hello opens a stream.
type hello struct {
	Version int    `json:"version"`
	From    status `json:"from"`
	To      int32  `json:"to"`
	// Directory is that of the voter whom raft addresses. It is zero for a watch.
	Directory protocol.UUID `json:"directory,omitzero"`
}

// A status describes the voter that sends it.
type status struct {
	identity
	Incarnation protocol.UUID `json:"incarnation"` // of the process
	ClusterID   string        `json:"clusterId"`   // empty until it is known
	Leader      int32         `json:"leader"`      // -1 if none is known
	// Members is raft's configuration as the voter knows it. It is empty before it has joined.
	Members map[int32]protocol.UUID `json:"members"`
	Refusal string                  `json:"refusal,omitempty"`
	Pulse   *pulse                  `json:"pulse,omitempty"` // nil from earlier releases
	// Campaign is the last term for which it has taken its turn. It is sent before that is stored.
	Campaign uint64 `json:"campaign,omitempty"`
	Level    int16  `json:"level,omitempty"`
}

// A refusal is a peer's reason for closing a stream.
type refusal string

func (r refusal) Error() string { return string(r) }

// A misdirection is a refusal by a node other than the one that was dialed. A stale name causes it,
// so it says nothing about the caller.
type misdirection string

func (m misdirection) Error() string { return string(m) }

func appendMessage(b []byte, message any) []byte {
	data, _ := json.Marshal(message) // both types always encode, in a few hundred bytes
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

// refusalOf returns why the voter s refuses h, or "". running reports whether the caller's node id
// belongs to a voter that s is watching.
func (s *status) refusalOf(h *hello, running bool) string {
	from := &h.From
	known, isMember := s.Members[from.NodeID]
	switch {
	case h.Version != handshakeVersion:
		return fmt.Sprintf("node %d has version %d of the quorum protocol, and node %d has %d",
			from.NodeID, h.Version, s.NodeID, handshakeVersion)
	case from.ClusterID != "" && s.ClusterID != "" && from.ClusterID != s.ClusterID:
		return fmt.Sprintf("node %d belongs to cluster %.40s, and node %d to cluster %s: "+
			"check cluster.id and log.dirs", from.NodeID, from.ClusterID, s.NodeID, s.ClusterID)
	case h.To != s.NodeID:
		return fmt.Sprintf("node %d answers at the address of voter %d: "+
			"check its name, node.id and controller.quorum.voters", s.NodeID, h.To)
	case !slices.Contains(s.Voters, from.NodeID):
		return fmt.Sprintf("node %d is not among the voters %v, and only voters can join: "+
			"check node.id and controller.quorum.voters", from.NodeID, s.Voters)
	case !slices.Equal(from.Voters, s.Voters):
		return fmt.Sprintf("nodes %d and %d list different voters: "+
			"give all nodes the same controller.quorum.voters", from.NodeID, s.NodeID)
	case !h.Directory.IsZero() && h.Directory != s.Directory:
		return fmt.Sprintf("node %d has another disk than the voter of that name", s.NodeID)
	case !h.Directory.IsZero():
		return "" // the caller's configuration may be newer than Members
	case from.NodeID == s.NodeID && from.Incarnation != s.Incarnation,
		isMember && known != from.Directory && running:
		return fmt.Sprintf("node id %d is used by a running node: "+
			"give each node its own node.id", from.NodeID)
	case isMember && known != from.Directory:
		return fmt.Sprintf("node %d has lost the disk with which it joined: bring that back, "+
			"or let it join as a new node with \"broker cluster replace %[1]d\"", from.NodeID)
	}
	return ""
}

// open dials a voter and exchanges the first messages. A refusal comes with the voter's status.
func (m *Member) open(
	ctx context.Context, to int32, directory protocol.UUID,
) (conn net.Conn, peer status, err error) {
	ctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()
	if conn, err = m.opts.Dial(ctx, to); err != nil {
		return nil, peer, err
	}
	if conn, err = m.streams.track(conn); err != nil {
		return nil, peer, err
	}
	socket := conn // a return clears conn, possibly while the function below runs
	disarm := context.AfterFunc(ctx, func() { socket.Close() })
	h := hello{handshakeVersion, m.status(), to, directory}
	if _, err = conn.Write(appendMessage([]byte(protocol.StreamMagic), h)); err == nil {
		err = readMessage(conn, &peer)
	}
	if !disarm() {
		err = errors.New("no answer")
	} else if err == nil && peer.Refusal != "" {
		err = refusal(peer.Refusal)
		if peer.NodeID >= 0 && peer.NodeID != to {
			err = misdirection(peer.Refusal)
		}
	}
	if err != nil {
		conn.Close()
		return nil, peer, err
	}
	return conn, peer, nil
}

// Accept serves a stream whose magic has been read, until it ends or ctx is done. If denied is not
// nil, the caller may not talk to a voter and gets its text.
func (m *Member) Accept(ctx context.Context, socket net.Conn, denied error) {
	conn, err := m.streams.track(socket)
	if err != nil {
		return
	}
	defer conn.Close()
	// A deadline could undo the one with which the listener interrupts reads.
	timeout := time.AfterFunc(handshakeTimeout, func() { conn.Close() })
	var h hello
	err = readMessage(conn, &h)
	if timeout.Stop(); err != nil {
		return
	}
	own := m.status()
	if own.Refusal = own.refusalOf(&h, m.Peer(h.From.NodeID).Reachable); denied != nil {
		own = status{identity: identity{NodeID: -1}, Refusal: denied.Error()}
	}
	if _, err := conn.Write(appendMessage(nil, own)); err != nil {
		return
	}
	isWatch := h.Directory.IsZero()
	switch {
	case own.Refusal != "" && isWatch:
		m.opts.Logger.Log(ctx, m.warnings.Level("in", own.Refusal), "refused a node",
			slog.String("from", conn.RemoteAddr().String()), slog.String("reason", own.Refusal))
	case own.Refusal != "":
	case isWatch:
		m.noteCaller(&h.From)
		m.serveWatch(ctx, conn)
	default:
		m.streams.serve(ctx, conn)
	}
}
