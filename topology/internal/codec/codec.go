package codec

import (
	"bytes"
	"context"
	"encoding"
	"encoding/json"
	"fmt"
	"reflect"
	"strconv"
)

// A Codec encodes and decodes values of one type.
type Codec[V any] struct {
	// Append appends the encoding of v to dst.
	Append func(dst []byte, v V) ([]byte, error)
	// Decode returns a value that does not alias src.
	Decode func(src []byte) (V, error)
	// Await is nil for the built-in codecs. It is like Decode, and may block until ctx ends.
	Await func(ctx context.Context, src []byte) (V, error)
}

// Custom returns the codec of a program's own functions. Their panics become errors.
func Custom[V any](
	encode func(V) ([]byte, error), decode func(context.Context, []byte) (V, error),
) *Codec[V] {
	c := new(Codec[V])
	c.Append = func(dst []byte, v V) (_ []byte, err error) {
		defer catch(&err)
		b, err := encode(v)
		return append(dst, b...), err
	}
	c.Await = func(ctx context.Context, src []byte) (_ V, err error) {
		defer catch(&err)
		return decode(ctx, src)
	}
	c.Decode = func(src []byte) (V, error) { return c.Await(context.Background(), src) }
	return c
}

// DecodeIn is like Decode, within a context.
func (c *Codec[V]) DecodeIn(ctx context.Context, src []byte) (V, error) {
	if c.Await == nil {
		return c.Decode(src)
	}
	return c.Await(ctx, src)
}

type binaryValue interface {
	encoding.BinaryMarshaler
	encoding.BinaryUnmarshaler
}

// For returns the codec of V.
func For[V any]() *Codec[V] {
	var c any
	switch any((*V)(nil)).(type) {
	case *string:
		c = raw(func(b []byte) string { return string(b) })
	case *[]byte:
		c = raw(bytes.Clone)
	case *int:
		c = decimal[int]()
	case *int64:
		c = decimal[int64]()
	default:
		if isBinary(reflect.TypeFor[V]()) {
			return &Codec[V]{Append: appendBinary[V], Decode: decodeBinary[V]}
		}
		if err := Check[V](); err != nil {
			refuse := func(dst []byte, _ V) ([]byte, error) { return dst, err }
			return &Codec[V]{Append: refuse, Decode: decodeJSON[V]}
		}
		return &Codec[V]{Append: appendJSON[V], Decode: decodeJSON[V]}
	}
	return c.(*Codec[V])
}

func raw[V string | []byte](clone func([]byte) V) *Codec[V] {
	return &Codec[V]{
		Append: func(dst []byte, v V) ([]byte, error) { return append(dst, v...), nil },
		Decode: func(src []byte) (V, error) { return clone(src), nil },
	}
}

// decimal is a faster equivalent of JSON for the common integer types.
func decimal[V int | int64]() *Codec[V] {
	return &Codec[V]{
		Append: func(dst []byte, v V) ([]byte, error) {
			return strconv.AppendInt(dst, int64(v), 10), nil
		},
		Decode: func(src []byte) (V, error) {
			if n, err := strconv.Atoi(string(src)); err == nil {
				return V(n), nil
			}
			return decodeJSON[V](src)
		},
	}
}

func isBinary(t reflect.Type) bool {
	if t.Kind() != reflect.Pointer {
		t = reflect.PointerTo(t)
	}
	return t.Implements(reflect.TypeFor[binaryValue]())
}

// methodsOf returns the binary methods of *v. If *v is a nil pointer, it allocates the target.
func methodsOf[V any](v *V) binaryValue {
	if methods, ok := any(v).(binaryValue); ok {
		return methods
	}
	if p := reflect.ValueOf(v).Elem(); p.IsNil() {
		p.Set(reflect.New(p.Type().Elem()))
	}
	return any(*v).(binaryValue)
}

func appendBinary[V any](dst []byte, v V) (_ []byte, err error) {
	defer catch(&err)
	b, err := methodsOf(&v).MarshalBinary()
	return append(dst, b...), err
}

func decodeBinary[V any](src []byte) (v V, err error) {
	defer catch(&err)
	err = methodsOf(&v).UnmarshalBinary(src)
	return v, err
}

func appendJSON[V any](dst []byte, v V) (_ []byte, err error) {
	defer catch(&err)
	b, err := json.Marshal(&v)
	return append(dst, b...), err
}

func decodeJSON[V any](src []byte) (v V, err error) {
	defer catch(&err)
	// A file that is piped into a console producer may start with a byte order mark.
	err = json.Unmarshal(bytes.TrimPrefix(src, []byte("\uFEFF")), &v)
	return v, err
}

// catch turns a panic in a type's own marshaling methods into an error.
func catch(err *error) {
	if value := recover(); value != nil {
		*err = fmt.Errorf("panic: %v", value)
	}
}
