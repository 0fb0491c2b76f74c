package sasl

import (
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"
)

// scanner splits JAAS text into words. The first error ends the input. Errors give a position and
// never the text, since any word of a malformed entry may be a password.
type scanner struct {
	text, rest string
	err        error
}

func newScanner(text string) *scanner {
	text = strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(text)
	return &scanner{text: text, rest: text}
}

func (s *scanner) fail(problem string) {
	if s.err == nil {
		read := s.text[:len(s.text)-len(s.rest)]
		column := utf8.RuneCountInString(read[strings.LastIndexByte(read, '\n')+1:]) + 1
		s.err = fmt.Errorf("line %d, column %d: %s", strings.Count(read, "\n")+1, column, problem)
	}
	s.rest = ""
}

func blank(r rune) bool { return r <= ' ' || unicode.IsSpace(r) || unicode.Is(unicode.Cf, r) }

// more skips blanks and comments, and reports whether anything follows.
func (s *scanner) more() bool {
	for {
		before := len(s.rest)
		s.rest = strings.TrimLeftFunc(s.rest, blank)
		apart := len(s.rest) < before || before == len(s.text) // a#b is not a comment
		switch {
		case strings.HasPrefix(s.rest, "//"), apart && strings.HasPrefix(s.rest, "#"):
			s.rest = strings.TrimLeftFunc(s.rest, func(r rune) bool { return r != '\n' })
		case strings.HasPrefix(s.rest, "/*"):
			_, after, closed := strings.Cut(s.rest[2:], "*/")
			if !closed {
				s.fail("the comment is not closed")
			}
			s.rest = after
		case len(s.rest) > 1 && s.rest[0] == '\\' && s.rest[1] <= ' ':
			s.rest = s.rest[1:] // a properties file's line continuation, pasted elsewhere
		default:
			return s.rest != ""
		}
	}
}

func (s *scanner) accept(symbol string) (ok bool) {
	s.more()
	s.rest, ok = strings.CutPrefix(s.rest, symbol)
	return ok
}

func (s *scanner) expect(symbol, where string) {
	if !s.accept(symbol) {
		s.fail("expected " + symbol + " " + where)
	}
}

// word reads a bare or quoted word.
func (s *scanner) word(expected string) string {
	if s.more() && (s.rest[0] == '"' || s.rest[0] == '\'') {
		return s.quoted()
	}
	after := strings.TrimLeftFunc(s.rest, func(r rune) bool {
		return unicode.In(r, unicode.L, unicode.M, unicode.N) || strings.ContainsRune(".-_$*@+", r)
	})
	word := s.rest[:len(s.rest)-len(after)]
	s.rest = after
	if word == "" {
		s.fail("expected " + expected)
	}
	return word
}

func (s *scanner) quoted() string {
	var word []byte
	for rest := s.rest[1:]; rest != "" && rest[0] != '\n'; {
		switch {
		case rest[0] == s.rest[0]:
			s.rest = rest[1:]
			return string(word)
		case rest[0] == '\\' && len(rest) > 1:
			r, size := unescape(rest[1:])
			word = utf8.AppendRune(word, r)
			rest = rest[1+size:]
		default:
			word = append(word, rest[0])
			rest = rest[1:]
		}
	}
	s.fail("the quote is not closed")
	return ""
}

// unescape decodes what follows a backslash, as Java's StreamTokenizer does.
func unescape(text string) (r rune, size int) {
	for size < min(3, len(text)) && '0' <= text[size] && text[size] <= '7' && r < 0o40 {
		r = r*8 + rune(text[size]-'0')
		size++
	}
	if size > 0 {
		return r, size
	}
	if i := strings.IndexByte("abfnrtv", text[0]); i >= 0 {
		return rune("\a\b\f\n\r\t\v"[i]), 1
	}
	return utf8.DecodeRuneInString(text)
}
