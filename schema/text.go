package schema

import (
	"bytes"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"
)

const maxIndent = 16 // levels

func appendEscape(dst []byte, r rune) []byte {
	for _, unit := range utf16.AppendRune(nil, r) {
		dst = fmt.Appendf(dst, `\u%04x`, unit)
	}
	return dst
}

func isControl(r rune) bool {
	return unicode.IsControl(r) && r != '\t' && r != '\n' && r != '\r'
}

func isText(data []byte) bool { return utf8.Valid(data) && !bytes.ContainsFunc(data, isControl) }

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
	depth := 0
	quoted := false
	opened := false
	newline := func() { out.WriteString("\n" + strings.Repeat("  ", min(depth, maxIndent))) }
	for i := 0; i < len(s.Text); i++ {
		c := s.Text[i]
		if quoted {
			out.WriteByte(c)
			quoted = c != '"'
			if c == '\\' && i+1 < len(s.Text) {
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
		quoted = c == '"'
		opened = c == '{' || c == '['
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
