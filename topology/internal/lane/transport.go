package lane

import (
	"context"
	"errors"
	"sync"
)

// ErrOutOfRange reports that a partition does not contain the requested offset.
var ErrOutOfRange = errors.New("offset is out of range")

// A Transport connects one session to its topics. Reads return committed records only, and block
// until there are any.
type Transport interface {
	// Claim fences all earlier owners and commits a claim record to the lane log.
	Claim(ctx context.Context) (Claim, error)

	// ReadLog takes offset 0 for the start of the partition.
	ReadLog(ctx context.Context, from int64) (Chunk, error)

	// ReadInput returns at most limit records. It may run concurrently with Commit.
	ReadInput(ctx context.Context, from int64, limit int) (Chunk, error)

	// Locate returns the first input offset with at least a timestamp, or else the high watermark.
	// It also takes Oldest and Newest, and may run concurrently with the other methods.
	Locate(ctx context.Context, timeMillis int64) (int64, error)

	// EpochEnd returns the input offset at which a leader epoch ends, or -1 if that is unknown.
	EpochEnd(ctx context.Context, epoch int32) (int64, error)

	// FirstProgress returns a progress record of the stage's first lane, or a zero Record.
	FirstProgress(ctx context.Context) (Record, error)

	// Commit writes the messages in one transaction and returns the offset of the last one. After
	// an error the outcome is unknown; the next session finds it in the log.
	Commit(ctx context.Context, out *Outbox) (last int64, err error)

	Close()
}

// The special timestamps of Locate.
const (
	Newest = -1
	Oldest = -2
)

// A Claim is the proof of ownership of a lane.
type Claim struct {
	Offset         int64  // of the claim record
	LogID, InputID string // topic ids
	ClusterID      string
	Lanes          int32 // the partitions of the input
	NowMillis      int64
}

// A Record is a record that was read. A nil Value is a tombstone.
type Record struct {
	Key, Value []byte
	Offset     int64
	TimeMillis int64
	Headers    Headers
	Epoch      int32 // of the leader that has written it, or -1
	Index      int32 // within its bundle, or 0
}

// A Chunk is the result of one read. It has no records if the read found only transaction markers.
type Chunk struct {
	Records []Record
	Next    int64 // where the next read starts
	End     int64 // last stable offset of the partition
}

// spareRecords holds the memory of chunks whose batch is processed.
var spareRecords sync.Pool

// NewRecords returns an empty slice for a chunk. The session that is fed the chunk may reuse it.
func NewRecords() []Record {
	if spare, ok := spareRecords.Get().(*[]Record); ok {
		return (*spare)[:0]
	}
	return nil
}
