package relay

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"oncelog/internal/outbox"
	"oncelog/internal/prose"
)

const (
	retryInterval    = 2 * time.Second
	maxRejectedPause = time.Minute
	// missingTime is how long a topic or a partition must be missing before its rows are moved.
	// Someone may be about to create it, and a broker's metadata may lag.
	missingTime = 5 * time.Second
	// restoreTime takes its place for a topic that has had rows. A restore begins with a deletion.
	restoreTime = time.Hour
	// maxHolds bounds the topics that are held up. The next bad row holds up all topics.
	maxHolds = 1000
)

// A fault says what is wrong with a row.
type fault int

const (
	badContent fault = iota
	missingPartition
	missingTopic
	// notPermitted means that rights or limits are in the way. The row may well be good, so it is
	// never moved, and nobody is told to discard it.
	notPermitted
)

// A badRow cannot be sent as it is.
type badRow struct {
	row     outbox.Row
	fault   fault
	problem error
	// The column and the value are a change that may correct the row. They may be empty.
	column, value string
}

func (b *badRow) Error() string { return b.problem.Error() }

// asBadRow returns the row that an error blames, or nil.
func asBadRow(err error) *badRow {
	if e, ok := errors.AsType[*outbox.UnreadableError](err); ok {
		bad := &badRow{e.Row, badContent, e, outbox.Value, "'VALUE'"}
		if e.Damaged {
			bad.fault = notPermitted // Such a row is never moved.
		}
		return bad
	}
	bad, _ := errors.AsType[*badRow](err)
	return bad
}

// A hold keeps the later rows of a topic from overtaking a bad row.
type hold struct {
	topic      string
	id         int64
	since, due time.Time
	// rejected means that the last attempt has closed the producer, so the next has a new one.
	rejected bool
	said     string // the last note
	saidAt   time.Time
}

// holds has the topics that are held up.
type holds struct {
	byTopic map[string]*hold
	// resume is the earliest time of the next retry, so that retries leave time for other topics.
	resume time.Time
	// missing has the problems of partitions that have not appeared within missingTime.
	missing   map[string]bool
	lastMoved int // the rows that the last move has taken along
}

// add holds up a row's topic, and returns how long to wait. The first retry is due at once, and
// only its failure blames the row: what the relay knew about the topic may be outdated.
func (s *holds) add(bad *badRow, now time.Time) (wait time.Duration) {
	if len(s.byTopic) >= maxHolds {
		return retryInterval / 10
	}
	topic := string(bad.row.Topic)
	s.byTopic[topic] = &hold{topic: topic, id: bad.row.ID, since: now, due: now,
		rejected: isRejection(bad.problem)}
	return 0
}

func (s *holds) topics() []string { return slices.Sorted(maps.Keys(s.byTopic)) }

// due returns the hold whose retry is most overdue, or nil.
func (s *holds) due(now time.Time) (first *hold) {
	if now.Before(s.resume) {
		return nil
	}
	for _, h := range s.byTopic {
		if !now.Before(h.due) && (first == nil || h.due.Before(first.due)) {
			first = h
		}
	}
	return first
}

// retry sends a held row alone. The hold ends if the row is sent, moved, deleted or readdressed.
func (r *relay) retry(ctx context.Context, h *hold) error {
	began := time.Now()
	defer r.endRetry(began)
	r.producer.Forget(h.topic)
	selection := outbox.Selection{Limit: 1, Only: []string{h.topic}, IDs: []int64{h.id}}
	rows, _, err := r.table.Read(ctx, selection)
	if len(rows) > 0 {
		_, err = r.send(ctx, rows)
	}
	bad := asBadRow(err)
	if bad == nil {
		if err == nil && h.said != "" {
			r.Notef("Row %d no longer holds up its topic.", h.id)
		}
		delete(r.holds.byTopic, h.topic)
		return err
	}
	// A producer keeps the size limit that a topic had at first.
	outdated := isRejection(bad.problem) && !h.rejected
	h.rejected = isRejection(bad.problem)
	if outdated {
		return nil
	}
	h.due = time.Now().Add(retryInterval)
	if h.rejected { // Each attempt costs a recovery.
		h.due = h.due.Add(min(time.Since(h.since)/4, maxRejectedPause))
	}
	_, known := r.last.Marks[h.topic]
	known = known || began.Sub(r.last.WentBack) < restoreTime // The marks may be lost too.
	if r.holds.mayMove(h, bad, known, began) {
		moved, err := r.move(ctx, bad)
		if errors.Is(err, outbox.ErrNotMoved) {
			bad.problem = fmt.Errorf("%w; %w", bad.problem, err)
			h.due = h.due.Add(min(time.Since(h.since), maxRejectedPause))
		} else if err != nil {
			return err
		}
		if moved > 0 {
			r.Counters.DeadLetters.Add(moved)
			r.Notef("Moved %s to the table %s, from the id %d on (%v).",
				prose.Count(moved, "row"), r.Names.DeadTable(), h.id, bad)
			delete(r.holds.byTopic, h.topic)
			return nil
		}
	}
	if text := r.advice(bad); text != h.said || time.Since(h.saidAt) > time.Minute {
		h.said = text
		h.saidAt = time.Now()
		r.Notef("%s", text)
	}
	return nil
}

// mayMove reports whether a bad row is not expected to become good. known means that its topic may
// have had rows.
func (s *holds) mayMove(h *hold, bad *badRow, known bool, now time.Time) bool {
	if bad.fault == badContent || bad.fault == notPermitted {
		return bad.fault == badContent
	}
	if bad.fault == missingTopic && known {
		return now.Sub(h.since) >= restoreTime
	}
	waited := now.Sub(h.since) >= missingTime
	if waited && bad.fault == missingPartition && len(s.missing) < maxHolds {
		s.missing[bad.Error()] = true
	}
	return waited || s.missing[bad.Error()]
}

// move moves a bad row to the dead letters, together with the next rows of its topic if they have
// the same problem. It returns their number.
func (r *relay) move(ctx context.Context, bad *badRow) (int64, error) {
	q := outbox.Selection{Limit: maxRoundRows, Only: []string{string(bad.row.Topic)}}
	if bad.fault == missingTopic {
		return r.table.MoveToDeadLetters(ctx, q, bad.Error())
	}
	q.IDs = []int64{bad.row.ID}
	if bad.row.Hash != 0 { // An unreadable row has none.
		q.Hashes = []int64{bad.row.Hash}
	}
	moved, err := r.table.MoveToDeadLetters(ctx, q, bad.Error())
	if moved == 0 || r.producer == nil {
		return moved, err
	}
	q.Limit = min(max(firstRoundRows, 2*r.holds.lastMoved), maxRoundRows)
	q.IDs = nil
	q.Hashes = nil
	rows, _, err := r.table.Read(ctx, q)
	if err != nil && asBadRow(err) == nil {
		return moved, err
	}
	for _, row := range rows {
		_, err := r.producer.record(ctx, r.layout.Name, row)
		if next := asBadRow(err); next == nil || next.Error() != bad.Error() {
			break
		}
		q.IDs = append(q.IDs, row.ID)
		q.Hashes = append(q.Hashes, row.Hash)
	}
	r.holds.lastMoved = len(q.IDs)
	if q.IDs == nil {
		return moved, nil
	}
	more, err := r.table.MoveToDeadLetters(ctx, q, bad.Error())
	return moved + more, err
}

func (r *relay) endRetry(began time.Time) {
	r.holds.resume = time.Now().Add(3 * time.Since(began))
	r.showBlocked()
}

func (r *relay) showBlocked() {
	r.Counters.Blocked.Store(len(r.holds.byTopic)+len(r.last.Debts)+len(r.unsure) > 0)
}

func (r *relay) advice(bad *badRow) string {
	id := bad.row.ID
	text := fmt.Sprintf("Row %d holds up the later rows of its topic (%v).", id, bad)
	switch mayDiscard := bad.fault != notPermitted; {
	case bad.column != "" && mayDiscard:
		text += " " + r.Names.Fix(id, bad.column, bad.value)
	case bad.column != "":
		text += " To correct the row: " + r.Names.Correction(id, bad.column, bad.value)
	case mayDiscard:
		text += " To discard it: " + r.Names.Deletion(id)
	}
	return text
}
