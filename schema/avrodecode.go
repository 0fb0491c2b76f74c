package schema

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"
)

const maxAvroDepth = 1000

var errShort = errors.New("the data ends too early")

// decodeAvro decodes data into a tree. If data is encoded as Java does it, encodeAvro reproduces
// the same bytes from that tree.
func decodeAvro(t *avroType, data []byte) (any, error) {
	d := avroDecoder{data: data, budget: budgetFor(len(data))}
	d.trial.budget = d.budget
	tree := d.value(t, 0)
	if d.err == nil && len(d.data) > 0 {
		return nil, fmt.Errorf("%d of %d bytes are left over", len(d.data), len(data))
	}
	return tree, d.err
}

type avroDecoder struct {
	data   []byte
	err    error // the first; values are meaningless after it
	budget budget
	trial  avroEncoder // determines which union branch accepts a value
}

func (d *avroDecoder) fail(err error) { d.err = cmp.Or(d.err, err) }

func (d *avroDecoder) take(n int64) (taken []byte) {
	if n < 0 || n > int64(len(d.data)) {
		d.fail(errShort)
		return nil
	}
	taken = d.data[:n]
	d.data = d.data[n:]
	return taken
}

func (d *avroDecoder) long() int64 {
	v, n := binary.Varint(d.data)
	if n <= 0 {
		d.fail(errShort)
		return 0
	}
	d.data = d.data[n:]
	return v
}

// index reads a position in a list of n things.
func (d *avroDecoder) index(n int, thing string) (i int64, ok bool) {
	i = d.long()
	if i < 0 || i >= int64(n) {
		d.fail(fmt.Errorf("there is no %s with the index %d", thing, i))
	}
	return i, d.err == nil
}

func (d *avroDecoder) value(t *avroType, depth int) any {
	if depth > maxAvroDepth {
		d.fail(errTooDeep)
	}
	if d.err != nil {
		return nil
	}
	switch t.kind {
	case "record":
		d.fail(d.budget.spend(nodeCost * (1 + len(t.fields))))
		if d.err != nil {
			return nil
		}
		members := make(object, len(t.fields))
		for i := 0; i < len(members) && d.err == nil; i++ {
			members[i] = member{t.fields[i].name, d.value(t.fields[i].typ, depth+1)}
		}
		return members
	case "array":
		items := []any{}
		d.blocks(func() { items = append(items, d.value(t.items, depth+1)) })
		return items
	case "map":
		entries := object{}
		d.blocks(func() {
			entries = append(entries, member{string(d.take(d.long())), d.value(t.items, depth+1)})
		})
		return entries
	case "union":
		return d.union(t, depth)
	}
	return d.scalar(t)
}

func (d *avroDecoder) blocks(item func()) {
	for count := d.long(); count != 0 && d.err == nil; count = d.long() {
		if count < 0 {
			count = -count
			d.long() // the block's size
		}
		for ; count != 0 && d.err == nil; count-- {
			d.fail(d.budget.spend(nodeCost))
			item()
		}
	}
}

// union names the branch only if the value alone would be encoded as another.
func (d *avroDecoder) union(t *avroType, depth int) any {
	i, ok := d.index(len(t.branches), "branch")
	if !ok {
		return nil
	}
	v := d.value(t.branches[i], depth+1)
	takes := func(branch *avroType) bool {
		if branch.kind == "null" {
			return v == nil // the usual case, at no cost
		}
		_, err := d.trial.value(nil, branch, v, 0)
		return err == nil || d.trial.budget < 0
	}
	tooLong := t.branches[i].logical == "decimal" && !takes(t.branches[i]) // a later one might
	if d.err == nil &&
		(tooLong || t.namedBranch(v) >= 0 || slices.ContainsFunc(t.branches[:i], takes)) {
		return object{{t.branches[i].name, v}}
	}
	return v
}

func (d *avroDecoder) scalar(t *avroType) any {
	switch t.kind {
	case "boolean":
		b := d.take(1)
		if d.err == nil {
			return b[0] != 0
		}
	case "int", "long":
		n := d.long()
		if t.kind == "int" && n != int64(int32(n)) {
			d.fail(mismatch{intTree(n), "int"})
		}
		return t.showInteger(n)
	case "float":
		b := d.take(4)
		if d.err == nil {
			return floatTree(float64(math.Float32frombits(binary.LittleEndian.Uint32(b))), 32)
		}
	case "double":
		b := d.take(8)
		if d.err == nil {
			return floatTree(math.Float64frombits(binary.LittleEndian.Uint64(b)), 64)
		}
	case "string":
		return string(d.take(d.long()))
	case "bytes":
		return t.showBytes(d.take(d.long()))
	case "fixed":
		b := d.take(int64(t.size))
		if d.err == nil {
			return t.showBytes(b)
		}
	case "enum":
		if i, ok := d.index(len(t.symbols), "symbol"); ok {
			return t.symbols[i]
		}
	}
	return nil
}
