package quorum

import (
	"slices"

	"github.com/hashicorp/raft"
)

// A compacted log no longer shows which entries it had. So a node also remembers how each of its
// latest terms began, much as a partition remembers its leader epochs.

const maxTermStarts = 32

// A termStart is the first entry of a term in a node's history.
type termStart struct {
	First  entryID  `json:"first"`
	Before Position `json:"before"` // of the entry that the node had applied last
}

// termStarts are sorted, and immutable. They omit the terms that began within a leader's snapshot.
type termStarts []termStart

func (ts termStarts) with(t termStart) termStarts {
	return append(slices.Clone(ts[max(0, len(ts)+1-maxTermStarts):]), t)
}

// sumOf returns the sum of a term's first entry, or 0 if that is unknown.
func (ts termStarts) sumOf(term uint64) uint32 {
	for _, t := range ts {
		if t.First.Term == term {
			return t.First.Sum
		}
	}
	return 0
}

// exclude reports whether a committed entry cannot be part of this history.
func (ts termStarts) exclude(e entryID) bool {
	return slices.ContainsFunc(ts, func(t termStart) bool {
		return t.First.Term == e.Term && e.Began != 0 && e.Began != t.First.Sum ||
			t.First.Term > e.Term && t.First.Index <= e.Index ||
			t.Before.Term < e.Term && t.Before.Index >= e.Index
	})
}

// firstOfTerm returns the entry with which the leader of l began its term, if the log still has it.
func firstOfTerm(log raft.LogStore, l *raft.Log) (_ entryID, ok bool) {
	for index := l.Index - 1; index > 0; index-- {
		var earlier raft.Log
		if log.GetLog(index, &earlier) != nil || earlier.Term != l.Term {
			break
		}
		if earlier.Type == raft.LogNoop { // raft writes no other
			return idOf(&earlier), true
		}
	}
	return entryID{}, false
}
