package partition

import (
	"log/slog"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"oncelog/internal/clock"
	"oncelog/internal/vfs"
	"oncelog/log"
	"oncelog/logdir"
	"oncelog/partition/internal/background"
)

// env holds the resources that the partitions of one log directory share.
type env struct {
	dir              *LogDir
	fsys             vfs.FS
	logger           *slog.Logger
	nodeID           int32
	clock            *clock.Clock
	openedAt         time.Time // when the directory was opened; the append time of replayed batches
	fileCache        *log.FileCache
	scheduler        *background.Scheduler
	createPool       background.Pool // creates the files of new partitions
	syncPool         background.Pool // runs background syncs
	writeBehindPool  background.Pool // writes back the logs that reassignments copy
	writeAllPool     background.Pool // writes back the other logs
	dirSync          dirSync
	observeFlush     func(time.Duration)             // may be nil
	onStorageError   func()                          // may be nil
	onReplicaFailure func(topic string, index int32) // may be nil
	tier             TierReader                      // may be nil
	cleaner          *cleaner                        // nil if log.cleaner.enable is false
	flusher          *recoveryPointFlusher
	// skipVerification lets a batch start a transaction without a guard. It is the inverse of
	// transaction.partition.verification.enable.
	skipVerification atomic.Bool
	writeAllBehind   atomic.Bool  // see LogDirs.SetWriteBehind
	mergeLimit       atomic.Int64 // see LogDir.LimitMerges
	// See limits.go.
	maxProducerIDs, maxDecompressedBytes appendLimit
	// A change triggers the checkpoints that it affects.
	watermarkCheckpoint, recoveryCheckpoint, cleanerCheckpoint background.Debouncer

	scratchPool sync.Pool // *[]byte, for recompressing batches
}

// loggerFor returns a logger with a partition's attributes. Partitions do not store one, to stay
// small.
func (e *env) loggerFor(k logdir.Key) *slog.Logger {
	return e.logger.With("topic", k.Topic, "partition", k.Index)
}

// scheduleCheckpoints schedules the checkpoints of recovery points, log start offsets and high
// watermarks.
func (e *env) scheduleCheckpoints() {
	e.watermarkCheckpoint.Trigger(e.scheduler)
	e.recoveryCheckpoint.Trigger(e.scheduler)
}

// reportError calls onStorageError if err may mean that the whole log directory has failed.
func (e *env) reportError(err error) {
	if e.onStorageError != nil && logdir.IsStorageError(err) && !isNoSpace(err) {
		e.onStorageError()
	}
}

// scratch returns a pooled buffer for recompressing a batch.
func (e *env) scratch() *[]byte {
	if b, ok := e.scratchPool.Get().(*[]byte); ok {
		return b
	}
	return new([]byte)
}

// millis converts milliseconds to a duration, saturating on overflow.
func millis(ms int64) time.Duration {
	if ms > math.MaxInt64/int64(time.Millisecond) {
		return math.MaxInt64
	}
	return time.Duration(ms) * time.Millisecond
}
