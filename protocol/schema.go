package protocol

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"sync"
)

//go:generate go run schema_gen.go

// ErrMalformed reports a request that is truncated, invalid or too expensive to decode.
var ErrMalformed = errors.New("malformed request")

// Limits on decoding a request. kmsg checks an array's length only against the remaining bytes
// before it allocates a slice of structs, so a few megabytes of input could allocate hundreds. Real
// requests stay well below these limits.
const (
	DecodeFactor   = 8       // bytes of memory allowed per byte of the body
	decodeSlack    = 1 << 20 // additional bytes allowed for every request
	maxElements    = 1 << 19 // total for all arrays; bounds the memory of handlers and responses
	stringCost     = 8       // allocator rounding
	unknownTagCost = 128     // a map entry with its overhead
	neverFlexible  = math.MaxInt16
)

// schema is the wire layout of all versions of a request.
type schema struct {
	flexible int16 // first flexible version
	fields   []field
}

// field is a field of a struct. kind is one of
//
//	'n'  fixed size            's'  string            'b'  bytes
//	'['  array of structs      '('  array of the primitive fields[0]
//	'{'  struct                '?'  nullable struct
//
// In requestSchemas, the suffix ?N makes a field nullable from version N, the suffix @N or @N-M
// restricts it to those versions, and the prefix #N: is its tag.
type field struct {
	kind     byte
	from, to int16 // versions that have the field
	null     int16 // first version in which a string, bytes or an array may be null
	tag      int32 // -1 unless tagged
	size     int   // wire size for 'n'; in-memory size of an array element or a '?' struct
	fields   []field
}

// schemas returns the parsed requestSchemas, indexed by API key. Unused keys are nil.
var schemas = sync.OnceValue(func() []*schema {
	var all []*schema
	for line := range strings.Lines(strings.TrimSpace(requestSchemas)) {
		words := strings.Fields(line)
		key := mustAtoi(words[0])
		flexible := mustAtoi(words[2])
		for len(all) <= key {
			all = append(all, nil)
		}
		s := &schema{flexible: int16(flexible)}
		if flexible < 0 {
			s.flexible = neverFlexible
		}
		s.fields, _ = parseFields(words[3:])
		all[key] = s
	}
	return all
})

func mustAtoi(s string) int {
	n, err := strconv.Atoi(s)
	if err != nil {
		panic(err)
	}
	return n
}

// parseFields parses fields up to their closing bracket. rest starts at that bracket.
func parseFields(words []string) (fields []field, rest []string) {
	for len(words) > 0 && !strings.ContainsRune("])}", rune(words[0][0])) {
		f := field{tag: -1, to: math.MaxInt16, null: math.MaxInt16}
		word := words[0]
		words = words[1:]
		if strings.HasPrefix(word, "#") {
			tag, w, _ := strings.Cut(word[1:], ":")
			f.tag = int32(mustAtoi(tag))
			word = w
		}
		f.kind = word[0]
		switch f.kind {
		case '[', '(', '{', '?':
			if size := strings.Trim(word, "[({?"); size != "" {
				f.size = mustAtoi(size)
			}
			f.fields, words = parseFields(words)
			word = words[0]
			words = words[1:]
		case 's', 'b':
		default:
			size, _, _ := strings.Cut(word, "@")
			f.kind = 'n'
			f.size = mustAtoi(size)
		}
		word, versions, ok := strings.Cut(word, "@")
		if _, null, ok := strings.Cut(word[1:], "?"); ok {
			f.null = int16(mustAtoi(null))
		}
		if ok {
			from, to, bounded := strings.Cut(versions, "-")
			f.from = int16(mustAtoi(from))
			if bounded {
				f.to = int16(mustAtoi(to))
			}
		}
		fields = append(fields, f)
	}
	return fields, words
}

// walker traverses a body as the decoder would, and adds up what decoding would allocate.
type walker struct {
	src      []byte
	version  int16
	flexible bool
	cost     int
	budget   int
	elements int
}

var (
	errTruncated = fmt.Errorf("%w: truncated", ErrMalformed)
	errNull      = fmt.Errorf("%w: null in a field that cannot be null", ErrMalformed)
)

// checkBody verifies that body matches the schema and that decoding it stays within the limits.
func (s *schema) checkBody(version int16, body []byte) error {
	w := walker{
		src: body, version: version, flexible: version >= s.flexible,
		budget: decodeSlack + DecodeFactor*len(body),
	}
	return w.structure(s.fields)
}

func (w *walker) structure(fields []field) error {
	for i := range fields {
		f := &fields[i]
		if f.tag >= 0 || w.version < f.from || w.version > f.to {
			continue
		}
		if err := w.field(f); err != nil {
			return err
		}
	}
	if w.flexible {
		return w.tags(fields)
	}
	return nil
}

func (w *walker) field(f *field) error {
	switch f.kind {
	case 'n':
		return w.skip(f.size)
	case 's':
		n, err := w.length(f, 2)
		if err != nil || n < 0 {
			return err
		}
		if n > maxStringLen {
			return errLongString
		}
		if err := w.charge(n + stringCost); err != nil {
			return err
		}
		return w.skip(n)
	case 'b': // decoded without a copy
		n, err := w.length(f, 4)
		if err != nil || n < 0 {
			return err
		}
		return w.skip(n)
	case '{':
		return w.structure(f.fields)
	case '?':
		return w.nullable(f)
	default:
		return w.array(f)
	}
}

func (w *walker) nullable(f *field) error {
	if len(w.src) == 0 {
		return errTruncated
	}
	present := int8(w.src[0])
	w.src = w.src[1:]
	if present == -1 {
		return nil
	}
	if err := w.charge(f.size); err != nil {
		return err
	}
	return w.structure(f.fields)
}

func (w *walker) array(f *field) error {
	n, err := w.length(f, 4)
	if err != nil || n <= 0 {
		return err
	}
	if n > len(w.src) { // no element is shorter than a byte
		return errTruncated
	}
	if err := w.charge(n * f.size); err != nil {
		return err
	}
	w.elements += n
	if w.elements > maxElements {
		return fmt.Errorf("%w: arrays have more than %d elements", ErrMalformed, maxElements)
	}
	if f.kind == '(' && f.fields[0].kind == 'n' {
		return w.skip(n * f.fields[0].size)
	}
	for range n {
		if f.kind == '(' {
			err = w.field(&f.fields[0])
		} else {
			err = w.structure(f.fields)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (w *walker) tags(fields []field) error {
	if len(w.src) > 0 && w.src[0] == 0 {
		w.src = w.src[1:]
		return nil
	}
	count, err := w.uvarint()
	if err != nil {
		return err
	}
	for ; count > 0; count-- {
		tag, err := w.uvarint()
		if err != nil {
			return err
		}
		size, err := w.uvarint()
		if err != nil {
			return err
		}
		if uint64(size) > uint64(len(w.src)) {
			return errTruncated
		}
		rest := w.src[size:]
		w.src = w.src[:size]
		if err := w.tagged(fields, tag); err != nil {
			return err
		}
		w.src = rest
	}
	return nil
}

func (w *walker) tagged(fields []field, tag uint32) error {
	for i := range fields {
		if f := &fields[i]; f.tag >= 0 && uint32(f.tag) == tag {
			return w.field(f)
		}
	}
	return w.charge(unknownTagCost)
}

// length reads the length prefix of f, which is size bytes wide in non-flexible versions. A
// negative length means null, and is an error unless f is nullable.
func (w *walker) length(f *field, size int) (int, error) {
	n, err := w.rawLength(size)
	if err == nil && n < 0 && w.version < f.null {
		return n, errNull
	}
	return n, err
}

func (w *walker) rawLength(size int) (int, error) {
	if w.flexible {
		n, err := w.uvarint()
		return int(n) - 1, err
	}
	if len(w.src) < size {
		return 0, errTruncated
	}
	src := w.src
	w.src = w.src[size:]
	if size == 2 {
		return int(int16(binary.BigEndian.Uint16(src))), nil
	}
	return int(int32(binary.BigEndian.Uint32(src))), nil
}

func (w *walker) uvarint() (uint32, error) {
	v, n := Uvarint(w.src)
	if n <= 0 {
		return 0, errTruncated
	}
	w.src = w.src[n:]
	return v, nil
}

func (w *walker) skip(n int) error {
	if n > len(w.src) {
		return errTruncated
	}
	w.src = w.src[n:]
	return nil
}

func (w *walker) charge(n int) error {
	w.cost += n
	if w.cost > w.budget {
		return fmt.Errorf("%w: decoding needs more than %d bytes", ErrMalformed, w.budget)
	}
	return nil
}
