package prose

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

// hidden reports whether a character of a name is invisible or could control a terminal. That
// includes U+FFFD, which stands for invalid bytes.
func hidden(r rune) bool { return !strconv.IsPrint(r) || r == utf8.RuneError }

// Visible returns a name on one line, with its hidden characters escaped as in Go.
func Visible(name string) string { return escape(name, hidden) }

// Text is like Visible for running text. It escapes only invalid bytes, control characters that are
// not in keep, and bidirectional control characters.
func Text(text, keep string) string {
	return escape(text, func(r rune) bool {
		return (unicode.IsControl(r) || r > 0xff && unicode.Is(unicode.Bidi_Control, r)) &&
			!strings.ContainsRune(keep, r)
	})
}

func escape(s string, needs func(rune) bool) string {
	if utf8.ValidString(s) && !strings.ContainsFunc(s, needs) {
		return s
	}
	var b strings.Builder
	for len(s) > 0 {
		r, size := utf8.DecodeRuneInString(s)
		switch {
		case r == 0x7f:
			b.WriteString(`\u007f`) // JSON has it unescaped, and must stay valid
		case needs(r) || r == utf8.RuneError && size == 1:
			b.WriteString(strings.Trim(strconv.QuoteToASCII(s[:size]), `"`))
		default:
			b.WriteString(s[:size])
		}
		s = s[size:]
	}
	return b.String()
}

// Sprintf is like fmt.Sprintf, but passes each formatted operand through [Visible].
func Sprintf(format string, operands ...any) string {
	wrapped := make([]any, len(operands))
	for i, v := range operands {
		wrapped[i] = operand{v}
		if _, mayBeWidth := v.(int); mayBeWidth {
			wrapped[i] = v
		}
	}
	return fmt.Sprintf(format, wrapped...)
}

type operand struct{ v any }

func (o operand) Format(f fmt.State, verb rune) {
	f.Write([]byte(Visible(fmt.Sprintf(fmt.FormatString(f, verb), o.v))))
}

// Label returns a name as the value of a metric's label. Different names get different values.
func Label(name string) string {
	looksQuoted := strings.HasPrefix(name, `"`) && strings.Contains(name, `\`)
	if looksQuoted || strings.ContainsFunc(name, hidden) {
		return strconv.Quote(name)
	}
	return name
}

var (
	plainWord = regexp.MustCompile(`^[\w./:,@+-][\w./:=,@+-]*$`)
	// Within single quotes, only fish has the escapes \' and \\. Outside, all shells have both.
	unquoted = strings.NewReplacer(`'`, `'\''`, `\`, `'\\'`)
)

// Word returns s as one word of a command in sh, bash, zsh and fish.
func Word(s string) string {
	if plainWord.MatchString(s) {
		return s
	}
	return "'" + unquoted.Replace(s) + "'"
}

// Command returns a line to paste into a shell. It returns "" if a word has a hidden character,
// because the shells share no escape syntax for those.
func Command(words ...string) string {
	words = slices.Clone(words)
	for i, word := range words {
		if strings.ContainsFunc(word, hidden) {
			return ""
		}
		words[i] = Word(word)
	}
	return strings.Join(words, " ")
}
