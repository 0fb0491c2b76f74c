package schema

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"
)

const (
	maxDepth  = 100      // of Protobuf messages
	maxBudget = 32 << 20 // for one key or value
	nodeCost  = 32       // of each decoded value, in addition to its name
	maxIndent = 16       // levels
)

var errExpands = errors.New("the decoded data is too large to show")

// A budget is the memory that a decoder may still use, roughly in bytes.
type budget int

func budgetFor(data []byte) budget { return budget(min(256<<10+256*len(data), maxBudget)) }

func (b *budget) spend(n int) error {
	if *b -= budget(n); *b < 0 {
		return errExpands
	}
	return nil
}

// An object keeps its members in the order of the schema.
type object []member

type member struct {
	name  string
	value any
}

// A literal is JSON text.
type literal string

// appendJSON appends a decoded tree on one line. It stops soon after dst exceeds limit.
func appendJSON(dst []byte, tree any, limit int) []byte {
	switch v := tree.(type) {
	case nil:
		return append(dst, "null"...)
	case literal:
		return append(dst, v...)
	case string:
		return appendString(dst, v, limit)
	case bool, int32, int64, uint32, uint64:
		return fmt.Append(dst, v)
	case float32:
		return appendFloat(dst, float64(v), 32)
	case float64:
		return appendFloat(dst, v, 64)
	case []any:
		dst = append(dst, '[')
		for i := 0; i < len(v) && len(dst) <= limit; i++ {
			dst = appendJSON(appendComma(dst, i), v[i], limit)
		}
		return append(dst, ']')
	case object:
		dst = append(dst, '{')
		for i := 0; i < len(v) && len(dst) <= limit; i++ {
			dst = append(appendString(appendComma(dst, i), v[i].name, limit), ": "...)
			dst = appendJSON(dst, v[i].value, limit)
		}
		return append(dst, '}')
	case map[string]any:
		members := make(object, 0, len(v))
		for _, name := range slices.Sorted(maps.Keys(v)) {
			members = append(members, member{name, v[name]})
		}
		return appendJSON(dst, members, limit)
	}
	return appendJSON(dst, avroScalar(tree), limit)
}

func appendComma(dst []byte, index int) []byte {
	if index > 0 {
		return append(dst, ", "...)
	}
	return dst
}

func appendFloat(dst []byte, f float64, bits int) []byte {
	switch size := math.Abs(f); {
	case math.IsNaN(f):
		return append(dst, `"NaN"`...)
	case math.IsInf(f, 1):
		return append(dst, `"Infinity"`...)
	case math.IsInf(f, -1):
		return append(dst, `"-Infinity"`...)
	case size != 0 && (size < 1e-6 || size >= 1e21):
		return strconv.AppendFloat(dst, f, 'e', -1, bits)
	}
	return strconv.AppendFloat(dst, f, 'f', -1, bits)
}

func appendString(dst []byte, s string, limit int) []byte {
	dst = append(dst, '"')
	for _, r := range s {
		switch {
		case len(dst) > limit:
			return dst
		case r == '"' || r == '\\':
			dst = append(dst, '\\', byte(r))
		case r == '\n':
			dst = append(dst, `\n`...)
		case r < ' ':
			dst = appendEscape(dst, r)
		default:
			dst = utf8.AppendRune(dst, r)
		}
	}
	return append(dst, '"')
}

func appendEscape(dst []byte, r rune) []byte {
	for _, unit := range utf16.AppendRune(nil, r) {
		dst = fmt.Appendf(dst, `\u%04x`, unit)
	}
	return dst
}

func isControl(r rune) bool {
	return unicode.IsControl(r) && r != '\t' && r != '\n' && r != '\r'
}

func isText(data []byte) bool {
	for len(data) > 0 {
		r, n := utf8.DecodeRune(data)
		if r == utf8.RuneError && n == 1 || isControl(r) {
			return false
		}
		data = data[n:]
	}
	return true
}

// printable returns at most limit bytes of text. It escapes invalid bytes, and the characters that
// are invisible or reorder the text around them.
func printable(data []byte, limit int) (text string, cut bool) {
	out := make([]byte, 0, min(len(data), limit))
	for len(data) > 0 {
		r, n := utf8.DecodeRune(data)
		before := len(out)
		switch {
		case r == utf8.RuneError && n == 1:
			out = fmt.Appendf(out, `\x%02x`, data[0])
		case isControl(r), r == '\ufeff', r > 0xff && unicode.Is(unicode.Bidi_Control, r):
			out = appendEscape(out, r)
		default:
			out = append(out, data[:n]...)
		}
		if len(out) > limit {
			return string(out[:before]), true
		}
		data = data[n:]
	}
	return string(out), false
}

// Indented returns the text with one member or element on each line, if it is structured.
func (s Shown) Indented() string {
	if !s.Structured() {
		return s.Text
	}
	// encoding/json cannot indent text that is cut, and its indentation has no limit.
	var out strings.Builder
	depth, quoted, opened := 0, false, false
	newline := func() { out.WriteString("\n" + strings.Repeat("  ", min(depth, maxIndent))) }
	for i := 0; i < len(s.Text); i++ {
		c := s.Text[i]
		if quoted {
			out.WriteByte(c)
			if quoted = c != '"'; c == '\\' && i+1 < len(s.Text) {
				i++
				out.WriteByte(s.Text[i])
			}
			continue
		}
		if c <= ' ' {
			continue
		}
		closes := c == '}' || c == ']'
		if closes {
			depth = max(depth-1, 0)
		}
		if opened != closes {
			newline()
		}
		out.WriteByte(c)
		quoted, opened = c == '"', c == '{' || c == '['
		switch {
		case opened:
			depth++
		case c == ',':
			newline()
		case c == ':':
			out.WriteByte(' ')
		}
	}
	return out.String()
}
