package coordinator

import (
	"iter"
	"time"

	"oncelog/protocol"
)

// Log is the partition that a shard writes to. This node leads it at the shard's epoch.
type Log interface {
	// Append writes one batch and returns the offset of its last record. It fails if the epoch has
	// ended. After a failure, either the batch can never be committed or all later appends fail.
	Append(a AppendRequest) (lastOffset int64, err error)
	// Committed returns the high watermark, and a channel that is closed when the high watermark
	// advances or the epoch ends. It never reports an advance after the epoch has ended, because
	// the next leader may have replaced the records.
	Committed() (highWatermark int64, changed <-chan struct{})
	// Batches iterates from the batch that contains offset from to the end of the log.
	Batches(from int64) iter.Seq2[protocol.Batch, error]
}

// AppendRequest is the argument of Log.Append. The log sets the batch's base offset and leader
// epoch.
type AppendRequest struct {
	Batch              protocol.Batch
	Guard              any   // see Batch.Guard
	TransactionVersion int16 // see Batch.TransactionVersion
	Lazy               bool  // see Batch.Lazy
	Now                time.Time
}
