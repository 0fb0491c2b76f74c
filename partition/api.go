package partition

import (
	"fmt"
	"time"

	"oncelog/idempotence"
	"oncelog/log"
	"oncelog/protocol"
)

// Guard is the token that Verify returns for a transactional append; 0 means none. It is valid
// until the producer's next transactional batch or marker is appended (KIP-890).
type Guard = idempotence.Guard

// ProvisionalGuard replaces that of Verify after a provisional add; see package txncoordinator.
func ProvisionalGuard(coordinatorEpoch int32) Guard {
	return idempotence.ProvisionalGuard(coordinatorEpoch)
}

// Origin identifies the source of a batch.
type Origin int8

const (
	// OriginClient is a producer. Its batches are fully validated.
	OriginClient Origin = iota
	// OriginCoordinator is a coordinator. Its records and sequence numbers are not checked. Epochs
	// are, and so is the guard if there is one.
	OriginCoordinator
)

// Isolation determines how far a reader may read.
type Isolation int8

const (
	// ReadUncommitted reads up to the high watermark.
	ReadUncommitted Isolation = iota
	// ReadCommitted reads up to the last stable offset and lists the aborted transactions.
	ReadCommitted
	// ReadLogEnd reads up to the log end offset. It is for replicas.
	ReadLogEnd
	// ReadLocal is like ReadLogEnd, but OffsetFor also accepts it on a follower.
	ReadLocal
)

// AppendRequest is a request to append one batch. Append modifies Batch in place, even if it
// rejects it: it sets the offset and leader epoch and, if necessary, the attributes, maximum
// timestamp and CRC.
type AppendRequest struct {
	Batch       protocol.Batch // exactly one complete batch
	Origin      Origin
	Acks        int16 // -1 requires min.insync.replicas
	Guard       Guard
	ExpectEpoch int32 // must equal the current leader epoch; -1 for any
	// TransactionVersion determines which producer epochs a marker may carry (KIP-1228). Other
	// batches ignore it.
	TransactionVersion int16
	// SyncHere makes Append run a required fsync on the calling goroutine, unless a sync is already
	// queued or running. It is for callers that would only wait for that sync.
	SyncHere bool
	// Lazy lets the batch wait a few milliseconds for others, with which the followers receive it.
	Lazy bool
	Now  time.Time

	ending bool // see EndTransactions
}

// Appended is the result of an append. After an error, only LogStart and LeaderEpoch are valid.
type Appended struct {
	BaseOffset int64
	LastOffset int64
	// LogAppendTime is in milliseconds, or -1 on a CreateTime topic. For a duplicate it is the
	// maximum timestamp of the original batch.
	LogAppendTime int64
	// LogStart is the log start offset for the response. It is -1 after the errors that Kafka
	// detects before it accesses the log.
	LogStart    int64
	LeaderEpoch int32
	Duplicate   bool // nothing was appended; the offsets are those of the original batch
	// Flush, if not 0, is the offset that must be durable before the append is acknowledged
	// (flush.messages).
	Flush int64
	// SyncedHere reports whether Append ran an fsync on the calling goroutine.
	SyncedHere bool
}

// RecordErrors is the error for a batch with invalid records. It unwraps to INVALID_RECORD or
// INVALID_TIMESTAMP.
type RecordErrors struct {
	Err     error
	Message string // the partition's error message in the response
	Records []RecordError
}

// RecordError describes one invalid record.
type RecordError struct {
	BatchIndex int32 // index of the record in its batch
	Message    string
}

func (e *RecordErrors) Error() string { return e.Message }
func (e *RecordErrors) Unwrap() error { return e.Err }

// String formats the error as Kafka does within RecordErrors.Message.
func (e RecordError) String() string {
	return fmt.Sprintf("RecordError(batchIndex=%d, message='%s')", e.BatchIndex, e.Message)
}

// MarkerRequest is a request to append one transaction marker.
type MarkerRequest struct {
	ProducerID         int64
	Epoch              int16
	CoordinatorEpoch   int32
	Commit             bool
	TransactionVersion int16 // from the WriteTxnMarkers request; 0 before v2
	ExpectEpoch        int32 // as in AppendRequest
	Now                time.Time
}

// Offsets is a consistent snapshot of a partition's offsets. Start is that of the local log; see
// [Partition.LogStart].
//
// Invariant: Start <= LSO <= HW <= End. As in Kafka, LSO is below Start if DeleteRecords has moved
// Start into a batch of an open transaction.
type Offsets struct {
	Start, LSO, HW, End int64
	LeaderEpoch         int32
}

// ReadRequest is a request for the records starting at Offset.
type ReadRequest struct {
	Offset             int64
	MaxBytes           int
	MinOne             bool // return the first batch even if it exceeds MaxBytes
	Isolation          Isolation
	CurrentLeaderEpoch int32 // negative for any
	LastFetchedEpoch   int32 // negative for none
	AnyReplica         bool  // allow reading from a follower (consumers since Fetch v11)

	LastBatch protocol.Fingerprint // of a mirror's follower; may be zero
}

// ReadResult is the result of a read. The caller must release Slice, even if it is empty.
type ReadResult struct {
	Slice       log.Slice
	HW          int64
	LSO         int64
	LogStart    int64
	LeaderEpoch int32
	Aborted     []AbortedTxn // sorted by marker offset; never nil for ReadCommitted
	Diverging   *EpochEnd    // if not nil, where the reader's log diverges; Slice is then empty

	// Gap goes with Diverging for ReadLogEnd. Compaction has removed that many offsets before the
	// reader's. A negative number counts those before Diverging.EndOffset instead.
	Gap int64

	Removals protocol.Removals // set for ReadLogEnd if Slice is not empty
	// Tiered means that the offset is below the local log. Pending then means that Slice is empty
	// because the records are being downloaded.
	Tiered, Pending bool

	p           *Partition // nil if Slice is empty
	truncations int64      // of its log, before the read
}

// Truncated reports whether the log has been truncated since the read. If so, the file under Slice
// may hold other records, and what was copied from it must be discarded.
func (r *ReadResult) Truncated() bool {
	return r.p != nil && r.p.log.Truncations() != r.truncations
}

// AbortedTxn is a transaction whose records a reader must skip up to its marker.
type AbortedTxn struct {
	ProducerID  int64
	FirstOffset int64
}

// EpochEnd is the end offset of a leader epoch: the first offset of the next one. Both are -1 if
// unknown.
type EpochEnd struct {
	Epoch     int32
	EndOffset int64
}

// FoundOffset is the result of a ListOffsets lookup. Fields without a value are -1.
type FoundOffset struct {
	Offset      int64
	Timestamp   int64
	LeaderEpoch int32
}

// The special timestamps of ListOffsets.
const (
	LatestTimestamp                = -1
	EarliestTimestamp              = -2
	MaxTimestamp                   = -3
	EarliestLocalTimestamp         = -4
	LatestTieredTimestamp          = -5
	EarliestPendingUploadTimestamp = -6
)

// ProducerState describes one producer for DescribeProducers.
type ProducerState struct {
	ProducerID       int64
	Epoch            int16
	LastSequence     int32 // -1 if no batch is known
	LastTimestamp    int64
	CoordinatorEpoch int32 // -1 before the first marker
	TxnStartOffset   int64 // -1 without an open transaction
}

// A Waiter is notified when a partition that it watches changes. It must have capacity 1. A
// notification is dropped if the channel is full, so one may represent several changes.
type Waiter chan struct{}

// NewWaiter returns a new Waiter.
func NewWaiter() Waiter { return make(Waiter, 1) }

// Notify sends a notification without blocking.
func (w Waiter) Notify() {
	select {
	case w <- struct{}{}:
	default: // A signal is already pending.
	}
}
