package lane

import (
	"bytes"
	"slices"
	"strings"

	"oncelog/topology/internal/codec"
	"oncelog/topology/internal/table"
)

const maxKeyBytes = 1024

// An Overlay holds the uncommitted changes to a table as Go values. A key is decoded and encoded
// once per transaction, however often it is used.
//
// Its methods do not return errors. The first error is kept, and fails the batch.
type Overlay[S any] struct {
	table   table.Table
	codec   *codec.Codec[S]
	cells   map[string]*cell[S]
	changed []*cell[S] // in the order of their first change
	bytes   int        // encoded size of changed[:sized]
	sized   int

	// State of the current batch.
	batch   int
	undo    []cell[S] // previous contents of the cells that it changed
	kept    int       // length of changed before it
	err     error
	audit   bool
	audited []cell[S] // values that it received, with their encodings at that time
}

type cell[S any] struct {
	key     string
	value   S
	encoded []byte // of value; nil if not known
	present bool
	stored  bool // the table has the key
	batch   int  // last batch that changed the cell, or 0
}

// NewOverlay returns an overlay without changes.
func NewOverlay[S any](t table.Table, c *codec.Codec[S]) *Overlay[S] {
	return &Overlay[S]{table: t, codec: c, cells: map[string]*cell[S]{}}
}

// Fail fails the current batch with err, unless err is nil.
func (o *Overlay[S]) Fail(err error) {
	if o.err == nil {
		o.err = err
	}
}

func (o *Overlay[S]) load(key string) *cell[S] {
	c := o.cells[key]
	if c == nil {
		encoded, err := o.table.Get(key)
		o.Fail(err)
		// The key may be a substring of something large, which the table must not keep alive.
		c = o.decode(strings.Clone(key), encoded)
		o.cells[c.key] = c
	}
	return c
}

func (o *Overlay[S]) decode(key string, encoded []byte) *cell[S] {
	c := &cell[S]{key: key, present: encoded != nil, stored: encoded != nil}
	if c.stored {
		var err error
		c.value, err = o.codec.Decode(encoded)
		if err != nil {
			o.Fail(Fatalf("the stored value of key %q does not fit the table's type: %w", key, err))
		}
	}
	return c
}

// Get returns the value of key and reports whether there is one.
func (o *Overlay[S]) Get(key string) (S, bool) {
	c := o.load(key)
	return o.expose(c), c.present
}

// expose returns the value of c. During an audit it records the value for check.
func (o *Overlay[S]) expose(c *cell[S]) S {
	if o.audit && c.present && c.batch != o.batch {
		encoded, _ := o.codec.Append(nil, c.value)
		o.audited = append(o.audited, cell[S]{key: c.key, value: c.value, encoded: encoded})
	}
	return c.value
}

// Put sets the value of key.
func (o *Overlay[S]) Put(key string, value S) {
	switch {
	case len(key) > maxKeyBytes:
		o.Fail(Fatalf("key %.40q... has %d bytes; the limit is %d", key, len(key), maxKeyBytes))
	case strings.HasPrefix(key, reservedPrefix):
		o.Fail(Fatalf("key %q starts with a zero byte, which is reserved", key))
	default:
		c := o.change(o.load(key))
		c.value = value
		c.present = true
	}
}

// Delete removes key.
func (o *Overlay[S]) Delete(key string) {
	if c := o.load(key); c.present {
		o.change(c)
		c.value = *new(S)
		c.present = false
	}
}

func (o *Overlay[S]) change(c *cell[S]) *cell[S] {
	if c.batch == 0 {
		o.changed = append(o.changed, c)
	} else if c.batch != o.batch {
		o.undo = append(o.undo, *c)
	}
	c.batch = o.batch
	c.encoded = nil
	return c
}

// Ascend yields the keys that start with prefix, in order, with their current values. Keys that are
// added during the iteration are not yielded.
func (o *Overlay[S]) Ascend(prefix string, yield func(string, S) bool) {
	var added []string
	deleted := map[string]bool{}
	for _, c := range o.changed {
		switch {
		case !strings.HasPrefix(c.key, prefix):
		case !c.present:
			deleted[c.key] = true
		case !c.stored:
			added = append(added, c.key)
		}
	}
	slices.Sort(added)
	more := true
	visit := func(key string, encoded []byte) {
		c := o.cells[key]
		if c == nil {
			c = o.decode(key, encoded) // not cached: the table may be larger than memory
		}
		more = more && (!c.present || deleted[key] || yield(key, o.expose(c)))
	}
	o.Fail(o.table.Ascend(prefix, func(key string, encoded []byte) bool {
		for ; len(added) > 0 && added[0] < key; added = added[1:] {
			visit(added[0], nil)
		}
		visit(key, encoded)
		return more
	}))
	for _, key := range added {
		visit(key, nil)
	}
}

// savepoint starts a batch. With audit, check also finds values that were modified in place.
func (o *Overlay[S]) savepoint(audit bool) {
	o.batch++
	o.undo = o.undo[:0]
	o.kept = len(o.changed)
	o.err = nil
	o.audit = audit
	o.audited = o.audited[:0]
}

// rollback undoes the current batch.
func (o *Overlay[S]) rollback() {
	for _, previous := range o.undo {
		*o.cells[previous.key] = previous
	}
	for _, c := range o.changed[o.kept:] {
		delete(o.cells, c.key)
	}
	o.changed = o.changed[:o.kept]
	o.sized = min(o.sized, o.kept)
}

// check returns the error of the current batch.
func (o *Overlay[S]) check() error {
	for _, c := range o.audited {
		if now, _ := o.codec.Append(nil, c.value); !bytes.Equal(now, c.encoded) {
			o.Fail(Fatalf("commit modified the value of key %q in place; change a copy and Put it",
				c.key))
		}
	}
	return o.err
}

func (o *Overlay[S]) encode(c *cell[S]) error {
	if !c.present || c.encoded != nil {
		return nil
	}
	encoded, err := o.codec.Append([]byte{}, c.value)
	if err != nil {
		return Fatalf("the value of key %q cannot be encoded: %w", c.key, err)
	}
	c.encoded = encoded
	return nil
}

// size approximates the encoded size of the changes. Each key is measured once.
func (o *Overlay[S]) size() int {
	for ; o.sized < len(o.changed); o.sized++ {
		if c := o.changed[o.sized]; o.encode(c) == nil {
			o.bytes += len(c.key) + len(c.encoded)
		}
	}
	return o.bytes
}

func (o *Overlay[S]) changes() (changes []table.Change, addedKeys int64, err error) {
	changes = make([]table.Change, 0, len(o.changed))
	for _, c := range o.changed {
		if err := o.encode(c); err != nil {
			return nil, 0, err
		}
		switch {
		case !c.present && !c.stored:
			continue
		case !c.present:
			addedKeys--
		case !c.stored:
			addedKeys++
		}
		changes = append(changes, table.Change{Key: c.key, Value: c.encoded})
	}
	return changes, addedKeys, nil
}
