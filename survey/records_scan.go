package survey

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"iter"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/controlmarkers"
	"oncelog/internal/request"
	"oncelog/protocol"
)

const (
	fetchBytes     = 16 << 20 // of one response
	cursorBytes    = 1 << 20  // of one partition in a response, and of a cursor's queue
	maxRecordBytes = 16 << 20 // after decompression
	maxHeaders     = 1000     // the headers that are kept of one record
	chunkRecords   = 1000     // in one call of RecordQuery.Match
	recordOverhead = 64       // what a record or a header costs in addition to its bytes
)

var (
	errThrottled = errors.New("a quota delays reading; try again shortly")
	errDeleted   = errors.New("its records were deleted meanwhile; try again")
	errBehind    = refuse(kerr.OffsetNotAvailable, "its leader is catching up; try again shortly")
)

// A partitionCursor reads one partition in the direction of its scan.
//
// Invariant: every wanted record between origin and frontier is in the page or in queue.
type partitionCursor struct {
	TopicPartition
	offsetRange
	origin, frontier int64
	queue            []Record // in the direction of the scan
	window           int64    // how many offsets the next backward read covers
	maxBytes         int

	// The range of the next fetch. It does not cross the last stable offset, because only a fetch
	// below it lists the aborted transactions.
	from, to int64
}

// position returns the offset at which the next page starts.
func (l *partitionCursor) position(backward bool) int64 {
	switch {
	case len(l.queue) == 0:
		return l.frontier
	case backward:
		return l.queue[0].Offset + 1
	}
	return l.queue[0].Offset
}

// beyond returns the number of offsets between at and the end of the log in one direction.
func (l *partitionCursor) beyond(at int64, backward bool) int64 {
	if backward {
		return at - l.start
	}
	return l.end - at
}

// floor returns the lowest offset of a read that ends at the frontier.
func (l *partitionCursor) floor() int64 {
	if l.frontier > l.stable {
		return l.stable
	}
	return l.start
}

func (l *partitionCursor) plan(backward bool) {
	switch {
	case backward:
		l.from = max(l.frontier-l.window, l.floor())
		l.to = l.frontier
	case l.frontier < l.stable:
		l.from = l.frontier
		l.to = l.stable
	default:
		l.from = l.frontier
		l.to = l.end
	}
}

// fetched is what a leader returned for a cursor.
type fetched struct {
	batches []protocol.Batch // the batches that start below partitionCursor.to
	reached int64            // batches holds every batch below this offset
	aborted []kmsg.FetchResponseTopicPartitionAbortedTransaction
	bytes   int
	err     error
}

type fetchResults map[*partitionCursor]fetched

// fetch reads once for each cursor, and passes the results to use while the budget lasts.
func (s *recordScan) fetch(
	ctx context.Context, cursors []*partitionCursor, use func(*partitionCursor, fetched),
) {
	work := map[int32][]*partitionCursor{}
	for _, l := range cursors {
		l.plan(s.query.Backward)
		work[l.leader] = append(work[l.leader], l)
	}
	answers, silent := Each(ctx, work,
		func(ctx context.Context, node int32, led []*partitionCursor) (fetchResults, error) {
			got := fetchResults{}
			byIsolation := map[bool][]*partitionCursor{}
			for _, l := range led {
				byIsolation[l.from < l.stable] = append(byIsolation[l.from < l.stable], l)
			}
			for stable, some := range byIsolation {
				if err := fetchCursors(ctx, At(s.cluster, node), some, stable, got); err != nil {
					return nil, err
				}
			}
			return got, nil
		})
	for _, quiet := range silent {
		for _, l := range work[quiet.Node] {
			l.err = errors.New("the leader does not respond: " + quiet.Reason)
		}
	}
	for _, l := range cursors {
		f, ok := answers[l.leader][l]
		l.err = cmp.Or(l.err, f.err)
		if ok && l.err == nil && !s.spent() {
			s.budget -= f.bytes + recordOverhead
			use(l, f)
		}
	}
	blameBucket(ctx, s.cluster, cursors)
}

func fetchCursors(
	ctx context.Context, leader kmsg.Requestor, cursors []*partitionCursor, stable bool,
	got fetchResults,
) error {
	req := request.Fetch(fetchBytes, stable)
	for _, l := range cursors {
		request.AddPartition(req, l.Topic, l.Partition, l.from, int32(l.maxBytes))
	}
	resp, err := req.RequestWith(ctx, leader)
	if err != nil {
		return err
	}
	if resp.ErrorCode != 0 {
		return CodeError(resp.ErrorCode, nil)
	}
	rows := map[int32]kmsg.FetchResponseTopicPartition{}
	for _, t := range resp.Topics {
		for _, row := range t.Partitions {
			rows[row.Partition] = row
		}
	}
	first := true // only the first partition with data gets a batch of any size
	for _, l := range cursors {
		row, ok := rows[l.Partition]
		switch {
		case !ok && resp.ThrottleMillis > 0:
			got[l] = fetched{err: errThrottled}
		case !ok:
			got[l] = fetched{err: errIncomplete}
		case row.ErrorCode == kerr.OffsetOutOfRange.Code:
			got[l] = fetched{err: errDeleted}
		case row.ErrorCode != 0:
			got[l] = fetched{err: CodeError(row.ErrorCode, nil)}
		case len(row.RecordBatches) == 0 &&
			(row.HighWatermark < l.to || stable && row.LastStableOffset < l.to):
			got[l] = fetched{err: errBehind} // split would take it for a gap
		default:
			got[l] = l.split(row, first)
		}
		first = first && len(row.RecordBatches) == 0
	}
	return nil
}

func (l *partitionCursor) split(row kmsg.FetchResponseTopicPartition, first bool) fetched {
	f := fetched{reached: l.from, aborted: row.AbortedTransactions, bytes: len(row.RecordBatches)}
	for rest := row.RecordBatches; f.reached < l.to; {
		b, after, err := protocol.SplitBatch(rest)
		switch {
		case err == nil && b.Header().BaseOffset < l.to:
			f.batches = append(f.batches, b)
			rest = after
			f.reached = max(f.reached, b.Header().LastOffset()+1)
		case err == nil, first && f.bytes == 0: // compaction has left a gap
			f.reached = l.to
		case f.reached > l.from:
			return f
		case first || !errors.Is(err, protocol.ErrShort):
			return fetched{err: err}
		default: // the batch did not fit
			l.maxBytes = min(4*l.maxBytes, fetchBytes)
			return f
		}
	}
	return f
}

// absorb queues the wanted records of a read and moves the cursor's frontier.
func (s *recordScan) absorb(l *partitionCursor, f fetched) {
	backward := s.query.Backward
	if f.reached == l.from {
		return
	}
	low := l.from
	high := min(f.reached, l.to)
	if backward {
		if high < l.to { // the window is too wide for one read
			l.window = max(min((high-low)*3/4, (l.to-low)/2), 1)
			return
		}
		if len(f.batches) > 0 { // so that a large batch is not read again for each window
			low = max(min(low, f.batches[0].Header().BaseOffset), l.floor())
		}
		size := 0
		count := 0
		for _, b := range f.batches {
			size += len(b)
			count += int(b.Header().NumRecords)
		}
		// A window is read to its end even if the budget is spent, and matching is slow.
		if size < l.maxBytes/2 && (s.query.Match == nil || count < 8*chunkRecords) {
			l.window = min(2*max(l.window, high-low), l.end)
		}
	}
	queued := 0
	for r := range s.matching(s.unpack(l, f, low, &high)) {
		l.queue = append(l.queue, r)
		queued += r.size()
		// A full queue gives up the records that are farthest from the frontier.
		for backward && len(l.queue) > 1 && (len(l.queue) > s.query.Limit || queued > cursorBytes) {
			low = l.queue[0].Offset + 1
			queued -= l.queue[0].size()
			l.queue[0] = Record{}
			l.queue = l.queue[1:]
		}
		if !backward && (len(l.queue) >= s.query.Limit || queued > cursorBytes) {
			l.frontier = r.Offset + 1
			s.advanced = true
			return
		}
	}
	l.frontier = high
	s.advanced = true
	if backward {
		l.frontier = low
		slices.Reverse(l.queue)
	}
}

// unpack yields the records of a read in [low, *high). If a forward read spends the budget, it
// lowers *high to the offset at which it stopped.
func (s *recordScan) unpack(
	l *partitionCursor, f fetched, low int64, high *int64,
) iter.Seq[Record] {
	return func(yield func(Record) bool) {
		aborts := newAbortFilter(f.aborted)
		for _, b := range f.batches {
			h := b.Header()
			state := batchState(b, aborts.covers(&h), l.from < l.stable)
			if h.Control() && (!s.query.Markers || s.query.searches()) {
				continue
			}
			for r := range s.records(b, low, *high) {
				r.Partition = l.Partition
				r.Transaction = state
				r.Unstable = r.Offset >= l.stable
				if !yield(r) {
					return
				}
			}
			if !s.query.Backward && s.overBudget() {
				*high = max(min(*high, h.LastOffset()+1), low+1)
				return
			}
		}
	}
}

// matching yields the records that the query's Match selects.
func (s *recordScan) matching(all iter.Seq[Record]) iter.Seq[Record] {
	if s.query.Match == nil {
		return all
	}
	return func(yield func(Record) bool) {
		for some := range chunks(all) {
			for _, r := range s.query.Match(some) {
				if !yield(r) {
					return
				}
			}
		}
	}
}

// chunks yields records in slices of a bounded size, each valid until the next.
func chunks(all iter.Seq[Record]) iter.Seq[[]Record] {
	return func(yield func([]Record) bool) {
		var some []Record
		size := 0
		for r := range all {
			some = append(some, r)
			size += r.size()
			if len(some) == chunkRecords || size >= cursorBytes {
				if !yield(some) {
					return
				}
				some = some[:0]
				size = 0
			}
		}
		if len(some) > 0 {
			yield(some)
		}
	}
}

// batchState returns the state of a batch's transaction. An unstable one is open until settled.
func batchState(b protocol.Batch, aborted, stable bool) string {
	switch h := b.Header(); {
	case h.Control():
		m, ok, _ := controlmarkers.Decode(b)
		if !ok {
			return ""
		}
		aborted = !m.Commit
	case !h.Transactional():
		return ""
	case !stable:
		return StillOpen
	}
	if aborted {
		return Aborted
	}
	return Committed
}

// records yields copies of the wanted records of a batch in [low, high), and charges the budget.
func (s *recordScan) records(b protocol.Batch, low, high int64) iter.Seq[Record] {
	return func(yield func(Record) bool) {
		h := b.Header()
		reader := b.Records(maxRecordBytes)
		defer reader.Close()
		base := Record{
			AppendTime: h.LogAppendTime(), Compression: h.Codec().String(),
			ProducerID: h.ProducerID, Marker: h.Control(),
		}
		next := h.BaseOffset
		for next < high && reader.Next() {
			raw := reader.Record()
			r := base
			r.Offset = h.BaseOffset + int64(raw.OffsetDelta)
			next = r.Offset + 1
			if h.Codec() != protocol.CodecNone {
				s.budget -= int(raw.Length)
			}
			if key := s.query.Key; r.Offset < low || r.Offset >= high ||
				key != nil && (raw.Key == nil || !bytes.Equal(raw.Key, key)) {
				continue
			}
			if hide := s.query.Hide; hide != nil && h.Transactional() && hide(raw.Key) {
				s.hidden = true
				continue
			}
			r.Time = recordTime(h.Timestamp(raw.TimestampDelta))
			r.Key = bytes.Clone(raw.Key)
			r.Value = bytes.Clone(raw.Value)
			if !s.query.unabridged {
				r.MoreHeaders = max(len(raw.Headers)-maxHeaders, 0)
			}
			r.Headers = slices.Clone(raw.Headers[:len(raw.Headers)-r.MoreHeaders])
			for i := range r.Headers {
				r.Headers[i].Value = bytes.Clone(r.Headers[i].Value)
			}
			if !yield(r) {
				return
			}
		}
		if s.query.unabridged {
			next = max(next, low) // a page has shown the error already, but a copy must fail
		}
		if err := reader.Err(); err != nil && next >= low && next < min(high, h.LastOffset()+1) {
			base.Offset = next
			base.Time = recordTime(h.MaxTimestamp)
			base.Error = err.Error()
			yield(base)
		}
	}
}

// recordTime returns the zero time for a timestamp that is absent, or that JSON cannot hold.
func recordTime(millis int64) time.Time {
	if t := time.UnixMilli(millis).UTC(); millis >= 0 && t.Year() <= 9999 {
		return t
	}
	return time.Time{}
}

func (r Record) size() int {
	n := recordOverhead + len(r.Key) + len(r.Value)
	for _, h := range r.Headers {
		n += recordOverhead + len(h.Key) + len(h.Value)
	}
	return n
}
