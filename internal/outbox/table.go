package outbox

import (
	"context"
	"slices"
)

const (
	// MaxFieldBytes is where Read cuts a field off. No record of that size is ever sent.
	MaxFieldBytes = 20 << 20
	// ReadBytes is the size after which Read returns no further row.
	ReadBytes = 4 << 20
)

// A Table is a session on an outbox table. It is owned by one goroutine. After an error it must
// only be closed.
type Table interface {
	// ID has the names of the table and the identifier of its server, which a clone shares.
	ID() string
	// TryLock reports whether this session now has the table's lock, which lasts until it ends.
	TryLock(context.Context) (bool, error)
	// Read returns the first rows by id, and whether it has stopped at ReadBytes.
	Read(ctx context.Context, limit int) (rows []Row, cut bool, err error)
	// Delete durably removes the rows of a receipt, if they still exist.
	Delete(context.Context, Receipt) error
	Close()
}

// A Row has the columns as bytes or as text. NULL is nil.
type Row struct {
	ID, Created                           int64 // Created is in microseconds since 2000
	Topic, Key, Value, Partition, Headers []byte
}

// A Receipt names rows whose records have committed. Its JSON is a stored format.
type Receipt struct {
	IDs     []int64 `json:"ids"`     // ascending
	Created []int64 `json:"created"` // of the same rows
}

// Add appends a row, whose id must be the highest so far.
func (r *Receipt) Add(row Row) {
	r.IDs = append(r.IDs, row.ID)
	r.Created = append(r.Created, row.Created)
}

// Has reports whether the receipt names the row.
func (r Receipt) Has(row Row) bool {
	i, found := slices.BinarySearch(r.IDs, row.ID)
	return found && i < len(r.Created) && r.Created[i] == row.Created
}

// A SetupError is a problem that lasts until a person fixes it. It says how.
type SetupError string

func (e SetupError) Error() string { return string(e) }
