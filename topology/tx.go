package topology

import (
	"context"
	"iter"
	"slices"
	"time"

	"oncelog/topology/internal/lane"
	"oncelog/topology/internal/table"
)

// None is the table type of a stage that keeps no state.
type None struct{}

// A Tx is the transaction in which a batch commits. It gives access to the lane's table, whose
// values have type S. It is valid during one call of the commit function, in one goroutine.
type Tx[S any] struct {
	ID        int64 // of the batch
	Partition int32
	Time      time.Time // largest record timestamp of the lane, including this batch

	// Watermark is the event time that all input has passed, before this batch. It is zero until it
	// is known, and unless the stage has event-time timers or sends to one that has.
	Watermark time.Time
	// Now is the wall time of the transaction, for timers. It differs if a batch is repeated.
	Now time.Time
	// Due is the time of the timer that fires. In a commit function it is zero.
	Due time.Time

	ctx       context.Context
	plan      *lane.Plan
	stage     *lane.Stage
	stateless bool
	table     *lane.Overlay[S]
	call      *lane.Call
	lastTopic string
}

func (tx *Tx[S]) begin(ctx context.Context, c *lane.Call) {
	tx.ID = c.BatchID
	tx.Partition = c.Partition
	tx.Time = fromMillis(c.TimeMillis)
	tx.Now = fromMillis(c.NowMillis)
	tx.Watermark = time.Time{}
	if c.WatermarkMillis > 0 && tx.stage.Timed {
		tx.Watermark = fromMillis(c.WatermarkMillis)
	}
	tx.Due = time.Time{}
	if c.Attempt == nil {
		tx.Due = fromMillis(c.DueMillis)
	}
	tx.ctx = ctx
	tx.call = c
	tx.lastTopic = ""
}

// Context returns the context for the effects of an [Outside] stage. It ends after Options.Timeout,
// or when the lane stops.
func (tx *Tx[S]) Context() context.Context { return tx.ctx }

// Get returns the value of key, or the zero value. Do not modify what the value points to: clone a
// slice or map, change the clone, and Put it.
func (tx *Tx[S]) Get(key string) S {
	value, _ := tx.Lookup(key)
	return value
}

// Lookup is like Get, and also reports whether the table has the key.
func (tx *Tx[S]) Lookup(key string) (value S, ok bool) {
	if lane.IsReserved(key) {
		return value, false
	}
	return tx.table.Get(key)
}

// Put sets the value of key. A key that exceeds 1,024 bytes or starts with a zero byte stops the
// topology.
func (tx *Tx[S]) Put(key string, value S) {
	if tx.stateless {
		tx.fail(lane.Fatalf("a Tx[None] has no table; use Tx[struct{}] for a set of keys"))
	}
	tx.table.Put(key, value)
}

// Delete removes key and its timer, if it has them.
func (tx *Tx[S]) Delete(key string) {
	if lane.IsReserved(key) {
		return
	}
	tx.table.Delete(key)
	if tx.call.Timers != nil {
		tx.call.Timers.Cancel(key)
	}
}

// All yields the keys that start with prefix and their values, in key order. The loop may call Put
// and Delete; keys that it adds are not yielded.
func (tx *Tx[S]) All(prefix string) iter.Seq2[string, S] {
	span := table.Prefix(prefix)
	return tx.Range(span.From, span.To)
}

// Range is like All for the keys from from up to but not including to. An empty to has no bound.
func (tx *Tx[S]) Range(from, to string) iter.Seq2[string, S] {
	return func(yield func(string, S) bool) {
		tx.table.Ascend(table.Span{From: from, To: to},
			yield)
	}
}

func (tx *Tx[S]) fail(err error) { tx.table.Fail(err) }

func (tx *Tx[S]) outbox(topic string) *lane.Outbox {
	if topic == "" {
		tx.fail(lane.Fatalf("cannot send to a stream without a name; create it with Topic"))
	} else if topic != tx.lastTopic {
		tx.lastTopic = topic
		for _, stage := range tx.plan.Stages {
			if topic == stage.Log {
				tx.fail(lane.Fatalf("topic %s is the table of stage %s; send to another topic",
					topic, stage.Name))
			}
		}
		if tx.plan.Marked[topic] && !slices.Contains(tx.stage.Sends, topic) {
			tx.fail(lane.Fatalf("a reader of topic %s keeps event time, so it must know who sends "+
				"there; call SendsTo for this stage", topic))
		}
	}
	return tx.call.Out
}
