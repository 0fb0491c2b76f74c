package schema

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
)

// encodeAvro accepts both the trees that decodeAvro returns and Avro's own JSON encoding.
func encodeAvro(t *avroType, tree any) ([]byte, error) {
	e := avroEncoder{budget: maxBudget}
	return e.value(nil, t, tree, 0)
}

type avroEncoder struct {
	budget    budget // bounds defaults within defaults, and the trials of nested unions
	inDefault bool   // a default has the form of the underlying type, not of the logical one
}

func (e *avroEncoder) value(dst []byte, t *avroType, v any, depth int) (_ []byte, err error) {
	if err := e.budget.spend(nodeCost / 4); err != nil {
		return nil, err
	}
	if depth > maxAvroDepth {
		return nil, errTooDeep
	}
	members, isObject := v.(object)
	items, isArray := v.([]any)
	switch {
	case t.kind == "union":
		return e.union(dst, t, v, depth+1)
	case t.kind == "record" && isObject:
		return e.record(dst, t, members, depth+1)
	case t.kind == "array" && isArray:
		dst = appendCount(dst, len(items))
		for i := 0; i < len(items) && err == nil; i++ {
			dst, err = e.value(dst, t.items, items[i], depth+1)
		}
		return append(dst, 0), err
	case t.kind == "map" && isObject:
		dst = appendCount(dst, len(members))
		for _, m := range members {
			dst, err = e.value(appendSized(dst, m.name), t.items, m.value, depth+1)
			if err != nil {
				return nil, within(m.name, err)
			}
		}
		return append(dst, 0), nil
	}
	out, ok := e.scalar(dst, t, v)
	if !ok {
		return nil, mismatch{v, t.describe()}
	}
	return out, e.budget.spend(len(out) - len(dst))
}

// appendCount starts the only block of an array or a map.
func appendCount(dst []byte, n int) []byte {
	if n == 0 {
		return dst
	}
	return binary.AppendVarint(dst, int64(n))
}

func appendSized[T string | []byte](dst []byte, data T) []byte {
	return append(binary.AppendVarint(dst, int64(len(data))), data...)
}

func (e *avroEncoder) record(dst []byte, t *avroType, v object, depth int) (_ []byte, err error) {
	values := v // by the index of the field; an absent one has no name
	same := func(m member, f avroField) bool { return m.name == f.name }
	if !slices.EqualFunc(v, t.fields, same) {
		if err := e.budget.spend(len(t.fields)); err != nil {
			return nil, err
		}
		values = make(object, len(t.fields))
		for _, m := range v {
			i := slices.IndexFunc(t.fields, func(f avroField) bool { return same(m, f) })
			if i < 0 {
				return nil, fmt.Errorf("the schema has no field %.100q", m.name)
			}
			if values[i].name != "" {
				return nil, fmt.Errorf("the field %.100q is given twice", m.name)
			}
			values[i] = m
		}
	}
	for i, f := range t.fields {
		if values[i].name != "" {
			dst, err = e.value(dst, f.typ, values[i].value, depth)
		} else {
			dst, err = e.fallback(dst, f, depth)
		}
		if err != nil {
			return nil, within(f.name, err)
		}
	}
	return dst, nil
}

var errAbsent = errors.New("it is missing, and has no valid default")

func (e *avroEncoder) fallback(dst []byte, f avroField, depth int) ([]byte, error) {
	if !f.hasDefault {
		return nil, errAbsent
	}
	defer func(outer bool) { e.inDefault = outer }(e.inDefault)
	e.inDefault = true
	dst, err := e.value(dst, f.typ, f.fallback, depth)
	if err != nil && e.budget >= 0 {
		return nil, errAbsent
	}
	return dst, err
}

// namedBranch returns the branch of a union that v names in the form {"NAME": value}, or -1.
func (t *avroType) namedBranch(v any) int {
	members, _ := v.(object)
	if len(members) != 1 {
		return -1
	}
	name := members[0].name
	if i := slices.IndexFunc(t.branches, func(b *avroType) bool { return b.name == name }); i >= 0 {
		return i
	}
	return slices.IndexFunc(t.branches, func(b *avroType) bool {
		return shortName(b.name) == name || b.logical != "" && name == b.kind+"."+b.logical
	})
}

// union writes the branch that v names, or else the first that accepts it.
func (e *avroEncoder) union(dst []byte, t *avroType, v any, depth int) ([]byte, error) {
	var reason error // from the likeliest branch
	if i := t.namedBranch(v); i >= 0 && !e.inDefault {
		inner := v.(object)[0].value
		out, err := e.value(binary.AppendVarint(dst, int64(i)), t.branches[i], inner, depth)
		reason = err
		if err == nil {
			return out, nil
		}
	}
	for i, branch := range t.branches {
		out, err := e.value(binary.AppendVarint(dst, int64(i)), branch, v, depth)
		if err == nil || e.budget < 0 {
			return out, err
		}
		if _, wrongType := reason.(mismatch); reason == nil || wrongType && branch.kind != "null" {
			reason = err
		}
	}
	if reason == nil {
		reason = mismatch{v, "value of an empty union"}
	}
	return nil, reason
}

func (e *avroEncoder) scalar(dst []byte, t *avroType, v any) (_ []byte, ok bool) {
	text, isString := v.(string)
	switch t.kind {
	case "null":
		return dst, v == nil
	case "boolean":
		if v == true {
			return append(dst, 1), true
		}
		return append(dst, 0), v == false
	case "int", "long":
		n, ok := t.readInteger(v)
		return binary.AppendVarint(dst, n), ok && (t.kind == "long" || n == int64(int32(n)))
	case "float":
		bits, ok := floatBits(v, 32)
		return binary.LittleEndian.AppendUint32(dst, uint32(bits)), ok
	case "double":
		bits, ok := floatBits(v, 64)
		return binary.LittleEndian.AppendUint64(dst, bits), ok
	case "string":
		return appendSized(dst, text), isString
	case "enum":
		i := slices.Index(t.symbols, text)
		return binary.AppendVarint(dst, int64(i)), isString && i >= 0
	case "bytes", "fixed":
		data, ok := t.readBytes(v)
		if e.inDefault && isString {
			data, ok = fromLatin1(text)
		}
		if t.kind == "fixed" {
			return append(dst, data...), ok && len(data) == t.size
		}
		return appendSized(dst, data), ok
	}
	return nil, false
}
