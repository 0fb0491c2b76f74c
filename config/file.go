package config

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"maps"
	"os"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"
)

// maxFileBytes bounds every file that a configuration is read from.
const maxFileBytes = 4 << 20

// readFile reads a properties file leniently. In addition to Java's syntax, it accepts other
// encodings, quotes, trailing comments, and keys spelled as variables or in a different case.
func (l *loader) readFile(name string, r rank) error {
	var raw []byte
	var err error
	if name == "-" && l.options.Stdin != nil {
		name = "standard input"
		raw, err = readBounded(name, l.options.Stdin)
	} else {
		raw, err = readBytes(name)
	}
	if err != nil {
		return err
	}
	text := DecodeText(raw)
	if strings.ContainsRune(text, 0) || strings.HasPrefix(text, `{\rtf`) {
		return fmt.Errorf("%s is not plain text: save it as UTF-8 with a key=value on each line",
			name)
	}
	literal, _ := parseProperties(string(raw)) // readLine reports the relevant errors
	maps.Copy(l.literal, literal)
	exact := map[string]bool{}
	for _, line := range joinPEM(logicalLines(text)) {
		e := entry{origin: fmt.Sprintf("%s line %d", name, line.number), rank: r}
		if err := l.readLine(line.text, e, exact); err != nil {
			return fmt.Errorf("%s: %w", e.origin, err)
		}
	}
	return nil
}

// notPEM matches what settings contain and the lines of a PEM block do not.
var notPEM = regexp.MustCompile(`[._]|://`)

// joinPEM appends a PEM block that was pasted without backslashes to the secret setting before it.
// Its lines would otherwise be quoted in warnings. Under any other setting they are dropped.
func joinPEM(lines []line) []line {
	const (
		begin = "-----BEGIN"
		end   = "-----END"
	)
	var joined []line
	for i := 0; i < len(lines); i++ {
		first := lines[i]
		parts := []string{first.text}
		inside := strings.LastIndex(first.text, begin) > strings.LastIndex(first.text, end)
		for ; i+1 < len(lines); i++ {
			next := lines[i+1].text
			if !inside && !strings.HasPrefix(next, begin) || notPEM.MatchString(next) {
				break
			}
			parts = append(parts, next)
			inside = !strings.Contains(next, end)
		}
		if key, _, _ := splitProperty(first.text); len(parts) > 1 && isSecret(canonicalKey(key)) {
			first.text = strings.Join(parts, " ")
		}
		joined = append(joined, first)
	}
	return joined
}

var (
	// linePrefix is what precedes a setting in a shell script or a YAML list.
	linePrefix = regexp.MustCompile(`^(export|-)[ \t]+`)
	// A comment marker counts only at the start or after a space, not in a#b or PLAINTEXT://host.
	comment = regexp.MustCompile(`(^|[\s\p{Zs}])(#|;|//(\s|$))`)
)

// readLine adds the setting on one line, with e's origin and rank. exact tracks the keys that the
// file spells as Kafka does, which other spellings never override.
func (l *loader) readLine(text string, e entry, exact map[string]bool) error {
	text = linePrefix.ReplaceAllString(strings.TrimLeftFunc(text, invisible), "")
	if text == "" || strings.ContainsRune("#!;", rune(text[0])) || strings.HasPrefix(text, "//") {
		return nil
	}
	if whole, ok := unquote(text); ok {
		text = whole
	}
	written, value, assigned := splitProperty(text)
	written, err := unescape(strings.TrimFunc(written, invisible))
	if err != nil {
		return err
	}
	key := canonicalKey(written)
	if !isSecret(key) {
		value = unquoteValue(key, stripComment(value))
	}
	e.value, err = unescape(value)
	if err != nil {
		return err
	}
	switch {
	case key == written && isDefined(key):
		exact[key] = true
	case !assigned && !strings.ContainsAny(written, "._"),
		value == "" && !strings.Contains(written, "."):
		l.warnf("%s: %.40q is not a setting and is ignored; begin a comment with #",
			e.origin, written)
		return nil
	case exact[key]:
		l.warnf("%s: %s is ignored, since %s is set too", e.origin, written, key)
		return nil
	case key != written:
		l.warnf("%s: %s is read as %s", e.origin, written, key)
	}
	l.entries[key] = e
	return nil
}

// invisible reports whether r is white space or has no width, like a byte order mark.
func invisible(r rune) bool { return unicode.IsSpace(r) || unicode.Is(unicode.Cf, r) }

// stripComment removes a trailing comment from value. A marker inside a quoted value is kept.
func stripComment(value string) string {
	value = strings.TrimFunc(value, invisible)
	if !strings.ContainsFunc(value, unicode.IsSpace) {
		return value
	}
	_, rest, _ := cutQuoted(value)
	if at := comment.FindStringIndex(rest); at != nil {
		value = value[:len(value)-len(rest)+at[0]]
	}
	return strings.TrimRightFunc(value, invisible)
}

// quotes maps an opening quotation mark to those that close it.
var quotes = map[rune]string{
	'"': `"`, '\'': `'`, '`': "`", '“': "”“", '”': "”", '„': "“”", '‘': "’‘", '’': "’", '«': "»",
}

// cutQuoted splits s after its leading quoted text. If there is none, rest is s.
func cutQuoted(s string) (inner, rest string, ok bool) {
	open, size := utf8.DecodeRuneInString(s)
	end := strings.IndexAny(s[size:], quotes[open])
	if end < 0 {
		return "", s, false
	}
	_, closeSize := utf8.DecodeRuneInString(s[size+end:])
	return s[size : size+end], s[size+end+closeSize:], true
}

// unquote removes one pair of quotes around s, and reports whether there was one.
func unquote(s string) (string, bool) {
	if inner, rest, ok := cutQuoted(strings.TrimSpace(s)); ok && rest == "" {
		return inner, true
	}
	return s, false
}

// unquoteValue removes the quotes around a value or around the elements of a list. Secrets may
// contain any character, so they are returned unchanged.
func unquoteValue(key, value string) string {
	d, _ := BrokerDef(key)
	if d.Sensitive {
		return value
	}
	if s, ok := unquote(value); ok || d.Type != List {
		return s
	}
	list := splitList(value, true)
	for i := range list {
		list[i], _ = unquote(list[i])
	}
	return strings.Join(list, ",")
}

func isSecret(key string) bool {
	d, _ := BrokerDef(key)
	return d.Sensitive
}

func readBytes(name string) ([]byte, error) {
	f, err := os.Open(ExpandHome(name))
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return readBounded(name, f)
}

func readBounded(name string, r io.Reader) ([]byte, error) {
	raw, err := io.ReadAll(io.LimitReader(r, maxFileBytes+1))
	if len(raw) > maxFileBytes {
		return nil, fmt.Errorf("%s is larger than %d MiB, too large for settings",
			name, maxFileBytes>>20)
	}
	return raw, err
}

// ReadText reads a file of up to 4 MiB in UTF-8, UTF-16 or ISO 8859-1.
func ReadText(name string) (string, error) {
	raw, err := readBytes(name)
	return DecodeText(raw), err
}

func readProperties(name string) (map[string]string, error) {
	text, err := ReadText(name)
	if err != nil {
		return nil, err
	}
	return parseProperties(text)
}

// windowsQuotes restores the quotation marks of Windows-1252, which are controls in ISO 8859-1.
var windowsQuotes = strings.NewReplacer(
	"\u0084", "„", "\u0091", "‘", "\u0092", "’", "\u0093", "“", "\u0094", "”")

// DecodeText converts raw to UTF-8 without a byte order mark. It detects UTF-16 and UTF-8, and
// falls back to ISO 8859-1, Java's encoding for properties.
func DecodeText(raw []byte) string {
	if order := utf16Order(raw); order != nil {
		units := make([]uint16, len(raw)/2)
		for i := range units {
			units[i] = order.Uint16(raw[2*i:])
		}
		raw = []byte(string(utf16.Decode(units)))
	}
	raw = bytes.TrimPrefix(raw, []byte("\ufeff"))
	if utf8.Valid(raw) {
		return string(raw)
	}
	runes := make([]rune, len(raw))
	for i, b := range raw {
		runes[i] = rune(b)
	}
	return windowsQuotes.Replace(string(runes))
}

// utf16Order recognizes UTF-16 by its byte order mark or by a first character that is ASCII.
func utf16Order(raw []byte) binary.ByteOrder {
	if len(raw) < 2 {
		return nil
	}
	for _, order := range []binary.ByteOrder{binary.LittleEndian, binary.BigEndian} {
		if first := order.Uint16(raw); first == 0xfeff || first < utf8.RuneSelf {
			return order
		}
	}
	return nil
}
