package lane

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"oncelog/topology/internal/codec"
	"oncelog/topology/internal/table"
)

// A Stage is the definition that the lanes of one stage share.
type Stage struct {
	Name            string
	Input, Log      string // the topics of the input and of the lane logs
	DeadLetterTopic string // "" if a bad record stops the lane
	Outside         bool   // commits have effects outside the transaction
	Stateless       bool
	Shape           codec.Shape

	Depth    int // batches between cut and commit
	Records  int // per batch
	Attempts int

	Start         int64 // where a new lane begins; see Transport.Locate
	SkipDeleted   bool
	SkipIDs       bool
	RestoredInput bool
	// LastBatch returns the id that the target of an Outside stage has stored. It may be nil.
	LastBatch func(ctx context.Context, partition int32) (int64, error)

	Clock    Clock
	Sends    []string      // the topics that the program has declared
	HoldBack time.Duration // of the watermark that it passes on
	Idle     time.Duration // negative: the input is never idle

	// Bundled has the partition counts of the topology's streams whose records travel in bundles.
	Bundled     map[string]int32
	PartitionOf func(key []byte, partitions int) int

	// Plan.Resolve derives these.
	Timed    bool     // the stage keeps a watermark
	Upstream []string // the stages whose watermarks bound its own; none for a source
	Marked   []string // the topics to which it passes its own
	// Covered has, for each of Upstream that is no source, those of Upstream whose time comes only
	// from topics that its own comes from too.
	Covered map[string][]string

	// Process decodes and processes a batch. It reports undecodable records as BadRecords.
	Process func(ctx context.Context, a *Attempt) (result any, err error)

	// Begin starts the work of one transaction. It returns the function that takes each of its
	// steps, and the overlay in which that function keeps its changes to t.
	Begin func(t table.Table) (func(context.Context, *Call) error, Changeset)
}

// ReadsBundles reports whether the input is a bundled stream.
func (s *Stage) ReadsBundles() bool { return s.Bundled[s.Input] > 0 }

// A Clock is the time by which the timers of a stage fire.
type Clock int

// The clocks.
const (
	NoTimers Clock = iota
	EventTime
	WallTime
)

// A Call is one of the commit function, or of the timer function if Attempt is nil.
type Call struct {
	Attempt   *Attempt
	Key       string // of the timer
	DueMillis int64

	BatchID   int64
	Partition int32
	// TimeMillis includes the batch, and WatermarkMillis does not.
	TimeMillis, WatermarkMillis, NowMillis int64

	Out    *Outbox
	Timers *Timers // nil unless the stage has timers
}

// A Changeset is an [Overlay] of any value type, or [Timers].
type Changeset interface {
	savepoint(audit bool)
	rollback()
	check() error
	addChanges(*delta) error
	size() int
}

// A delta is what a transaction changes in a table.
type delta struct {
	changes []table.Change
	keys    int64
	sum     uint64
}

// An Attempt is one try at processing a batch.
type Attempt struct {
	BatchID   int64
	Partition int32
	Claim     int64         // offset of the session's claim
	Number    int64         // counts the attempts of the session
	Records   []Record      // nil once Result is set
	Delay     time.Duration // the driver waits this long before Run
	Result    any           // set by Session.Finish

	// NowMillis is the wall time, or 0 in a simulation. The driver sets it.
	NowMillis int64
	// Decoding is true while Stage.Process waits for a program's codec.
	Decoding atomic.Bool

	stage       *Stage
	timeMillis  int64 // the latest time of the records
	pastMillis  int64 // the same without those that are ahead of the clock
	aheadMillis int64 // the earliest time of the records after the last of those, or 0
}

// NoteTime takes the time of each record, from Stage.Process.
func (a *Attempt) NoteTime(millis int64) {
	a.timeMillis = max(a.timeMillis, millis)
	if millis <= a.NowMillis {
		a.pastMillis = max(a.pastMillis, millis)
		a.aheadMillis = 0
	} else if a.aheadMillis == 0 || millis < a.aheadMillis {
		a.aheadMillis = millis
	}
}

// SetsWatermark reports whether the times of the records make the watermark.
func (a *Attempt) SetsWatermark() bool { return a.stage.Timed && a.stage.Upstream == nil }

// Run calls the stage's process function.
func (a *Attempt) Run(ctx context.Context) (result any, err error) {
	defer catchPanic(&err)
	return a.stage.Process(ctx, a)
}

// Describe prefixes err with the identity of a lane.
func (s *Stage) Describe(partition int32, err error) error {
	return fmt.Errorf("stage %s, topic %s, partition %d: %w", s.Name, s.Input, partition, err)
}
