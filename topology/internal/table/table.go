package table

import (
	"errors"
	"hash/crc32"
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
}

// Size is the amount of data in a table.
type Size struct {
	Keys  int64 `json:"keys"`
	Bytes int64 `json:"bytes"` // keys and values
}

// replace accounts for a change of key. A nil value is an absent key.
func (s *Size) replace(key string, old, value []byte) {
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

// A Table is an ordered map with a position. Values that it receives or returns are immutable.
type Table interface {
	// Get returns the value of key, or nil if there is none.
	Get(key string) ([]byte, error)
	// Ascend calls yield for each key that starts with prefix, in order, until it returns false.
	Ascend(prefix string, yield func(key string, value []byte) bool) error
	// Apply applies the changes in order and sets the position, atomically.
	Apply(changes []Change, p Position) error
	State() (Position, Size)
	// Reset empties the table and clears its position.
	Reset() error
}
