package quorum

import (
	"context"
	"errors"
	"time"

	"github.com/hashicorp/raft"
)

// Progress is what the leader knows of a follower.
type Progress struct {
	LastIndex             uint64
	LastContact, CaughtUp time.Time
}

func (m *Member) noteProgress(
	id int32, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse,
) {
	end := resp.LastLog // from before the request
	if n := len(req.Entries); n > 0 && resp.Success {
		end = req.Entries[n-1].Index
	}
	now := time.Now()
	last := m.raft.LastIndex()
	m.mu.Lock()
	defer m.mu.Unlock()
	p := m.peers[id]
	if p == nil {
		return
	}
	p.progress.LastIndex = end
	p.progress.LastContact = now
	if end >= last {
		p.progress.CaughtUp = now
	}
	if !resp.Success {
		p.acknowledged = commit{}
	} else if req.PrevLogEntry > 0 && req.LeaderCommitIndex == end {
		p.acknowledged = commit{req.Term, end}
	}
}

// isRedundant reports whether req would tell an observer nothing new. No decision of raft depends
// on an observer's answer, and most of a large cluster's idle traffic is such requests.
func (m *Member) isRedundant(id int32, req *raft.AppendEntriesRequest) bool {
	if n, _ := m.config().node(id); n.Voter || len(req.Entries) > 0 {
		return false
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	p := m.peers[id]
	return p != nil && p.acknowledged.term == req.Term &&
		max(req.PrevLogEntry, req.LeaderCommitIndex) <= p.acknowledged.index &&
		time.Since(p.progress.LastContact) < m.opts.Raft.HeartbeatTimeout/3
}

// Progress returns the last answer of a follower to this node as its leader.
func (m *Member) Progress(id int32) Progress {
	m.mu.Lock()
	defer m.mu.Unlock()
	if p := m.peers[id]; p != nil {
		return p.progress
	}
	return Progress{}
}

// A commit is an entry that this node has committed as the leader of the entry's term.
type commit struct{ term, index uint64 }

// sendEmpty sends a follower an AppendEntries without entries, as the leader of c.term. If c has an
// index and the follower has that entry, it learns that the entry is committed.
func (m *Member) sendEmpty(to int32, c commit) (resp raft.AppendEntriesResponse, err error) {
	n, ok := m.config().node(to)
	if !ok {
		return resp, errors.New("not a member")
	}
	req := raft.AppendEntriesRequest{RPCHeader: m.header(), Term: c.term}
	if c.index > 0 {
		req.PrevLogEntry = c.index
		req.PrevLogTerm = c.term
		req.LeaderCommitIndex = c.index
	}
	err = redialing(m.transport.NetworkTransport.AppendEntries,
		serverID(to), n.raftAddress(), &req, &resp)
	return resp, err
}

func (m *Member) header() raft.RPCHeader {
	return raft.RPCHeader{
		ProtocolVersion: raft.ProtocolVersionMax,
		ID:              []byte(serverID(m.self.NodeID)),
		Addr:            []byte(m.transport.LocalAddr()),
	}
}

// Announce tells the followers that the entry at index, which this node wrote as the leader of
// term, is committed. Raft itself would tell them only with the next entry or timeout.
func (m *Member) Announce(term, index uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, n := range m.config().nodes {
		if p := m.peers[n.ID]; p != nil && n.ID != m.self.NodeID {
			select {
			case <-p.commits:
			default:
			}
			p.commits <- commit{term, index}
		}
	}
}

// announce sends the commits to one follower. It tries again for a short time if the announcement
// has overtaken the entry.
func (m *Member) announce(ctx context.Context, p *peer) {
	const (
		firstRetry = time.Millisecond
		lastRetry  = 64 * time.Millisecond
	)
	var c commit
	var retry <-chan time.Time
	for pause := firstRetry; ; {
		select {
		case c = <-p.commits:
			pause = firstRetry
		case <-retry:
			pause *= 2
		case <-ctx.Done():
			return
		}
		retry = nil
		if resp, err := m.sendEmpty(p.id, c); err == nil && !resp.Success && pause <= lastRetry {
			retry = time.After(pause)
		}
	}
}

// maxConfirmations limits the unanswered messages of Confirm to one follower. Each takes a
// connection, and a majority answers without the follower that is silent.
const maxConfirmations = 4

// Confirm returns nil if a majority still follows this node in term, in answer to messages that
// are sent after the call. No other leader can have committed an entry before the call then.
func (m *Member) Confirm(ctx context.Context, term uint64) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	voters := m.config().voters
	answers := make(chan bool, len(voters))
	for _, id := range voters {
		p := m.peer(id)
		if id == m.self.NodeID || p == nil {
			answers <- id == m.self.NodeID && m.Leads(term)
			continue
		}
		m.spawn(func() {
			select {
			case p.confirming <- struct{}{}:
				resp, err := m.sendEmpty(id, commit{term: term})
				<-p.confirming
				answers <- err == nil && resp.Success
			case <-ctx.Done():
			}
		})
	}
	missing := len(voters)/2 + 1
	for range voters {
		select {
		case yes := <-answers:
			if yes {
				missing--
			}
			if missing == 0 {
				return nil
			}
		case <-ctx.Done():
			return ctx.Err()
		case <-m.ctx.Done():
			return raft.ErrRaftShutdown
		}
	}
	return raft.ErrNotLeader
}
