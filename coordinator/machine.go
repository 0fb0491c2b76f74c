package coordinator

import (
	"time"

	"oncelog/controlmarkers"
)

// Machine is a deterministic state machine on one partition of an internal topic. Its methods are
// called by one goroutine at a time and must not block.
//
// Hard state is derived from the log, and only Replay writes it. Soft state, such as parked callers
// and timers, may be changed directly by operations. Recover rebuilds as much of it as follows from
// the hard state.
type Machine interface {
	// Replay applies one record to the hard state. The bytes of r are valid only during the call.
	// An error means that the record is invalid: it fails a load permanently and stops a running
	// shard.
	Replay(offset int64, r Record) error
	// Recover runs once after the load. It starts timers and emits the effects that are unfinished.
	Recover(now time.Time) Output
	// Deadline returns when to call Tick next, or the zero time for never. It is called after every
	// operation and must be cheap.
	Deadline() time.Time
	// Tick runs the work that is due at now. It may defer some of it to the next call by leaving
	// Deadline in the past.
	Tick(now time.Time) Output
}

// Record is the input of Replay: either a key and a value, or a transaction marker.
type Record struct {
	Key           []byte
	Value         []byte // nil for a tombstone
	Timestamp     int64  // Unix milliseconds
	Transactional bool
	ProducerID    int64 // -1 unless transactional or a marker
	ProducerEpoch int16 // -1 unless transactional or a marker
	IsMarker      bool
	Marker        controlmarkers.Marker // if IsMarker
}

// KeyValue is one record to append. A nil Value is a tombstone.
type KeyValue struct {
	Key, Value []byte
}

// Batch is the records that one operation appends atomically. The zero Batch appends nothing.
type Batch struct {
	Records []KeyValue

	// Transactional makes the records part of the producer's transaction.
	Transactional bool
	// Control makes this a control batch that holds only Marker. Records must be empty.
	Control bool
	Marker  controlmarkers.Marker

	ProducerID    int64 // if Transactional or Control
	ProducerEpoch int16 // if Transactional or Control

	// Guard is the verification guard of a transactional batch (KIP-890). Only the log interprets
	// it.
	Guard any
	// TransactionVersion determines which producer epochs the log accepts for a marker (KIP-1228).
	TransactionVersion int16
	// Lazy lets the replication of a batch without a producer wait briefly for the next one.
	Lazy bool
}

// Empty reports whether there is nothing to append.
func (b *Batch) Empty() bool { return len(b.Records) == 0 && !b.Control }

// Output is the result of an operation. The shard appends and replays its batch immediately. It
// delivers the replies and effects when the batch and all earlier records are committed.
type Output struct {
	Batch   Batch
	Replies []Reply
	Effects []any
	// Immediate holds replies that are delivered once the batch is appended. They must hold even if
	// every uncommitted record is lost.
	Immediate []Reply

	// Next holds steps that run in order after the batch is replayed, before any other operation.
	// They do not run if the append fails.
	Next []Step
	// Failed, if set, handles a failed append. It may roll back soft state, and returns the replies
	// to deliver instead of Replies. By default, the operation's caller and every recipient in
	// Replies receive the error.
	Failed func(err error) []Reply
}

// Step is an operation without a caller.
type Step func(now time.Time) Output

// Reply is the result for one caller: the current operation's, or one that was parked earlier.
type Reply struct {
	To    Token
	Value any
	Err   error
}

// Token identifies a waiting caller. A machine parks a caller by storing its token and replying
// later. Only the first reply counts. Replies to the zero Token are dropped.
type Token struct{ c *call }

// IsZero reports whether t is the zero Token.
func (t Token) IsZero() bool { return t.c == nil }

// Reply returns an Output that only replies to t with v.
func (t Token) Reply(v any) Output { return Output{Replies: []Reply{{To: t, Value: v}}} }

// Fail returns an Output that only replies to t with err.
func (t Token) Fail(err error) Output { return Output{Replies: []Reply{{To: t, Err: err}}} }

// NewToken returns a unique token that belongs to no shard. Tests of a machine use it to identify
// replies.
func NewToken() Token { return Token{&call{}} }
