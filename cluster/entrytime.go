package cluster

import "github.com/hashicorp/raft"

// A node's logs may remember an entry of the metadata by its index and its time, in Unix
// nanoseconds. Metadata that has gone back uses the index again, but not the time.

// EntryTime returns when an entry was appended, or 0 if this node's raft log does not have it.
func (c *Controller) EntryTime(index int64) int64 { return entryTime(c.stores.Log, index) }

// LacksEntry reports whether the image is known to lack an entry. appended may be 0.
func (c *Controller) LacksEntry(index, appended int64) bool {
	return lacksEntry(c.stores.Log, c.Image().Index, index, appended)
}

// LacksEntry is like [Controller.LacksEntry], for the metadata that is about to be recovered. It
// may be called only during the confirmation.
func (r *Recovery) LacksEntry(index, appended int64) bool {
	return lacksEntry(r.log, int64(r.Index), index, appended)
}

func entryTime(log raft.LogStore, index int64) int64 {
	var l raft.Log
	if log.GetLog(uint64(index), &l) != nil || l.AppendedAt.IsZero() {
		return 0
	}
	return l.AppendedAt.UnixNano()
}

func lacksEntry(log raft.LogStore, end, index, appended int64) bool {
	if end < index || appended == 0 {
		return end < index
	}
	if own := entryTime(log, index); own != 0 {
		return own != appended
	}
	last := entryTime(log, end) // A snapshot has replaced the entry, or one of another history.
	return last != 0 && last < appended
}
