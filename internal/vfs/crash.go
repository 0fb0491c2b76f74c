package vfs

import (
	"maps"
	"math/rand/v2"
	"slices"
)

// CrashClone returns a copy of the file system as a power loss could leave it now. The outcome is a
// deterministic function of rng. Everything in the clone is durable and unlocked.
//
// Synced data always survives. Of a file's unsynced writes, the clone has none, all, a prefix or a
// subset of the pages, and any size that the file may have had. A lost page has its old contents or
// zeros. Of the unsynced directory changes, the clone has a prefix, as with a journal, or any
// consistent subset. Renames are atomic.
//
// If rng is nil, nothing is lost, as after SIGKILL.
func (m *Mem) CrashClone(rng *rand.Rand) *Mem {
	m.mu.RLock()
	defer m.mu.RUnlock()
	c := &crasher{rng: rng, entries: map[*node]map[string]*node{}, copies: map[*node]*node{}}
	c.collect(m.mu.root)
	for _, ch := range m.mu.pending {
		for _, n := range []*node{ch.target, ch.from.dir, ch.to.dir} {
			c.collect(n)
		}
	}
	c.apply(m.mu.pending)

	clone := NewMem()
	clone.mu.now = m.mu.now
	clone.mu.capacity = m.mu.capacity
	clone.mu.root = c.copy(m.mu.root)
	for _, n := range c.copies {
		clone.mu.used += int64(len(n.data))
	}
	return clone
}

// A crasher builds one clone.
type crasher struct {
	rng     *rand.Rand
	entries map[*node]map[string]*node // the clone's directories, as nodes of the original
	copies  map[*node]*node
}

// collect recursively records the durable entries of a directory.
func (c *crasher) collect(dir *node) {
	if dir == nil || !dir.isDir() || c.entries[dir] != nil {
		return
	}
	entries := make(map[string]*node, len(dir.durableEntries))
	c.entries[dir] = entries
	for name, child := range dir.durableEntries {
		entries[name] = child
		c.collect(child)
	}
}

func (c *crasher) apply(pending []change) {
	n := len(pending)
	sparse := false
	if c.rng != nil {
		n = c.rng.IntN(len(pending) + 1)
		sparse = c.rng.IntN(2) == 0
		if sparse {
			n = len(pending)
		}
	}
	for _, ch := range pending[:n] {
		if sparse && c.rng.IntN(2) == 0 {
			continue
		}
		c.applyOne(ch)
	}
}

// applyOne applies a change unless it depends on one that was skipped.
func (c *crasher) applyOne(ch change) {
	from := c.entries[ch.from.dir]
	to := c.entries[ch.to.dir]
	if ch.from.dir != nil && from[ch.from.name] != ch.target {
		return
	}
	if ch.from.dir == nil && to[ch.to.name] != nil {
		return
	}
	if ch.from.dir != nil {
		delete(from, ch.from.name)
	}
	if ch.to.dir != nil {
		to[ch.to.name] = ch.target
	}
}

func (c *crasher) copy(n *node) *node {
	if done := c.copies[n]; done != nil {
		return done
	}
	clone := &node{modTime: n.modTime}
	c.copies[n] = clone
	if !n.isDir() {
		clone.data = c.content(n)
		clone.durable = append([]byte(nil), clone.data...)
		return clone
	}
	clone.entries = map[string]*node{}
	clone.durableEntries = map[string]*node{}
	for _, name := range sortedNames(c.entries[n]) {
		child := c.copy(c.entries[n][name])
		clone.entries[name] = child
		clone.durableEntries[name] = child
	}
	return clone
}

// content returns the contents of a file in the clone.
func (c *crasher) content(n *node) []byte {
	if c.rng == nil {
		return append([]byte(nil), n.data...)
	}
	if !n.dirty {
		return append([]byte(nil), n.durable...)
	}
	switch c.rng.IntN(4) {
	case 0:
		return append([]byte(nil), n.durable...)
	case 1:
		return append([]byte(nil), n.data...)
	case 2:
		return c.torn(n)
	default:
		return c.pages(n)
	}
}

// torn returns the old contents overwritten with a random prefix of the new.
func (c *crasher) torn(n *node) []byte {
	from := min(n.dirtyFrom, int64(len(n.data)))
	cut := from + c.rng.Int64N(int64(len(n.data))-from+1)
	out := append([]byte(nil), n.data[:cut]...)
	if int64(len(n.durable)) > cut && n.minSize > cut {
		out = append(out, n.durable[cut:min(int64(len(n.durable)), n.minSize)]...)
	}
	return out
}

// pages picks each page from the old or the new contents. Bytes beyond the end of the chosen
// version are zero.
func (c *crasher) pages(n *node) []byte {
	lo := min(n.minSize, int64(len(n.durable)), int64(len(n.data)))
	hi := int64(max(len(n.durable), len(n.data)))
	size := lo + c.rng.Int64N(hi-lo+1)
	if c.rng.IntN(2) == 0 {
		size = int64(len(n.data))
	}
	out := make([]byte, size)
	page := []int64{16, 512, 4096}[c.rng.IntN(3)]
	for at := int64(0); at < size; at += page {
		end := min(at+page, size)
		source := n.data
		switch {
		case end <= n.dirtyFrom:
		case c.rng.IntN(2) == 0:
			source = n.durable
		}
		if at < int64(len(source)) {
			copy(out[at:end], source[at:])
		}
	}
	// A page that straddles dirtyFrom must keep its durable part.
	copy(out, n.data[:min(n.dirtyFrom, size, int64(len(n.data)))])
	return out
}

// Clone returns a copy of the file system as the next process finds it after SIGKILL. Nothing is
// lost and nothing is locked, but a later CrashClone may still lose what is unsynced.
func (m *Mem) Clone() *Mem {
	m.mu.RLock()
	defer m.mu.RUnlock()
	copies := nodeCopies{nil: nil}
	clone := NewMem()
	clone.mu.now = m.mu.now
	clone.mu.capacity = m.mu.capacity
	clone.mu.used = m.mu.used
	clone.mu.root = copies.of(m.mu.root)
	for _, ch := range m.mu.pending {
		ch.target = copies.of(ch.target)
		ch.from.dir = copies.of(ch.from.dir)
		ch.to.dir = copies.of(ch.to.dir)
		clone.mu.pending = append(clone.mu.pending, ch)
	}
	return clone
}

// nodeCopies maps nodes to their deep copies.
type nodeCopies map[*node]*node

func (c nodeCopies) of(n *node) *node {
	if done, ok := c[n]; ok {
		return done
	}
	clone := *n
	c[n] = &clone
	clone.data = slices.Clone(n.data)
	clone.durable = slices.Clone(n.durable)
	clone.entries = maps.Clone(n.entries)
	clone.durableEntries = maps.Clone(n.durableEntries)
	for _, entries := range []map[string]*node{clone.entries, clone.durableEntries} {
		for name, child := range entries {
			entries[name] = c.of(child)
		}
	}
	return &clone
}
