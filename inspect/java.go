package inspect

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"unicode/utf8"

	"oncelog/internal/java"
)

// This file formats values as Java does, so that Dump matches Kafka's tool byte for byte.

// javaText decodes UTF-8 as Java does, replacing each maximal invalid subsequence with one U+FFFD.
func javaText(b []byte) string {
	if utf8.Valid(b) {
		return string(b)
	}
	var s strings.Builder
	for len(b) > 0 {
		r, n := utf8.DecodeRune(b)
		if r == utf8.RuneError && n == 1 {
			n = invalidPrefixLen(b)
		}
		s.WriteRune(r)
		b = b[n:]
	}
	return s.String()
}

// invalidPrefixLen returns the length, at least 1, of the maximal invalid subsequence at the start
// of b.
func invalidPrefixLen(b []byte) int {
	low := byte(0x80)
	high := byte(0xbf)
	length := 0
	switch c := b[0]; {
	case c >= 0xc2 && c <= 0xdf:
		length = 2
	case c >= 0xe0 && c <= 0xef:
		length = 3
		switch c {
		case 0xe0:
			low = 0xa0
		case 0xed: // Java treats an encoded surrogate as one invalid sequence
			if len(b) >= 3 && b[1]&0xc0 == 0x80 && b[2]&0xc0 == 0x80 {
				return 3
			}
		}
	case c >= 0xf0 && c <= 0xf4:
		length = 4
		switch c {
		case 0xf0:
			low = 0x90
		case 0xf4:
			high = 0x8f
		}
	}
	n := 1
	for n < length && n < len(b) && b[n] >= low && b[n] <= high {
		low = 0x80
		high = 0xbf
		n++
	}
	return n
}

// appendQuoted appends a string as Jackson writes it.
func appendQuoted(dst []byte, s string) []byte {
	const hex = "0123456789ABCDEF"
	dst = append(dst, '"')
	for i := 0; i < len(s); i++ {
		c := s[i]
		switch short := strings.IndexByte("\"\\\b\t\n\f\r", c); {
		case short >= 0:
			dst = append(dst, '\\', `"\btnfr`[short])
		case c < 0x20:
			dst = append(dst, '\\', 'u', '0', '0', hex[c>>4], hex[c&15])
		default:
			dst = append(dst, c)
		}
	}
	return append(dst, '"')
}

// javaMapOrder returns distinct keys in the iteration order of a java.util.HashMap that was filled
// with computeIfAbsent in the given order. That method inserts at the head of a bucket, and resizes
// an overfull table on the following call. calls is the number of calls for the last key.
func javaMapOrder(keys []string, calls int) []string {
	size := len(keys)
	if calls == 1 {
		size--
	}
	sorted := slices.Clone(keys)
	slices.Reverse(sorted)
	java.SortByBucket(sorted, size)
	return sorted
}

// javaPath normalizes a path as java.io.File does.
func javaPath(name string) string {
	for strings.Contains(name, "//") {
		name = strings.ReplaceAll(name, "//", "/")
	}
	if len(name) > 1 {
		name = strings.TrimSuffix(name, "/")
	}
	return name
}

// javaAbs returns an absolute path. Like Java, it keeps "." and ".." elements.
func javaAbs(name string) string {
	if filepath.IsAbs(name) {
		return name
	}
	dir, err := os.Getwd()
	if err != nil {
		return name
	}
	return dir + string(filepath.Separator) + name
}
