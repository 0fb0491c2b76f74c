package topicpages

import (
	"bytes"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"
)

const maxMarks = 100 // in one text

// A needle is a text to search for. It matches regardless of case, of JSON's escapes, and of the
// spaces around JSON's punctuation, so that text copied from an indented value finds its record.
// The zero needle matches nothing.
type needle struct {
	exact  string // also finds a part of an escape
	folded []byte
}

// A span is the range [start, end) of a text's bytes.
type span struct{ start, end int }

func newNeedle(text string) needle {
	text = strings.TrimSpace(text)
	return needle{text, fold(nil, text, nil)}
}

// find returns the first matches in text, in order and without overlaps.
func (n needle) find(text string, limit int) (spans []span) {
	if n.exact == "" {
		return nil
	}
	var small [2048]byte
	folded := fold(slices.Grow(small[:0], len(text)), text, nil)
	var bounds []int // of the matches in folded
	for at := 0; len(bounds) < 2*limit; {
		i := bytes.Index(folded[at:], n.folded)
		if i < 0 {
			break
		}
		bounds = append(bounds, at+i, at+i+len(n.folded))
		at += i + len(n.folded)
	}
	if bounds != nil {
		fold(folded[:0], text, bounds)
		for i := 0; i < len(bounds); i += 2 {
			spans = append(spans, span{bounds[i], bounds[i+1]})
		}
	} else if i := strings.Index(text, n.exact); i >= 0 {
		spans = []span{{i, i + len(n.exact)}}
	}
	return spans
}

// fold appends text to the empty dst, in the form in which it is compared. It also converts
// positions, which must be sorted, from indexes of the result to indexes of text.
func fold(dst []byte, text string, positions []int) []byte {
	for i, n := 0, 0; i < len(text); i += n {
		for ; positions == nil && i+1 < len(text) && lowerCase[text[i]] != 0; i++ {
			dst = append(dst, lowerCase[text[i]])
		}
		r := rune(text[i])
		n = 1
		switch {
		case r >= utf8.RuneSelf:
			r, n = utf8.DecodeRuneInString(text[i:])
		case r == '\\':
			r, n = unescape(text[i:])
		case isSpace(text[i]):
			for r = ' '; i+n < len(text) && isSpace(text[i+n]); {
				n++
			}
			if i > 0 && isPunctuation(text[i-1]) || i+n < len(text) && isPunctuation(text[i+n]) {
				continue
			}
		}
		for ; len(positions) > 0 && positions[0] <= len(dst); positions = positions[1:] {
			positions[0] = i
		}
		dst = utf8.AppendRune(dst, unicode.ToLower(unicode.ToUpper(r))) // σ and ς share a capital
	}
	for i := range positions {
		positions[i] = len(text)
	}
	return dst
}

// lowerCase has the bytes that fold converts on their own, and 0 for the others.
var lowerCase = func() (table [256]byte) {
	for c := '!'; c < utf8.RuneSelf; c++ {
		table[c] = byte(unicode.ToLower(c))
	}
	table['\\'] = 0
	return table
}()

func isSpace(c byte) bool { return c == ' ' || c == '\n' || c == '\t' || c == '\r' }

func isPunctuation(c byte) bool {
	return c == ':' || c == ',' || c == '{' || c == '}' || c == '[' || c == ']'
}

// unescape decodes the start of text, which is a backslash. It knows JSON's escapes of the
// characters that a person can type.
func unescape(text string) (r rune, size int) {
	unit := func(s string) rune {
		if len(s) >= 6 && strings.HasPrefix(s, `\u`) {
			if n, err := strconv.ParseUint(s[2:6], 16, 16); err == nil {
				return rune(n)
			}
		}
		return -1
	}
	r = unit(text)
	switch {
	case len(text) > 1 && strings.IndexByte(`/"\`, text[1]) >= 0:
		return rune(text[1]), 2
	case r >= 0 && !utf16.IsSurrogate(r):
		return r, 6
	case r >= 0:
		r = utf16.DecodeRune(r, unit(text[6:]))
		if r != utf8.RuneError {
			return r, 12
		}
	}
	return '\\', 1
}
