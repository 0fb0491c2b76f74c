package inspect

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"

	"oncelog/protocol"
)

// decode decodes a supported version of the message and ignores trailing bytes. Like Kafka's tool,
// it omits fields that the version lacks and tagged fields that have their default value.
func (m *message) decode(data []byte, version int16) (object, error) {
	r := wireReader{src: data, version: version, flexible: version >= m.flexible}
	o := r.object(m.fields)
	if r.err != nil {
		return nil, fmt.Errorf("%s version %d: %w", m.name, version, r.err)
	}
	return o, nil
}

// A wireReader consumes values from src. The first failure sets err, and later reads return zero
// values.
type wireReader struct {
	src      []byte
	version  int16
	flexible bool
	err      error
}

// A decodeError describes a malformed message. kafkaText is the wording of Kafka's tool.
type decodeError struct{ text, kafkaText string }

func (f *decodeError) Error() string { return f.text }
func (f *decodeError) Unwrap() error { return errMessage }

func (r *wireReader) fail(kafkaText, format string, args ...any) {
	if r.err == nil {
		r.err = &decodeError{fmt.Sprintf(format, args...), kafkaText}
	}
	r.src = nil
}

// take consumes a fixed-size value of n bytes. On failure it returns zeros.
func (r *wireReader) take(n int) []byte {
	if n > len(r.src) {
		r.fail("null", "need %d bytes, have %d", n, len(r.src))
		return make([]byte, n)
	}
	b := r.src[:n:n]
	r.src = r.src[n:]
	return b
}

// takeBlob consumes n bytes. On failure it returns nil, because n is untrusted.
func (r *wireReader) takeBlob(n int) []byte {
	if n > len(r.src) {
		r.fail(fmt.Sprintf("Error reading byte array of %d byte(s): only %d byte(s) available",
			n, len(r.src)), "need %d bytes, have %d", n, len(r.src))
		return nil
	}
	return r.take(n)
}

func (r *wireReader) uvarint() int {
	v, n := binary.Uvarint(r.src)
	if n <= 0 || v > math.MaxInt32 {
		r.fail("null", "invalid varint")
		return 0
	}
	r.src = r.src[n:]
	return int(v)
}

func (r *wireReader) object(fields []field) object {
	o := make(object, 0, len(fields))
	for i := range fields {
		f := &fields[i]
		if r.version < f.from || r.version > f.to {
			continue
		}
		value := f.defaultValue
		if f.tag < 0 {
			value = r.value(f)
		}
		o = append(o, member{f.name, value})
	}
	if r.flexible {
		r.tags(fields, o)
	}
	return o.withoutDefaults(fields)
}

// tags reads the tagged fields at the end of a struct and skips unknown ones.
func (r *wireReader) tags(fields []field, o object) {
	for range r.uvarint() {
		tag := r.uvarint()
		size := r.uvarint()
		if r.err != nil {
			return
		}
		body := wireReader{src: r.takeBlob(size), version: r.version, flexible: true}
		for i := range fields {
			if f := &fields[i]; f.tag == tag && r.version >= f.from && r.version <= f.to {
				o.set(f.name, body.value(f))
			}
		}
		if r.err == nil {
			r.err = body.err
		}
	}
}

// withoutDefaults removes the tagged members that have their default value.
func (o object) withoutDefaults(fields []field) object {
	for i := range fields {
		if f := &fields[i]; f.tag >= 0 && isDefault(o.get(f.name), f.defaultValue) {
			o = slices.DeleteFunc(o, func(m member) bool { return m.name == f.name })
		}
	}
	return o
}

// isDefault reports whether a equals the default value b. A default list is always empty.
func isDefault(a, b any) bool {
	switch b := b.(type) {
	case []any:
		list, ok := a.([]any)
		return ok && len(list) == 0
	case []byte:
		bytes, ok := a.([]byte)
		return ok && string(bytes) == string(b)
	case object:
		o, ok := a.(object)
		if !ok {
			return false
		}
		for _, m := range o {
			if !isDefault(m.value, b.get(m.name)) {
				return false
			}
		}
		return true
	}
	return a == b
}

func (r *wireReader) value(f *field) any {
	if f.array {
		return r.array(f)
	}
	if f.kind == "" && r.version >= f.nullable && r.nullStruct(f) {
		return nil
	}
	return r.scalar(f, r.version >= f.nullable)
}

// nullStruct reads the presence marker of a nullable struct and reports whether it is null.
func (r *wireReader) nullStruct(f *field) bool {
	if f.tag >= 0 {
		return r.uvarint() == 0
	}
	return int8(r.take(1)[0]) < 0
}

func (r *wireReader) array(f *field) any {
	n := r.length(4)
	if n < 0 {
		if r.version < f.nullable {
			r.fail("non-nullable field "+f.name+" was serialized as null", "%s is null", f.name)
		}
		return nil
	}
	if n > len(r.src) { // each element has at least one byte
		r.fail(fmt.Sprintf(
			"Tried to allocate a collection of size %d, but there are only %d bytes remaining.",
			n, len(r.src)),
			"%d elements in %d bytes", n, len(r.src))
		return nil
	}
	list := make([]any, 0, n)
	for range n {
		list = append(list, r.scalar(f, false))
		if r.err != nil {
			return nil
		}
	}
	return list
}

// length reads a length, compact or of the given number of bytes; -1 is null.
func (r *wireReader) length(size int) int {
	switch {
	case r.flexible:
		return r.uvarint() - 1
	case size == 2:
		return int(int16(binary.BigEndian.Uint16(r.take(2))))
	}
	return int(int32(binary.BigEndian.Uint32(r.take(4))))
}

func (r *wireReader) scalar(f *field, nullable bool) any {
	be := binary.BigEndian
	switch f.kind {
	case "":
		return r.object(f.fields)
	case "string", "bytes":
		return r.blob(f, nullable)
	case "uuid":
		return protocol.UUID(r.take(16))
	case "bool":
		return r.take(1)[0] != 0
	case "int8":
		return int64(int8(r.take(1)[0]))
	case "int16":
		return int64(int16(be.Uint16(r.take(2))))
	case "uint16":
		return int64(be.Uint16(r.take(2)))
	case "int32":
		return int64(int32(be.Uint32(r.take(4))))
	case "int64":
		return int64(be.Uint64(r.take(8)))
	case "float64":
		return math.Float64frombits(be.Uint64(r.take(8)))
	}
	panic("no type " + f.kind)
}

func (r *wireReader) blob(f *field, nullable bool) any {
	size := 4
	if f.kind == "string" {
		size = 2
	}
	n := r.length(size)
	if n < 0 {
		if !nullable {
			r.fail("non-nullable field "+f.name+" was serialized as null", "%s is null", f.name)
		}
		return nil
	}
	b := r.takeBlob(n)
	if f.kind == "string" {
		return javaText(b)
	}
	return b
}
