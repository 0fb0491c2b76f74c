package quorum

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"net"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"oncelog/protocol"
)

// Raft assumes that a disk keeps what it has synced. A voter that is put back from a copy breaks
// that, and could lead without committed entries. So each node tells the others the last entry that
// it has applied, and a node whose log lacks such an entry neither campaigns nor sends entries to
// that node. A voter that merely lags loses nothing by this, because it could not win.

// startWait limits how long a starting voter waits to hear what the other nodes have applied. It is
// twice maxRedial, for the nodes that it cannot dial.
const startWait = 2 * time.Second

// classifyInterval separates the calls of classifyGap.
const classifyInterval = time.Second

// An entryID identifies an entry. The term and the index do not suffice, because a voter that has
// gone back uses them again.
type entryID struct {
	Position
	Sum uint32 `json:"sum,omitempty"` // of its time and content
	// Began is the Sum of its term's first entry, or 0 if that is unknown; see terms.go.
	Began uint32 `json:"began,omitempty"`
}

func idOf(l *raft.Log) entryID {
	appended := binary.BigEndian.AppendUint64(nil, uint64(l.AppendedAt.UnixNano()))
	sum := crc32.Update(crc32.ChecksumIEEE(appended), crc32.IEEETable, l.Data)
	return entryID{Position: Position{l.Term, l.Index}, Sum: sum}
}

// A gap is an entry that another node has applied, and that this node's log lacks.
type gap struct {
	Holder int32   `json:"holder"`
	Entry  entryID `json:"entry"`
	Forked bool    `json:"forked,omitempty"` // this node has led without the entry
}

// lacks reports whether a log and its snapshot are known to lack a committed entry. It calls
// snapshot after it has read the log, which may be compacted meanwhile.
func lacks(log raft.LogStore, snapshot func() Position, terms termStarts, e entryID) bool {
	var l raft.Log
	err := log.GetLog(e.Index, &l)
	if e.Index == 0 || err == nil && l.Term == e.Term && idOf(&l).Sum == e.Sum {
		return false
	}
	end := snapshot()
	if e.Index > end.Index {
		return err == nil || errors.Is(err, raft.ErrLogNotFound)
	}
	// Raft may keep entries that the snapshot has overruled.
	var last raft.Log
	continuous := log.GetLog(end.Index, &last) == nil && last.Term == end.Term
	recovered := end.Index-e.Index >= SkippedIndexes/2 // a recovery replaces every earlier history
	return err == nil && continuous || e.Term > end.Term || !recovered && terms.exclude(e)
}

func (m *Member) lacks(e entryID) bool {
	r := m.memory.get()
	return e != r.Applied && lacks(m.opts.Log, m.lastSnapshot, r.Terms, e)
}

// notingMachine notes each applied entry.
type notingMachine struct {
	raft.FSM
	log    raft.LogStore
	memory *memory
}

func (n notingMachine) Apply(l *raft.Log) any {
	if last := n.memory.applied(); l.Term > last.Term {
		if first, ok := firstOfTerm(n.log, l); ok {
			n.memory.noteTerm(termStart{first, last.Position})
		}
	}
	n.memory.noteApplied(idOf(l))
	return n.FSM.Apply(l)
}

// hasHeardAll reports whether each node has answered or failed since this one started. Until then,
// this node may be a stale copy, or the copy of a node that runs.
func (m *Member) hasHeardAll() bool {
	if m.heardAll.Load() {
		return true
	}
	late := time.Since(m.opened) >= startWait
	if m.awaitsOriginal.Load() && !late {
		return false
	}
	for _, n := range m.config().nodes {
		_, err := m.watched(n.ID)
		awaited := err == errNotDialed || err != nil && m.Address(n.ID) == "" ||
			m.opts.Keyless != nil && m.opts.Keyless() && mayRefuse(err)
		if _, used := err.(inUse); n.ID != m.self.NodeID && (used || awaited && !late) {
			return false
		}
	}
	m.heardAll.Store(true)
	return true
}

// awaitedVoter returns a voter without which this one must not vote, or -1. A voter that has gone
// back may have lost an entry that only the missing one has, and would elect a leader without it.
func (m *Member) awaitedVoter() int32 {
	if !m.WentBack() {
		return -1
	}
	// Its own configuration may be as old as its disk.
	newest := &status{Applied: m.memory.applied(), Members: map[int32]protocol.UUID{}}
	for _, n := range m.config().nodes {
		if n.Voter {
			newest.Members[n.ID] = n.directory
		}
	}
	statuses := m.statuses()
	for _, id := range slices.Sorted(maps.Keys(statuses)) {
		s := statuses[id]
		if s.Applied.Index > newest.Applied.Index && len(s.Members) > 0 && s.Gap == nil {
			newest = s
		}
	}
	for _, id := range slices.Sorted(maps.Keys(newest.Members)) {
		s := statuses[id]
		if id != m.self.NodeID && (s == nil || s.Directory != newest.Members[id]) {
			return id
		}
	}
	return -1
}

// blockedBy returns awaitedVoter, if that is why a running majority has no leader. Otherwise it
// returns -1.
func (m *Member) blockedBy() int32 {
	id := m.awaitedVoter()
	if id < 0 || !m.votes() || m.Leader() >= 0 || !m.HasMajority() {
		return -1
	}
	return id
}

var errAbstains = errors.New("this voter has gone back, and waits for the others")

// isBehind reports whether this node lacks an entry that another has applied. It remembers such an
// entry until it has it, so that stopping the other node does not make this one the leader.
func (m *Member) isBehind() bool {
	if m.openGap() != nil {
		return true
	}
	several := len(m.config().voters) > 1
	behind := false
	for id, s := range m.statuses() {
		// A copy from the time when its node was the only voter may have elected itself. It stops
		// once it meets this node, and its entries must not keep the real voters from leading.
		_, votes := s.Members[id]
		alone := several && votes && len(s.Members) == 1
		if alone && s.Gap != nil || !m.lacks(s.Applied) {
			continue
		}
		behind = true
		if !alone {
			m.memory.noteGap(&gap{Holder: id, Entry: s.Applied})
			m.notify()
		}
	}
	return behind
}

// openGap returns the remembered gap, unless it has been closed.
func (m *Member) openGap() *gap {
	g := m.memory.gap()
	if g == nil || m.lacks(g.Entry) {
		return g
	}
	m.memory.closeGap(g)
	return nil
}

// classifyGap asks the holder of a lasting gap whether it lacks an entry of this node too.
func (m *Member) classifyGap() {
	g := m.openGap()
	if g == nil || g.Forked || m.Leader() >= 0 || !m.Peer(g.Holder).Reachable {
		return
	}
	_, s, _ := m.call(m.ctx, hello{To: g.Holder, Probe: true}) // a probe leaves no connection
	if s.Lacks && m.lacks(s.Applied) {
		m.memory.noteGap(&gap{Holder: g.Holder, Entry: s.Applied, Forked: true})
		_ = m.memory.store() // remember tries again
	}
}

// statuses returns those of the other nodes that answer.
func (m *Member) statuses() map[int32]*status {
	m.mu.Lock()
	defer m.mu.Unlock()
	all := map[int32]*status{}
	for id, p := range m.peers {
		if p.err == nil && id != m.self.NodeID {
			all[id] = new(p.last)
		}
	}
	return all
}

// errOtherHistory keeps raft from a node whose log it would silently mix with this one.
var errOtherHistory = errors.New("the node has applied an entry that this one lacks")

// lagsAmongVoters reports whether this node has a gap, and cannot win by its own vote.
func (m *Member) lagsAmongVoters() bool {
	return m.ctx.Err() == nil && m.canLead() && len(m.config().voters) > 1 && m.openGap() != nil
}

// isOutrankedBy reports whether a node that has applied an entry is sure to refuse its vote. The
// request must still reach that node, because it makes the node campaign at once.
func (m *Member) isOutrankedBy(applied entryID) bool { return applied.After(*m.position()) }

// onlyForVotes restricts a connection to a node that has applied an entry which this one lacks.
func (m *Member) onlyForVotes(conn net.Conn, lacked entryID) (net.Conn, error) {
	if m.raft.State() != raft.Candidate || !m.isOutrankedBy(lacked) {
		conn.Close()
		return nil, errOtherHistory
	}
	return voteConn{conn, m, lacked}, nil
}

// A voteConn may stay in raft's pool until this node leads.
type voteConn struct {
	net.Conn
	member *Member
	lacked entryID
}

func (c voteConn) Write(p []byte) (int, error) {
	if c.member.raft.State() == raft.Leader && c.member.lacks(c.lacked) {
		return 0, errOtherHistory
	}
	return c.Conn.Write(p)
}

// ErrForked is the failure of a node whose metadata has entries that its cluster's leader lacks.
var ErrForked error = refusal("this node has metadata that its cluster lacks, so the disks of " +
	"other nodes have gone back in time")

// judge makes the leader find the nodes that have applied an entry which its log lacks.
func (m *Member) judge() {
	matched := map[int32]entryID{}
	for {
		changed := m.Changed()
		if term := m.raft.CurrentTerm(); m.Leads(term) {
			statuses := m.statuses()
			before := matched
			matched = make(map[int32]entryID, len(statuses))
			for id, s := range statuses {
				if s.Applied == before[id] || !m.lacks(s.Applied) {
					matched[id] = s.Applied
				} else if m.isFork(term, s.Applied) {
					m.endFork(s)
				}
			}
		}
		select {
		case <-changed:
		case <-m.ctx.Done():
			return
		}
	}
}

// isFork reports whether an entry that the leader of term lacks is of another history. Otherwise a
// later leader has written it, or a recovery that is about to replace this history.
func (m *Member) isFork(term uint64, e entryID) bool {
	ctx, cancel := context.WithTimeout(m.ctx, m.opts.Raft.ElectionTimeout)
	defer cancel()
	return e.Index < m.raft.LastIndex()+SkippedIndexes/2 && m.Confirm(ctx, term) == nil
}

// endFork stops one of two histories. An only voter has written every entry, so it is the one that
// has gone back. Among several voters, the majority goes on.
func (m *Member) endFork(other *status) {
	if !slices.Equal(m.config().voters, []int32{m.self.NodeID}) {
		m.expel(other, ErrForked, Forked)
		return
	}
	g := &gap{Holder: other.NodeID, Entry: other.Applied, Forked: true}
	m.memory.noteGap(g)
	m.fail(errors.Join(errors.New(g.advice()), m.memory.store()))
}

func (g *gap) advice() string {
	return fmt.Sprintf("this node's disk has gone back in time, and node %d has metadata that it "+
		`lacks: start this node, stop node %[1]d and run "oncelog cluster recover" there; to go `+
		"on with the older metadata, stop both and run that here", g.Holder)
}

// stuckOn returns this node's gap if a majority of the voters runs, and each of them has one.
// Voters that merely lag never cause that, because a majority has each committed entry.
func (m *Member) stuckOn() *gap {
	g := m.openGap()
	if g == nil || m.Leader() >= 0 || !m.HasMajority() {
		return nil
	}
	// Each status is read once, so a voter whose watch fails meanwhile counts only with its gap.
	c := m.config()
	stuck := 0
	for _, id := range c.voters {
		n, _ := c.node(id)
		s, err := m.watched(id)
		switch {
		case id == m.self.NodeID:
			stuck++
		case err == nil && s.Gap == nil:
			return nil
		case err == nil && s.Directory == n.directory:
			stuck++
		}
	}
	if len(c.voters) > 0 && stuck <= len(c.voters)/2 {
		return nil
	}
	return g
}
