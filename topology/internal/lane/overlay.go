package lane

import (
	"bytes"
	"fmt"
	"slices"
	"strings"

	"github.com/tidwall/btree"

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
	ordered *btree.Set[string] // the keys of changed[:indexed]; nil until Ascend needs it
	indexed int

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
	stored  []byte // the table's value, or nil
	batch   int    // last batch that changed the cell, or 0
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
	c := &cell[S]{key: key, present: encoded != nil, stored: encoded}
	if c.present {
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
	if err := CheckKey(key); err != nil {
		o.Fail(Fatalf("%w", err))
		return
	}
	o.put(key, value)
}

// CheckKey returns an error unless a table can hold key.
func CheckKey(key string) error {
	switch {
	case len(key) > maxKeyBytes:
		return fmt.Errorf("key %.40q... has %d bytes; the limit is %d", key, len(key), maxKeyBytes)
	case IsReserved(key):
		return fmt.Errorf("key %q starts with a zero byte, which is reserved", key)
	}
	return nil
}

func (o *Overlay[S]) put(key string, value S) {
	c := o.load(key)
	if o.ordered != nil && c.batch != 0 && c.vanished() {
		o.ordered.Insert(c.key)
	}
	o.change(c)
	c.value = value
	c.present = true
}

// Delete removes key.
func (o *Overlay[S]) Delete(key string) {
	if c := o.load(key); c.present {
		o.change(c)
		c.value = *new(S)
		c.present = false
		if o.ordered != nil && c.vanished() {
			o.ordered.Delete(key)
		}
	}
}

// vanished reports whether neither the overlay nor the table has the key.
func (c *cell[S]) vanished() bool { return !c.present && c.stored == nil }

func (o *Overlay[S]) change(c *cell[S]) {
	if c.batch == 0 {
		o.changed = append(o.changed, c)
	} else if c.batch != o.batch {
		o.undo = append(o.undo, *c)
	}
	c.batch = o.batch
	c.encoded = nil
}

// Ascend yields the keys of a span, in order, with their current values. Keys that are added during
// the iteration are not yielded.
func (o *Overlay[S]) Ascend(span table.Span, yield func(string, S) bool) {
	var added []string
	deleted := map[string]bool{}
	o.index().Ascend(span.From, func(key string) bool {
		switch c := o.cells[key]; {
		case !span.Reaches(key):
			return false
		case !c.present:
			deleted[key] = true
		case c.stored == nil:
			added = append(added, key)
		}
		return true
	})
	more := true
	visit := func(key string, encoded []byte) {
		c := o.cells[key]
		if c == nil {
			c = o.decode(key, encoded) // not cached: the table may be larger than memory
		}
		more = more && (!c.present || deleted[key] || yield(key, o.expose(c)))
	}
	o.Fail(AscendUnreserved(o.table, span, func(key string, encoded []byte) bool {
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

// index returns the changed keys, without those that have vanished. A session of a busy key leaves
// one of those for each record, which Ascend would visit again and again.
func (o *Overlay[S]) index() *btree.Set[string] {
	if o.ordered == nil {
		o.ordered = new(btree.Set[string])
		o.indexed = 0
	}
	for _, c := range o.changed[o.indexed:] {
		if !c.vanished() {
			o.ordered.Insert(c.key)
		}
	}
	o.indexed = len(o.changed)
	return o.ordered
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
	o.ordered = nil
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

func (o *Overlay[S]) addChanges(d *delta) error {
	d.changes = slices.Grow(d.changes, len(o.changed))
	for _, c := range o.changed {
		if err := o.encode(c); err != nil {
			return err
		}
		switch {
		case c.vanished():
			continue
		case !c.present:
			d.keys--
		case c.stored == nil:
			d.keys++
		}
		d.sum += table.Hash(c.key, c.encoded) - table.Hash(c.key, c.stored)
		d.changes = append(d.changes, table.Change{Key: c.key, Value: c.encoded})
	}
	return nil
}
