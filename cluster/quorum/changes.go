package quorum

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"oncelog/protocol"
)

const (
	// changeTimeout limits the wait to start a change of the configuration.
	changeTimeout = 10 * time.Second
	// maxViewAge is how long a planned change may wait for raft, as behind a disk that hangs. Then
	// it is planned again, because a node that it counts on may have failed.
	maxViewAge = 500 * time.Millisecond
	// changeInterval is how often the leader looks again at a change that has to wait.
	changeInterval = 50 * time.Millisecond
)

// A change is one step from one configuration to the next.
type change struct {
	node   Node // its new entry
	remove bool
	// compatible means that earlier releases can follow the change.
	compatible bool
	event      string // for the log, or ""
}

// A view is what the leader knows when it plans a change.
type view struct {
	config  *configuration
	listed  []int32 // the voters of the settings
	dynamic bool    // the quorum is dynamic, or has to become so
	// running has the statuses of this node and of those that it watches and is watched by.
	running  map[int32]*status
	caughtUp func(id int32) bool
	address  func(id int32) string
	vacant   func(old Node, successor *status) bool
}

// next returns the change that the running nodes need most. If there is none, waiting reports
// whether one becomes possible when a node has caught up, or its predecessor is gone.
func (v *view) next() (_ *change, waiting bool) {
	for _, n := range v.config.nodes {
		if described := v.describe(n); described != n || n.single {
			return &change{node: described}, false
		}
	}
	for _, id := range slices.Sorted(maps.Keys(v.running)) {
		s := v.running[id]
		n, known := v.config.node(id)
		joiner := Node{ID: id, directory: s.Directory}
		switch {
		case !known && !v.dynamic && s.listed() && slices.Equal(s.Voters, v.listed):
			joiner.Voter = true // The node has replaced a static voter.
			return &change{node: joiner, compatible: true, event: "a voter has joined"}, false
		case !known && s.Level >= Level && len(v.config.nodes) < maxNodes:
			return &change{node: v.describe(joiner), event: "a node has joined"}, false
		case !known:
		case n.directory != s.Directory:
			// Raft would keep the progress of the old disk under the same id.
			if n.Voter && !(v.dynamic && s.AutoJoin && v.checkRemoval(id) == nil) {
				continue
			}
			if v.vacant(n, s) {
				return &change{node: n, remove: true, event: "a node has a new disk"}, false
			}
			waiting = true
		case !n.Voter && v.dynamic && s.AutoJoin && !s.offers():
			n.Voter = true
			waiting = true
			if v.caughtUp(id) {
				return &change{node: n, event: "a voter has joined"}, false
			}
		}
	}
	return nil, waiting
}

// describe returns the entry that n should have.
func (v *view) describe(n Node) Node {
	if n.Voter && !v.dynamic {
		return n
	}
	if !n.described {
		n.described = true
		n.Address = v.address(n.ID)
	}
	if s := v.running[n.ID]; s != nil && s.Directory == n.directory {
		if !s.DirectoryID.IsZero() {
			n.DirectoryID = s.DirectoryID
		}
		if validAddress(s.Address) {
			n.Address = s.Address
		}
	}
	return n
}

// checkRemoval returns an error unless the other voters have a majority that works.
func (v *view) checkRemoval(id int32) error {
	var down []int32
	for _, n := range v.config.nodes {
		s := v.running[n.ID]
		if n.Voter && n.ID != id && (s == nil || s.Directory != n.directory || !v.caughtUp(n.ID)) {
			down = append(down, n.ID)
		}
	}
	if rest := len(v.config.voters) - 1; rest-len(down) <= rest/2 {
		return fmt.Errorf("%w: the others would have no majority, because the voters %v are "+
			"stopped or behind; start or remove those first", ErrNotRemovable, down)
	}
	return nil
}

func (m *Member) view() *view {
	own := m.status()
	committed := m.raft.CommitIndex()
	v := &view{
		config: m.config(), listed: m.self.Voters, address: m.Address, vacant: m.isVacant,
		dynamic: own.Dynamic || len(m.self.Voters) == 0, running: map[int32]*status{},
		caughtUp: func(id int32) bool {
			p := m.Progress(id)
			return id == m.self.NodeID || !m.IsSuspect(id) && p.LastIndex >= committed &&
				time.Since(p.LastContact) < m.opts.Raft.HeartbeatTimeout
		},
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for id, p := range m.peers {
		if p.err == nil && len(p.calls) > 0 {
			v.running[id] = new(p.last)
		}
	}
	v.running[m.self.NodeID] = &own
	return v
}

// reconfigure makes the leader admit nodes and keep their entries up to date.
func (m *Member) reconfigure() {
	for {
		changed := m.Changed()
		var retry <-chan time.Time
		if m.raft.State() == raft.Leader {
			waiting := false
			err := m.change(m.ctx, func(v *view) (c *change, _ error) {
				c, waiting = v.next()
				return c, nil
			})
			if err != nil || waiting {
				changed = nil
				retry = time.After(changeInterval)
			}
		}
		select {
		case <-changed:
		case <-retry:
		case <-m.ctx.Done():
			return
		}
	}
}

// change makes the change that plan returns, if any, and blocks until it is committed. It may call
// plan several times.
func (m *Member) change(ctx context.Context, plan func(*view) (*change, error)) error {
	select {
	case m.changing <- struct{}{}:
		defer func() { <-m.changing }()
	case <-ctx.Done():
		return ctx.Err()
	}
	for deadline := time.Now().Add(changeTimeout); ; {
		err := m.tryChange(ctx, plan)
		if err != raft.ErrEnqueueTimeout || time.Now().After(deadline) {
			return err
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
	}
}

// tryChange returns raft.ErrEnqueueTimeout if the change has not begun within maxViewAge.
func (m *Member) tryChange(ctx context.Context, plan func(*view) (*change, error)) error {
	term := m.raft.CurrentTerm()
	deadline := time.Now().Add(maxViewAge)
	if m.ctx.Err() != nil || !m.Leads(term) {
		return raft.ErrNotLeader
	}
	v := m.view()
	c, err := plan(v)
	if c == nil || err != nil {
		return err
	}
	if !c.compatible {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		defer context.AfterFunc(m.ctx, cancel)()
		if err := m.opts.Prepare(ctx, v.dynamic); err != nil {
			return err
		}
	}
	if !m.Leads(term) || !slices.Equal(m.config().nodes, v.config.nodes) {
		return raft.ErrLeadershipLost
	}
	if old, _ := v.config.node(c.node.ID); c.node.Voter && !old.Voter &&
		m.opts.Barred(c.node) {
		return fmt.Errorf("%w: it has been removed", ErrUnreachable) // and is about to exit
	}
	defer m.notify()
	err = m.apply(c, v.config, time.Until(deadline))
	if err == nil && c.event != "" {
		kind := map[bool]string{true: "voter", false: "observer"}[c.node.Voter]
		m.opts.Logger.Info(c.event, slog.Int(kind, int(c.node.ID)))
	}
	return err
}

// Unchanged calls f while the voters cannot change. The caller retires nodes in it, which then get
// no vote.
func (m *Member) Unchanged(ctx context.Context, f func()) {
	select {
	case m.changing <- struct{}{}:
		defer func() { <-m.changing }()
		f()
	case <-ctx.Done():
	}
}

func (m *Member) apply(c *change, from *configuration, timeout time.Duration) error {
	id := serverID(c.node.ID)
	address := c.node.raftAddress()
	switch old, _ := from.node(c.node.ID); {
	case timeout <= 0: // raft would wait forever
		return raft.ErrEnqueueTimeout
	case c.remove:
		return m.raft.RemoveServer(id, 0, timeout).Error()
	case c.node.Voter:
		return m.raft.AddVoter(id, address, 0, timeout).Error()
	case old.Voter:
		return m.raft.DemoteVoter(id, 0, timeout).Error()
	}
	return m.raft.AddNonvoter(id, address, 0, timeout).Error()
}

// The reasons for which the leader rejects a change. Other errors mean that it may no longer lead.
var (
	ErrNotRemovable = errors.New("the voter cannot be removed")
	ErrStatic       = errors.New("the quorum is static")
	ErrIsVoter      = errors.New("the node is a voter")
	ErrNoVoter      = errors.New("there is no such voter")
	ErrUnreachable  = errors.New("no controller with that id answers")
	ErrLagging      = errors.New("no node with that directory id has caught up")
)

// changeSoon is like change, but first lets the changes that the leader makes by itself pass, and
// repeats plan for up to an election timeout while a node may be catching up.
func (m *Member) changeSoon(ctx context.Context, plan func(*view) (*change, error)) error {
	var deadline time.Time
	for {
		again := false
		err := m.change(ctx, func(v *view) (c *change, err error) {
			c, _ = v.next()
			again = c != nil && v.dynamic
			if again {
				return c, nil
			}
			return plan(v)
		})
		passing := errors.Is(err, ErrLagging) || errors.Is(err, ErrUnreachable) ||
			errors.Is(err, ErrNotRemovable)
		if again && err == nil {
			continue
		}
		if deadline.IsZero() { // the wait for other changes does not count
			deadline = time.Now().Add(m.opts.Raft.ElectionTimeout)
		}
		if !passing || time.Now().After(deadline) {
			return err
		}
		select {
		case <-time.After(changeInterval):
		case <-ctx.Done():
			return err
		}
	}
}

// AddVoter makes the leader promote an observer that has caught up.
func (m *Member) AddVoter(ctx context.Context, id int32, directoryID protocol.UUID) error {
	return m.changeSoon(ctx, func(v *view) (*change, error) {
		n, known := v.config.node(id)
		switch s := v.running[id]; {
		case !v.dynamic:
			return nil, ErrStatic
		case n.Voter:
			return nil, ErrIsVoter
		case s == nil || s.offers():
			return nil, ErrUnreachable
		case !known || n.DirectoryID != directoryID || !v.caughtUp(id):
			return nil, ErrLagging
		}
		n.Voter = true
		return &change{node: n, event: "a voter has joined"}, nil
	})
}

// RemoveVoter makes the leader demote a voter to an observer. If that is this node, it only hands
// over the leadership, and the caller must ask its successor.
func (m *Member) RemoveVoter(ctx context.Context, id int32, directoryID protocol.UUID) error {
	return m.changeSoon(ctx, func(v *view) (*change, error) {
		n, _ := v.config.node(id)
		switch {
		case !v.dynamic:
			return nil, ErrStatic
		case !n.Voter || len(v.config.voters) == 1,
			n.DirectoryID != directoryID && !n.DirectoryID.IsZero():
			return nil, ErrNoVoter
		}
		if err := v.checkRemoval(id); err != nil {
			return nil, err
		}
		if id == m.self.NodeID {
			if m.resign() {
				m.startElection()
			}
			return nil, raft.ErrNotLeader
		}
		n.Voter = false
		return &change{node: n, event: "a voter has been removed"}, nil
	})
}

// Forget makes the leader remove a node that is not running, so that a node with another disk can
// take its id. It reports whether the node was a member. A voter of a dynamic quorum stays.
func (m *Member) Forget(id int32) (wasMember bool, err error) {
	err = m.change(m.ctx, func(v *view) (*change, error) {
		n, known := v.config.node(id)
		wasMember = known && !(n.Voter && v.dynamic)
		if !wasMember {
			return nil, nil
		}
		if m.Peer(id).Reachable {
			return nil, fmt.Errorf("node %d is running: %w", id, ErrNotRemovable)
		}
		if n.Voter && m.countReachable(v.config.voters) <= (len(v.config.voters)-1)/2 {
			return nil, fmt.Errorf("too few other voters are running: %w", ErrNotRemovable)
		}
		return &change{node: n, remove: true, compatible: true}, nil
	})
	return wasMember, err
}
