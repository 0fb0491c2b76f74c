package sim

import (
	"context"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"oncelog/cluster/quorum"
)

// A raftHistory holds every entry that any node has tried to store.
type raftHistory struct {
	mu      sync.Mutex
	entries map[[2]uint64]time.Time // when the leader wrote each term and index
	voters  []int32                 // of the latest configuration among them
}

// checkEntry checks that a term has one leader, and that a leader changes the voters only to a set
// whose majority runs.
func (p *process) checkEntry(l *raft.Log) {
	s := p.node.sim
	key := [2]uint64{l.Term, l.Index}
	s.raft.mu.Lock()
	defer s.raft.mu.Unlock()
	at, seen := s.raft.entries[key]
	// A single voter may lose a term together with its entries.
	if seen && !at.Equal(l.AppendedAt) && !p.raft.single && s.raft.voters != nil {
		s.failf("two leaders have written index %d in term %d", l.Index, l.Term)
	}
	s.raft.entries[key] = l.AppendedAt
	if seen || l.Type != raft.LogConfiguration ||
		p.raft.single {
		return
	}
	var voters []int32
	for _, server := range raft.DecodeConfiguration(l.Data).Servers {
		id, _ := strconv.Atoi(string(server.ID))
		if server.Suffrage == raft.Voter {
			voters = append(voters, int32(id))
		}
	}
	for _, n := range *s.started.Load() {
		if n.unwanted && slices.Contains(voters, int32(n.id)) {
			s.failf("node %d votes, and was removed before its first start", n.id)
		}
	}
	const noticed = 2 * time.Second
	if !slices.Equal(voters, s.raft.voters) && p.paused.remaining() < -int64(noticed) &&
		!s.majorityRan(voters, l.AppendedAt.Add(-noticed)) { // a full disk stores it much later
		s.failf("node %d changes the voters to %v, whose majority is down", p.node.id, voters)
	}
	s.raft.voters = voters
}

// majorityRan reports whether a majority of the voters had a process at some time after since.
func (s *sim) majorityRan(voters []int32, since time.Time) bool {
	down := 0
	for _, id := range voters {
		if at := s.node(id).process.Load().endedAt.Load(); at != nil && at.Before(since) {
			down++
		}
	}
	return len(voters)-down > len(voters)/2
}

// watchLeadership checks that only a voter leads, and that only voters confirm a leader.
func (p *process) watchLeadership(ctx context.Context, m *quorum.Member) {
	s := p.node.sim
	voters := func() (ids []int32) {
		for _, n := range m.Nodes() {
			if n.Voter {
				ids = append(ids, n.ID)
			}
		}
		return ids
	}
	for sleep(ctx, 200*time.Millisecond) {
		term := m.Raft().CurrentTerm()
		began := time.Now()
		before := voters()
		if !m.Leads(term) {
			continue
		}
		limited, cancel := context.WithTimeout(ctx, 200*time.Millisecond)
		err := m.Confirm(limited, term)
		cancel()
		switch {
		case err != nil || ctx.Err() != nil || !slices.Equal(before, voters()):
		case !slices.Contains(before, int32(p.node.id)):
			s.failf("node %d leads the voters %v", p.node.id, before)
		case !s.majorityRan(before, began):
			s.failf("node %d is confirmed while most of the voters %v are down", p.node.id, before)
		}
	}
}
