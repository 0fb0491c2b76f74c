package topology

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"oncelog/topology/internal/codec"
	"oncelog/topology/internal/kafka"
	"oncelog/topology/internal/lane"
	"oncelog/topology/internal/table"
)

// Stage adds a stage that reads from a stream. Its table is the compacted topic TOPOLOGY-NAME.
//
// process receives a batch and returns any result. It runs for several batches at once, and may run
// more than once for a batch. It may call other services, and should return when its context ends.
// Pass [Whole] if there is nothing to do in parallel.
//
// commit applies the result to the table and sends records. In each partition it runs for one batch
// at a time, in order; its effects through tx happen exactly once. It must depend only on the
// result and tx, must not modify the result, and must not block.
func Stage[V, R, S any](
	t *Topology, name string, from Stream[V], process func(context.Context, Batch[V]) (R, error),
	commit func(tx *Tx[S], result R) error,
) {
	stage := t.addStage(name, from.topic)
	values := codec.For[S]()
	if process == nil || commit == nil {
		t.fail(fmt.Errorf("stage %s needs both a process and a commit function", name))
	}
	_, stateless := any(new(S)).(*None)
	stage.Stateless = stateless
	stage.Shape = codec.ShapeOf[S]()
	if stage.Stateless {
		stage.Shape = codec.Shape{"value": "None"}
	}
	if err := cmp.Or(from.check(), codec.Check[S]()); err != nil {
		t.fail(fmt.Errorf("stage %s: %w", name, err))
	}
	stage.Process = func(ctx context.Context, a *lane.Attempt) (any, error) {
		batch, err := decodeBatch(ctx, a, from)
		if err != nil {
			return nil, err
		}
		return process(ctx, batch)
	}
	var fire func(*Tx[S], string) error
	t.timers[name] = &fire
	stage.Begin = func(stored table.Table) (func(context.Context, *lane.Call) error,
		lane.Changeset) {
		overlay := lane.NewOverlay(stored, values)
		tx := &Tx[S]{plan: &t.plan, stage: stage, stateless: stateless, table: overlay}
		return func(ctx context.Context, c *lane.Call) error {
			tx.begin(ctx, c)
			if c.Attempt == nil {
				return fire(tx, c.Key)
			}
			result, _ := c.Attempt.Result.(R) // fails only for a nil interface
			return commit(tx, result)
		}, overlay
	}
}

// Outside is like [Stage] for a commit function that also writes outside of Kafka, and so may
// block. If it returns an error, the lane logs that and retries without limit, at most 10 seconds
// apart. Options.Attempts panics stop the topology.
//
// After a failure commit may be called again for a batch, with the same tx.ID and the same records.
// The effect happens exactly once if the write stores tx.ID per partition and skips an id that is
// not greater:
//
//	UPDATE totals SET count = count + $1, batch = $2 WHERE partition = $3 AND batch < $2
//
// The condition must be part of the write, because a paused process may repeat an old batch at any
// later time. The row must exist, with batch 0. Ids start at 1 again if the topology or the stage
// is renamed.
//
// A restore of the broker takes the ids back, but not the target. The lane then stops if it can
// tell; [Topology.LastBatch] lets it check.
func Outside[V, R, S any](
	t *Topology, name string, from Stream[V], process func(context.Context, Batch[V]) (R, error),
	commit func(tx *Tx[S], result R) error,
) {
	Stage(t, name, from, process, commit)
	t.plan.Stages[len(t.plan.Stages)-1].Outside = true
}

// LastBatch tells the lanes of an [Outside] stage how to read the id that the target has stored for
// a partition, or 0. Each lane calls last before it starts, until that succeeds. It stops if the
// target is ahead of its log, unless Options.SkipIDs lets it continue after the target's id.
func (t *Topology) LastBatch(
	stage string, last func(ctx context.Context, partition int32) (int64, error),
) {
	s := t.stage("LastBatch", stage)
	if !s.Outside || last == nil {
		t.fail(fmt.Errorf("LastBatch needs a function, and stage %s must be an Outside stage",
			stage))
	}
	s.LastBatch = func(ctx context.Context, partition int32) (int64, error) {
		ctx, cancel := context.WithTimeout(ctx, t.options.Timeout)
		defer cancel()
		return last(ctx, partition)
	}
}

// StartAt lets a new stage begin at the first record of each partition with at least a timestamp,
// instead of the oldest. It has no effect on a lane that has run.
func (t *Topology) StartAt(stage string, at time.Time) {
	t.stage("StartAt", stage).Start = max(at.UnixMilli(), 0)
}

// StartAtEnd is like [Topology.StartAt] for the end that each partition has when its lane first
// runs. A partition that is added later is read whole.
func (t *Topology) StartAtEnd(stage string) { t.stage("StartAtEnd", stage).Start = lane.Newest }

// LimitBatches lowers Options.Records for a stage that does much for each record, so that a batch
// fits into a transaction.
func (t *Topology) LimitBatches(stage string, records int) {
	if records < 1 {
		t.fail(fmt.Errorf("LimitBatches of stage %s: use at least 1 record", stage))
	}
	s := t.stage("LimitBatches", stage)
	s.Records = min(s.Records, records)
}

// stage returns the stage of a name, or notes the mistake of caller and returns a stand-in.
func (t *Topology) stage(caller, name string) *lane.Stage {
	for _, s := range t.plan.Stages {
		if s.Name == name {
			return s
		}
	}
	t.fail(fmt.Errorf("%s: there is no stage %q; add the stage first", caller, name))
	return new(lane.Stage)
}

// Whole is the process function that passes the batch to the commit function unchanged.
func Whole[V any](_ context.Context, b Batch[V]) (Batch[V], error) { return b, nil }

func (t *Topology) addStage(name, input string) *lane.Stage {
	o := &t.options
	stage := &lane.Stage{
		Name: name, Input: input, Log: t.reserve(name),
		Depth: o.Depth, Records: o.Records, Attempts: o.Attempts,
		Start: lane.Oldest, SkipDeleted: o.SkipDeleted, SkipIDs: o.SkipIDs, Idle: o.Idle,
		RestoredInput: o.RestoredInput, Bundled: t.plan.Bundled,
		PartitionOf: kafka.PartitionOf[[]byte],
	}
	if o.DeadLetters {
		stage.DeadLetterTopic = t.reserve(name + "-dead")
	}
	t.fail(checkName(input))
	t.plan.Stages = append(t.plan.Stages, stage)
	t.plan.Resolve()
	for _, reader := range t.plan.Stages {
		if reader.Input == stage.Log {
			t.fail(fmt.Errorf("stage %s reads %s, the table of stage %s; a stage can read only "+
				"the table of an earlier one", reader.Name, stage.Log, name))
		}
	}
	return stage
}
