package survey

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/protocol"
)

const (
	// AllPartitions selects every partition in a [RecordQuery], and any in [Produce].
	AllPartitions int32 = -1
	// MaxMergedPartitions is the most partitions that one query reads. A cursor has an offset for
	// each, and must fit in a URL.
	MaxMergedPartitions = 1000

	defaultScanBytes = 64 << 20
	scanTime         = 2 * time.Second
	maxPageBytes     = 8 << 20
)

var errCursor = refuse(kerr.InvalidRequest, "the cursor is invalid; start again without it")

// The states of a transactional [Record].
const (
	Committed = "committed"
	Aborted   = "aborted"
	StillOpen = "open"
	Ended     = "ended" // its marker was not found within the budget
)

// A Record is a record or a transaction marker. Nil keys and values are null.
type Record struct {
	Partition   int32     `json:"partition"`
	Offset      int64     `json:"offset"`
	Time        time.Time `json:"time,omitzero"`
	AppendTime  bool      `json:"appendTime,omitempty"` // the broker set Time
	Compression string    `json:"compression"`
	ProducerID  int64     `json:"producerId"`            // -1 if none
	Transaction string    `json:"transaction,omitempty"` // its state, if there is one
	Marker      bool      `json:"marker,omitempty"`
	Unstable    bool      `json:"unstable,omitempty"` // not below the last stable offset
	Error       string    `json:"error,omitempty"`    // why the rest of its batch is unreadable

	Key, Value []byte            `json:"-"`
	Headers    []protocol.Header `json:"-"`
	// MoreHeaders is the number of headers that are left out.
	MoreHeaders int `json:"moreHeaders,omitempty"`
}

// A RecordQuery selects a page of records.
type RecordQuery struct {
	Topic     string
	Partition int32       // or AllPartitions
	From      Destination // a shift counts from the end
	Cursor    string      // from a RecordPage; it replaces From
	Backward  bool        // read the records before the position, newest first
	Key       []byte      // if not nil, only the records with this key
	Markers   bool
	Limit     int
	ScanBytes int // the budget for reading and decompressing; 0 is 64 MiB or 2 seconds

	// Match, if not nil, returns the wanted ones of some records, in the same order. It gets many
	// at a time, because decoding them may take a round trip, and it may modify the slice.
	Match func([]Record) []Record
	// Hide, if not nil, selects the keys of transactional records to leave out like markers.
	Hide func(key []byte) bool

	unabridged bool // there is no limit on the number of headers or partitions
}

// searches reports whether the query selects records by their content.
func (q RecordQuery) searches() bool { return q.Key != nil || q.Match != nil }

// A RecordPage has records in the direction of its query. Those of different partitions are merged
// by time, except that a search returns those of the key's usual partition first.
type RecordPage struct {
	Records []Record `json:"-"`
	// Next continues in the same direction, and Previous in the other. Each is empty at the end of
	// the log.
	Next     string `json:"next,omitempty"`
	Previous string `json:"previous,omitempty"`
	// Exhausted means that the budget ran out before the page was full.
	Exhausted bool          `json:"exhausted,omitempty"`
	Scanned   int64         `json:"scannedOffsets"`
	Remaining int64         `json:"remainingOffsets"`
	Problems  []ReadProblem `json:"problems,omitempty"`
	Hidden    bool          `json:"hidden,omitempty"` // the query's Hide has selected a record
}

// A ReadProblem is a reason why some partitions are missing from a page.
type ReadProblem struct {
	Partitions []int32 `json:"partitions"`
	Reason     string  `json:"reason"`
	Err        error   `json:"-"`
}

// ReadRecords returns a page of records, including aborted and uncommitted ones.
func ReadRecords(ctx context.Context, c Cluster, q RecordQuery) (RecordPage, error) {
	s := newRecordScan(c, q)
	if err := s.open(ctx); err != nil {
		return RecordPage{}, err
	}
	return s.page(ctx)
}

func (s *recordScan) page(ctx context.Context) (RecordPage, error) {
	q := s.query
	page := RecordPage{Previous: s.pageCursor(!q.Backward)}
	phases := [][]*partitionCursor{s.cursors}
	if q.Key != nil && len(s.cursors) > 1 {
		i := int(protocol.KeyPartition(q.Key, int32(len(s.cursors))))
		phases = [][]*partitionCursor{{s.cursors[i]}, slices.Concat(s.cursors[:i], s.cursors[i+1:])}
	}
	for _, cursors := range phases {
		s.merge(ctx, cursors, &page)
	}
	s.settle(ctx, page.Records)
	page.Next = s.pageCursor(q.Backward)
	page.Hidden = s.hidden
	for _, l := range s.cursors {
		if l.err != nil {
			page.addProblem(l.Partition, l.err)
			continue
		}
		at := l.position(q.Backward)
		page.Scanned += max(at-l.origin, l.origin-at)
		page.Remaining += l.beyond(at, q.Backward)
	}
	return page, ctx.Err()
}

func (page *RecordPage) addProblem(partition int32, err error) {
	reason := err.Error()
	i := slices.IndexFunc(page.Problems, func(p ReadProblem) bool { return p.Reason == reason })
	if i < 0 {
		i = len(page.Problems)
		page.Problems = append(page.Problems, ReadProblem{Reason: reason, Err: err})
	}
	page.Problems[i].Partitions = append(page.Problems[i].Partitions, partition)
}

// ReadRecord returns the record or marker at an offset.
func ReadRecord(ctx context.Context, c Cluster, p TopicPartition, offset int64) (Record, error) {
	return readRecord(ctx, c, RecordQuery{}, p, offset)
}

func readRecord(
	ctx context.Context, c Cluster, q RecordQuery, p TopicPartition, offset int64,
) (Record, error) {
	q.Topic = p.Topic
	q.Partition = max(p.Partition, 0)
	q.From = Destination{toOffset, offset}
	q.Markers = true
	q.Limit = 1
	page, err := ReadRecords(ctx, c, q)
	switch {
	case err != nil:
		return Record{}, err
	case len(page.Problems) > 0:
		return Record{}, page.Problems[0].Err
	case len(page.Records) == 0 || page.Records[0].Offset != offset || p.Partition < 0:
		return Record{}, refuse(kerr.UnknownTopicOrPartition,
			"partition %d has no record at offset %d; it is deleted, compacted or not written yet",
			p.Partition, offset)
	}
	return page.Records[0], nil
}

// A recordScan is the state of one query. It is owned by one goroutine.
type recordScan struct {
	cluster   Cluster
	query     RecordQuery
	ranges    offsetRanges
	cursors   []*partitionCursor // by partition
	budget    int
	deadline  time.Time
	advanced  bool // a cursor has moved, so the next page will differ
	hidden    bool
	pageBytes int
}

func newRecordScan(c Cluster, q RecordQuery) *recordScan {
	s := &recordScan{cluster: c, query: q, budget: q.ScanBytes}
	if q.ScanBytes == 0 {
		s.budget = defaultScanBytes
		s.deadline = time.Now().Add(scanTime)
	}
	return s
}

func (s *recordScan) overBudget() bool {
	return s.budget <= 0 || !s.deadline.IsZero() && time.Now().After(s.deadline)
}

func (s *recordScan) spent() bool { return s.advanced && s.overBudget() }

// open creates the cursors at their first positions.
func (s *recordScan) open(ctx context.Context) error {
	q := s.query
	topic, err := FindTopic(ctx, s.cluster, q.Topic)
	if err != nil {
		return err
	}
	partitions := []TopicPartition{{q.Topic, q.Partition}}
	if q.Partition != AllPartitions {
		err = topic.checkPartition(q.Partition)
	} else {
		partitions = nil
		if topic.Partitions > MaxMergedPartitions && !q.unabridged {
			err = refuse(kerr.InvalidRequest, "choose one of the %d partitions", topic.Partitions)
		} else {
			for i := range int32(topic.Partitions) {
				partitions = append(partitions, TopicPartition{q.Topic, i})
			}
		}
	}
	if err != nil {
		return err
	}
	x, err := rangesOf(ctx, s.cluster, partitions)
	if err != nil {
		return err
	}
	atTime, err := q.From.lookUp(ctx, s.cluster, x)
	if err != nil {
		return err
	}
	s.ranges = x
	cursor := strings.Split(q.Cursor, ".")
	for i, p := range partitions {
		e := x.of(p)
		at, _ := q.From.resolve(e.end, e, atTime[e])
		switch {
		case q.Cursor == "" && e.err != nil, q.Cursor != "" && i >= len(cursor):
			at = 0 // nothing is older
		case q.Cursor != "":
			at, err = strconv.ParseInt(cursor[i], 10, 64)
			if err != nil {
				return errCursor
			}
		}
		if e.err == nil {
			at = min(max(at, e.start), e.end)
		}
		s.cursors = append(s.cursors, &partitionCursor{
			TopicPartition: p, offsetRange: *e, origin: at, frontier: at,
			window:   int64(min(max(2*q.Limit/len(partitions), 4), q.Limit)),
			maxBytes: min(max(fetchBytes/len(partitions), 16<<10), cursorBytes),
		})
	}
	return nil
}

// topicID returns the ID that the topic had when the scan was opened.
func (s *recordScan) topicID() (id [16]byte) {
	if len(s.cursors) > 0 {
		id = s.cursors[0].topicID
	}
	return id
}

func (t Topic) checkPartition(p int32) error {
	if p < 0 || int(p) >= t.Partitions {
		return refuse(kerr.InvalidRequest, "there is no partition %d; the topic has 0 to %d",
			p, t.Partitions-1)
	}
	return nil
}

// pageCursor encodes the positions of the cursors, or returns "" if nothing lies in that direction.
func (s *recordScan) pageCursor(backward bool) string {
	offsets := make([]string, len(s.cursors))
	more := false
	for i, l := range s.cursors {
		at := l.position(s.query.Backward)
		offsets[i] = strconv.FormatInt(at, 10)
		more = more || l.err == nil && l.beyond(at, backward) > 0
	}
	if !more {
		return ""
	}
	return strings.Join(offsets, ".")
}

// merge moves records from cursors to the page. A record is taken only when every cursor has one to
// compare it with, or has ended, or the budget is spent.
func (s *recordScan) merge(ctx context.Context, cursors []*partitionCursor, page *RecordPage) {
	backward := s.query.Backward
	for len(page.Records) < s.query.Limit && s.pageBytes < maxPageBytes && ctx.Err() == nil {
		var empty []*partitionCursor
		var best *partitionCursor
		for _, l := range cursors {
			switch {
			case len(l.queue) > 0:
				if best == nil || l.queue[0].Time.Before(best.queue[0].Time) != backward {
					best = l
				}
			case l.err == nil && l.beyond(l.frontier, backward) > 0:
				empty = append(empty, l)
			}
		}
		if len(empty) > 0 && !s.spent() {
			s.fetch(ctx, empty, s.absorb)
			continue
		}
		page.Exhausted = page.Exhausted || len(empty) > 0
		if best == nil {
			return
		}
		page.Records = append(page.Records, best.queue[0])
		s.pageBytes += best.queue[0].size()
		best.queue = best.queue[1:]
	}
}
