package consume

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/internal/kclient"
	"oncelog/internal/prose"
	"oncelog/internal/recordline"
	"oncelog/internal/sleep"
	"oncelog/survey"
)

// Limits of one page. A byte budget also lifts survey's limit on time.
const (
	pageRecords = 10_000
	pageBytes   = 16 << 20
)

// unreadableError is a record that no retry can read.
type unreadableError struct{ error }

// inspect reads through package survey, because franz-go does not reveal how a transaction ended.
func (r *topicReader) inspect(ctx context.Context) error {
	for {
		var failed error
		for _, p := range kclient.SortedPartitions(r.cursors) {
			c := r.cursors[p]
			for r.skipDeleted(c, c.Start); c.next < c.stop; {
				next, err := r.readPage(ctx, c, c.stop)
				if err != nil {
					failed = err
					break
				}
				if err := r.emit(c, next); err != nil {
					return err
				}
			}
		}
		if failed == nil && !r.Follow {
			return nil
		}
		if !sleep.For(ctx, checkInterval/2) {
			return ctx.Err()
		}
		if err := r.measure(ctx); err != nil {
			failed = err
		}
		if err := r.tolerate(failed); err != nil {
			return err
		}
		for _, c := range r.cursors {
			if r.Follow && r.Uncommitted {
				c.stop = c.End
			} else if r.Follow {
				c.stop = c.LastStable
			}
		}
	}
}

// shows reports whether the options select a record.
func (r *topicReader) shows(rec survey.Record) bool {
	return r.Uncommitted || !rec.Unstable && r.Aborted == (rec.Transaction == survey.Aborted)
}

// readPage sets r.batch to the selected records from c.next up to next, which is at most stop.
func (r *topicReader) readPage(ctx context.Context, c *cursor, stop int64) (next int64, err error) {
	page, err := r.query(ctx, survey.RecordQuery{
		Topic: c.Topic, Partition: c.Partition, Cursor: strconv.FormatInt(c.next, 10),
	})
	if err != nil {
		return 0, err
	}
	next = stop
	if page.Next != "" {
		next, err = strconv.ParseInt(page.Next, 10, 64)
	}
	r.batch = r.batch[:0]
	for _, rec := range page.Records {
		if rec.Offset < stop && rec.Unstable && !r.Uncommitted { // The record was stable before.
			return 0, fmt.Errorf("%s: %w", c.TopicPartition, kerr.OffsetNotAvailable)
		}
		if rec.Offset >= stop || !r.shows(rec) {
			continue
		}
		if rec.MoreHeaders > 0 {
			rec.Error = "it has too many headers"
		}
		if rec.Error != "" && r.records == nil { // otherwise franz-go reads it
			return 0, unreadableError{
				fmt.Errorf("%s at offset %d: %s", c.TopicPartition, rec.Offset, rec.Error),
			}
		}
		r.batch = append(r.batch, recordline.Record{
			Topic: c.Topic, Partition: c.Partition, Offset: rec.Offset, Time: rec.Time,
			Transaction: rec.Transaction, Key: rec.Key, Value: rec.Value, Headers: rec.Headers,
		})
	}
	return min(next, stop), err
}

func (r *topicReader) query(ctx context.Context, q survey.RecordQuery) (survey.RecordPage, error) {
	q.ScanBytes = pageBytes
	if q.Limit == 0 {
		q.Limit = pageRecords
	}
	page, err := survey.ReadRecords(ctx, r.cluster, q)
	if err == nil && len(page.Problems) > 0 {
		p := page.Problems[0]
		err = fmt.Errorf("%s: %w", kclient.PartitionOf(q.Topic, p.Partitions[0]), p.Err)
	}
	return page, err
}

// findLast makes the spans of each topic begin with its r.Last newest records.
func (r *topicReader) findLast(ctx context.Context, spans []survey.Span) error {
	byPartition := map[survey.TopicPartition]*survey.Span{}
	for i := range spans {
		s := &spans[i]
		byPartition[s.TopicPartition] = s
		s.From = s.Until
		if !r.Uncommitted {
			s.From = min(s.Until, s.LastStable)
		}
	}
	for _, topic := range r.Topics {
		q := survey.RecordQuery{Topic: topic, Partition: r.Partition, Backward: true}
		q.From, _ = survey.ParseDestination("latest")
		if r.Until != nil {
			q.From = *r.Until
		}
		for missing := r.Last; missing > 0; {
			q.Limit = min(max(missing, 100), pageRecords)
			page, err := r.query(ctx, q)
			if err != nil {
				return err
			}
			for _, rec := range page.Records {
				s := byPartition[kclient.PartitionOf(topic, rec.Partition)]
				if missing > 0 && s != nil && rec.Offset < s.From && r.shows(rec) {
					s.From = rec.Offset
					missing--
				}
			}
			q.Cursor = page.Next
			if page.Next == "" {
				break
			}
		}
	}
	return nil
}

// noteHeldBack names the open transactions that block cursors, each once.
func (r *topicReader) noteHeldBack(ctx context.Context, blocked func(*cursor) (at int64, ok bool)) {
	var held []survey.TopicPartition
	for p, c := range r.cursors {
		if at, ok := blocked(c); ok && at != c.heldAt {
			held = append(held, p)
			c.heldAt = at
		}
	}
	if len(held) == 0 {
		return
	}
	// Without the right to describe transactions, the partitions are all that is known.
	list, _ := survey.ListTransactions(ctx, r.cluster, survey.NewCounter(), held...)
	holders := map[survey.TopicPartition]survey.Holder{}
	for _, b := range list.Blocked {
		if c := r.cursors[b.TopicPartition]; c != nil && b.LastStable == c.heldAt &&
			len(b.Holders) > 0 {
			holders[b.TopicPartition] = b.Holders[0]
		}
	}
	places := map[string][]string{} // by the description of the transaction
	slices.SortFunc(held, survey.TopicPartition.Compare)
	for _, p := range held {
		who := describeHolder(holders[p], list.Open)
		places[who] = append(places[who], fmt.Sprintf("%s from offset %d", p, r.cursors[p].heldAt))
	}
	for _, who := range slices.Sorted(maps.Keys(places)) {
		r.Notef("%s holds back %s. --uncommitted shows those records.",
			who, prose.Abridge(places[who]))
	}
}

func describeHolder(h survey.Holder, open []survey.Transaction) string {
	if h.Verdict == survey.Hanging {
		return fmt.Sprintf("A hanging transaction of producer %d", h.ProducerID)
	}
	for _, t := range open {
		if t.ID == h.TransactionalID {
			age := time.Duration(t.AgeMillis) * time.Millisecond
			return fmt.Sprintf("The transaction of %q, open for %v,", t.ID, age.Round(time.Second))
		}
	}
	return "An open transaction"
}

// IsTable reports whether a topic holds the table of a topology, whose transactions all end with a
// record of bookkeeping.
func IsTable(ctx context.Context, cluster survey.Cluster, topic string) (bool, error) {
	t, err := survey.FindTopic(ctx, cluster, topic)
	if err != nil {
		return false, err
	}
	// An error is left to Consume, which may not need the partition.
	spans, _ := survey.Spans(ctx, cluster,
		survey.SpanQuery{Topics: []string{t.Name}, Partition: survey.AllPartitions})
	i := slices.IndexFunc(spans, func(s survey.Span) bool { return s.LastStable > s.Start })
	if i < 0 {
		return false, nil
	}
	page, _ := survey.ReadRecords(ctx, cluster, survey.RecordQuery{
		Topic: topic, Partition: spans[i].Partition, Backward: true, Limit: 4,
		Cursor: strconv.FormatInt(spans[i].LastStable, 10),
	})
	return slices.ContainsFunc(page.Records, func(r survey.Record) bool {
		return r.Transaction != "" && recordline.Bookkeeping(r.Key)
	}), nil
}
