package schema

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

// A tree is a JSON value: nil, a bool, a string, a number, a []any or an object. Decoders return
// one and encoders take one. A string may hold bytes that are not UTF-8; JSON text spells them
// \udc80 to \udcff, as Python does.

// An object keeps the order of its members.
type object []member

type member struct {
	name  string
	value any
}

// A number is its JSON text.
type number string

const surrogateBytes = 0xdc00

func (o object) lookup(name string) (value any, ok bool) {
	if i := slices.IndexFunc(o, func(m member) bool { return m.name == name }); i >= 0 {
		return o[i].value, true
	}
	return nil, false
}

// get returns a member, or the zero value if it is missing or has another type.
func get[T any](o object, name string) T {
	value, _ := o.lookup(name)
	typed, _ := value.(T)
	return typed
}

func intTree(n int64) number { return number(strconv.FormatInt(n, 10)) }

func floatTree(f float64, bits int) any {
	switch size := math.Abs(f); {
	case math.IsNaN(f):
		return "NaN"
	case math.IsInf(f, 1):
		return "Infinity"
	case math.IsInf(f, -1):
		return "-Infinity"
	case size != 0 && (size < 1e-6 || size >= 1e21):
		return number(strconv.FormatFloat(f, 'e', -1, bits))
	}
	return number(strconv.FormatFloat(f, 'f', -1, bits))
}

// floatBits is the inverse of floatTree. It returns IEEE 754 bits, with Java's NaN.
func floatBits(v any, bits int) (_ uint64, ok bool) {
	text, ok := v.(number)
	if v == "NaN" || v == "Infinity" || v == "-Infinity" {
		text = number(v.(string))
		ok = true
	}
	f, err := strconv.ParseFloat(string(text), bits)
	if math.IsNaN(f) {
		f = math.Float64frombits(0x7ff8 << 48)
	}
	if bits == 32 {
		return uint64(math.Float32bits(float32(f))), ok && err == nil
	}
	return math.Float64bits(f), ok && err == nil
}

// A mismatch is the error for a tree that does not fit a type. It is formatted late, because a
// union tries its branches in turn.
type mismatch struct {
	got  any
	want string
}

func (m mismatch) Error() string {
	return fmt.Sprintf("%.60s is not a valid %s", appendJSON(nil, m.got, 60), m.want)
}

func checkJSON(data []byte) error {
	var syntax *json.SyntaxError
	if err := json.Unmarshal(data, new(json.RawMessage)); errors.As(err, &syntax) {
		line := 1 + bytes.Count(data[:max(syntax.Offset-1, 0)], []byte("\n"))
		return fmt.Errorf("not JSON: line %d: %w", line, err)
	}
	return nil
}

func parseJSON(text string) (tree any, err error) {
	if err := checkJSON([]byte(text)); err != nil {
		return nil, err
	}
	return (*validJSON)(&text).next(), nil
}

// validJSON is the unread part of a text that has passed checkJSON.
type validJSON string

// peek skips separators.
func (s *validJSON) peek() byte {
	*s = validJSON(strings.TrimLeft(string(*s), " \t\r\n,:"))
	return (*s)[0]
}

func (s *validJSON) take(n int) (text string) {
	text = string((*s)[:n])
	*s = (*s)[n:]
	return text
}

func (s *validJSON) next() any {
	switch s.peek() {
	case '"':
		return s.quoted()
	case '[':
		items := []any{}
		for s.take(1); s.peek() != ']'; {
			items = append(items, s.next())
		}
		s.take(1)
		return items
	case '{':
		members := object{}
		for s.take(1); s.peek() != '}'; {
			members = append(members, member{s.quoted(), s.next()})
		}
		s.take(1)
		return members
	}
	end := strings.IndexAny(string(*s), " \t\r\n,]}")
	if end < 0 {
		end = len(*s)
	}
	switch word := s.take(end); word {
	case "null":
		return nil
	case "true", "false":
		return word == "true"
	default:
		return number(word)
	}
}

func (s *validJSON) quoted() string {
	unit := func(digits string) rune {
		n, _ := strconv.ParseUint(digits, 16, 16)
		return rune(n)
	}
	var out []byte
	for s.take(1); ; {
		out = append(out, s.take(strings.IndexAny(string(*s), `"\`))...)
		if s.take(1) == `"` {
			return string(out)
		}
		if i := strings.Index(`"\/bfnrt`, s.take(1)); i >= 0 {
			out = append(out, "\"\\/\b\f\n\r\t"[i])
			continue
		}
		r := unit(s.take(4))
		if strings.HasPrefix(string(*s), `\u`) {
			if pair := utf16.DecodeRune(r, unit(string((*s)[2:6]))); pair != utf8.RuneError {
				r = pair
				s.take(6)
			}
		}
		if r&^0x7f == surrogateBytes|0x80 {
			out = append(out, byte(r))
		} else {
			out = utf8.AppendRune(out, r)
		}
	}
}

// appendJSON appends a tree on one line. It stops soon after dst exceeds limit.
func appendJSON(dst []byte, tree any, limit int) []byte {
	switch v := tree.(type) {
	case number:
		return append(dst, v...)
	case string:
		return appendString(dst, v, limit)
	case bool:
		return strconv.AppendBool(dst, v)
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
	}
	return append(dst, "null"...)
}

func appendComma(dst []byte, index int) []byte {
	if index > 0 {
		return append(dst, ", "...)
	}
	return dst
}

func appendString(dst []byte, s string, limit int) []byte {
	dst = append(dst, '"')
	for i, r := range s {
		switch {
		case len(dst) > limit:
			return dst
		case r == '"' || r == '\\':
			dst = append(dst, '\\', byte(r))
		case r == '\n':
			dst = append(dst, `\n`...)
		case r < ' ':
			dst = appendEscape(dst, r)
		case r == utf8.RuneError && !strings.HasPrefix(s[i:], "\ufffd"):
			dst = fmt.Appendf(dst, `\u%04x`, surrogateBytes|int(s[i]))
		default:
			dst = utf8.AppendRune(dst, r)
		}
	}
	return append(dst, '"')
}
