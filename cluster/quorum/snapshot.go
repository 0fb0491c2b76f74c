package quorum

import (
	"io"

	"github.com/hashicorp/raft"
)

// lastSnapshot returns the end of the newest applied snapshot. Raft's own record goes back if this
// node completes a snapshot just after it has received a later one.
func (m *Member) lastSnapshot() Position {
	all, _ := m.opts.Snapshots.List()
	for _, s := range all {
		if s.Index <= m.raft.AppliedIndex() {
			return Position{s.Term, s.Index}
		}
	}
	return positionOf(m.raft.Stats(), "last_snapshot")
}

// overrules reports whether log has another entry at the end of a snapshot.
func (p Position) overrules(log raft.LogStore) bool {
	var l raft.Log
	return log.GetLog(p.Index, &l) == nil && l.Term != p.Term
}

// skipsSnapshot answers in raft's place if this node has applied all that a snapshot holds. Raft
// would return to that state, and the node would delete the replicas of every newer topic.
func (t *transport) skipsSnapshot(rpc raft.RPC, req *raft.InstallSnapshotRequest) bool {
	t.awaitMainLoop()
	if req.LastLogIndex > t.m.raft.AppliedIndex() {
		return false
	}
	t.m.spawn(func() {
		_, err := io.Copy(io.Discard, rpc.Reader)
		rpc.Respond(&raft.InstallSnapshotResponse{Term: t.m.raft.CurrentTerm(), Success: true}, err)
	})
	return true
}

// matchSnapshot rewrites a request whose previous entry is only in this node's snapshot. Raft looks
// for it in the log, unless the log ends before it. If the first append after a snapshot were
// repeated, raft would reject it and be sent the same snapshot, without end.
func (t *transport) matchSnapshot(req *raft.AppendEntriesRequest) error {
	m := t.m
	prev := Position{req.PrevLogTerm, req.PrevLogEntry}
	var stored raft.Log
	if prev.Index == 0 || prev.Index > m.raft.AppliedIndex() || req.Term < m.raft.CurrentTerm() ||
		m.opts.Log.GetLog(prev.Index, &stored) == nil && stored.Term == prev.Term {
		return nil
	}
	// The entries of a snapshot are committed, so the leader has the same ones.
	snapshot := m.lastSnapshot()
	entries := req.Entries
	for ; len(entries) > 0 && prev.Index < snapshot.Index; entries = entries[1:] {
		prev = Position{entries[0].Term, entries[0].Index}
	}
	if prev.Index >= snapshot.Index && prev != snapshot {
		return nil
	}
	// Raft keeps the entries that a snapshot has overruled, and would send them as a leader.
	if snapshot.overrules(m.opts.Log) {
		first, err := m.opts.Log.FirstIndex()
		if err == nil {
			err = m.opts.Log.DeleteRange(first, snapshot.Index)
		}
		if err != nil {
			return err
		}
	}
	req.PrevLogEntry = 0
	req.PrevLogTerm = 0
	req.Entries = entries
	// Raft would also commit later entries of its own, which this request has not matched.
	req.LeaderCommitIndex = min(req.LeaderCommitIndex, prev.Index+uint64(len(entries)))
	return nil
}
