package security

// A trie is an immutable radix tree; nil is the empty one. An update copies one path.
//
// Invariant: a node has a value or at least two children.
type trie[V any] struct {
	key      string // a prefix of all keys below
	value    *V
	children []*trie[V] // indexed by the next byte minus first; not nil at either end
	first    byte
}

// child returns the child under which key belongs, or nil.
func (t *trie[V]) child(key string) *trie[V] {
	if key != "" {
		if i := int(key[0] - t.first); i < len(t.children) {
			return t.children[i]
		}
	}
	return nil
}

// get returns the value of key, or nil. It compares the key once, at the end of the path.
func (t *trie[V]) get(key string) *V {
	for t != nil && len(t.key) < len(key) {
		t = t.child(key[len(t.key):])
	}
	if t == nil || t.key != key {
		return nil
	}
	return t.value
}

// set returns a trie in which key has the given value. A nil value removes the key.
func (t *trie[V]) set(key string, value *V) *trie[V] {
	if t == nil {
		return (&trie[V]{key: key, value: value}).compact()
	}
	n := 0
	for n < len(key) && n < len(t.key) && key[n] == t.key[n] {
		n++
	}
	next := new(*t)
	if n < len(t.key) {
		next = &trie[V]{key: key[:n], first: t.key[n], children: []*trie[V]{t}}
	}
	if n == len(key) {
		next.value = value
	} else {
		next.setChild(key[n], next.child(key[n:]).set(key, value))
	}
	return next.compact()
}

// setChild replaces, adds or removes a child of a node that is not shared yet.
func (t *trie[V]) setChild(edge byte, child *trie[V]) {
	var all [256]*trie[V]
	copy(all[t.first:], t.children)
	all[edge] = child
	from, to := int(min(t.first, edge)), max(int(t.first)+len(t.children), int(edge)+1)
	for from < to && all[to-1] == nil {
		to--
	}
	for from < to && all[from] == nil {
		from++
	}
	t.first, t.children = byte(from), append([]*trie[V](nil), all[from:to]...)
}

// compact returns the equivalent of t that satisfies the invariant.
func (t *trie[V]) compact() *trie[V] {
	switch {
	case t.value != nil || len(t.children) > 1:
		return t
	case len(t.children) == 0:
		return nil
	}
	return t.children[0]
}

// each calls yield for the values in key order. It reports whether all calls returned true.
func (t *trie[V]) each(yield func(*V) bool) bool {
	if t == nil {
		return true
	}
	if t.value != nil && !yield(t.value) {
		return false
	}
	for _, child := range t.children {
		if !child.each(yield) {
			return false
		}
	}
	return true
}
