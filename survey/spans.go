package survey

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
)

// A Span is a range of offsets to read in a partition.
type Span struct {
	TopicPartition
	TopicID     [16]byte
	From, Until int64 // Until is exclusive; both are within the log
	// Invariant: Start ≤ LastStable ≤ End.
	Start, LastStable, End int64
}

// A SpanQuery selects records by their offsets or times. A shift counts from the end.
type SpanQuery struct {
	Topics    []string
	Partition int32 // or AllPartitions
	From      Destination
	Until     *Destination // nil for the end
}

// Offset returns the offset that d names, if it is one.
func (d Destination) Offset() (offset int64, ok bool) { return d.value, d.kind == toOffset }

// Spans returns the ranges of a query, sorted by partition. As in Kafka's read_committed consumers,
// a range from "latest" begins at the last stable offset.
func Spans(ctx context.Context, c Cluster, q SpanQuery) (spans []Span, err error) {
	for _, d := range []*Destination{&q.From, q.Until} {
		if d != nil && d.kind == byShift && d.value > 0 {
			return nil, refuse(kerr.InvalidRequest, "+%d is beyond the end; write %[1]d for that "+
				"offset, or -%[1]d for so many before the end", d.value)
		}
	}
	x, err := rangesOf(ctx, c, nil, q.Topics...)
	if err != nil {
		return nil, err
	}
	for _, topic := range q.Topics {
		if e := x.of(TopicPartition{topic, max(q.Partition, 0)}); e.err == nil {
			continue
		}
		t, err := FindTopic(ctx, c, topic)
		if err != nil {
			return nil, err
		}
		if err := t.checkPartition(max(q.Partition, 0)); err != nil {
			return nil, err
		}
	}
	maps.DeleteFunc(x.known, func(p TopicPartition, _ *offsetRange) bool {
		return q.Partition != AllPartitions && p.Partition != q.Partition
	})
	until := Destination{kind: toLatest}
	if q.Until != nil {
		until = *q.Until
	}
	fromTime, err := q.From.lookUp(ctx, c, x)
	if err != nil {
		return nil, err
	}
	untilTime, err := until.lookUp(ctx, c, x)
	if err != nil {
		return nil, err
	}
	partitions := slices.Collect(maps.Keys(x.known))
	for _, topic := range q.Topics { // also if it has appeared only for FindTopic
		partitions = append(partitions, TopicPartition{topic, max(q.Partition, 0)})
	}
	for _, p := range sortedSet(partitions) {
		e := x.of(p)
		if errors.Is(e.err, kerr.UnknownTopicOrPartition) { // callers take that for a deletion
			return nil, refuse(kerr.LeaderNotAvailable, "%s: its leader does not have it yet", p)
		}
		if e.err != nil {
			return nil, fmt.Errorf("%s: %w", p, e.err)
		}
		s := Span{TopicPartition: p, TopicID: e.topicID, Start: e.start, LastStable: e.stable}
		s.From, _ = q.From.resolve(e.end, e, fromTime[e])
		s.Until, _ = until.resolve(e.end, e, untilTime[e])
		s.End = e.end
		if q.From.kind == toLatest {
			s.From = e.stable
		}
		spans = append(spans, s)
	}
	return spans, nil
}
