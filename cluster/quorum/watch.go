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

// A Peer is what a member knows of another node's process. An observer knows only the voters.
type Peer struct {
	// Reachable means that the voter answers, with the disk that the quorum knows, if any.
	Reachable bool
	// Gone means that its address refuses connections.
	Gone bool
	// Incarnation identifies the process that answers. It is zero if none does.
	Incarnation protocol.UUID
	// Serving means that it reports that its broker accepts connections.
	Serving bool
	// ControllerOnly means that it had no broker when it last answered.
	ControllerOnly bool
	// Watched means that this node follows its status.
	Watched bool
}

// A watch is the state of the connection on which a node sends its status.
type watch struct {
	last     status // the last status of the node, even if err is set
	err      error  // nil while the watch is established
	conn     net.Conn
	received uint64 // the number of statuses
}

var errNotDialed = errors.New("not dialed yet")

// Peer returns the state of a node, which may be this one.
func (m *Member) Peer(id int32) Peer {
	if id == m.self.NodeID {
		return Peer{
			Reachable: true, Incarnation: m.incarnation, ControllerOnly: m.opts.ControllerOnly,
		}
	}
	s, err := m.watched(id)
	p := Peer{ControllerOnly: s.ControllerOnly, Watched: err != errNotDialed}
	p.Gone = errors.Is(err, syscall.ECONNREFUSED)
	if err == nil {
		known, isMember := m.config().node(id)
		p.Reachable = !isMember || known.directory == s.Directory
		p.Incarnation = s.Incarnation
		p.Serving = s.Pulse != nil && s.Pulse.Serving
	}
	return p
}

// watched returns the last status of a node, and why it is not current.
func (m *Member) watched(id int32) (status, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if p := m.peers[id]; p != nil {
		return p.last, p.err
	}
	return status{}, errNotDialed
}

// watch follows the status of a node until ctx is done. Watching this node's own address reveals a
// second process with the same node id.
func (m *Member) watch(ctx context.Context, p *peer) {
	for pause := minRedial; ; pause = min(2*pause, m.maxRedial()) {
		began := time.Now()
		conn, s, err := m.call(ctx, hello{To: p.id})
		if err == nil {
			err = m.follow(ctx, p, conn, s)
		}
		if ctx.Err() != nil {
			return
		}
		m.noteStatus(ctx, p, status{}, nil, err)
		if conn != nil {
			if p.id == m.self.NodeID {
				return
			}
			pause = 0
			if time.Since(began) < minRedial {
				pause = minRedial
			}
		}
		select {
		case <-time.After(pause):
			pause = max(pause, minRedial)
		case <-p.wake:
		case <-ctx.Done():
			return
		}
	}
}

// maxRedial is short while a node that the voters cannot dial has no leader. A starting voter waits
// for its call; see hasHeardAll.
func (m *Member) maxRedial() time.Duration {
	if m.opts.Address == "" && m.Leader() < 0 {
		return maxRedial / 5
	}
	return maxRedial
}

// follow notes s and the statuses that follow it on conn, until that fails.
func (m *Member) follow(ctx context.Context, p *peer, conn net.Conn, s status) (err error) {
	session, cancel := context.WithCancel(ctx)
	defer cancel()
	m.spawn(func() {
		if m.opts.Address == "" {
			m.offer(session, p.id)
		}
		<-session.Done()
		conn.Close()
	})
	for err == nil {
		m.noteStatus(ctx, p, s, conn, nil)
		conn.SetReadDeadline(time.Now().Add(statusTimeout))
		s = status{}
		err = readMessage(conn, &s)
	}
	return err
}

// noteStatus records the outcome of a watch's latest read or dial, unless ctx has ended the watch.
func (m *Member) noteStatus(ctx context.Context, p *peer, s status, conn net.Conn, err error) {
	switch err.(type) {
	case refusal, misdirection:
		m.opts.Logger.Log(ctx, m.warnings.Level("out", err.Error()), "refused by a voter",
			slog.Int("voter", int(p.id)), slog.String("reason", err.Error()))
	}
	term := m.raft.CurrentTerm()
	leader := m.Leader()
	m.mu.Lock()
	defer m.mu.Unlock()
	if ctx.Err() != nil {
		return
	}
	before := p.watch
	if isExpulsion(err) {
		m.expelled = err
	}
	p.conn = conn
	p.err = err
	if err == nil {
		p.last = s
		p.received++
		p.noteAddress(&s)
	}
	if err == nil && p.id != m.self.NodeID {
		m.memory.noteSighting(&s)
		m.memory.noteGivenUp(s.GivenUp, time.Now())
	}
	// A leader cannot call a node without a controller listener, whose watch may be in its backoff.
	if l := m.peers[s.Leader]; err == nil && s.Leader != before.last.Leader && l != nil &&
		l.err != nil {
		l.redial()
	}
	gone := errors.Is(err, syscall.ECONNREFUSED)
	restarted := !before.last.Incarnation.IsZero() && p.last.Incarnation != before.last.Incarnation
	if restarted {
		p.acknowledged = commit{}
	}
	if p.id == leader && p.id != m.self.NodeID &&
		(restarted || gone && !errors.Is(before.err, syscall.ECONNREFUSED)) {
		m.lostTerm = term
	}
	if err == nil && s.Passed == term && before.last.Passed != term && leader != m.self.NodeID {
		m.lostTerm = term
	}
	if (err == nil) != (before.err == nil) || err != nil && err.Error() != before.err.Error() ||
		!reflect.DeepEqual(p.last, before.last) {
		m.notifyLocked()
	}
}

// A publication is this node's encoded status. It is immutable.
type publication struct {
	message  []byte
	outdated chan struct{} // closed when the next one is published
}

// publish encodes the status once for all watchers, at each change and as the pulse.
func (m *Member) publish() {
	interval := statusInterval
	if m.opts.SuspicionTimeout > 0 {
		interval = pulseInterval
	}
	tick := time.NewTicker(interval)
	defer tick.Stop()
	for due := true; ; {
		// Most changes concern other nodes, and leave this status unchanged.
		changed := m.Changed()
		last := m.published.Load()
		message := appendMessage(nil, m.status())
		differs := !bytes.Equal(message, last.message)
		if due || differs {
			m.published.Store(&publication{message, make(chan struct{})})
			close(last.outdated)
		}
		if due && differs {
			m.notify() // nothing else reports a truncated configuration or a new directory id
		}
		select {
		case <-changed:
			due = false
		case <-tick.C:
			due = true
		case <-m.ctx.Done():
			return
		}
	}
}

// serveWatch sends this node's status until the stream ends.
func (m *Member) serveWatch(ctx context.Context, conn *stream) {
	m.spawn(func() {
		io.Copy(io.Discard, conn)
		conn.Close()
	})
	for {
		p := m.published.Load()
		if _, err := conn.Write(p.message); err != nil {
			return
		}
		select {
		case <-p.outdated:
		case <-conn.closed:
			return
		case <-ctx.Done():
			return
		}
	}
}
