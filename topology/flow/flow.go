package flow

import (
	"context"
	"fmt"
	"time"

	"oncelog/topology"
)

const defaultPartitions = 4

// A Flow is a sequence of records with values of type V. Each operation on it gets all of them.
// Define it from one goroutine, before Run.
type Flow[V any] struct {
	stage      *stage // the stage that produces the records
	partitions int
	sinks      []sink[V]
	coding[V]
}

type sink[V any] func(*output, topology.Record[V]) error

type stage struct {
	topology *topology.Topology
	name     string
	outlets  int // the calls of To
}

// An output takes the records that leave a stage. A commit function sends them at once, and a
// process function keeps them for its commit function.
type output struct {
	ctx  context.Context
	tx   topology.Sender // nil in a process function
	kept []outlet
	size int // of the batch in a process function
}

type outlet interface{ send(topology.Sender) }

type keptRecords[V any] struct {
	to      topology.Stream[V]
	records []topology.Record[V]
}

func (k *keptRecords[V]) send(tx topology.Sender) {
	for _, r := range k.records {
		k.to.SendRecord(tx, r)
	}
}

func outputOf[S any](tx *topology.Tx[S]) *output { return &output{ctx: tx.Context(), tx: tx} }

// newFlow returns the results of a new stage that follows f.
func newFlow[W, V any](f *Flow[V], name string) *Flow[W] {
	return &Flow[W]{stage: &stage{topology: f.stage.topology, name: name}, partitions: f.partitions}
}

func (f *Flow[V]) emit(o *output, r topology.Record[V]) error {
	for _, s := range f.sinks {
		if err := s(o, r); err != nil {
			return err
		}
	}
	return nil
}

// From adds a stage that reads a stream. Methods such as [topology.Topology.StartAt] take its name.
func From[V any](t *topology.Topology, name string, from topology.Stream[V]) *Flow[V] {
	f := &Flow[V]{stage: &stage{topology: t, name: name}, partitions: defaultPartitions}
	f.coding = coding[V]{from.Codec(), true}
	process := func(ctx context.Context, b topology.Batch[V]) ([]outlet, error) {
		o := &output{ctx: ctx, kept: make([]outlet, f.stage.outlets), size: len(b.Records)}
		for _, r := range b.Records {
			if err := f.emit(o, r); err != nil {
				return nil, err
			}
		}
		return o.kept, nil
	}
	topology.Stage(t, name, from, process,
		func(tx *topology.Tx[topology.None], kept []outlet) error {
			for _, records := range kept {
				if records != nil {
					records.send(tx)
				}
			}
			return nil
		})
	return f
}

// To sends the records to a stream, with their keys, times and headers.
func (f *Flow[V]) To(to topology.Stream[V]) {
	i := f.stage.outlets
	f.stage.outlets++
	f.stage.topology.SendsTo(f.stage.name, to)
	f.sinks = append(f.sinks, func(o *output, r topology.Record[V]) error {
		if o.tx != nil {
			to.SendRecord(o.tx, r)
			return nil
		}
		if o.kept[i] == nil {
			o.kept[i] = &keptRecords[V]{to, make([]topology.Record[V], 0, o.size)}
		}
		kept := o.kept[i].(*keptRecords[V])
		kept.records = append(kept.records, r)
		return nil
	})
}

// Transform is the general operation without state. f may call emit any number of times, with any
// key, value and headers. A time that is earlier than that of r may make the record late.
func Transform[V, W any](
	from *Flow[V],
	f func(ctx context.Context, r topology.Record[V], emit func(topology.Record[W])) error,
) *Flow[W] {
	return derive(from, func(to *Flow[W], o *output, r topology.Record[V]) error {
		var failed error
		err := f(o.ctx, r, func(w topology.Record[W]) {
			if failed == nil {
				failed = to.emit(o, w)
			}
		})
		if failed != nil {
			return failed
		}
		return err
	})
}

// derive returns a flow in the same stage, to which step passes the records of from.
func derive[V, W any](
	from *Flow[V], step func(*Flow[W], *output, topology.Record[V]) error,
) *Flow[W] {
	to := &Flow[W]{stage: from.stage, partitions: from.partitions}
	from.sinks = append(from.sinks,
		func(o *output, r topology.Record[V]) error { return step(to, o, r) })
	return to
}

// refine is like derive for a step that leaves the values as they are.
func (f *Flow[V]) refine(step func(*Flow[V], *output, topology.Record[V]) error) *Flow[V] {
	to := derive(f, step)
	to.coding = f.coding
	return to
}

// with returns r with another value.
func with[V, W any](r topology.Record[V], value W) topology.Record[W] {
	return topology.Record[W]{
		Key: r.Key, Value: value, Offset: r.Offset, Time: r.Time, Tombstone: r.Tombstone,
		Headers: r.Headers,
	}
}

// Filter returns the records whose values keep accepts, and all tombstones.
func (f *Flow[V]) Filter(keep func(V) bool) *Flow[V] {
	return f.refine(func(to *Flow[V], o *output, r topology.Record[V]) error {
		if r.Tombstone || keep(r.Value) {
			return to.emit(o, r)
		}
		return nil
	})
}

// Map returns the records with other values. A tombstone stays one.
func Map[V, W any](from *Flow[V], f func(V) W) *Flow[W] {
	return derive(from, func(to *Flow[W], o *output, r topology.Record[V]) error {
		var value W
		if !r.Tombstone {
			value = f(r.Value)
		}
		return to.emit(o, with(r, value))
	})
}

// GroupBy returns the records with other keys. It drops tombstones, which have no value.
func (f *Flow[V]) GroupBy(key func(V) string) *Flow[V] {
	return f.refine(func(to *Flow[V], o *output, r topology.Record[V]) error {
		if r.Tombstone {
			return nil
		}
		r.Key = key(r.Value)
		return to.emit(o, r)
	})
}

// Partitions returns the flow with another number of lanes for the stages that follow. The default
// is 4. The number cannot change once a stage has run.
func (f *Flow[V]) Partitions(n int) *Flow[V] {
	to := f.refine((*Flow[V]).emit)
	to.partitions = n
	return to
}

// Lookup combines each value with the current row of a key in a compacted topic. found is false if
// there is none. Each process reads that topic whole before its first record; see
// [topology.Global]. A tombstone stays one.
func Lookup[V, T, W any](
	from *Flow[V], table topology.Stream[T], key func(V) string,
	combine func(value V, row T, found bool) W,
) *Flow[W] {
	view := topology.Global(from.stage.topology, table)
	return derive(from, func(to *Flow[W], o *output, r topology.Record[V]) error {
		var value W
		if !r.Tombstone {
			row, found, err := view.Find(o.ctx, key(r.Value))
			if err != nil {
				return err
			}
			value = combine(r.Value, row, found)
		}
		return to.emit(o, with(r, value))
	})
}

// maxKeyBytes leaves room for times in the keys of a table.
const maxKeyBytes = 900

// checkKey runs before a record is sent to its stage, where a failure would stop the topology.
func checkKey(key string) error {
	if len(key) > maxKeyBytes {
		return fmt.Errorf("key %.40q... has %d bytes; the limit is %d", key, len(key), maxKeyBytes)
	}
	return nil
}

// inputOf adds the stream through which the records reach the lanes of a stage.
func inputOf[V any](f *Flow[V], name string) topology.Stream[V] {
	return f.encoded(name, topology.Bundled[V](f.stage.topology, name, f.partitions))
}

// values returns the records without the tombstones, and checks their keys.
func (f *Flow[V]) values() *Flow[V] {
	return f.refine(func(to *Flow[V], o *output, r topology.Record[V]) error {
		if err := checkKey(r.Key); err != nil || r.Tombstone {
			return err
		}
		return to.emit(o, r)
	})
}

// lateTopic adds a topic for the late records of a stage, and returns the function that sends one
// there.
func lateTopic[V, S any](
	s *stage, suffix string, like topology.Stream[V],
) func(*topology.Tx[S], topology.Record[V]) {
	late := topology.Between[V](s.topology, s.name+suffix, 1)
	if c := like.Codec(); c != nil {
		late = late.With(c)
	}
	return func(tx *topology.Tx[S], r topology.Record[V]) {
		tx.NoteLate()
		// Retention would count from the record's own time, and so might remove it at once.
		r.Headers = r.Headers.With("event-time", r.Time.AppendFormat(nil, time.RFC3339Nano))
		r.Time = tx.Now
		late.SendRecord(tx, r)
	}
}
