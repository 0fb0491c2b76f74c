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
	readers  readers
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
			if asksForVote(rpc) && t.m.awaitedVoter() >= 0 {
				rpc.Respond(nil, errAbstains)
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
			case *raft.TimeoutNowRequest:
				if !t.m.mayLead() {
					rpc.Respond(nil, errMayNotLead)
					continue
				}
			case *raft.AppendEntriesRequest:
				if err := t.matchSnapshot(req); err != nil {
					rpc.Respond(nil, err)
					continue
				}
				if slices.ContainsFunc(req.Entries, isConfiguration) {
					rpc = t.notifyAfter(ctx, rpc)
				}
			case *raft.InstallSnapshotRequest:
				if t.skipsSnapshot(rpc, req) {
					continue
				}
				rpc = t.notifyAfter(ctx, rpc)
			}
			t.deliver(ctx, rpc)
		case <-ctx.Done():
			return
		}
	}
}

func asksForVote(rpc raft.RPC) bool {
	switch rpc.Command.(type) {
	case *raft.RequestVoteRequest, *raft.RequestPreVoteRequest:
		return true
	}
	return false
}

func isConfiguration(l *raft.Log) bool { return l.Type == raft.LogConfiguration }

// notifyAfter returns rpc with a notification after its answer. Raft does not report a follower's
// new configuration.
func (t *transport) notifyAfter(ctx context.Context, rpc raft.RPC) raft.RPC {
	answers := make(chan raft.RPCResponse, 1)
	t.m.spawn(func() {
		select {
		case answer := <-answers:
			rpc.Respond(answer.Response, answer.Error)
			t.m.notify()
		case <-ctx.Done():
		}
	})
	return raft.RPC{Command: rpc.Command, Reader: rpc.Reader, RespChan: answers}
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
	n, ok := parseAddress(raft.ServerAddress(req.GetRPCHeader().Addr))
	return ok && slices.Contains(isolated, n.ID)
}

func (t *transport) substituteID(candidate *raft.RPCHeader) {
	if known := t.m.config().voters; len(known) > 0 {
		candidate.ID = []byte(serverID(known[0]))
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
	if !t.m.mayLead() {
		n, _ := parseAddress(to)
		if s, err := t.m.watched(n.ID); err != nil || !t.m.isOutrankedBy(s.Applied) {
			return errMayNotLead
		}
	}
	return redialing(t.NetworkTransport.RequestVote, id, to, req, resp)
}

func (t *transport) RequestPreVote(
	id raft.ServerID, to raft.ServerAddress,
	req *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse,
) error {
	<-t.m.started
	if !t.m.mayLead() {
		return errMayNotLead
	}
	return redialing(t.NetworkTransport.RequestPreVote, id, to, req, resp)
}

var errNotStored = errors.New("the follower could not store the entries")

// AppendEntries repeats the request until it is answered or obsolete. Raft would back off for up to
// ten seconds after failures, and a follower that has restarted would wait that long. It would also
// take a full disk for a divergent log, and send ever older entries.
func (t *transport) AppendEntries(
	id raft.ServerID, to raft.ServerAddress,
	req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse,
) error {
	m := t.m
	<-m.started
	// Raft's goroutine for a follower may outlive the term, and go on reading the log. The follower
	// would store entries of a term that it does not know, which its next start takes for damage.
	if m.raft.CurrentTerm() > req.Term {
		return raft.ErrLeadershipLost
	}
	if req.PrevLogEntry > 0 { // a heartbeat comes from another goroutine
		t.readers.end(id)
	}
	n, _ := parseAddress(to)
	if m.isRedundant(n.ID, req) {
		*resp = raft.AppendEntriesResponse{Term: req.Term, LastLog: req.PrevLogEntry, Success: true}
		return nil
	}
	for {
		changed := m.Changed()
		err := redialing(t.NetworkTransport.AppendEntries, id, to, req, resp)
		if err == nil && !resp.Success && !resp.NoRetryBackoff && resp.Term == req.Term {
			err = errNotStored
		}
		if err == nil {
			m.noteProgress(n.ID, req, resp)
			return t.beforeRead(id, req, resp)
		}
		if now, _ := m.config().node(n.ID); !m.Leads(req.Term) || now.directory != n.directory {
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

// beforeRead delays an answer after which raft reads the follower's entry; see [readers].
func (t *transport) beforeRead(
	id raft.ServerID, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse,
) error {
	switch {
	case resp.Term > req.Term:
		return t.awaitMainLoop() // raft logs the entry, and steps down
	case !resp.Success || len(req.Entries) == 0:
		return nil
	case t.m.raft.CurrentTerm() > req.Term:
		return raft.ErrLeadershipLost // the read would replace that of a later term's goroutine
	}
	return t.readers.begin(id, req.Term, t.awaitMainLoop)
}

// AppendEntriesPipeline declines, because a pipeline would bypass AppendEntries. Raft asks for one
// whenever a follower has accepted all entries.
func (t *transport) AppendEntriesPipeline(
	id raft.ServerID, _ raft.ServerAddress,
) (raft.AppendPipeline, error) {
	t.readers.end(id)
	return nil, raft.ErrPipelineReplicationNotSupported
}

// awaitMainLoop blocks until raft has finished its current step, or fails if the member is closing.
func (t *transport) awaitMainLoop() error {
	t.deliver(t.m.ctx, raft.RPC{RespChan: make(chan raft.RPCResponse, 1)}) // raft rejects it
	return t.m.ctx.Err()
}
