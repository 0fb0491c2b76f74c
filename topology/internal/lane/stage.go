package lane

import (
	"context"
	"fmt"
	"time"

	"oncelog/topology/internal/codec"
	"oncelog/topology/internal/table"
)

// A Plan is a topology without its Go types. It is immutable.
type Plan struct {
	Stages  []*Stage
	Streams map[string]int32 // partition counts of the topics between stages
}

// A Stage is the definition that the lanes of one stage share.
type Stage struct {
	Name            string
	Input, Log      string // topics
	DeadLetterTopic string // "" if a bad record stops the lane
	Outside         bool   // commits have effects outside the transaction
	Stateless       bool
	Shape           codec.Shape

	Depth    int // batches between cut and commit
	Records  int // per batch
	Attempts int

	// Process decodes and processes a batch. It reports undecodable records as BadRecords.
	Process func(ctx context.Context, a *Attempt) (result any, err error)

	// Begin starts the work of one transaction. It returns the function that commits one batch, and
	// the overlay in which that function keeps its changes to t.
	Begin func(t table.Table, out *Outbox) (CommitFunc, Changeset)
}

// A CommitFunc applies the result of a batch. timeMillis is the lane's stream time.
type CommitFunc func(ctx context.Context, a *Attempt, timeMillis int64) error

// A Changeset is an [Overlay] of any value type.
type Changeset interface {
	savepoint(audit bool)
	rollback()
	check() error
	changes() (changes []table.Change, addedKeys int64, err error)
	size() int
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

	stage *Stage
}

// Run calls the stage's process function.
func (a *Attempt) Run(ctx context.Context) (result any, err error) {
	defer catchPanic(&err)
	return a.stage.Process(ctx, a)
}

// Describe prefixes err with the identity of a lane.
func (s *Stage) Describe(partition int32, err error) error {
	return fmt.Errorf("stage %s, topic %s, partition %d: %w", s.Name, s.Input, partition, err)
}
