package survey

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol"
)

const (
	// spanBytes is the size up to which spans are merged. A span is read again when a consumer
	// stops within it. If that would take more than maxSpans, spans are larger.
	spanBytes = 256 << 10
	maxSpans  = 1024
	// keepConsumed is how long a span outlives the last query about it.
	keepConsumed = 2 * time.Minute
	// nearOffsets is the distance within which several cuts are served by one read.
	nearOffsets = 10_000
)

// A span holds the counts of the offsets [from, to).
type span struct {
	from, to         int64
	records, aborted int64
	bytes            int64
	// undecided means that the span has transactional records, and was beyond the last stable
	// offset.
	undecided bool
	used      time.Time
}

// A countIndex holds what has been counted in one partition. It is owned by one goroutine.
type countIndex struct {
	spans []span  // sorted and disjoint; none has a cut inside
	cuts  []int64 // sorted: the bounds of the queries, and the last stable offset between them
}

// cutAt prepares for queries with the given bounds, and drops the spans that cannot serve them.
func (t *countIndex) cutAt(bounds []int64, e *offsetRange, now time.Time) {
	if slices.Min(bounds) < e.stable && e.stable < slices.Max(bounds) {
		bounds = append(bounds, e.stable)
	}
	slices.Sort(bounds)
	t.cuts = slices.Compact(bounds)
	for i := range t.spans {
		if s := &t.spans[i]; s.to > t.cuts[0] && s.from < t.cuts[len(t.cuts)-1] {
			s.used = now
		}
	}
	t.spans = slices.DeleteFunc(t.spans, func(s span) bool {
		return s.from < e.start || s.to > e.end || t.cutAfter(s.from) < s.to ||
			s.undecided && s.from < e.stable || now.Sub(s.used) > keepConsumed
	})
}

// cutAfter returns the first cut above offset.
func (t *countIndex) cutAfter(offset int64) int64 {
	if i, _ := slices.BinarySearch(t.cuts, offset+1); i < len(t.cuts) {
		return t.cuts[i]
	}
	return math.MaxInt64
}

// spanAt returns the index of the first span that begins at offset or later.
func (t *countIndex) spanAt(offset int64) int {
	i, _ := slices.BinarySearchFunc(t.spans, offset, func(s span, offset int64) int {
		return cmp.Compare(s.from, offset)
	})
	return i
}

// nextRead returns the range within [low, high) to count next, which is empty if none is left. It
// works backwards from cut to cut, so that a large lag does not starve the small ones.
func (t *countIndex) nextRead(low, high int64) (from, to int64) {
	from = max(low, t.cuts[0])
	to = min(high, t.cuts[len(t.cuts)-1])
	i := t.spanAt(to) - 1
	for ; i >= 0 && t.spans[i].to >= to; i-- {
		to = t.spans[i].from
	}
	if i >= 0 {
		from = max(from, t.spans[i].to)
	}
	if to-from <= nearOffsets {
		return min(from, to), to
	}
	near, _ := slices.BinarySearch(t.cuts, to-nearOffsets)
	if t.cuts[near] >= to {
		near--
	}
	return max(from, t.cuts[near]), to
}

// add counts the records of a fetch within [from, to), which no span overlaps. It reports whether
// that was any progress. decided is true for a fetch at read_committed.
func (t *countIndex) add(
	fetched *kmsg.FetchResponseTopicPartition, from, to int64, decided bool, now time.Time,
) bool {
	var added []span
	aborted := newAbortFilter(fetched.AbortedTransactions)
	at := from
	rest := fetched.RecordBatches
	for at < to {
		b, next, err := protocol.SplitBatch(rest)
		if err != nil {
			break // the end of the data, or a truncated batch
		}
		rest = next
		h := b.Header()
		isAborted := aborted.covers(&h)
		for end := min(h.LastOffset()+1, to); at < end; {
			s := span{from: at, to: min(end, t.cutAfter(at)), bytes: int64(len(b)), used: now}
			s.records = recordsWithin(b, &h, s.from, s.to)
			s.undecided = !decided && s.records > 0 && h.Transactional()
			if isAborted {
				s.aborted = s.records
			}
			added = t.appendMerged(added, s, spanBytes)
			at = s.to
		}
	}
	t.spans = slices.Insert(t.spans, t.spanAt(from), added...)
	return len(added) > 0
}

// recordsWithin returns the number of a batch's records in [from, to), without markers.
func recordsWithin(b protocol.Batch, h *protocol.BatchHeader, from, to int64) int64 {
	offsets := min(to, h.LastOffset()+1) - max(from, h.BaseOffset)
	switch {
	case h.Control() || offsets <= 0:
		return 0
	case offsets > int64(h.LastOffsetDelta) || h.NumRecords > h.LastOffsetDelta:
		return min(offsets, int64(h.NumRecords))
	}
	var n int64 // compaction has left gaps in the batch
	if b.Walk(math.MaxInt32, func(r protocol.RecordInfo) error {
		if offset := h.BaseOffset + int64(r.OffsetDelta); from <= offset && offset < to {
			n++
		}
		return nil
	}) != nil {
		return min(offsets, int64(h.NumRecords))
	}
	return n
}

// appendMerged appends s to spans, or extends their last one up to a size of limit.
func (t *countIndex) appendMerged(spans []span, s span, limit int64) []span {
	if len(spans) == 0 {
		return append(spans, s)
	}
	last := &spans[len(spans)-1]
	if last.to != s.from || last.bytes+s.bytes > limit || t.cutAfter(last.from) < s.to ||
		!last.used.Equal(s.used) {
		return append(spans, s)
	}
	last.to = s.to
	last.bytes += s.bytes
	last.undecided = last.undecided || s.undecided
	last.records += s.records
	last.aborted += s.aborted
	return spans
}

// merge joins small neighbors, which bounds the number of spans.
func (t *countIndex) merge() {
	bytes, _ := t.size()
	limit := max(spanBytes, bytes/maxSpans)
	merged := t.spans[:0]
	for _, s := range t.spans {
		merged = t.appendMerged(merged, s, limit)
	}
	t.spans = merged
}

// size returns how much of the log the spans cover.
func (t *countIndex) size() (bytes, offsets int64) {
	for i := range t.spans {
		bytes += t.spans[i].bytes
		offsets = offsets + t.spans[i].to - t.spans[i].from
	}
	return bytes, offsets
}

// counts returns a function that counts between two cuts. An offset that no span covers counts as a
// record.
func (t *countIndex) counts(stable int64) func(from, to int64) Count {
	type sum struct{ offsets, records, aborted int64 }
	sums := make([]sum, len(t.spans)+1)
	for i, s := range t.spans {
		sums[i+1] = sum{
			sums[i].offsets + s.to - s.from,
			sums[i].records + s.records, sums[i].aborted + s.aborted,
		}
	}
	between := func(from, to int64) (unread, records, aborted int64) {
		a := sums[t.spanAt(from)]
		b := sums[t.spanAt(to)]
		return to - from - (b.offsets - a.offsets), b.records - a.records, b.aborted - a.aborted
	}
	return func(from, to int64) Count {
		unread, records, _ := between(from, to)
		n := Count{Records: unread + records, Estimated: unread > 0}
		unread, records, aborted := between(from, max(from, min(to, stable)))
		n.ReadCommitted = unread + records - aborted
		return n
	}
}

// An abortFilter recognizes the aborted batches of one fetch, which it must see in order.
type abortFilter struct {
	ahead    []kmsg.FetchResponseTopicPartitionAbortedTransaction // by first offset
	aborting map[int64]bool                                       // by producer ID
}

func newAbortFilter(list []kmsg.FetchResponseTopicPartitionAbortedTransaction) abortFilter {
	slices.SortFunc(list, func(a, b kmsg.FetchResponseTopicPartitionAbortedTransaction) int {
		return cmp.Compare(a.FirstOffset, b.FirstOffset)
	})
	return abortFilter{list, map[int64]bool{}}
}

func (f *abortFilter) covers(h *protocol.BatchHeader) bool {
	for len(f.ahead) > 0 && f.ahead[0].FirstOffset <= h.LastOffset() {
		f.aborting[f.ahead[0].ProducerID] = true
		f.ahead = f.ahead[1:]
	}
	if h.Control() {
		delete(f.aborting, h.ProducerID)
	}
	return h.Transactional() && f.aborting[h.ProducerID]
}
