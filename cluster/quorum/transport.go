package quorum

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

const (
	// resendInterval is the longest pause between two attempts to reach a follower.
	resendInterval = 200 * time.Millisecond
	// maxIdle is the number of idle connections that raft keeps to each voter.
	maxIdle = 4
)

// transport wraps raft's network transport. Unwrapped, a returning follower would wait up to 10 s
// for entries, and a majority with different configurations might never elect a leader.
type transport struct {
	*raft.NetworkTransport
	m        *Member
	incoming chan raft.RPC // unbuffered
}

func (t *transport) Consumer() <-chan raft.RPC { return t.incoming }

// SetHeartbeatHandler declines raft's fast path, on which a heartbeat changes the term and the
// leader while an election does.
func (t *transport) SetHeartbeatHandler(func(raft.RPC)) {}

// pump passes incoming messages to raft.
//
// Raft refuses its vote to a candidate that is missing from its own configuration, which may be out
// of date. If the leader fails just after it has added a voter, a live majority would then never
// elect. So a candidate gets the id of a known voter. Raft records a vote by address, not by id.
func (t *transport) pump(ctx context.Context) {
	for {
		select {
		case rpc := <-t.NetworkTransport.Consumer():
			if t.isolates(rpc) {
				rpc.Respond(nil, errIsolated)
				continue
			}
			switch req := rpc.Command.(type) {
			case *raft.RequestVoteRequest:
				t.substituteID(&req.RPCHeader)
				if req.LeadershipTransfer && req.Term > t.m.raft.CurrentTerm() {
					t.vote(ctx, rpc, req.Term)
					continue
				}
			case *raft.RequestPreVoteRequest:
				t.substituteID(&req.RPCHeader)
			}
			t.deliver(ctx, rpc)
		case <-ctx.Done():
			return
		}
	}
}

// vote delivers the request of a candidate that has skipped the pre-vote, for a new term. A refusal
// means that its log is behind, so this node must campaign in its place.
func (t *transport) vote(ctx context.Context, rpc raft.RPC, term uint64) {
	answers := make(chan raft.RPCResponse, 1)
	t.deliver(ctx, raft.RPC{Command: rpc.Command, RespChan: answers})
	select {
	case answer := <-answers:
		rpc.Respond(answer.Response, answer.Error)
		if resp, ok := answer.Response.(*raft.RequestVoteResponse); ok && !resp.Granted {
			select {
			case t.m.outranked <- term:
			default:
			}
		}
	case <-ctx.Done():
	}
}

var errIsolated = errors.New("the sender is suspect")

// isolates reports whether rpc comes from a suspect. Its heartbeats would keep it the leader,
// although its disk hangs or nobody can reach it. A snapshot passes, because its data follows on
// the stream.
func (t *transport) isolates(rpc raft.RPC) bool {
	isolated := t.m.assessment.Load().isolated
	req, ok := rpc.Command.(raft.WithRPCHeader)
	if len(isolated) == 0 || !ok || rpc.Reader != nil {
		return false
	}
	id, _, ok := parseAddress(raft.ServerAddress(req.GetRPCHeader().Addr))
	return ok && slices.Contains(isolated, id)
}

func (t *transport) substituteID(candidate *raft.RPCHeader) {
	if known := t.m.raft.GetConfiguration().Configuration().Servers; len(known) > 0 {
		candidate.ID = []byte(known[0].ID)
	}
}

func (t *transport) deliver(ctx context.Context, rpc raft.RPC) {
	select {
	case t.incoming <- rpc:
	case <-ctx.Done():
	}
}

// redialing repeats send while it fails on a broken connection. Raft finds that out about an idle
// connection only by using it, and would give up a vote for it.
func redialing[Req, Resp any](
	send func(raft.ServerID, raft.ServerAddress, Req, Resp) error,
	id raft.ServerID, to raft.ServerAddress, req Req, resp Resp,
) error {
	for stale := 0; ; stale++ {
		err := send(id, to, req, resp)
		if codec, ok := err.(interface{ Cause() error }); ok {
			err = codec.Cause()
		}
		op, _ := errors.AsType[*net.OpError](err)
		broken := errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || op != nil &&
			(op.Op == "read" || op.Op == "write") && !errors.Is(err, os.ErrDeadlineExceeded)
		if !broken || stale == maxIdle {
			return err
		}
	}
}

func (t *transport) RequestVote(
	id raft.ServerID, to raft.ServerAddress,
	req *raft.RequestVoteRequest, resp *raft.RequestVoteResponse,
) error {
	return redialing(t.NetworkTransport.RequestVote, id, to, req, resp)
}

func (t *transport) RequestPreVote(
	id raft.ServerID, to raft.ServerAddress,
	req *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse,
) error {
	return redialing(t.NetworkTransport.RequestPreVote, id, to, req, resp)
}

// AppendEntries repeats the request until it is answered or obsolete. Raft would back off for up to
// ten seconds after failures, and a follower that has restarted would wait that long.
func (t *transport) AppendEntries(
	id raft.ServerID, to raft.ServerAddress,
	req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse,
) error {
	m := t.m
	<-m.started
	nodeID, directory, _ := parseAddress(to)
	for {
		changed := m.Changed()
		err := redialing(t.NetworkTransport.AppendEntries, id, to, req, resp)
		if err == nil {
			m.noteProgress(nodeID, req, resp)
			return nil
		}
		if !m.Leads(req.Term) || m.members()[nodeID] != directory {
			return err
		}
		select {
		case <-changed:
		case <-time.After(resendInterval):
		case <-m.ctx.Done():
			return err
		}
	}
}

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
	now, last := time.Now(), m.raft.LastIndex()
	m.mu.Lock()
	defer m.mu.Unlock()
	p := m.progress[id]
	p.LastIndex, p.LastContact = end, now
	if end >= last {
		p.CaughtUp = now
	}
	m.progress[id] = p
}

// Progress returns the last answer of a follower to this node as its leader.
func (m *Member) Progress(id int32) Progress {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.progress[id]
}

// A commit is an entry that this node has committed as the leader of the entry's term.
type commit struct{ term, index uint64 }

// sendEmpty sends a follower an AppendEntries without entries, as the leader of c.term. If c has an
// index and the follower has that entry, it learns that the entry is committed.
func (m *Member) sendEmpty(to int32, c commit) (resp raft.AppendEntriesResponse, err error) {
	directory, ok := m.members()[to]
	if !ok {
		return resp, errors.New("not a member")
	}
	req := raft.AppendEntriesRequest{RPCHeader: m.header(), Term: c.term}
	if c.index > 0 {
		req.PrevLogEntry, req.PrevLogTerm, req.LeaderCommitIndex = c.index, c.term, c.index
	}
	err = redialing(m.transport.NetworkTransport.AppendEntries,
		serverID(to), address(to, directory), &req, &resp)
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
// term, is committed. Raft itself would tell them only with the next entry or timeout. One
// goroutine at a time may call it.
func (m *Member) Announce(term, index uint64) {
	for _, latest := range m.commits {
		select {
		case <-latest:
		default:
		}
		latest <- commit{term, index}
	}
}

// announce sends the commits to one follower. It tries again for a short time if the announcement
// has overtaken the entry.
func (m *Member) announce(to int32) {
	const firstRetry, lastRetry = time.Millisecond, 64 * time.Millisecond
	var c commit
	var retry <-chan time.Time
	for pause := firstRetry; ; {
		select {
		case c = <-m.commits[to]:
			pause = firstRetry
		case <-retry:
			pause *= 2
		case <-m.ctx.Done():
			return
		}
		retry = nil
		if resp, err := m.sendEmpty(to, c); err == nil && !resp.Success && pause <= lastRetry {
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
	members := m.members()
	answers := make(chan bool, len(members))
	for id := range members {
		if id == m.self.NodeID {
			answers <- m.Leads(term)
			continue
		}
		m.spawn(func() {
			select {
			case m.confirming[id] <- struct{}{}:
				resp, err := m.sendEmpty(id, commit{term: term})
				<-m.confirming[id]
				answers <- err == nil && resp.Success
			case <-ctx.Done():
			}
		})
	}
	missing := len(members)/2 + 1
	for range members {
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
