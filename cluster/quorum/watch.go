package quorum

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"reflect"
	"syscall"
	"time"

	"oncelog/protocol"
)

const (
	statusInterval = time.Second
	statusTimeout  = 4 * statusInterval

	// Bounds of the exponential backoff between two dials of a watch.
	minRedial = 5 * time.Millisecond
	maxRedial = time.Second
)

// A Peer is what a member knows of a voter's process.
type Peer struct {
	// Reachable means that the voter answers, with the disk that the quorum knows, if any.
	Reachable bool
	// Gone means that its address refuses connections.
	Gone bool
	// Incarnation identifies the process that answers. It is zero if none does.
	Incarnation protocol.UUID
	// Serving means that it reports that its broker accepts connections.
	Serving bool
}

// A watch is the state of the connection to one voter. Member.mu guards it.
type watch struct {
	last     status // the last status of the node, even if err is set
	err      error  // nil while the watch is established
	conn     net.Conn
	received uint64        // the number of statuses
	wake     chan struct{} // capacity 1; ends the backoff; not guarded
}

var errNotDialed = errors.New("not dialed yet")

// Peer returns the state of a voter, which may be this node.
func (m *Member) Peer(id int32) Peer {
	if id == m.self.NodeID {
		return Peer{Reachable: true, Incarnation: m.incarnation}
	}
	s, err := m.watched(id)
	if err != nil {
		return Peer{Gone: errors.Is(err, syscall.ECONNREFUSED)}
	}
	known, isMember := m.members()[id]
	return Peer{
		Reachable: !isMember || known == s.Directory, Incarnation: s.Incarnation,
		Serving: s.Pulse != nil && s.Pulse.Serving,
	}
}

// watched returns the last status of a voter, and why it is not current.
func (m *Member) watched(id int32) (status, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if w := m.watches[id]; w != nil {
		return w.last, w.err
	}
	return status{}, errNotDialed
}

// watch follows the status of a voter until the member closes. Watching this node's own address
// reveals a second process with the same node id.
func (m *Member) watch(id int32, wake <-chan struct{}) {
	for pause := minRedial; ; pause = min(2*pause, maxRedial) {
		began := time.Now()
		conn, s, err := m.open(m.ctx, id, protocol.UUID{})
		for err == nil {
			m.noteStatus(id, s, conn, nil)
			conn.SetReadDeadline(time.Now().Add(statusTimeout))
			s = status{}
			err = readMessage(conn, &s)
		}
		if m.ctx.Err() != nil {
			return
		}
		m.noteStatus(id, s, nil, err)
		if conn != nil {
			conn.Close()
			if id == m.self.NodeID {
				return
			} else if pause = 0; time.Since(began) < minRedial {
				pause = minRedial
			}
		}
		select {
		case <-time.After(pause):
			pause = max(pause, minRedial)
		case <-wake:
		case <-m.ctx.Done():
			return
		}
	}
}

// noteStatus records the outcome of a watch's latest read or dial.
func (m *Member) noteStatus(id int32, s status, conn net.Conn, err error) {
	switch err.(type) {
	case refusal, misdirection:
		m.opts.Logger.Log(m.ctx, m.warnings.Level("out", err.Error()), "refused by a voter",
			slog.Int("voter", int(id)), slog.String("reason", err.Error()))
	}
	term, leader := m.raft.CurrentTerm(), m.Leader()
	m.mu.Lock()
	defer m.mu.Unlock()
	w := m.watches[id]
	before := *w
	if w.conn, w.err = conn, err; err == nil {
		w.last = s
		w.received++
	}
	gone := errors.Is(err, syscall.ECONNREFUSED)
	restarted := !before.last.Incarnation.IsZero() && w.last.Incarnation != before.last.Incarnation
	if id == leader && id != m.self.NodeID &&
		(restarted || gone && !errors.Is(before.err, syscall.ECONNREFUSED)) {
		m.lostTerm = term
	}
	if (err == nil) != (before.err == nil) || err != nil && err.Error() != before.err.Error() ||
		!reflect.DeepEqual(w.last, before.last) {
		m.notifyLocked()
	}
}

// noteCaller dials a voter at once that has just dialed this node. A watch of its previous process
// may not have noticed the end, as after a power failure.
func (m *Member) noteCaller(from *status) {
	m.mu.Lock()
	w := *m.watches[from.NodeID]
	m.mu.Unlock()
	if w.conn != nil && w.last.Incarnation == from.Incarnation {
		return
	}
	select {
	case w.wake <- struct{}{}:
	default:
	}
	if w.conn != nil && from.NodeID != m.self.NodeID {
		w.conn.Close()
	}
}

// serveWatch sends this node's status until the stream ends.
func (m *Member) serveWatch(ctx context.Context, conn *stream) {
	m.spawn(func() {
		io.Copy(io.Discard, conn)
		conn.Close()
	})
	interval := statusInterval
	if m.opts.SuspicionTimeout > 0 {
		interval = pulseInterval
	}
	tick := time.NewTicker(interval)
	defer tick.Stop()
	var sent []byte
	for {
		// Most changes concern other watches, and leave this status unchanged.
		changed := m.Changed()
		if message := appendMessage(nil, m.status()); !bytes.Equal(message, sent) {
			if _, err := conn.Write(message); err != nil {
				return
			}
			sent = message
		}
		select {
		case <-changed:
		case <-tick.C:
			sent = nil
		case <-conn.closed:
			return
		case <-ctx.Done():
			return
		}
	}
}
