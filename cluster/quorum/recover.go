package quorum

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/hashicorp/raft"

	"oncelog/protocol"
)

// The lost entries of a quorum may have used later terms and indexes. A recovery skips more of both
// than a cluster uses in years.
const (
	skippedTerms   = 1 << 16
	SkippedIndexes = 1 << 28
)

// A Position is the end of a node's log.
type Position struct {
	Term  uint64 `json:"term"`
	Index uint64 `json:"index"`
}

// After reports whether a log that ends at p is more complete than one that ends at other.
func (p Position) After(other Position) bool {
	return p.Term > other.Term || p.Term == other.Term && p.Index > other.Index
}

// positionOf returns one of the positions in raft's statistics.
func positionOf(stats map[string]string, name string) (p Position) {
	p.Term, _ = strconv.ParseUint(stats[name+"_term"], 10, 64)
	p.Index, _ = strconv.ParseUint(stats[name+"_index"], 10, 64)
	return p
}

func (m *Member) position() *Position {
	snapshot := m.lastSnapshot()
	log := positionOf(m.raft.Stats(), "last_log")
	if snapshot.Index >= log.Index || snapshot.After(log) || snapshot.overrules(m.opts.Log) {
		return &snapshot
	}
	return &log
}

// Stopped is a member that does not run, as its stores describe it.
type Stopped struct {
	Nodes []Node // with their addresses
	End   Position

	opts   Options
	self   identity
	memory *memory
	base   Position // the end of its snapshot
	former string   // see FormerAddress
	silent bool     // see Isolate
}

// ReadStopped applies the whole log to o.Machine, whether or not it is committed. It needs the
// Options up to Snapshots, and Address and DialAddress.
func ReadStopped(o Options) (*Stopped, error) {
	s := &Stopped{opts: o, memory: loadMemory(o.Stable)}
	joined, err := raft.HasExistingState(o.Log, o.Stable, o.Snapshots)
	if err != nil {
		return nil, err
	}
	if !joined {
		return nil, errors.New("this node has never been a member of a cluster")
	}
	s.self, err = loadIdentity(&o, nil)
	if err != nil {
		return nil, err
	}
	c, err := s.replay()
	if err != nil {
		return nil, err
	}
	s.Nodes = parseConfiguration(c.Servers, s.self.Origin).nodes
	for i, n := range s.Nodes {
		if n.ID == o.NodeID {
			if n.Address != o.Address {
				s.former = n.Address
			}
			s.Nodes[i].Address = o.Address
		} else if listed := o.listedAddress(n.ID); listed != "" {
			s.Nodes[i].Address = listed
		} else if n.Address == "" { // the entry of a static voter has none
			s.Nodes[i].Address = s.memory.get().Seen[n.ID].Address
		}
	}
	return s, nil
}

func (s *Stopped) replay() (c raft.Configuration, err error) {
	o := &s.opts
	snapshots, err := o.Snapshots.List()
	if err != nil {
		return c, err
	}
	if len(snapshots) > 0 {
		meta, data, err := o.Snapshots.Open(snapshots[0].ID)
		if err == nil {
			err = o.Machine.Restore(data)
		}
		if err != nil {
			return c, err
		}
		c = meta.Configuration
		s.End = Position{meta.Term, meta.Index}
		s.base = s.End
		if s.End.overrules(o.Log) {
			return c, nil
		}
	}
	last, err := o.Log.LastIndex()
	for err == nil && s.End.Index < last {
		var l raft.Log
		err = o.Log.GetLog(s.End.Index+1, &l)
		if err != nil || l.Term < s.End.Term {
			break // an earlier term is what remains of an overruled log
		}
		s.End = Position{l.Term, l.Index}
		if l.Type == raft.LogConfiguration {
			c = raft.DecodeConfiguration(l.Data)
		} else if l.Type == raft.LogCommand {
			o.Machine.Apply(&l)
		}
	}
	return c, err
}

func (s *Stopped) lacks(e entryID) bool {
	return lacks(s.opts.Log, func() Position { return s.base }, s.memory.get().Terms, e)
}

// Stuck reports whether this node has found that it lacks an entry which another has applied.
func (s *Stopped) Stuck() bool {
	g := s.memory.gap()
	return g != nil && s.lacks(g.Entry)
}

// FormerAddress returns this node's address in the configuration, if it has another one now.
// Otherwise it returns "".
func (s *Stopped) FormerAddress() string { return s.former }

// Isolate makes Recover leave a node that calls no former member, and stops none.
func (s *Stopped) Isolate() { s.silent = true }

// ForkedWith returns a node that this one has found to have another history, or -1.
func (s *Stopped) ForkedWith() int32 {
	if g := s.memory.gap(); g != nil && g.Forked {
		return g.Holder
	}
	return -1
}

// WentBack is like [Member.WentBack].
func (s *Stopped) WentBack() bool { return s.memory.get().WentBack }

// BrokerAddress is like [Member.BrokerAddress].
func (s *Stopped) BrokerAddress(id int32) string { return s.memory.get().Seen[id].Broker }

// An Answer describes a running node.
type Answer struct {
	End    Position // of its log
	Leader int32    // -1 if it knows none
	Lacks  bool     // its log lacks an entry that the stopped node has applied
	Ahead  bool     // the node has applied an entry that the stopped node's log lacks
	Stuck  bool     // see Stopped.Stuck
	// Parted means that the node has found that it has led without an entry which another node has
	// applied.
	Parted bool
	// WentBack means that its disk is an old copy, so that it votes only beside all other voters.
	WentBack bool
}

// Forked reports whether the two nodes have different histories. Ahead may miss a compacted entry,
// but a leader has written entries of its own. The caller must rule out one that lacks nothing.
func (a Answer) Forked() bool { return a.Lacks && (a.Ahead || a.Parted || a.Leader >= 0) }

// Ask returns two fields of the answer to Inquire.
func (s *Stopped) Ask(ctx context.Context, n Node) (end Position, leader int32, err error) {
	a, err := s.Inquire(ctx, n)
	return a.End, a.Leader, err
}

// Inquire asks a running node. It fails unless the node answers with the disk that the quorum
// knows.
func (s *Stopped) Inquire(ctx context.Context, n Node) (Answer, error) {
	none := Answer{Leader: -1}
	ctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()
	conn, err := s.opts.DialAddress(ctx, n.Address)
	if err != nil {
		return none, err
	}
	defer conn.Close()
	if stranger, ok := conn.(Stranger); ok {
		return none, stranger.Why
	}
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	// An earlier release takes this for an offer, which it drops.
	h := hello{Version: handshakeVersion, To: n.ID, Offer: true, Probe: true, From: status{
		identity: s.self, Incarnation: protocol.NewUUID(), Leader: -1, Level: SecurityLevel,
		Dynamic: true, Address: s.opts.Address, Applied: s.memory.applied(),
	}}
	var peer status
	_, err = conn.Write(appendMessage([]byte(protocol.StreamMagic), h))
	if err == nil {
		err = readMessage(conn, &peer)
	}
	switch {
	case err != nil:
		return none, err
	case peer.NodeID < 0, peer.Refusal == ErrUnknownKey.Error():
		return none, refusal(peer.Refusal)
	case peer.NodeID != n.ID || peer.Directory != n.directory:
		return none, errors.New("a node with another disk answers there")
	case peer.End == nil:
		return none, refusal(fmt.Sprintf("node %d runs an earlier release: upgrade it", n.ID))
	}
	return Answer{
		End: *peer.End, Leader: peer.Leader, Lacks: peer.Lacks, Ahead: s.lacks(peer.Applied),
		Stuck: peer.Gap != nil, Parted: peer.Gap != nil && peer.Gap.Forked, WentBack: peer.WentBack,
	}, nil
}

// IsRefusal reports whether an error of Inquire is from a node that runs.
func IsRefusal(err error) bool { return errors.As(err, new(refusal)) }

// Recover makes this node the only voter, and forgets the lost nodes. state returns the snapshot
// for an index. The snapshot is the commit point, as when a leader sends one.
func (s *Stopped) Recover(lost []int32, state func(index uint64) []byte) error {
	o := &s.opts
	key := []byte("CurrentTerm")
	var c raft.Configuration
	for _, n := range s.Nodes {
		n.described = true
		if n.ID != o.NodeID && !slices.Contains(lost, n.ID) {
			c.Servers = append(c.Servers,
				raft.Server{Suffrage: raft.Nonvoter, ID: serverID(n.ID), Address: n.raftAddress()})
		}
	}
	own := Node{ID: o.NodeID, Address: o.Address, directory: s.self.Directory, described: true}
	c.Servers = append(c.Servers, raft.Server{ID: serverID(own.ID), Address: own.raftAddress()})
	term, _ := o.Stable.GetUint64(key) // a missing key is an error
	term = max(term, s.End.Term) + skippedTerms
	index := s.End.Index + SkippedIndexes
	if err := o.Stable.SetUint64(key, term); err != nil {
		return err
	}
	_, transport := raft.NewInmemTransport("") // only encodes the peers
	sink, err := o.Snapshots.Create(raft.SnapshotVersionMax, index, term, c, index, transport)
	if err != nil {
		return err
	}
	if _, err := sink.Write(state(index)); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	if err := sink.Close(); err != nil {
		return err
	}
	if err := s.rememberRecovery(lost, Position{term, index}); err != nil {
		return err
	}
	first, err1 := o.Log.FirstIndex()
	last, err2 := o.Log.LastIndex()
	err = errors.Join(err1, err2)
	if err == nil && first > 0 {
		err = o.Log.DeleteRange(first, last)
	}
	return err
}

// rememberRecovery stores what the other nodes must learn: that this history replaces theirs, and
// which voters it has given up.
func (s *Stopped) rememberRecovery(lost []int32, end Position) error {
	s.memory.update(func(r *remembered) bool {
		r.Applied = entryID{Position: end}
		r.Gap = nil
		if s.silent {
			r.GivenUp = nil
			r.Drill = true
		}
		for _, n := range s.Nodes {
			if s.silent || !slices.Contains(lost, n.ID) {
				continue
			}
			g := givenUp{
				ID: n.ID, Directory: n.directory, By: s.self.Directory, Address: n.Address,
				Broker: r.Seen[n.ID].Broker, Until: time.Now().Add(givenUpPeriod),
			}
			r.GivenUp = append(r.GivenUp[max(0, len(r.GivenUp)+1-maxGivenUp):], g)
		}
		return true
	})
	return s.memory.store()
}
