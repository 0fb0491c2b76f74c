package quorum

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"oncelog/config"
	"oncelog/internal/diskwatch"
	"oncelog/internal/loglimit"
	"oncelog/protocol"
)

// Options configure a [Member]. All are required, except for the last two.
type Options struct {
	NodeID int32
	Voters []config.Voter
	// ClusterID returns the id of this node's cluster, or "" while it has none.
	ClusterID func() string

	Raft      *raft.Config // LocalID is set by Open
	Machine   raft.FSM
	Log       raft.LogStore
	Stable    raft.StableStore // each value must be durable when Set returns
	Snapshots raft.SnapshotStore

	// Dial returns a connection to the controller listener of a voter, after TLS and SASL.
	Dial func(ctx context.Context, voter int32) (net.Conn, error)
	// RequestTimeout limits one exchange with another voter.
	RequestTimeout time.Duration
	// Failed is called if the node is refused or cannot store its vote. It is then cut off.
	Failed func(error)
	Logger *slog.Logger

	// SuspicionTimeout is the silence that makes a voter suspect. With 0, this node takes no part.
	SuspicionTimeout time.Duration
	// Examine is called ten times a second if there is a SuspicionTimeout, with the time for which
	// the process has run since. It must not block.
	Examine func(elapsed time.Duration) Findings
}

// A Member is this node as one of several voters.
type Member struct {
	// Immutable once started is closed.
	opts        Options
	self        identity
	incarnation protocol.UUID
	raft        *raft.Raft
	transport   *transport
	streams     *streams
	commits     map[int32]chan commit    // by follower; capacity 1, a new commit replaces the old
	confirming  map[int32]chan struct{}  // by follower; semaphore of maxConfirmations
	offered     map[int32]*atomic.Uint64 // by follower; the last term in which Resign chose it
	outranked   chan uint64              // capacity 1; the term of a candidate with a shorter log
	campaign    atomic.Uint64            // the last term for which this node has taken its turn
	started     chan struct{}
	warnings    loglimit.Limiter
	disk        diskwatch.Disk // of the stores
	assessment  atomic.Pointer[assessment]
	ctx         context.Context
	cancel      context.CancelFunc

	mu       sync.Mutex     // guards the fields below
	running  sync.WaitGroup // added to only until ctx is canceled
	watches  map[int32]*watch
	progress map[int32]Progress
	lostTerm uint64        // its leader has ended or is isolated, and supervise has not seen that
	changed  chan struct{} // closed and replaced by notify
}

// Open starts raft on the stores and begins to dial the other voters. It does not wait for them.
func Open(o Options) (*Member, error) {
	var voters []int32
	for _, v := range o.Voters {
		voters = append(voters, v.ID)
	}
	self, err := loadIdentity(&o, voters)
	if err != nil {
		return nil, err
	}
	m := &Member{
		opts: o, self: self, incarnation: protocol.NewUUID(),
		commits: map[int32]chan commit{}, confirming: map[int32]chan struct{}{},
		offered: map[int32]*atomic.Uint64{}, started: make(chan struct{}),
		outranked: make(chan uint64, 1), warnings: loglimit.Limiter{Window: time.Minute},
		watches: map[int32]*watch{}, progress: map[int32]Progress{}, changed: make(chan struct{}),
	}
	m.disk.Name = "its metadata directory"
	m.assessment.Store(new(assessment))
	m.ctx, m.cancel = context.WithCancel(context.Background())
	for _, id := range voters {
		m.watches[id] = &watch{err: errNotDialed, wake: make(chan struct{}, 1)}
		if id != o.NodeID {
			m.commits[id] = make(chan commit, 1)
			m.confirming[id] = make(chan struct{}, maxConfirmations)
			m.offered[id] = new(atomic.Uint64)
		}
	}
	if err := m.openRaft(); err != nil {
		return nil, err
	}
	m.spawn(func() { m.transport.pump(m.ctx) })
	m.spawn(m.observe)
	m.spawn(m.supervise)
	if o.SuspicionTimeout > 0 {
		m.spawn(m.monitor)
	}
	for _, id := range voters {
		wake := m.watches[id].wake
		m.spawn(func() { m.watch(id, wake) })
		if id != o.NodeID {
			m.spawn(func() { m.announce(id) })
		}
	}
	return m, nil
}

func (m *Member) openRaft() (err error) {
	o := &m.opts
	m.streams = &streams{
		local:    streamAddr(address(o.NodeID, m.self.Directory)),
		accepted: make(chan net.Conn), closed: make(chan struct{}), open: map[*stream]struct{}{},
		dial: func(to int32, directory protocol.UUID) (net.Conn, error) {
			<-m.started
			conn, _, err := m.open(m.ctx, to, directory)
			return conn, err
		},
	}
	m.transport = &transport{
		m: m, incoming: make(chan raft.RPC),
		NetworkTransport: raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
			Stream: m.streams, Logger: o.Raft.Logger, Timeout: o.RequestTimeout,
			MaxPool:         maxIdle,
			MaxRPCsInFlight: 1, // a pipeline would bypass transport.AppendEntries
		}),
	}
	o.Raft.LocalID = serverID(o.NodeID)
	log := &guardedLog{LogStore: o.Log, closing: m.ctx.Done(), disk: &m.disk}
	m.raft, err = raft.NewRaft(o.Raft, o.Machine, log, guardedStable{o.Stable, m.fail, &m.disk},
		o.Snapshots, m.transport)
	close(m.started)
	if err != nil {
		m.cancel()
		return errors.Join(err, m.transport.Close())
	}
	if c := m.raft.GetConfiguration().Configuration(); len(c.Servers) > 0 && !IsCluster(c) {
		return errors.Join(errSingleNode, m.Close())
	}
	return nil
}

// Close stops raft and all connections. It does not close the stores.
func (m *Member) Close() error {
	m.Disconnect()
	err := m.raft.Shutdown().Error()
	m.running.Wait()
	return errors.Join(err, m.transport.Close())
}

// Disconnect cuts this node off from the other voters permanently.
func (m *Member) Disconnect() {
	m.mu.Lock()
	m.cancel()
	m.mu.Unlock()
	m.streams.Close()
}

func (m *Member) fail(err error) {
	closing := m.ctx.Err() != nil
	m.Disconnect()
	if !closing {
		m.opts.Failed(err)
	}
}

// spawn runs f on a goroutine that Close waits for, unless the member is closing.
func (m *Member) spawn(f func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.ctx.Err() == nil {
		m.running.Go(f)
	}
}

// observe turns raft's changes of state and leader into notifications.
func (m *Member) observe() {
	events := make(chan raft.Observation, 1) // raft drops an event if one is pending
	m.raft.RegisterObserver(raft.NewObserver(events, false, func(o *raft.Observation) bool {
		switch o.Data.(type) {
		case raft.RaftState, raft.LeaderObservation:
			return true
		}
		return false
	}))
	for {
		m.notify()
		select {
		case <-events:
		case <-m.ctx.Done():
			return
		}
	}
}

// Changed returns a channel that is closed when the leader or a [Peer] may have changed.
func (m *Member) Changed() <-chan struct{} {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.changed
}

func (m *Member) notify() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.notifyLocked()
}

func (m *Member) notifyLocked() {
	close(m.changed)
	m.changed = make(chan struct{})
}

// Raft returns the raft instance, for writing entries and reading its state.
func (m *Member) Raft() *raft.Raft { return m.raft }

// Directory returns the random id that is stored with this voter's votes.
func (m *Member) Directory() protocol.UUID { return m.self.Directory }

// Leader returns the node id of raft's leader, or -1 if none is known.
func (m *Member) Leader() int32 {
	a, _ := m.raft.LeaderWithID()
	if id, _, ok := parseAddress(a); ok {
		return id
	}
	return -1
}

// Leads reports whether this node is the leader in term, as far as it knows.
func (m *Member) Leads(term uint64) bool {
	return m.raft.State() == raft.Leader && m.raft.CurrentTerm() == term
}

// Reachable returns the number of voters that answer, including this one.
func (m *Member) Reachable() (n int) {
	for _, id := range m.self.Voters {
		if m.Peer(id).Reachable {
			n++
		}
	}
	return n
}

// Outdated returns the running voters whose release is below Level.
func (m *Member) Outdated() (ids []int32) {
	for _, id := range m.self.Voters {
		if s, err := m.watched(id); err == nil && s.Level < Level {
			ids = append(ids, id)
		}
	}
	return ids
}

// HasMajority reports whether enough voters answer to elect a leader.
func (m *Member) HasMajority() bool { return m.Reachable() > len(m.self.Voters)/2 }

// ClusterID returns the cluster id that this node or else another voter has been given, or "".
func (m *Member) ClusterID() string {
	id := m.opts.ClusterID()
	for _, voter := range m.self.Voters {
		s, _ := m.watched(voter)
		id = cmp.Or(id, s.ClusterID)
	}
	return id
}

// Resign hands the leadership to a running voter, if this node leads. It blocks for at most an
// election timeout.
//
// It tries each voter once a term. A second transfer to a stalled voter can block inside raft for
// ever, and raft then rejects all writes whenever this node leads.
func (m *Member) Resign() {
	members, term := m.members(), m.raft.CurrentTerm()
	for _, id := range m.self.Voters {
		if directory, ok := members[id]; ok && id != m.self.NodeID && m.Peer(id).Reachable &&
			!m.IsSuspect(id) && m.offered[id].Swap(term) != term {
			m.raft.LeadershipTransferToServer(serverID(id), address(id, directory)).Error()
			return
		}
	}
}

// members returns the directory of each voter in raft's latest configuration.
func (m *Member) members() map[int32]protocol.UUID {
	members := map[int32]protocol.UUID{}
	for _, s := range m.raft.GetConfiguration().Configuration().Servers {
		id, directory, _ := parseAddress(s.Address)
		members[id] = directory
	}
	return members
}

func (m *Member) status() status {
	return status{
		identity: m.self, Incarnation: m.incarnation, ClusterID: m.opts.ClusterID(),
		Leader: m.Leader(), Members: m.members(), Pulse: m.assessment.Load().pulse,
		Campaign: m.campaign.Load(), Level: Level,
	}
}

// Voters returns the ids of controller.quorum.voters in order. The caller must not modify them.
func (m *Member) Voters() []int32 { return m.self.Voters }
