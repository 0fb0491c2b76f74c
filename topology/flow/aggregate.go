package flow

import (
	"errors"
	"fmt"
	"strings"

	"oncelog/topology"
)

// An Aggregator folds values of type V into one of type S, which begins as the zero value. Its
// functions must not modify their arguments: clone a slice or map before you change it.
type Aggregator[V, S any] struct {
	Add func(S, V) S
	// Merge combines two sessions that a record joins, the earlier one first. Only those need it.
	Merge func(S, S) S
}

// Count returns the aggregator that counts records.
func Count[V any]() Aggregator[V, int] { return Sum(func(V) int { return 1 }) }

// Sum returns the aggregator that adds up a number of each value.
func Sum[V any, N ~int | ~int64 | ~float64](number func(V) N) Aggregator[V, N] {
	return Aggregator[V, N]{
		Add:   func(sum N, v V) N { return sum + number(v) },
		Merge: func(a, b N) N { return a + b },
	}
}

// Aggregate keeps one value for each key, in the table TOPOLOGY-NAME. A tombstone deletes its key.
// The result has the new value of a key at least after each batch that has changed it, with the
// time and the headers of the last record.
func Aggregate[V, S any](from *Flow[V], name string, a Aggregator[V, S]) *Flow[S] {
	t := from.stage.topology
	if a.Add == nil {
		t.Fail(fmt.Errorf("stage %s: its aggregator needs Add", name))
	}
	checkStorable[S](t, name, stateAdvice)
	in := inputOf(from, name)
	derive(from, func(to *Flow[V], o *output, r topology.Record[V]) error {
		if err := checkKey(r.Key); err != nil {
			return err
		}
		if strings.HasPrefix(r.Key, "\x00") {
			return errZeroByte
		}
		return to.emit(o, r)
	}).To(in)

	updates := newFlow[S](from, name)
	topology.Stage(t, name, in, topology.Whole,
		func(tx *topology.Tx[S], b topology.Batch[V]) error {
			last := map[string]int{}
			for i, r := range b.Records {
				if r.Tombstone {
					tx.Delete(r.Key)
				} else {
					tx.Put(r.Key, a.Add(tx.Get(r.Key), r.Value))
				}
				if updates.sinks != nil {
					last[r.Key] = i
				}
			}
			o := outputOf(tx)
			for i, r := range b.Records {
				if updates.sinks == nil || last[r.Key] != i {
					continue
				}
				if err := updates.emit(o, with(r, tx.Get(r.Key))); err != nil {
					return err
				}
			}
			return nil
		})
	return updates
}

var errZeroByte = errors.New("a key of a table cannot start with a zero byte; give the records " +
	"other keys with GroupBy")
