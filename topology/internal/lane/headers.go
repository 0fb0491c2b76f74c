package lane

import "encoding/binary"

// Headers are those of a record, packed into a string. Each key and value follows its length plus
// 1 as a uvarint, and a length of 0 is a null value.
type Headers string

// AppendHeader appends one header in the packed form.
func AppendHeader(packed []byte, key string, value []byte) []byte {
	packed = append(binary.AppendUvarint(packed, uint64(len(key)+1)), key...)
	return appendNullable(packed, value)
}

func appendNullable(dst, field []byte) []byte {
	if field == nil {
		return append(dst, 0)
	}
	return append(binary.AppendUvarint(dst, uint64(len(field)+1)), field...)
}

// fields are a sequence of results of appendNullable.
type fields []byte

// number removes a uvarint.
func (f *fields) number() (n uint64, ok bool) {
	n, width := binary.Uvarint(*f)
	*f = (*f)[max(width, 0):]
	return n, width > 0
}

// next removes the first field. ok is false if that is missing or incomplete.
func (f *fields) next() (field []byte, ok bool) {
	n, width := binary.Uvarint(*f)
	if width <= 0 || n > uint64(len(*f)-width)+1 {
		return nil, false
	}
	*f = (*f)[width:]
	if n > 0 {
		field = (*f)[: n-1 : n-1]
		*f = (*f)[n-1:]
	}
	return field, true
}

// Add returns h with one more header.
func (h Headers) Add(key string, value []byte) Headers {
	return Headers(AppendHeader([]byte(h), key, value))
}

// All yields the headers in order, with values that the caller may keep. It ends at a malformed
// one.
func (h Headers) All(yield func(key string, value []byte) bool) {
	rest := fields(h)
	for {
		key, hasKey := rest.next()
		value, hasValue := rest.next()
		if !hasKey || !hasValue || !yield(string(key), value) {
			return
		}
	}
}

// Get returns the value of the last header with a key.
func (h Headers) Get(key string) (last []byte, ok bool) {
	for name, value := range h.All {
		if name == key {
			last = value
			ok = true
		}
	}
	return last, ok
}
