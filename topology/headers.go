package topology

import (
	"encoding/base64"
	"fmt"
	"iter"
	"strings"

	"oncelog/topology/internal/lane"
)

// Headers are those of a record. They are immutable and comparable, and the zero value has none.
type Headers struct{ packed lane.Headers }

// Get returns the value of the last header with a key, or nil.
func (h Headers) Get(key string) []byte {
	value, _ := h.packed.Get(key)
	return value
}

// All yields the headers in order. A key may repeat, and a null value is nil.
func (h Headers) All() iter.Seq2[string, []byte] { return h.packed.All }

// With returns the headers with one for key, in place of any that they have.
func (h Headers) With(key string, value []byte) Headers {
	var packed []byte
	for name, old := range h.All() {
		if name != key {
			packed = lane.AppendHeader(packed, name, old)
		}
	}
	return Headers{lane.Headers(lane.AppendHeader(packed, key, value))}
}

func (h Headers) String() string {
	var pairs []string
	for key, value := range h.All() {
		pairs = append(pairs, fmt.Sprintf("%q=%q", key, value))
	}
	return "[" + strings.Join(pairs, " ") + "]"
}

// MarshalText returns an opaque form, so that a table can hold headers.
func (h Headers) MarshalText() ([]byte, error) {
	return base64.RawStdEncoding.AppendEncode(nil, []byte(h.packed)), nil
}

// UnmarshalText is the inverse of MarshalText.
func (h *Headers) UnmarshalText(text []byte) error {
	packed, err := base64.RawStdEncoding.AppendDecode(nil, text)
	h.packed = lane.Headers(packed)
	return err
}
