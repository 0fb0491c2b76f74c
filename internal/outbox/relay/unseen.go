package relay

import (
	"context"
	"maps"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/internal/outbox"
)

// A backup has all transactions up to one point, so the newest row in a restored topic suggests
// that the topic has all earlier rows. But the topic may have lacked some before its backup. So the
// relay looks for the record of each row that it would pass over for that reason alone.

// maxSought bounds the memory of one search in a topic.
const maxSought = 1 << 19

// A rowKey names a row and its content.
type rowKey struct {
	name outbox.RowName
	hash uint64
}

// A span is a range of offsets.
type span struct{ start, end int64 }

// findUnseen returns the lowest number of a kept row that the topic may lack by the bounds proven,
// that it has by the bounds assumed, and whose record it does not show. It returns 0 for none.
func (r *relay) findUnseen(
	ctx context.Context, l loss, spans []span, proven, assumed outbox.Mark,
) (int64, error) {
	sought := map[rowKey]int64{}
	for after := proven.HasAny; after < assumed.HasAny; {
		rows, err := r.table.Archive().OfTopic(ctx, l.name, after, maxRoundRows)
		if err != nil {
			return 0, err
		}
		after = assumed.HasAny
		for _, row := range rows {
			after = row.Number
			record := keptRecord(row)
			if mayLack(proven, record, row.Number) && !mayLack(assumed, record, row.Number) {
				name := outbox.RowName{ID: row.ID, Created: row.Created}
				sought[rowKey{name, hashOf(record)}] = row.Number
			}
		}
		if len(sought) < maxSought && after < assumed.HasAny {
			continue
		}
		if err := r.deleteSeen(ctx, l, slices.Clone(spans), sought); err != nil {
			return 0, topicError{err}
		}
		if len(sought) > 0 {
			return slices.Min(slices.Collect(maps.Values(sought))), nil
		}
	}
	return 0, nil
}

// deleteSeen deletes the rows from sought whose records are in the spans, by partition. It shortens
// the spans in turn, because those records are usually near their ends.
func (r *relay) deleteSeen(
	ctx context.Context, l loss, spans []span, sought map[rowKey]int64,
) error {
	isLeft := func(s span) bool { return s.start < s.end }
	window := int64(firstWindow)
	for len(sought) > 0 && slices.ContainsFunc(spans, isLeft) {
		for i, s := range spans {
			reader := r.readerOf(l.partition(int32(i)))
			spans[i].end = max(s.end-window, s.start)
			err := reader.Scan(ctx, spans[i].end, s.end, func(record *kgo.Record) error {
				name, _ := nameOf(record)
				delete(sought, rowKey{name, hashOf(record)})
				return nil
			})
			if err != nil {
				return err
			}
		}
		window = min(32*window, maxWindow)
	}
	return nil
}

// keptRecord returns the record that a kept row has had, without checking it against its topic.
func keptRecord(row outbox.Row) *kgo.Record {
	record := &kgo.Record{Partition: -1, Key: row.Key, Value: row.Value}
	record.Headers, _ = headersOf("", row) // They have been sent.
	if n, err := strconv.ParseUint(string(row.Partition), 10, 31); err == nil {
		record.Partition = int32(n)
	}
	return record
}
