package consume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/internal/kclient"
	"oncelog/internal/prose"
	"oncelog/internal/recordline"
	"oncelog/protocol"
	"oncelog/survey"
)

const (
	// idleInterval is how long a reader gets no record before it looks for the reason.
	idleInterval = 200 * time.Millisecond
	// checkInterval is how often a reader commits, and looks at the partitions that it follows.
	checkInterval = time.Second
	// outageTimeout is how long a reader that does not follow waits for a partition.
	outageTimeout = 30 * time.Second
	// emitRecords keeps a batch for Emit within the processor's cache.
	emitRecords = 1000
)

// Options select the records that [Run] reads.
type Options struct {
	survey.SpanQuery
	Last   int  // if positive, begin with so many of each topic's newest records instead of From
	Follow bool // wait for new records instead of ending
	// Group is joined, and stores the offsets. From applies only where it has none.
	Group string

	// By default, the records of aborted and open transactions are left out. Neither of these works
	// with a Group.
	Uncommitted bool // include them
	Aborted     bool // read only aborted records

	// Emit receives records in the order of their partition, and returns how many it has used. It
	// must not keep the slice. The error io.EOF ends Consume successfully.
	Emit func([]recordline.Record) (used int, err error)
	// CaughtUp, if set, is called once, when the reader is at the end of every partition. Unless
	// Until is set, the ends then move with the logs, so compaction cannot hide a key.
	CaughtUp func() error
	Notef    func(format string, args ...any) // safe for concurrent use
}

// A cursor is a reader's position in a partition.
type cursor struct {
	survey.Span       // as at the start, but with the latest LastStable and End
	next        int64 // the first offset that has not been used
	stop        int64 // where the reader has caught up
	committed   int64 // the group's offset as this reader has stored it, or -1
	owned       bool  // the group has assigned it to this reader, or there is no group
	caughtUp    bool  // next has reached stop at some time
	heldAt      int64 // the last stable offset for which a note was printed, or -1
}

func (c *cursor) advance(next int64) {
	c.next = max(c.next, next)
	c.caughtUp = c.caughtUp || c.next >= c.stop
}

// A topicReader is one run of Consume.
type topicReader struct {
	Options
	cluster      survey.Cluster
	records      *kclient.RecordClient // nil if it reads through package survey
	decompressor kclient.Decompressor
	batch        []recordline.Record
	failingSince time.Time // zero while the checks succeed

	mu      sync.Mutex // held by the main loop except while it polls, and by the group's callbacks
	cursors map[survey.TopicPartition]*cursor
	joined  bool // the member knows the partitions that it owns

	notedResume, commitFailed bool
	unjoined                  int // consecutive checks
}

// Run reads records until the end that the logs had at its start, or until ctx ends. It
// never creates a topic.
func Run(ctx context.Context, c *kclient.Client, cluster survey.Cluster, o Options) error {
	switch err := readTopic(ctx, c, cluster, o); {
	case errors.Is(err, kerr.GroupAuthorizationFailed):
		return kclient.Coded(fmt.Sprintf("this user may not read in the group %q", o.Group), err)
	case errors.Is(err, kerr.TopicAuthorizationFailed) && len(o.Topics) == 1:
		return kclient.Coded(fmt.Sprintf("this user may not read topic %q", o.Topics[0]), err)
	default:
		return err
	}
}

func readTopic(ctx context.Context, c *kclient.Client, cluster survey.Cluster, o Options) error {
	r := &topicReader{
		Options: o, cluster: cluster, cursors: map[survey.TopicPartition]*cursor{},
		joined: o.Group == "",
	}
	var spans []survey.Span
	err := c.Retry(ctx, func() (err error) {
		spans, err = survey.Spans(ctx, r.cluster, o.SpanQuery)
		if err == nil && o.Last > 0 {
			err = r.findLast(ctx, spans)
		}
		return err
	})
	if err != nil {
		return err
	}
	r.noteOutside("--from", o.From, spans)
	if o.Until != nil {
		r.noteOutside("--until", *o.Until, spans)
	}
	for _, s := range spans {
		r.add(s)
	}
	if o.Uncommitted || o.Aborted {
		err = r.inspect(ctx)
	} else {
		err = r.stream(ctx, c)
	}
	if err == nil {
		r.noteHeldBack(ctx, func(c *cursor) (int64, bool) {
			return c.stop, c.stop < c.Until && c.From < c.Until
		})
	} else if err == io.EOF {
		return nil
	}
	return err
}

// noteOutside remarks on an offset that a log does not have. The nearest offset is used instead,
// which would hide a mistake such as a date without hyphens.
func (r *topicReader) noteOutside(flag string, d survey.Destination, spans []survey.Span) {
	offset, ok := d.Offset()
	if !ok || offset == 0 { // People write 0 for the start, wherever that is.
		return
	}
	var ends, starts []string
	for _, s := range spans {
		if offset > s.End {
			ends = append(ends, fmt.Sprintf("%s ends at %d", s.TopicPartition, s.End))
		} else if offset < s.Start {
			starts = append(starts, fmt.Sprintf("%s starts at %d", s.TopicPartition, s.Start))
		}
	}
	if ends != nil {
		r.Notef("%s %d is an offset beyond the end of the log: %s.%s",
			flag, offset, prose.Abridge(ends), timeHint(offset))
	}
	if starts != nil {
		r.Notef("%s %d is an offset before the start of the log: %s.",
			flag, offset, prose.Abridge(starts))
	}
}

// timeHint returns a sentence about a number that may be meant as a time, or "".
func timeHint(number int64) string {
	digits := strconv.FormatInt(number, 10)
	if date, err := time.Parse("20060102", digits); err == nil {
		return fmt.Sprintf(" For the date, write %s.", date.Format(time.RFC3339))
	}
	switch len(digits) {
	case 10:
		return fmt.Sprintf(" For the Unix time, write %s.",
			time.Unix(number, 0).UTC().Format(time.RFC3339))
	case 13:
		return fmt.Sprintf(" For the Unix time, write %s.",
			time.UnixMilli(number).UTC().Format(time.RFC3339Nano))
	}
	return ""
}

func (r *topicReader) add(s survey.Span) *cursor {
	c := &cursor{Span: s, stop: s.Until, owned: r.Group == "", heldAt: -1}
	if !r.Uncommitted {
		c.stop = min(s.Until, s.LastStable)
	}
	c.advance(s.From)
	r.cursors[s.TopicPartition] = c
	return c
}

// finished reports whether nothing is left to read, and calls CaughtUp when it is due.
func (r *topicReader) finished() (bool, error) {
	for _, c := range r.cursors {
		if c.owned && !c.caughtUp {
			return false, nil
		}
	}
	if caughtUp := r.CaughtUp; caughtUp != nil && r.joined {
		r.CaughtUp = nil
		return !r.Follow, caughtUp()
	}
	return r.joined && !r.Follow, nil
}

// stream reads committed records with franz-go.
func (r *topicReader) stream(ctx context.Context, settings *kclient.Client) (err error) {
	if done, err := r.finished(); done || err != nil {
		return err
	}
	wait := time.Second
	if !r.Follow {
		wait = 10 * time.Millisecond // a fetch of finished partitions must not delay the others
	}
	opts := append(r.groupOptions(),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.KeepControlRecords(),
		kgo.FetchMaxBytes(2<<20), kgo.FetchMaxPartitionBytes(2<<20), kgo.FetchMaxWait(wait),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.WithDecompressor(&r.decompressor))
	r.mu.Lock()
	r.records, err = settings.OpenRecords(opts...)
	if err != nil {
		r.mu.Unlock()
		return err
	}
	defer r.records.Leave(r.Group != "")
	defer r.mu.Unlock()
	for _, c := range r.cursors {
		r.subscribe(c)
	}
	checked := time.Now()
	for done := false; !done && err == nil; {
		var idle bool
		idle, err = r.poll(ctx)
		due := time.Since(checked) >= checkInterval
		if err == nil && (due && r.Follow || idle && !r.Follow) {
			err = r.tolerate(r.check(ctx, idle))
		}
		if err == nil && due {
			r.commitOrNote()
			r.noteSlowJoin()
			checked = time.Now()
		}
		if err == nil {
			done, err = r.finished()
		}
	}
	if failed := r.commit(); failed != nil && (err == nil || err == io.EOF || ctx.Err() != nil) {
		return fmt.Errorf("the offsets were not committed, so the group gets records again: %w",
			failed)
	}
	return err
}

func (r *topicReader) subscribe(c *cursor) {
	if r.records != nil && r.Group == "" && (r.Follow || !c.caughtUp) {
		r.records.AddConsumePartitions(map[string]map[int32]kgo.Offset{
			c.Topic: {c.Partition: kgo.NewOffset().At(c.next)},
		})
	}
}

// poll emits the next records. It reports whether none has arrived within idleInterval.
func (r *topicReader) poll(ctx context.Context) (idle bool, err error) {
	brief, cancel := context.WithTimeout(ctx, idleInterval)
	defer cancel()
	r.mu.Unlock()
	fetches := r.records.PollFetches(brief)
	r.mu.Lock()
	defer r.records.AllowRebalance()
	r.decompressor.Used.Store(0)
	if errors.Is(fetches.Err0(), context.DeadlineExceeded) {
		fetches = nil
	}
	fetches.EachPartition(func(p kgo.FetchTopicPartition) {
		if c := r.cursors[kclient.PartitionOf(p.Topic, p.Partition)]; err == nil &&
			len(p.Records) > 0 &&
			c != nil && (r.Follow || !c.caughtUp) {
			err = r.use(c, p.FetchPartition)
		}
	})
	return fetches.NumRecords() == 0, cmp.Or(err, r.records.PollError(ctx, fetches))
}

// skipDeleted moves a cursor that is before the start of its log.
func (r *topicReader) skipDeleted(c *cursor, start int64) {
	if !r.Follow {
		start = min(start, c.stop)
	}
	if start > c.next {
		r.Notef("%s: offsets %d to %d were deleted before they could be read.",
			c.TopicPartition, c.next, start-1)
		c.advance(start)
	}
}

// use emits the records of one partition, and moves its cursor past them.
func (r *topicReader) use(c *cursor, p kgo.FetchPartition) error {
	r.skipDeleted(c, min(p.LogStartOffset, p.Records[0].Offset))
	if r.CaughtUp != nil && r.Until == nil {
		c.stop = max(c.stop, p.LastStableOffset)
	}
	next := p.Records[len(p.Records)-1].Offset + 1
	if !r.Follow && next >= c.stop {
		next = c.stop
		r.records.PauseFetchPartitions(map[string][]int32{c.Topic: {c.Partition}})
	}
	r.batch = r.batch[:0]
	for _, rec := range p.Records {
		if rec.Attrs.IsControl() || rec.Offset >= next {
			continue
		}
		if len(r.batch) == emitRecords {
			if err := r.emit(c, rec.Offset); err != nil {
				return err
			}
			r.batch = r.batch[:0]
		}
		r.batch = append(r.batch, recordline.Record{
			Topic: c.Topic, Partition: c.Partition, Offset: rec.Offset, Time: rec.Timestamp,
			Key: rec.Key, Value: rec.Value,
		})
		added := &r.batch[len(r.batch)-1]
		if rec.Attrs.IsTransactional() {
			added.Transaction = survey.Committed
		}
		if rec.Timestamp.Nanosecond()%1e6 != 0 { // franz-go overflows after the year 2262
			added.Time = time.Time{}
		}
		for _, h := range rec.Headers {
			added.Headers = append(added.Headers, protocol.Header(h))
		}
	}
	return r.emit(c, next)
}

// emit passes on r.batch, which has all wanted records of c below next.
func (r *topicReader) emit(c *cursor, next int64) error {
	used, err := r.Emit(r.batch)
	if used < len(r.batch) {
		next = r.batch[used].Offset
	}
	c.advance(next)
	return err
}

// check looks for what franz-go does not report: deleted topics, new partitions, open transactions,
// and ends that only aborted or compacted records separate from their cursors.
func (r *topicReader) check(ctx context.Context, idle bool) error {
	if err := r.measure(ctx); err != nil {
		return err
	}
	for _, c := range r.cursors {
		for idle && c.owned && !c.caughtUp {
			r.skipDeleted(c, c.Start)
			next, err := r.readPage(ctx, c, c.stop)
			if err != nil || len(r.batch) > 0 {
				return err // franz-go delivers the batch
			}
			c.advance(next)
		}
	}
	return nil
}

// measure updates the cursors from the logs. A reader that follows adds new partitions, and notes
// the transactions that have stayed open since the previous call.
func (r *topicReader) measure(ctx context.Context) error {
	spans, err := survey.Spans(ctx, r.cluster,
		survey.SpanQuery{Topics: r.Topics, Partition: r.Partition})
	stalled := map[*cursor]bool{}
	for _, s := range spans {
		c := r.cursors[s.TopicPartition]
		switch {
		case c == nil && r.Follow:
			r.subscribe(r.add(s))
		case c == nil:
		case c.TopicID != s.TopicID:
			return kclient.Coded(fmt.Sprintf("topic %q was deleted and created again", s.Topic),
				kerr.UnknownTopicOrPartition)
		default:
			stalled[c] = c.owned && c.LastStable < c.End && c.LastStable == s.LastStable
			c.Start = s.Start
			c.LastStable = s.LastStable
			c.End = s.End
		}
	}
	if r.Follow && !r.Uncommitted {
		r.noteHeldBack(ctx, func(c *cursor) (int64, bool) { return c.LastStable, stalled[c] })
	}
	return err
}

// tolerate returns nil for an error that may pass. It notes an outage once.
func (r *topicReader) tolerate(err error) error {
	switch {
	case err == nil:
		if !r.failingSince.IsZero() {
			r.Notef("Reading again.")
		}
		r.failingSince = time.Time{}
	case kclient.IsBrokerError(err) && !kclient.IsTransient(err), errors.Is(err, context.Canceled),
		errors.As(err, new(unreadableError)):
		return err
	case r.failingSince.IsZero():
		r.failingSince = time.Now()
		r.Notef("Still trying: %v", err)
	case !r.Follow && time.Since(r.failingSince) > outageTimeout:
		return err
	}
	return nil
}
