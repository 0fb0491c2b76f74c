package table

import (
	"errors"
	"hash/crc32"
	"math/bits"

	"github.com/cespare/xxhash/v2"
)

// ErrDamaged reports that a table's file is unusable. The caller resets the table.
var ErrDamaged = errors.New("local table file is damaged")

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Position is the point of a lane log that a table reflects.
type Position struct {
	LogID    string `json:"log"`      // topic id
	Next     int64  `json:"next"`     // offset of the first record not applied
	Progress string `json:"progress"` // value of the last progress record
	Shape    string `json:"shape"`    // value of the last type record

	// Both are zero if v0.5.0 has written the last progress record, or the file.
	Proof          string `json:"proof,omitempty"` // header of that record
	ProgressOffset int64  `json:"at,omitempty"`

	// Issued is the highest batch id of an Outside stage that the table had before a restore.
	Issued int64 `json:"issued,omitempty"`
}

// Size is the amount of data in a table.
type Size struct {
	Keys  int64 `json:"keys"`
	Bytes int64 `json:"bytes"` // keys and values
	// Sum adds up the [Hash] of each entry, so it does not depend on the order of the changes.
	Sum uint64 `json:"sum,omitempty"`
}

// Hash returns the share of an entry in Size.Sum. That of a nil value is 0. Lane logs store sums,
// so the function must not change.
func Hash(key string, value []byte) uint64 {
	if value == nil {
		return 0
	}
	high, low := bits.Mul64(xxhash.Sum64String(key)|1, xxhash.Sum64(value)|1)
	return high ^ low
}

// replace accounts for a change of key. A nil value is an absent key.
func (s *Size) replace(key string, old, value []byte) {
	s.Sum += Hash(key, value) - Hash(key, old)
	if old != nil {
		s.Keys--
		s.Bytes -= int64(len(key) + len(old))
	}
	if value != nil {
		s.Keys++
		s.Bytes += int64(len(key) + len(value))
	}
}

// A Change sets a key, or deletes it if Value is nil.
type Change struct {
	Key   string
	Value []byte
}

// A Span is the keys from From up to but not including To. An empty To has no bound.
type Span struct{ From, To string }

// Prefix returns the span of the keys that start with prefix.
func Prefix(prefix string) Span {
	to := []byte(prefix)
	for len(to) > 0 && to[len(to)-1] == 0xff {
		to = to[:len(to)-1]
	}
	if len(to) > 0 {
		to[len(to)-1]++
	}
	return Span{prefix, string(to)}
}

// Reaches reports whether key is below the end of s.
func (s Span) Reaches(key string) bool { return s.To == "" || key < s.To }

// A Table is an ordered map with a position. Values that it receives or returns are immutable.
type Table interface {
	// Get returns the value of key, or nil if there is none.
	Get(key string) ([]byte, error)
	// Ascend calls yield for each key of a span, in order, until it returns false.
	Ascend(s Span, yield func(key string, value []byte) bool) error
	// Apply applies the changes in order and sets the position, atomically.
	Apply(changes []Change, p Position) error
	State() (Position, Size)
	// Reset empties the table and clears its position.
	Reset() error
}
