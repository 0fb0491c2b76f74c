package quorum

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"oncelog/config"
	"oncelog/internal/diskwatch"
	"oncelog/internal/loglimit"
	"oncelog/protocol"
)

// Options configure a [Member]. The static voters of a test need only those up to Logger.
type Options struct {
	NodeID int32
	Voters []config.Voter // of controller.quorum.voters
	// ClusterID returns the id of this node's cluster, or "" while it has none.
	ClusterID func() string

	Raft      *raft.Config // LocalID is set by Open
	Machine   raft.FSM
	Log       raft.LogStore
	Stable    raft.StableStore // each value must be durable when Set returns
	Snapshots raft.SnapshotStore

	// Dial returns a connection to the controller listener of a node, after TLS and SASL. It is
	// used if there is no DialAddress.
	Dial func(ctx context.Context, voter int32) (net.Conn, error)
	// RequestTimeout limits one exchange with another node.
	RequestTimeout time.Duration
	// Failed is called if the node is refused or cannot store its vote. It is then cut off.
	Failed func(error)
	Logger *slog.Logger

	// SuspicionTimeout is the silence that makes a node suspect. With 0, this node takes no part.
	SuspicionTimeout time.Duration
	// Examine is called ten times a second if there is a SuspicionTimeout, with the time for which
	// the process has run since. It must not block.
	Examine func(elapsed time.Duration) Findings

	// Dynamic reports whether the metadata has kraft.version 1. Prepare commits what must precede a
	// change that earlier releases cannot follow, including that feature if dynamic is set.
	Dynamic func() bool
	Prepare func(ctx context.Context, dynamic bool) error
	// Retired, if not nil, reports whether the node with a [Node.Directory] has been removed.
	Retired func(directory protocol.UUID) bool
	// Unwanted, if not nil, reports whether a node with an id was removed before its first start.
	Unwanted func(id int32) bool
	// Barred reports whether the leader must not make a node a voter. The default is Retired.
	Barred func(Node) bool
	// CheckVacant, if not nil, returns an error if a member may still run, although a node with its
	// id and another disk has called from the addresses of successor.
	CheckVacant func(ctx context.Context, old Node, successor []string) error

	Membership
}

// Membership describes a node beyond the settings that static voters share.
type Membership struct {
	// Address is that of this node's controller listener, or "". The default is in Voters.
	Address string
	// BrokerAddress is that of its inter-broker listener.
	BrokerAddress  string
	ControllerOnly bool
	// DirectoryID returns Node.DirectoryID.
	DirectoryID func() protocol.UUID

	Bootstrap []string // addresses of controllers
	// Founders are the first voters of a dynamic quorum. With FoundWithBootstrap, they are the
	// nodes at the addresses of Bootstrap.
	Founders           []int32
	FoundWithBootstrap bool
	AutoJoin           bool // this node asks to become a voter
	Grown              bool // a single node's stores may become those of a quorum

	// Joining is called before the stores first belong to a quorum, and by each later Open.
	Joining func() error
	// Secrets, if not nil, returns those that this node shares with its cluster's earlier disks.
	// Keyless, if not nil, reports whether its own disk knows no keys of nodes; see strangers.go.
	Secrets func() [][]byte
	Keyless func() bool

	// DialAddress is like Options.Dial. Probe only opens a TCP connection and closes it.
	DialAddress func(ctx context.Context, address string) (net.Conn, error)
	Probe       func(ctx context.Context, address string) error
	// Disputes, if not nil, returns those that this node has met outside the quorum. It must not
	// block.
	Disputes func() []Dispute
}

// A Member is this node as a voter or an observer.
type Member struct {
	// Immutable once started is closed.
	opts        Options
	self        identity // with the voters of the settings, and without the origin
	incarnation protocol.UUID
	opened      time.Time
	openedAt    uint64 // the last index of the log at that time
	memory      *memory
	heardAll    atomic.Bool // see hasHeardAll
	wentBack    atomic.Bool // this process has set or cleared remembered.WentBack

	awaitsOriginal atomic.Bool // callOriginal is running
	toldInUse      atomic.Bool // see hello.Unaware
	checked        atomic.Bool // ClearWentBack has been called
	raft           *raft.Raft
	transport      *transport
	streams        *streams
	outranked      chan uint64   // capacity 1; the term of a candidate with a shorter log
	changing       chan struct{} // capacity 1; held during a change of the configuration
	campaign       atomic.Uint64 // the last term for which this node has taken its turn
	passed         atomic.Uint64 // see status.Passed
	started        chan struct{}
	warnings       loglimit.Limiter
	disk           diskwatch.Disk // of the stores
	assessment     atomic.Pointer[assessment]
	parsed         atomic.Pointer[configuration]
	published      atomic.Pointer[publication]
	autoJoin       atomic.Bool // until it has been a voter, so that a removal holds (KAFKA-19850)
	ctx            context.Context
	cancel         context.CancelFunc

	joining sync.Mutex // serializes join, which sets the next two
	joined  atomic.Bool
	origin  atomic.Pointer[protocol.UUID]

	mu       sync.Mutex     // guards the fields below
	running  sync.WaitGroup // added to only until ctx is canceled
	peers    map[int32]*peer
	contacts []contact     // parallel to opts.Bootstrap
	expelled error         // see isExpulsion
	disputes []dispute     // oldest first
	founders []int32       // set at most once
	lostTerm uint64        // its leader has ended or is isolated, and supervise has not seen that
	changed  chan struct{} // closed and replaced by notify
}

func voterIDs(voters []config.Voter) (ids []int32) {
	for _, v := range voters {
		ids = append(ids, v.ID)
	}
	return ids
}

func (o *Options) setDefaults() {
	o.Address = cmp.Or(o.Address, o.listedAddress(o.NodeID))
	if o.Joining == nil {
		o.Joining = func() error { return nil }
	}
	if o.DirectoryID == nil {
		o.DirectoryID = func() protocol.UUID { return protocol.UUID{} }
	}
	if o.Retired == nil {
		o.Retired = func(protocol.UUID) bool { return false }
	}
	if o.Barred == nil {
		o.Barred = func(n Node) bool { return o.Retired(n.directory) }
	}
	if o.Dynamic == nil {
		o.Dynamic = func() bool { return false }
		o.Prepare = func(context.Context, bool) error { return nil }
	}
	if o.DialAddress == nil {
		o.Bootstrap = nil
	}
}

func (o *Options) listedAddress(id int32) string {
	for _, v := range o.Voters {
		if v.ID == id {
			return v.Listener.Address()
		}
	}
	return ""
}

// Open starts raft on the stores and begins to dial the other nodes. It does not wait for them.
func Open(o Options) (*Member, error) {
	o.setDefaults()
	voters := voterIDs(o.Voters)
	stored, err := loadIdentity(&o, voters)
	if err != nil {
		return nil, err
	}
	m := &Member{
		opts: o, incarnation: protocol.NewUUID(), opened: time.Now(), started: make(chan struct{}),
		self:      identity{NodeID: o.NodeID, Directory: stored.Directory, Voters: voters},
		outranked: make(chan uint64, 1), changing: make(chan struct{}, 1),
		warnings: loglimit.Limiter{Window: time.Minute}, changed: make(chan struct{}),
		peers: map[int32]*peer{}, contacts: make([]contact, len(o.Bootstrap)), founders: o.Founders,
		memory: loadMemory(o.Stable),
	}
	m.disk.Name = "its metadata directory"
	m.assessment.Store(new(assessment))
	m.parsed.Store(new(configuration))
	m.published.Store(&publication{outdated: make(chan struct{})})
	m.origin.Store(&stored.Origin)
	m.autoJoin.Store(o.AutoJoin && o.Address != "")
	m.ctx, m.cancel = context.WithCancel(context.Background())
	if err := m.openRaft(); err != nil {
		return nil, err
	}
	if err := m.checkStored(stored); err != nil {
		return nil, errors.Join(err, m.Close())
	}
	if m.votes() && !m.canLead() {
		o.Logger.Warn(fmt.Sprintf("this node is a voter, but cannot lead without a controller "+
			`listener: give it the role controller, or run "oncelog cluster remove-voter %d"`,
			o.NodeID))
	}
	m.updatePeers()
	if o.DialAddress != nil && m.hasMoved() {
		m.awaitsOriginal.Store(true)
		m.spawn(m.callOriginal)
	}
	m.spawn(func() { m.transport.pump(m.ctx) })
	m.spawn(m.observe)
	m.spawn(m.publish)
	m.spawn(m.supervise)
	m.spawn(m.reconfigure)
	m.spawn(m.judge)
	m.repeat(storeInterval, m.remember)
	m.repeat(classifyInterval, m.classifyGap)
	if o.DialAddress != nil {
		m.repeat(givenUpInterval, m.callGivenUp)
	}
	if o.SuspicionTimeout > 0 {
		m.spawn(m.monitor)
	}
	for i := range o.Bootstrap {
		m.spawn(func() { m.search(i) })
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
			conn, s, err := m.call(m.ctx, hello{To: to, Directory: directory})
			if err == nil && m.lacks(s.Applied) {
				return m.onlyForVotes(conn, s.Applied)
			}
			return conn, err
		},
	}
	m.transport = &transport{
		m: m, incoming: make(chan raft.RPC),
		NetworkTransport: raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
			Stream: m.streams, Logger: o.Raft.Logger, Timeout: o.RequestTimeout,
			MaxPool: maxIdle,
		}),
	}
	o.Raft.LocalID = serverID(o.NodeID)
	log := &guardedLog{LogStore: o.Log, closing: m.ctx.Done(), disk: &m.disk}
	log.leads = func() bool {
		<-m.started
		return m.raft.State() == raft.Leader
	}
	log.reconfigures = func(term uint64) { m.transport.readers.exclude(m.config().servers, term) }
	m.raft, err = raft.NewRaft(o.Raft, notingMachine{o.Machine, o.Log, m.memory}, log,
		guardedStable{o.Stable, m}, o.Snapshots, m.transport)
	if err == nil {
		m.openedAt = m.raft.LastIndex()
	}
	close(m.started)
	if err != nil {
		m.cancel()
		return errors.Join(err, m.transport.Close())
	}
	return nil
}

// Close stops raft and all connections. It does not close the stores.
func (m *Member) Close() error {
	m.Disconnect()
	// A shutdown can leave a change without a result forever. Without connections, it fails.
	m.changing <- struct{}{}
	defer func() { <-m.changing }()
	err := m.raft.Shutdown().Error()
	m.running.Wait()
	_ = m.memory.store() // an earlier entry is committed too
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
	m.spawnLocked(f)
}

func (m *Member) spawnLocked(f func()) {
	if m.ctx.Err() == nil {
		m.running.Go(f)
	}
}

// repeat calls f at an interval on its own goroutine, until the member closes.
func (m *Member) repeat(interval time.Duration, f func()) {
	m.spawn(func() {
		tick := time.NewTicker(interval)
		defer tick.Stop()
		for {
			select {
			case <-tick.C:
				f()
			case <-m.ctx.Done():
				return
			}
		}
	})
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
	text, _, ok := strings.Cut(string(a), "/") // a single node's address is only its id
	if id, err := strconv.ParseInt(text, 10, 32); ok && err == nil {
		return int32(id)
	}
	return -1
}

// Leads reports whether this node is the leader in term, as far as it knows.
func (m *Member) Leads(term uint64) bool {
	return m.raft.State() == raft.Leader && m.raft.CurrentTerm() == term
}

// Reachable returns the number of voters that answer, including this node if it is one.
func (m *Member) Reachable() int { return m.countReachable(m.Voters()) }

func (m *Member) countReachable(ids []int32) (n int) {
	for _, id := range ids {
		if m.Peer(id).Reachable {
			n++
		}
	}
	return n
}

// BrokerVoters returns the voters if each has a broker, as far as this node knows, and otherwise
// nil. These brokers exist even before they have registered.
func (m *Member) BrokerVoters() []int32 {
	voters := m.Voters()
	if slices.ContainsFunc(voters, func(id int32) bool { return m.Peer(id).ControllerOnly }) {
		return nil
	}
	return voters
}

// Outdated returns the running voters whose release is below Level.
func (m *Member) Outdated() (ids []int32) {
	for _, id := range m.Voters() {
		if s, err := m.watched(id); err == nil && s.Level < Level {
			ids = append(ids, id)
		}
	}
	return ids
}

// Unmanageable returns Below(ManagedLevel).
func (m *Member) Unmanageable() []int32 { return m.Below(ManagedLevel) }

// Below returns the running nodes whose release is below a level, as a voter sees them.
func (m *Member) Below(level int16) (ids []int32) {
	for _, n := range m.Nodes() {
		if s, err := m.watched(n.ID); err == nil && s.Level < level {
			ids = append(ids, n.ID)
		}
	}
	return ids
}

// HasMajority reports whether enough voters answer to elect a leader.
func (m *Member) HasMajority() bool {
	voters := m.config().voters
	if len(voters) == 0 {
		voters = m.self.Voters
	}
	return m.countReachable(voters) > len(voters)/2
}

// ClusterID returns the cluster id that this node or else a voter has been given, or "".
func (m *Member) ClusterID() string {
	id := m.opts.ClusterID()
	for _, voter := range m.Voters() {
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
func (m *Member) Resign() { m.resign() }

// resign reports whether only a new term would allow another attempt.
func (m *Member) resign() (exhausted bool) {
	term := m.raft.CurrentTerm()
	for _, n := range m.config().nodes {
		p := m.peer(n.ID)
		if s, _ := m.watched(n.ID); p == nil || !n.Voter || n.ID == m.self.NodeID || s.offers() ||
			!m.Peer(n.ID).Reachable || m.IsSuspect(n.ID) {
			continue
		}
		exhausted = p.successor.Swap(term) == term
		if !exhausted {
			m.raft.LeadershipTransferToServer(serverID(n.ID), n.raftAddress()).Error()
			break
		}
	}
	return exhausted
}
