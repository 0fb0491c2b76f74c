package quorum

import (
	"encoding/json"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"oncelog/protocol"
)

var memoryKey = []byte("memory")

// storeInterval is how long a change of the memory may remain unstored.
const storeInterval = time.Second

// remembered is the evidence against old copies that a node keeps beside its vote. Losing its
// latest change causes no false alarm. Its maps, slices and pointers are immutable.
type remembered struct {
	Applied entryID    `json:"applied,omitzero"`
	Terms   termStarts `json:"terms,omitempty"`
	Gap     *gap       `json:"gap,omitempty"`
	// WentBack is set from the discovery that this disk is an old copy until the node has caught
	// up, and its broker knows it.
	WentBack bool               `json:"wentBack,omitempty"`
	Seen     map[int32]sighting `json:"seen,omitempty"`
	GivenUp  []givenUp          `json:"givenUp,omitempty"`
	Drill    bool               `json:"drill,omitempty"` // see Stopped.Isolate
	// Founded is when this node founded a quorum with the nodes at its bootstrap addresses.
	Founded time.Time `json:"founded,omitzero"`
}

// A sighting is the furthest that a node has been seen.
type sighting struct {
	Directory   protocol.UUID `json:"directory"`
	Incarnation protocol.UUID `json:"incarnation"`
	Index       uint64        `json:"index"` // of an entry that it had applied, and so stored
	Address     string        `json:"address,omitempty"`
	Broker      string        `json:"broker,omitempty"`
}

// A memory holds what a node remembers. It is safe for concurrent use.
type memory struct {
	stable  raft.StableStore
	storing sync.Mutex // serializes store; acquired before mu

	mu    sync.Mutex // a leaf; guards the fields below
	now   remembered
	dirty bool
}

// loadMemory takes a value that it cannot read for an empty one, which accuses nobody.
func loadMemory(s raft.StableStore) *memory {
	me := &memory{stable: s}
	if data, _ := s.Get(memoryKey); json.Unmarshal(data, &me.now) != nil {
		me.now = remembered{}
	}
	return me
}

func (me *memory) get() remembered {
	me.mu.Lock()
	defer me.mu.Unlock()
	return me.now
}

func (me *memory) applied() entryID { return me.get().Applied }
func (me *memory) gap() *gap        { return me.get().Gap }

// update calls change, which reports whether it has changed anything, and must take no lock.
func (me *memory) update(change func(*remembered) bool) {
	me.mu.Lock()
	defer me.mu.Unlock()
	if change(&me.now) {
		me.dirty = true
	}
}

// store makes all changes durable.
func (me *memory) store() error {
	me.storing.Lock()
	defer me.storing.Unlock()
	me.mu.Lock()
	r := me.now
	dirty := me.dirty
	me.dirty = false
	me.mu.Unlock()
	if !dirty {
		return nil
	}
	data, _ := json.Marshal(r) // its times come from the clock or from JSON
	err := me.stable.Set(memoryKey, data)
	me.update(func(*remembered) bool { return err != nil })
	return err
}

// noteApplied ignores the earlier entries, which a node applies again when it starts.
func (me *memory) noteApplied(e entryID) {
	me.update(func(r *remembered) bool {
		later := e.Index > r.Applied.Index
		if later {
			r.Applied = e
			r.Applied.Began = r.Terms.sumOf(e.Term)
		}
		return later
	})
}

func (me *memory) noteTerm(t termStart) {
	me.update(func(r *remembered) bool {
		r.Terms = r.Terms.with(t)
		return true
	})
}

func (me *memory) noteGap(g *gap) {
	me.update(func(r *remembered) bool {
		if r.Gap == nil || !r.Gap.Forked || g.Forked {
			r.Gap = g
		}
		return true
	})
}

func (me *memory) closeGap(g *gap) {
	me.update(func(r *remembered) bool {
		open := r.Gap == g
		if open {
			r.Gap = nil
		}
		return open
	})
}

// noteSighting ignores a process that has gone back, or has yet to check its logs. It may be a
// clone that has caught up, and its original would seem old beside it.
func (me *memory) noteSighting(s *status) {
	me.update(func(r *remembered) bool {
		was := r.Seen[s.NodeID]
		is := sighting{s.Directory, s.Incarnation, s.Applied.Index, s.Address, s.BrokerAddress}
		outranked := is.Directory == was.Directory && (s.Checking || is.Index < was.Index)
		if s.WentBack || outranked || is == was ||
			!validAddress(is.Address) || !validAddress(is.Broker) {
			return false
		}
		seen := map[int32]sighting{}
		maps.Copy(seen, r.Seen)
		seen[s.NodeID] = is
		r.Seen = seen
		return true
	})
}

// forgetExcept drops the sightings of the nodes that have left, and the disks that were given up
// long ago.
func (me *memory) forgetExcept(member func(id int32) bool, now time.Time) {
	expired := func(g givenUp) bool { return now.After(g.Until) }
	left := slices.DeleteFunc(slices.Collect(maps.Keys(me.get().Seen)), member)
	me.update(func(r *remembered) (changed bool) {
		for _, id := range left {
			r.Seen = maps.Clone(r.Seen)
			delete(r.Seen, id)
			changed = true
		}
		if slices.ContainsFunc(r.GivenUp, expired) {
			r.GivenUp = slices.DeleteFunc(slices.Clone(r.GivenUp), expired)
			changed = true
		}
		return changed
	})
}

// remember drops what is obsolete, and stores the memory. The stores report their own failure.
func (m *Member) remember() {
	if m.opts.ControllerOnly && m.WentBack() && m.hasCaughtUp() {
		m.ClearWentBack()
	}
	c := m.config()
	m.memory.forgetExcept(func(id int32) bool {
		_, ok := c.node(id)
		return ok || m.peer(id) != nil
	}, time.Now())
	_ = m.memory.store()
}

// hasCaughtUp reports whether this node has what a leader has applied.
func (m *Member) hasCaughtUp() bool {
	s := m.leaderStatus()
	return m.Leader() == m.self.NodeID || len(s.Members) > 0 && !m.lacks(s.Applied)
}

// sightingOf returns what this node has seen of another, or nil.
func (m *Member) sightingOf(id int32) *sighting {
	if s, ok := m.memory.get().Seen[id]; ok {
		return &s
	}
	return nil
}

// checkSighting compares this node's disk with what another has seen of it. The result is stored
// before the node catches up, which destroys the evidence.
func (m *Member) checkSighting(s *sighting) error {
	if s == nil || s.Directory != m.self.Directory || s.Incarnation == m.incarnation ||
		s.Index <= m.openedAt {
		return nil
	}
	m.memory.update(func(r *remembered) bool {
		first := !m.wentBack.Swap(true)
		r.WentBack = r.WentBack || first
		return first
	})
	return m.memory.store()
}

// WentBack reports whether another node has seen this one further than its disk was at the start.
// The answer is complete once this node has heard from the leader.
func (m *Member) WentBack() bool { return m.memory.get().WentBack }

// ClearWentBack ends WentBack. The caller has checked the logs, and stored the result elsewhere.
func (m *Member) ClearWentBack() {
	defer m.notify()
	m.checked.Store(true)
	m.wentBack.Store(true)
	m.memory.update(func(r *remembered) bool {
		was := r.WentBack
		r.WentBack = false
		return was
	})
	_ = m.memory.store() // otherwise the next start counts as a loss too
}

// BrokerAddress returns the address at which a node's broker was last seen, or "".
func (m *Member) BrokerAddress(id int32) string { return m.memory.get().Seen[id].Broker }
