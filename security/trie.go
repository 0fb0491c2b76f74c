package security

import (
	"math/bits"
	"slices"
)

// A trie is an immutable radix tree; the zero value is empty. An update copies one path. Nodes
// hold their children by value, because cache misses dominate a lookup.
//
// Invariant: a node that is not empty has a value or at least two children.
type trie[V any] struct {
	key      string // a prefix of all keys below
	value    *V
	children []trie[V] // sorted by the byte after key
	edges    [4]uint64 // the set of those bytes
}

func (t *trie[V]) empty() bool { return t.value == nil && len(t.children) == 0 }

// search returns the index at which the child for edge is or belongs.
func (t *trie[V]) search(edge byte) (i int, found bool) {
	for _, word := range t.edges[:edge/64] {
		i += bits.OnesCount64(word)
	}
	word := t.edges[edge/64]
	bit := uint64(1) << (edge % 64)
	return i + bits.OnesCount64(word&(bit-1)), word&bit != 0
}

// child returns the child under which key belongs, or nil.
func (t *trie[V]) child(key string) *trie[V] {
	if len(t.key) < len(key) {
		if i, found := t.search(key[len(t.key)]); found {
			return &t.children[i]
		}
	}
	return nil
}

// get returns the value of key, or nil. It compares the key once, at the end of the path.
func (t *trie[V]) get(key string) *V {
	for t != nil && len(t.key) < len(key) {
		t = t.child(key)
	}
	if t == nil || t.key != key {
		return nil
	}
	return t.value
}

// set returns a trie in which key has the given value. A nil value removes the key.
func (t *trie[V]) set(key string, value *V) trie[V] {
	if t == nil || t.empty() {
		return trie[V]{key: key, value: value}
	}
	n := 0
	for n < len(key) && n < len(t.key) && key[n] == t.key[n] {
		n++
	}
	next := *t
	if n < len(t.key) {
		next = trie[V]{key: key[:n]}
		next.setChild(t.key[n], *t)
	}
	if n == len(key) {
		next.value = value
	} else {
		next.setChild(key[n], next.child(key).set(key, value))
	}
	if next.value == nil && len(next.children) == 1 {
		return next.children[0]
	}
	return next
}

// setChild replaces, adds or removes a child of a node that is not shared yet.
func (t *trie[V]) setChild(edge byte, child trie[V]) {
	i, found := t.search(edge)
	before := t.children[:i]
	after := t.children[i:]
	if found {
		after = after[1:]
	}
	if child.empty() {
		t.children = slices.Concat(before, after)
		t.edges[edge/64] &^= 1 << (edge % 64)
	} else {
		t.children = slices.Concat(before, []trie[V]{child}, after)
		t.edges[edge/64] |= 1 << (edge % 64)
	}
}

// each calls yield for the values in key order. It reports whether all calls returned true.
func (t *trie[V]) each(yield func(*V) bool) bool {
	if t.value != nil && !yield(t.value) {
		return false
	}
	for i := range t.children {
		if !t.children[i].each(yield) {
			return false
		}
	}
	return true
}
