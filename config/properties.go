package config

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"unicode/utf16"
)

// blanks are the characters that Java's properties syntax skips.
const blanks = " \t\f"

var errEscape = errors.New(`\u needs four hexadecimal digits; write \\ for a backslash`)

// line is a logical line of a properties file: continuations are joined, escapes are not resolved.
type line struct {
	number int // 1-based number of the first physical line
	text   string
}

// parseProperties parses text exactly as java.util.Properties does. The last value of a key wins.
func parseProperties(text string) (map[string]string, error) {
	props := map[string]string{}
	for _, l := range logicalLines(text) {
		key, value, _ := splitProperty(l.text)
		key, keyErr := unescape(key)
		value, valueErr := unescape(value)
		if err := cmp.Or(keyErr, valueErr); err != nil {
			return nil, fmt.Errorf("line %d: %w", l.number, err)
		}
		props[key] = value
	}
	return props, nil
}

// splitProperty cuts a line at the first unescaped =, : or blank. assigned reports whether = or :
// separates key and value.
func splitProperty(text string) (key, value string, assigned bool) {
	end := 0
	for end < len(text) && !strings.ContainsRune("=:"+blanks, rune(text[end])) {
		if text[end] == '\\' {
			end++
		}
		end++
	}
	end = min(end, len(text))
	value = strings.TrimLeft(text[end:], blanks)
	assigned = value != "" && (value[0] == '=' || value[0] == ':')
	if assigned {
		value = strings.TrimLeft(value[1:], blanks)
	}
	return text[:end], value, assigned
}

// logicalLines drops blank lines and comments, and joins lines that end with a backslash.
func logicalLines(text string) []line {
	text = strings.ReplaceAll(strings.ReplaceAll(text, "\r\n", "\n"), "\r", "\n")
	var lines []line
	var parts []string
	for i, s := range strings.Split(text+"\n", "\n") {
		s = strings.TrimLeft(s, blanks)
		if parts == nil && (s == "" || s[0] == '#' || s[0] == '!') {
			continue
		}
		if slashes := len(s) - len(strings.TrimRight(s, `\`)); slashes%2 == 1 {
			parts = append(parts, s[:len(s)-1])
			continue
		}
		lines = append(lines, line{i + 1 - len(parts), strings.Join(parts, "") + s})
		parts = nil
	}
	return lines
}

func unescape(s string) (string, error) {
	if !strings.Contains(s, `\`) {
		return s, nil
	}
	var out strings.Builder
	for i := 0; i < len(s); i++ {
		if s[i] != '\\' || i+1 == len(s) {
			if s[i] != '\\' {
				out.WriteByte(s[i])
			}
			continue
		}
		i++
		switch s[i] {
		case 't':
			out.WriteByte('\t')
		case 'n':
			out.WriteByte('\n')
		case 'r':
			out.WriteByte('\r')
		case 'f':
			out.WriteByte('\f')
		case 'u':
			if i+4 >= len(s) {
				return "", errEscape
			}
			n, err := strconv.ParseUint(s[i+1:i+5], 16, 16)
			if err != nil {
				return "", errEscape
			}
			r := rune(n)
			i += 4
			if utf16.IsSurrogate(r) && i+6 < len(s) && s[i+1:i+3] == `\u` {
				low, _ := strconv.ParseUint(s[i+3:i+7], 16, 16)
				if pair := utf16.DecodeRune(r, rune(low)); pair > 0xffff {
					r = pair
					i += 6
				}
			}
			out.WriteRune(r)
		default:
			out.WriteByte(s[i])
		}
	}
	return out.String(), nil
}

// ClientProperties parses the text of a client's file in Java's .properties syntax.
func ClientProperties(text string) (map[string]string, error) {
	return parseProperties(strings.TrimPrefix(text, "\ufeff"))
}

// EscapeProperty returns text as a value in a properties file, which Java reads as ISO 8859-1.
func EscapeProperty(text string) string {
	var out []byte
	units := utf16.Encode([]rune(text))
	for i, unit := range units {
		switch {
		case unit == '\\':
			out = append(out, `\\`...)
		case unit == '\n':
			out = append(out, "\\n\\\n  "...)
		case unit < ' ' || unit > '~' || unit == ' ' && (i == 0 || units[i-1] == '\n'):
			out = fmt.Appendf(out, `\u%04x`, unit)
		default:
			out = append(out, byte(unit))
		}
	}
	return string(out)
}
