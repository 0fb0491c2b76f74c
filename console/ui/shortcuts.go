package ui

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"html"
	"strings"
	"sync"
)

const (
	shortcutParam    = "_ref"
	maxQueryBytes    = 8 << 10
	maxShortcutBytes = 16 << 20
)

// shortcuts replace the queries that are too long for a request's header, such as that of a
// group whose id has 32 KB. The oldest are forgotten first, and showing their page again renews
// them.
type shortcuts struct {
	mu      sync.Mutex
	queries map[string]string // by hash
	order   []string
	bytes   int
}

func (s *shortcuts) lookup(hash string) (query string, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	query, ok = s.queries[hash]
	return query, ok
}

// shorten takes a URL or an encoded query.
func (s *shortcuts) shorten(target string) string {
	if len(target) <= maxQueryBytes {
		return target
	}
	start := strings.IndexByte(target, '?') + 1
	sum := sha256.Sum256([]byte(target[start:]))
	hash := hex.EncodeToString(sum[:16])
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, ok := s.queries[hash]; !ok {
		s.queries[hash] = target[start:]
		s.order = append(s.order, hash)
		for s.bytes += len(target) - start; s.bytes > maxShortcutBytes; s.order = s.order[1:] {
			s.bytes -= len(s.queries[s.order[0]])
			delete(s.queries, s.order[0])
		}
	}
	return target[:start] + shortcutParam + "=" + hash
}

// shortenAll shortens the targets in a page. Users' text cannot match, as its quotes are escaped.
func (s *shortcuts) shortenAll(page []byte) []byte {
	parts := bytes.Split(page, []byte(`"`))
	for i := 3; i < len(parts); i += 2 { // the attributes' values
		isTarget := bytes.HasSuffix(parts[i-1], []byte(" href=")) ||
			bytes.HasSuffix(parts[i-1], []byte(" action=")) || string(parts[i-2]) == keepParam
		if isTarget && len(parts[i]) > maxQueryBytes {
			parts[i] = []byte(html.EscapeString(s.shorten(html.UnescapeString(string(parts[i])))))
		}
	}
	return bytes.Join(parts, []byte(`"`))
}
