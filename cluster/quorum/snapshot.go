package quorum

import (
	"io"

	"github.com/hashicorp/raft"
)

// skipsSnapshot answers in raft's place if this node has applied all that a snapshot holds. Raft
// would return to that state, and the node would delete the replicas of every newer topic.
func (t *transport) skipsSnapshot(rpc raft.RPC, req *raft.InstallSnapshotRequest) bool {
	if t.awaitMainLoop(); req.LastLogIndex > t.m.raft.AppliedIndex() {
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
	m, prev := t.m, Position{req.PrevLogTerm, req.PrevLogEntry}
	var stored raft.Log
	if prev.Index == 0 || prev.Index > m.raft.AppliedIndex() || req.Term < m.raft.CurrentTerm() ||
		m.opts.Log.GetLog(prev.Index, &stored) == nil && stored.Term == prev.Term {
		return nil
	}
	// The entries of a snapshot are committed, so the leader has the same ones.
	snapshot, entries := positionOf(m.raft.Stats(), "last_snapshot"), req.Entries
	for ; len(entries) > 0 && prev.Index < snapshot.Index; entries = entries[1:] {
		prev = Position{entries[0].Term, entries[0].Index}
	}
	if prev.Index >= snapshot.Index && prev != snapshot {
		return nil
	}
	// Raft keeps the entries that a snapshot has overruled, and would send them as a leader.
	if m.opts.Log.GetLog(snapshot.Index, &stored) == nil && stored.Term != snapshot.Term {
		first, err := m.opts.Log.FirstIndex()
		if err == nil {
			err = m.opts.Log.DeleteRange(first, snapshot.Index)
		}
		if err != nil {
			return err
		}
	}
	req.PrevLogEntry, req.PrevLogTerm, req.Entries = 0, 0, entries
	// Raft would also commit later entries of its own, which this request has not matched.
	req.LeaderCommitIndex = min(req.LeaderCommitIndex, prev.Index+uint64(len(entries)))
	return nil
}
