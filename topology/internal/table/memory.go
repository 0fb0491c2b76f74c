package table

import (
	"slices"

	"github.com/tidwall/btree"
)

// Memory is a [Table] in memory whose methods never fail. The zero value is empty.
//
// It packs entries into pages, so that snapshots and the garbage collector handle few objects.
type Memory struct {
	// Invariant: no page is empty, and its keys lie from its bound up to the next page's bound.
	pages    btree.Map[string, page]
	position Position
	size     Size
}

// pageFor returns the page that covers key. Before the first page it returns "" and nil.
func (m *Memory) pageFor(key string) (bound string, found page) {
	m.pages.Descend(key, func(b string, p page) bool {
		bound = b
		found = p
		return false
	})
	return bound, found
}

func (m *Memory) Get(key string) ([]byte, error) {
	_, p := m.pageFor(key)
	value, _, _ := p.find(key)
	return value, nil
}

func (m *Memory) Ascend(s Span, yield func(string, []byte) bool) error {
	bound, _ := m.pageFor(s.From)
	m.pages.Ascend(bound, func(_ string, p page) bool {
		for _, start, _ := p.find(s.From); start < len(p); {
			key, value, end := p.entry(start)
			if s.To != "" && string(key) >= s.To || !yield(string(key), value) {
				return false
			}
			start = end
		}
		return true
	})
	return nil
}

func (m *Memory) Apply(changes []Change, position Position) error {
	var changed page
	for _, c := range changes {
		bound, p := m.pageFor(c.Key)
		old, start, end := p.find(c.Key)
		changed = append(changed[:0], p[:start]...)
		if c.Value != nil {
			changed = appendField(appendField(changed, c.Key), c.Value)
		}
		changed = append(changed, p[end:]...)
		m.put(bound, changed)
		m.size.replace(c.Key, old, c.Value)
	}
	m.position = position
	return nil
}

// put replaces the page at bound with a copy of p, which it splits if necessary.
func (m *Memory) put(bound string, p page) {
	switch {
	case len(p) == 0:
		m.pages.Delete(bound)
	case len(p) <= maxPageBytes || p.middle() == 0:
		m.pages.Set(bound, slices.Clone(p))
	default:
		i := p.middle()
		m.put(bound, p[:i])
		m.put(p[i:].firstKey(), p[i:])
	}
}

func (m *Memory) State() (Position, Size) { return m.position, m.size }

func (m *Memory) Reset() error {
	*m = Memory{}
	return nil
}

// Clone returns a copy in constant time. Other goroutines may read the copy while m changes.
func (m *Memory) Clone() *Memory {
	return &Memory{pages: *m.pages.Copy(), position: m.position, size: m.size}
}
