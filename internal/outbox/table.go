package outbox

import (
	"context"
	"slices"
	"time"
)

const (
	// MaxFieldBytes is where Read cuts a field off. No record of that size is ever sent.
	MaxFieldBytes = 20 << 20
	// ReadBytes is the size after which Read returns no further row.
	ReadBytes = 4 << 20
	// ListRows is the most that one call of List returns.
	ListRows = 500_000
)

// A Table is a session on an outbox table. It is owned by one goroutine. After an error it must
// only be closed.
type Table interface {
	Identity() Identity
	// TryLock reports whether this session now has the table's lock, which lasts until it ends.
	TryLock(context.Context) (bool, error)
	// Read returns the first rows by id, and whether it has stopped at ReadBytes. It fails if the
	// table's definition has changed. The session stays usable after an *UnreadableError.
	Read(context.Context, Selection) (rows []Row, cut bool, err error)
	// List names the first rows in a range of ids, whatever their content.
	List(ctx context.Context, first, last int64) (Receipt, error)
	// Confirm waits until all that the session has read or deleted is on the disk and on the
	// synchronous standbys. It needs a row for that, and returns 0 if that row is gone.
	Confirm(ctx context.Context, id int64) (transaction int64, err error)
	// Reaches reports whether the database's history is as long as when Confirm gave a transaction.
	Reaches(ctx context.Context, transaction int64) (bool, error)
	// Delete removes the rows of a receipt that still exist and have the same hashes, and returns
	// their number. It moves them to the archive if there is one. It fails if the table's
	// definition has changed.
	Delete(context.Context, Receipt) (int64, error)
	// Changed returns the present hashes of a receipt's rows by id, where those differ.
	Changed(context.Context, Receipt) (map[int64]int64, error)
	// MoveToDeadLetters moves rows to the dead-letter table if there is one, and returns their
	// number. The selection must have Only.
	MoveToDeadLetters(ctx context.Context, q Selection, problem string) (int64, error)
	// NextID returns the id of the next row to be inserted, if the user may see that.
	NextID(context.Context) (id int64, known bool, err error)
	// ShowGap sets Backlog.Gap until the session ends.
	ShowGap(context.Context) error
	// ShowDebt sets or clears Backlog.Debt for this session. It is free if nothing changes.
	ShowDebt(ctx context.Context, owes bool) error
	// Archive returns the table of sent rows, or nil.
	Archive() Archive
	Close()
}

// A Count is the highest Receipt.Sent whose rows were deleted.
type Count struct {
	Sent  int64
	Time  time.Time // of that deletion, by the relay's clock
	Runs  Runs      // of that receipt
	Topic string    // the same
	// Loaded is 0 if a relay has written the count in this database. Otherwise it is the
	// transaction that has, such as the load of a dump.
	Loaded int64
}

// An Archive holds sent rows in the order of their numbers.
type Archive interface {
	// After returns the first rows with a higher number.
	After(ctx context.Context, number int64, limit int) ([]Row, error)
	// OfTopic is like After, for the rows of one topic.
	OfTopic(ctx context.Context, topic string, number int64, limit int) ([]Row, error)
	// NumberAt returns the number of the last row that was sent by a time, or 0.
	NumberAt(context.Context, time.Time) (int64, error)
	// Expire deletes the first rows that are old enough, and returns their number. No row counts as
	// older than resent.
	Expire(ctx context.Context, resent time.Time) (int64, error)
}

// An Identity names a table and its history.
type Identity struct {
	// ID has the names of the table and the identifier of its server, which a clone shares.
	ID string
	// Origin is SERVER/DATABASE/TIMELINE. A failover changes only the last part, which may be
	// missing.
	Origin string
	// Times is TABLE.ID/COLUMN/VERSION, where ID is the number of that column. The last parts
	// differ after a migration that may have changed the creation times of the rows.
	Times string
	// Shape differs whenever Row.Hash may differ for a row that nobody has updated.
	Shape   string
	Layout  Layout // without Name and Replaced
	Warning string // about the table's definition; may be empty
	// Uncounted says why the database cannot count the sent rows. It is empty if it can.
	Uncounted string
}

// A Selection chooses the first rows by id. A NULL topic counts as "".
type Selection struct {
	Limit        int
	Only, Except []string // topics; at most one of the lists is set
	IDs          []int64  // nil for any
	Hashes       []int64  // only for MoveToDeadLetters; nil for any
}

// A Row has the columns as bytes or as text. NULL is nil.
type Row struct {
	ID, Created                           int64 // Created is in microseconds since 2000
	Topic, Key, Value, Partition, Headers []byte
	Number                                int64 // in the archive; see Receipt.Sent
	Hash                                  int64 // of the fields
	// Damage is set for a row of the archive of which only the name and the topic can be read.
	Damage error
}

// An UnreadableError concerns the first row of a selection. Row has only its id and its topic.
type UnreadableError struct {
	Row     Row
	Err     error
	Damaged bool // not even the server can read the row, so it cannot be moved
}

func (e *UnreadableError) Error() string { return "it cannot be read: " + e.Err.Error() }

// A Receipt names rows whose records have committed. Its JSON is a stored format.
type Receipt struct {
	IDs     []int64 `json:"ids"`     // ascending
	Created []int64 `json:"created"` // of the same rows

	// A receipt of v0.5.0 lacks these fields.

	// Sent counts the rows of all receipts so far. So it is the number of this receipt's last row.
	Sent    int64   `json:"sent,omitempty"`
	Runs    Runs    `json:"runs,omitempty"`
	Origin  string  `json:"origin,omitempty"`  // of the database
	Cluster string  `json:"cluster,omitempty"` // the cluster id of the brokers
	Times   string  `json:"times,omitempty"`   // of the table's Identity
	Hashes  []int64 `json:"hashes,omitempty"`  // of the same rows; see Identity.Shape
	Shape   string  `json:"shape,omitempty"`
	Layout  Layout  `json:"layout,omitzero"`
	// Written is set in the copy of a receipt of v0.5.0. It is the time of the original.
	Written time.Time `json:"written,omitzero"`
	// Highest is the highest id of all receipts so far, or 0 if that is unknown.
	Highest int64 `json:"highest,omitempty"`
	// Newest is the sent row that was inserted last. Unlike Highest, it follows ids that start
	// again.
	Newest      RowName `json:"newest,omitzero"`
	Transaction int64   `json:"transaction,omitempty"` // that has confirmed the rows
	// Debts has the topics that lack kept rows, each with the number that those rows follow.
	Debts map[string]int64 `json:"debts,omitempty"`
	// Marks say where the records of all receipts so far end in each topic.
	Marks Marks `json:"marks,omitempty"`
	// Resent is when kept rows were last sent again. A backup before that time lacks them.
	Resent time.Time `json:"resent,omitzero"`
	// WentBack is when a relay has last found that the brokers lack receipts.
	WentBack time.Time `json:"wentBack,omitzero"`
	// Verified has the last Verification.Round that each topic has had.
	Verified map[string]int64 `json:"verified,omitempty"`
	// Previous is the transactional id whose receipts were taken over, if any.
	Previous string `json:"previous,omitempty"`
	// Earlier has the last few ids that Previous has taken over in turn.
	Earlier []string `json:"earlier,omitempty"`
	// Successor is the transactional id that has taken this receipt over, if any.
	Successor string `json:"successor,omitempty"`

	// CountAs is the transactional id under which Table.Delete stores Sent and Runs, or "".
	CountAs string `json:"-"`
	// Topic is stored too. It is CLUSTER/ID of the topic that has the receipt.
	Topic string `json:"-"`
}

// A RowName is a row's id and its creation time. The time is 0 if only the id is known.
type RowName struct {
	ID      int64 `json:"id"`
	Created int64 `json:"created,omitempty"`
}

// Add appends a row, whose id must be the highest so far.
func (r *Receipt) Add(row Row) {
	r.IDs = append(r.IDs, row.ID)
	r.Created = append(r.Created, row.Created)
}

// TakeOver makes the last receipt of a transactional id the first of its successor.
func (r *Receipt) TakeOver(id string) {
	const maxEarlier = 8
	if r.Previous != "" {
		r.Earlier = append(slices.Clip(r.Earlier[max(len(r.Earlier)+1-maxEarlier, 0):]), r.Previous)
	}
	r.Previous = id
}

// Has reports whether the receipt names the row.
func (r Receipt) Has(row Row) bool {
	i, found := slices.BinarySearch(r.IDs, row.ID)
	return found && i < len(r.Created) && r.Created[i] == row.Created
}

// HasContent is like Has, but is false for a row that has been updated since.
func (r Receipt) HasContent(row Row) bool {
	i, _ := slices.BinarySearch(r.IDs, row.ID)
	return r.Has(row) && (len(r.Hashes) != len(r.IDs) || r.Hashes[i] == row.Hash)
}

// A SetupError is a problem that lasts until a person fixes it. It says how.
type SetupError string

func (e SetupError) Error() string { return string(e) }

// A CountReader is a Table whose Delete counts the rows. It is separate from Table because other
// programs may implement that.
type CountReader interface {
	// Counts returns what Delete has stored, by transactional id.
	Counts(context.Context) (map[string]Count, error)
	// KeepsAfter reports whether there are kept rows with a higher number, even if the session has
	// no Archive.
	KeepsAfter(ctx context.Context, number int64) (bool, error)
}

var _ CountReader = (*session)(nil)
