package survey

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/controlmarkers"
	"oncelog/protocol"
)

const (
	fetchBytes     = 16 << 20 // of one response
	cursorBytes    = 1 << 20  // of one partition in a response, and of a cursor's queue
	maxRecordBytes = 16 << 20 // after decompression
	maxHeaders     = 1000     // that are kept of one record
	recordOverhead = 64       // what a record or a header costs in addition to its bytes
)

var errThrottled = errors.New("a quota delays reading; try again shortly")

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
		l.from, l.to = max(l.frontier-l.window, l.floor()), l.frontier
	case l.frontier < l.stable:
		l.from, l.to = l.frontier, l.stable
	default:
		l.from, l.to = l.frontier, l.end
	}
}

// fetched is what a leader returned for a cursor.
type fetched struct {
	batches []protocol.Batch // those that start below partitionCursor.to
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
			got, byIsolation := fetchResults{}, map[bool][]*partitionCursor{}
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
		if l.err = cmp.Or(l.err, f.err); ok && l.err == nil && !s.spent() {
			s.budget -= f.bytes + recordOverhead
			use(l, f)
		}
	}
}

func fetchCursors(
	ctx context.Context, leader kmsg.Requestor, cursors []*partitionCursor, stable bool,
	got fetchResults,
) error {
	req := kmsg.NewPtrFetchRequest()
	req.Version, req.ReplicaID, req.MaxBytes, req.SessionEpoch = 11, -1, fetchBytes, -1
	if req.Topics = []kmsg.FetchRequestTopic{{Topic: cursors[0].Topic}}; stable {
		req.IsolationLevel = 1
	}
	for _, l := range cursors {
		p := kmsg.NewFetchRequestTopicPartition()
		p.Partition, p.FetchOffset, p.PartitionMaxBytes = l.Partition, l.from, int32(l.maxBytes)
		req.Topics[0].Partitions = append(req.Topics[0].Partitions, p)
	}
	resp, err := req.RequestWith(ctx, leader)
	if err != nil || resp.ErrorCode != 0 {
		return cmp.Or(err, CodeError(resp.ErrorCode, nil))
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
			got[l] = fetched{err: errors.New("its records were deleted meanwhile; try again")}
		case row.ErrorCode != 0:
			got[l] = fetched{err: CodeError(row.ErrorCode, nil)}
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
			f.batches, rest = append(f.batches, b), after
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
	low, high := l.from, min(f.reached, l.to)
	if backward {
		if high < l.to { // the window is too wide for one read
			l.window = max(min((high-low)*3/4, (l.to-low)/2), 1)
			return
		}
		if len(f.batches) > 0 { // so that a large batch is not read again for each window
			low = max(min(low, f.batches[0].Header().BaseOffset), l.floor())
		}
		size := 0
		for _, b := range f.batches {
			size += len(b)
		}
		if size < l.maxBytes/2 {
			l.window = min(2*max(l.window, high-low), l.end)
		}
	}
	aborts, queued := newAbortFilter(f.aborted), 0
	for _, b := range f.batches {
		h := b.Header()
		state := batchState(b, aborts.covers(&h), l.from < l.stable)
		if h.Control() && (!s.query.Markers || s.query.Key != nil) {
			continue
		}
		for r := range s.records(b, low, high) {
			r.Partition, r.Transaction, r.Unstable = l.Partition, state, r.Offset >= l.stable
			l.queue, queued = append(l.queue, r), queued+r.size()
			// A full queue gives up the records that are farthest from the frontier.
			for backward && len(l.queue) > 1 &&
				(len(l.queue) > s.query.Limit || queued > cursorBytes) {
				low, queued = l.queue[0].Offset+1, queued-l.queue[0].size()
				l.queue[0] = Record{}
				l.queue = l.queue[1:]
			}
			if !backward && (len(l.queue) >= s.query.Limit || queued > cursorBytes) {
				l.frontier, s.advanced = r.Offset+1, true
				return
			}
		}
		if !backward && s.budget <= 0 {
			high = max(min(high, h.LastOffset()+1), low+1)
			break
		}
	}
	if l.frontier, s.advanced = high, true; backward {
		l.frontier = low
		slices.Reverse(l.queue)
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
func (s *recordScan) records(b protocol.Batch, low, high int64) func(func(Record) bool) {
	return func(yield func(Record) bool) {
		h, reader := b.Header(), b.Records(maxRecordBytes)
		defer reader.Close()
		base := Record{
			AppendTime: h.LogAppendTime(), Compression: h.Codec().String(),
			ProducerID: h.ProducerID, Marker: h.Control(),
		}
		next := h.BaseOffset
		for next < high && reader.Next() {
			raw, r := reader.Record(), base
			r.Offset = h.BaseOffset + int64(raw.OffsetDelta)
			if next = r.Offset + 1; h.Codec() != protocol.CodecNone {
				s.budget -= int(raw.Length)
			}
			if key := s.query.Key; r.Offset < low || r.Offset >= high ||
				key != nil && (raw.Key == nil || !bytes.Equal(raw.Key, key)) {
				continue
			}
			r.Time = recordTime(h.Timestamp(raw.TimestampDelta))
			r.Key, r.Value = bytes.Clone(raw.Key), bytes.Clone(raw.Value)
			r.MoreHeaders = max(len(raw.Headers)-maxHeaders, 0)
			r.Headers = slices.Clone(raw.Headers[:len(raw.Headers)-r.MoreHeaders])
			for i := range r.Headers {
				r.Headers[i].Value = bytes.Clone(r.Headers[i].Value)
			}
			if !yield(r) {
				return
			}
		}
		if err := reader.Err(); err != nil && next >= low && next < min(high, h.LastOffset()+1) {
			base.Offset, base.Time, base.Error = next, recordTime(h.MaxTimestamp), err.Error()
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

// settle decides the states of transactional records above the last stable offset. Their
// transactions may have ended while an earlier one is open, and only their markers tell how.
func (s *recordScan) settle(ctx context.Context, records []Record) {
	waiting := map[int32][]*Record{}
	for i := range records {
		if r := &records[i]; r.Transaction == StillOpen {
			waiting[r.Partition] = append(waiting[r.Partition], r)
		}
	}
	work := map[int32][]int32{}
	for _, l := range s.cursors {
		if waiting[l.Partition] != nil {
			work[l.leader] = append(work[l.leader], l.Partition)
		}
	}
	answers, _ := Each(ctx, work, func(
		ctx context.Context, node int32, led []int32,
	) (*kmsg.DescribeProducersResponse, error) {
		req := kmsg.DescribeProducersRequest{
			Topics: []kmsg.DescribeProducersRequestTopic{{Topic: s.query.Topic, Partitions: led}},
		}
		return req.RequestWith(ctx, At(s.cluster, node))
	})
	for _, resp := range answers {
		for _, t := range resp.Topics {
			for _, row := range t.Partitions {
				markEnded(waiting[row.Partition], row)
			}
		}
	}
	s.findMarkers(ctx, waiting)
}

func markEnded(records []*Record, row kmsg.DescribeProducersResponseTopicPartition) {
	for _, r := range records {
		if row.ErrorCode == 0 && !slices.ContainsFunc(row.ActiveProducers,
			func(p kmsg.DescribeProducersResponseTopicPartitionActiveProducer) bool {
				first := p.CurrentTxnStartOffset
				return p.ProducerID == r.ProducerID && first >= 0 && first <= r.Offset
			}) {
			r.Transaction = Ended
		}
	}
}

// findMarkers reads forward from ended records until each has met its producer's next marker.
func (s *recordScan) findMarkers(ctx context.Context, records map[int32][]*Record) {
	search := &recordScan{cluster: s.cluster, budget: fetchBytes, advanced: true}
	var cursors []*partitionCursor
	for _, l := range s.cursors {
		cursors = append(cursors, &partitionCursor{
			TopicPartition: l.TopicPartition, offsetRange: l.offsetRange, maxBytes: l.maxBytes,
		})
	}
	for !search.spent() && ctx.Err() == nil {
		cursors = slices.DeleteFunc(cursors, func(l *partitionCursor) bool {
			first := l.end
			for _, r := range records[l.Partition] {
				if r.Transaction == Ended {
					first = min(first, r.Offset)
				}
			}
			l.frontier = max(l.frontier, first)
			return l.err != nil || l.frontier >= l.end
		})
		if len(cursors) == 0 {
			return
		}
		search.fetch(ctx, cursors, func(l *partitionCursor, f fetched) {
			l.frontier = f.reached
			for _, b := range f.batches {
				for _, r := range records[l.Partition] {
					if h := b.Header(); r.Transaction == Ended && h.Control() &&
						h.ProducerID == r.ProducerID && h.BaseOffset > r.Offset {
						r.Transaction = cmp.Or(batchState(b, false, false), Ended)
					}
				}
			}
		})
	}
}
