package relay

import (
	"cmp"
	"context"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/internal/outbox"
	"oncelog/survey"
)

// The last kept row in a partition suggests that the partition has all earlier rows. But the topic
// may have lacked some before its backup, a row that was sent again may have followed later ones,
// and a record may be another producer's copy. So the relay looks for the record of each row that
// it would pass over, from the newest on, until it has found maxSought rows in a row.

// maxSought bounds the memory of a search, and its time if no record is missing.
const maxSought = 100_000

const progressInterval = 10 * time.Second

// A rowKey names a row and its content.
type rowKey struct {
	name outbox.RowName
	hash uint64
}

// A soughtRow is a kept row whose record has not been seen yet.
type soughtRow struct {
	number    int64
	partition int32 // -1 if it may be in any
	hasKey    bool
}

// A span is a range of offsets.
type span struct{ start, end int64 }

// A search checks the bounds of a topic's debt against its records.
type search struct {
	loss
	spans    []span // by partition
	compacts bool
	bounds   outbox.Mark // that are checked
	whole    bool        // The search goes on after maxSought rows that are all found.

	sought map[rowKey]soughtRow
	keys   map[string]bool // of the later rows, if the topic is compacted
	// first has the number of the row with which a trimmed partition begins, or 0.
	first []int64
	// resume has the lowest offset at which a row was found. Earlier rows are usually below it.
	resume []int64

	trimmed int64 // the unseen rows that precede the start of their partition
	// unseen has the others. Retention, a trim or compaction may have removed the doubtful ones,
	// but not the certain ones.
	unseen, doubtful, certain rowSet
}

// A rowSet sums up rows whose records are missing.
type rowSet struct {
	count           int64
	lowest, highest int64       // of their numbers, or 0
	bounds          outbox.Mark // of a debt that owes them too
}

func (set *rowSet) add(row soughtRow) {
	set.count++
	set.lowest = min(row.number, cmp.Or(set.lowest, math.MaxInt64))
	set.highest = max(set.highest, row.number)
	if row.partition < 0 {
		set.bounds.HasAny = min(set.bounds.HasAny, row.number-1)
	}
	for i, has := range set.bounds.Has { // The later rows of its key must follow it.
		if int32(i) == row.partition || row.partition < 0 && row.hasKey {
			set.bounds.Has[i] = min(has, row.number-1)
		}
	}
}

// findUnseen looks for the rows that s.bounds pass over.
func (r *relay) findUnseen(ctx context.Context, finder outbox.RowFinder, s *search) error {
	for _, set := range []*rowSet{&s.unseen, &s.certain} {
		set.bounds = s.bounds
		set.bounds.Has = slices.Clone(s.bounds.Has)
	}
	s.first = make([]int64, len(s.spans))
	last := s.bounds.HasAny
	for i, has := range s.bounds.Has {
		if s.mayBeLost(int32(i)) {
			last = max(last, has)
		}
	}
	for _, all := range s.spans {
		s.resume = append(s.resume, all.end)
	}
	for missing := true; (missing || s.whole) && last > 0; missing = s.noteUnseen() {
		s.sought = map[rowKey]soughtRow{}
		s.keys = map[string]bool{}
		for len(s.sought) < maxSought && last > 0 {
			rows, err := finder.UpTo(ctx, s.name, last, maxRoundRows)
			if err != nil {
				return err
			}
			last = 0
			for _, row := range rows {
				s.add(row)
				last = row.Number - 1
			}
		}
		var below, above []span
		for i, all := range s.spans {
			below = append(below, span{all.start, s.resume[i]})
			above = append(above, span{s.resume[i], all.end})
		}
		if err := r.deleteSeen(ctx, s, below); err != nil {
			return err
		}
		if err := r.deleteSeen(ctx, s, above); err != nil {
			return err
		}
		if last > 0 && time.Since(r.saidAt) > progressInterval {
			r.say("Topic %q is checked down to the kept row %d.", s.name, last+1)
		}
	}
	return nil
}

// add takes the rows in descending order.
func (s *search) add(row outbox.Row) {
	record := keptRecord(row)
	partition := placeOf(s.bounds, record, row.Number)
	if mayLack(s.bounds, record, row.Number) || partition >= 0 && !s.mayBeLost(partition) {
		return
	}
	if s.compacts { // Only the last row of a key must remain.
		key := string(row.Partition) + " " + digest(row.Key)
		if s.keys[key] {
			return
		}
		s.keys[key] = true
	}
	key := rowKey{outbox.RowName{ID: row.ID, Created: row.Created}, hashOf(record)}
	s.sought[key] = soughtRow{row.Number, partition, row.Key != nil}
}

// deleteSeen deletes the sought rows whose records are in the spans. It reads those backwards and
// in turn, because the records are usually near their ends.
func (r *relay) deleteSeen(ctx context.Context, s *search, spans []span) error {
	first := make([]int64, len(spans))   // the number of the lowest record's row, if it was sought
	offsets := make([]int64, len(spans)) // of that record
	isLeft := func(s span) bool { return s.start < s.end }
	window := int64(firstWindow)
	for len(s.sought) > 0 && slices.ContainsFunc(spans, isLeft) {
		if _, err := r.table.List(ctx, 0, 0); err != nil { // The session must not idle.
			return err
		}
		for i, left := range spans {
			isFirst := true
			visit := func(name outbox.RowName, record *kgo.Record) {
				key := rowKey{name, hashOf(record)}
				if isFirst {
					first[i] = s.sought[key].number
					offsets[i] = record.Offset
					isFirst = false
				}
				if _, sought := s.sought[key]; sought {
					s.resume[i] = min(s.resume[i], record.Offset)
				}
				delete(s.sought, key)
			}
			end, err := r.scanBack(ctx, s.partition(int32(i)), left, window, visit)
			if err != nil {
				return err
			}
			spans[i].end = end
		}
		window = min(32*window, maxWindow)
	}
	for i, left := range spans {
		isTrimmed := left.start > 0 && left.start == s.spans[i].start
		if len(s.sought) == 0 || first[i] == 0 || !isTrimmed {
			continue
		}
		unbroken, err := r.isUnbroken(ctx, s.partition(int32(i)), span{left.start, offsets[i]})
		if err != nil {
			return topicError{err}
		}
		if unbroken {
			s.first[i] = max(s.first[i], first[i])
		}
	}
	return nil
}

// isUnbroken reports whether each offset of a span has a record or a marker. A partial restore may
// leave a hole right at the start of a log.
func (r *relay) isUnbroken(ctx context.Context, p survey.TopicPartition, s span) (bool, error) {
	for s.start < s.end {
		fetched, err := r.fetch(ctx, p, s.start, 1<<20, false)
		if err != nil {
			return false, err
		}
		records, next, err := decode(fetched, s.start)
		if err != nil || next <= s.start {
			return false, cmp.Or(err, errUnsure)
		}
		next = min(next, s.end)
		if i := int(next - s.start - 1); i >= len(records) || records[i].Offset != next-1 {
			return false, nil
		}
		s.start = next
	}
	return true, nil
}

// noteUnseen lowers the bounds for the rows that are still sought, and reports whether there were
// any. It passes over the rows before the first one of a trimmed partition.
func (s *search) noteUnseen() (missing bool) {
	trimmedTo := slices.Min(s.first) // A row without a known partition may have been in any.
	anyTrimmed := slices.ContainsFunc(s.spans, func(s span) bool { return s.start > 0 })
	for _, row := range s.sought {
		first := trimmedTo
		trimmed := anyTrimmed
		if row.partition >= 0 {
			first = s.first[row.partition]
			trimmed = s.spans[row.partition].start > 0
		}
		if row.number < first {
			s.trimmed++
			continue
		}
		missing = true
		s.unseen.add(row)
		if s.compacts || trimmed {
			s.doubtful.add(row)
		} else {
			s.certain.add(row)
		}
	}
	return missing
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
