package topology

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"oncelog/topology/internal/codec"
	"oncelog/topology/internal/lane"
)

// A Stream is a topic whose values have type V. Create one with [Topic] or [Between].
type Stream[V any] struct {
	topic  string
	codec  *codec.Codec[V]
	custom *Codec[V]          // from With, or nil
	timeOf *func(V) time.Time // nil: the timestamp counts
}

// A Codec encodes and decodes the values of a stream. Its methods are called concurrently.
//
// An error that wraps [ErrRetry] is retried without limit, and so is a Decode that outlasts
// Options.Timeout. Any other error of Decode marks a bad record, and one of Encode stops the
// topology.
type Codec[V any] interface {
	// Encode runs in a commit function, so it must not block.
	Encode(V) ([]byte, error)
	Decode(context.Context, []byte) (V, error)
}

// ErrRetry marks a failure that says nothing about the records, such as the outage of a service. If
// the error of a codec or of a stage's function wraps it, the lane tries again without limit, at
// most 10 seconds apart, and writes no dead letter.
var ErrRetry = lane.ErrRetry

// Topic returns the stream of a topic outside the topology. Run waits until an input topic exists.
// An output topic is created on first use if the broker creates topics automatically.
func Topic[V any](name string) Stream[V] { return Stream[V]{topic: name, codec: codec.For[V]()} }

// Between returns a stream that connects stages. Run creates its topic, TOPOLOGY-NAME. Records with
// the same key reach the same lane. The number of partitions cannot change later. Tests and
// other programs reach the stream as Topic[V]("TOPOLOGY-NAME").
func Between[V any](t *Topology, name string, partitions int) Stream[V] {
	if partitions < 1 || partitions > math.MaxInt32 {
		t.fail(fmt.Errorf("stream %s cannot have %d partitions", name, partitions))
	}
	topic := t.reserve(name)
	t.plan.Streams[topic] = int32(partitions)
	t.plan.Resolve()
	return Topic[V](topic)
}

// Bundled is like [Between], but packs the records that a transaction sends to one partition into a
// few records of its topic, TOPOLOGY-NAME-bundles. That is faster for small records, and retention
// counts from the time of writing, whatever their own times are. Only stages of t can read the
// stream. The records of a bundle share one offset.
func Bundled[V any](t *Topology, name string, partitions int) Stream[V] {
	s := Between[V](t, name+"-bundles", partitions)
	t.plan.Bundled[s.topic] = int32(partitions)
	return s
}

// With returns the stream with another codec than the built-in one.
func (s Stream[V]) With(c Codec[V]) Stream[V] {
	s.codec = codec.Custom(c.Encode, c.Decode)
	s.custom = &c
	return s
}

// Codec returns the argument of [Stream.With], or nil.
func (s Stream[V]) Codec() Codec[V] {
	if s.custom == nil {
		return nil
	}
	return *s.custom
}

// TimeFrom returns the stream with the time of each record taken from its value, instead of its
// timestamp. A time before 1970, or more than an hour ahead of the clock, marks a bad record.
func (s Stream[V]) TimeFrom(timeOf func(V) time.Time) Stream[V] {
	s.timeOf = &timeOf
	return s
}

// check returns an error if the stream's encoding would lose all data.
func (s Stream[V]) check() error {
	if s.codec != nil && s.codec.Await != nil {
		return nil
	}
	return codec.Check[V]()
}

// Name returns the name of the stream's topic.
func (s Stream[V]) Name() string { return s.topic }

// Encode returns the record value for v, for producers outside the topology.
func (s Stream[V]) Encode(v V) ([]byte, error) { return s.codec.Append([]byte{}, v) }

// Decode is the inverse of Encode.
func (s Stream[V]) Decode(value []byte) (V, error) { return s.codec.Decode(value) }

// A Sender is a [*Tx] of any table type.
type Sender interface {
	outbox(topic string) *lane.Outbox
	fail(error)
}

// Send writes a record in the transaction, to the partition that Kafka's default hash selects for
// key. Its timestamp is the time of writing.
func (s Stream[V]) Send(tx Sender, key string, value V) {
	s.send(tx, lane.ByKey, lane.Meta{}, key, value)
}

// SendAt is like Send with a given timestamp, which carries event time to the next stage. Brokers
// apply retention to that timestamp.
func (s Stream[V]) SendAt(tx Sender, key string, value V, at time.Time) {
	s.send(tx, lane.ByKey, lane.Meta{Time: at}, key, value)
}

// Broadcast is like Send, but writes the record to every partition.
func (s Stream[V]) Broadcast(tx Sender, key string, value V) {
	s.send(tx, lane.AllPartitions, lane.Meta{}, key, value)
}

// SendRecord is like SendAt with the key, value, time and headers of r, or with a null value if r
// is a tombstone. So it passes the trace headers of an input record on.
func (s Stream[V]) SendRecord(tx Sender, r Record[V]) {
	meta := lane.Meta{Time: r.Time, Headers: r.Headers.packed}
	if r.Tombstone {
		route := lane.Route{Topic: s.topic, Partition: lane.ByKey}
		tx.outbox(s.topic).Add(route, meta, []byte(r.Key), nil)
		return
	}
	s.send(tx, lane.ByKey, meta, r.Key, r.Value)
}

func (s Stream[V]) send(tx Sender, partition int32, meta lane.Meta, key string, value V) {
	route := lane.Route{Topic: s.topic, Partition: partition}
	err := lane.Send(tx.outbox(s.topic), route, meta, key, value, s.codec)
	if err == nil {
		return
	}
	err = fmt.Errorf("the value of key %.40q cannot be encoded for topic %s: %w", key, s.topic, err)
	if !errors.Is(err, ErrRetry) {
		err = lane.Fatalf("%w", err)
	}
	tx.fail(err)
}
