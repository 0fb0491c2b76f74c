package relay

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/internal/kclient"
	"oncelog/internal/outbox"
)

// A receipt shows that its rows were sent, but a topic may have lost their records since. Rows that
// are in the table again may then be the last copies, as when an operator has put them back. So a
// recovery spares them, and they are sent again.

// noteGap takes the right to delete a topic's rows from all receipts so far.
func (r *relay) noteGap(topic string) {
	mark := r.last.Marks[topic]
	mark.Lost = r.history.sent
	r.setMark(topic, mark)
}

// checkUnsent fails if one of the rows may have been sent.
func (r *relay) checkUnsent(rows []outbox.Row) error {
	for _, row := range rows {
		topic := string(row.Topic)
		if r.vanished[topic] { // The next session finds out whether the topic has its rows.
			return fmt.Errorf("topic %q is back, so the receipts are read again", topic)
		}
		if r.last.HasContent(row) && r.mayDeleteBy(r.last) && !r.spared[row.ID] &&
			r.last.Marks[topic].Lost < max(r.last.Sent, 1) {
			return fmt.Errorf("row %d was sent, but DELETE has left it in the table %s: drop "+
				"the trigger or rule that keeps it, or give it another id if an inheriting "+
				"table repeats this one", row.ID, r.Names)
		}
	}
	return nil
}

// deleteUnlessLost is the only way in which a recovery deletes rows. It is like delete, but spares
// those whose records may be lost.
func (r *relay) deleteUnlessLost(
	ctx context.Context, listed outbox.Receipt, receipts ...outbox.Receipt,
) (deleted int64, _ error) {
	receipts = slices.Clone(receipts)
	var rows []sentRow
	for i := range receipts {
		receipts[i].Created = slices.Clone(receipts[i].Created)
		named, err := r.rowsOf(ctx, receipts[i])
		if err != nil {
			return 0, err
		}
		rows = append(rows, named...)
	}
	if err := r.spare(ctx, rows); err != nil {
		return 0, err
	}
	return r.delete(ctx, listed, receipts...)
}

// spare takes the rows whose records may be lost out of their receipts. It fails if that cannot be
// told yet, because such a row may be neither deleted nor sent.
func (r *relay) spare(ctx context.Context, rows []sentRow) error {
	if len(rows) == 0 {
		return nil
	}
	lostTo, err := r.lostTo(ctx)
	if err != nil {
		return err
	}
	sought := map[string][]sentRow{}
	archived := map[string]int64{} // the lowest number of a receipt, by topic
	for _, row := range rows {
		lost, isMarked := lostTo[row.topic]
		switch {
		case lost > 0 && row.receipt <= lost:
			r.vanished[row.topic] = lost == math.MaxInt64
			r.leave(row)
		case !isMarked:
		case r.keepsDeleted():
			if row.receipt < r.received {
				archived[row.topic] = min(row.receipt, cmp.Or(archived[row.topic], row.receipt))
			}
		case r.unsure[row.topic]:
			return fmt.Errorf("row %d was sent, and waits until the relay can tell whether topic "+
				"%q still has its record", row.id, row.topic)
		case row.receipt > 0 && row.receipt <= r.last.Marks[row.topic].Copied:
			sought[row.topic] = append(sought[row.topic], row)
		}
	}
	for _, topic := range slices.Sorted(maps.Keys(sought)) {
		unseen, err := r.unseenAmong(ctx, topic, sought[topic])
		if err != nil {
			return err
		}
		for _, row := range unseen {
			r.leave(row)
		}
	}
	return r.verifyCopies(ctx, archived)
}

// verifyCopies has those topics verified that were restored after the receipt with a number. The
// rows of that receipt return to the archive, and may be the ones that a partial restore lacks.
func (r *relay) verifyCopies(ctx context.Context, numbers map[string]int64) error {
	topics := slices.Sorted(maps.Keys(numbers))
	views, err := r.view(ctx, topics)
	for _, topic := range topics {
		mark := withID(r.last.Marks[topic], views[topic].id, r.received)
		if err == nil && numbers[topic] <= mark.Copied {
			err = r.requestVerification(ctx, topic)
		}
	}
	return err
}

// unseenAmong returns the rows whose records it does not find in a copy of their topic. That copy
// has the last records, but may come from a partial restore.
func (r *relay) unseenAmong(ctx context.Context, topic string, rows []sentRow) ([]sentRow, error) {
	s, err := r.searchOfAll(ctx, topic)
	if err != nil {
		return nil, fmt.Errorf("row %d was sent, and waits until the relay can look for its "+
			"record in topic %q: %w", rows[0].id, topic, err)
	}
	sought := map[int64][]int64{} // the creation times by id
	oldest := int64(math.MaxInt64)
	for _, row := range rows {
		sought[row.id] = append(sought[row.id], *row.created)
		oldest = min(oldest, *row.created)
	}
	strike := func(name outbox.RowName, record *kgo.Record) {
		if !strings.HasPrefix(kclient.Header(record, rowHeader), r.layout.Name+":") {
			return
		}
		sought[name.ID] = slices.DeleteFunc(sought[name.ID], func(created int64) bool {
			return uint64(max(created, name.Created)-min(created, name.Created)) <= roundingMicros
		})
		if len(sought[name.ID]) == 0 {
			delete(sought, name.ID)
		}
	}
	notBefore := earliestRecordOf(oldest)
	spans := slices.Clone(s.spans)
	isLeft := func(s span) bool { return s.start < s.end }
	for window := int64(firstWindow); len(sought) > 0 && slices.ContainsFunc(spans, isLeft); {
		if _, err := r.table.List(ctx, 0, 0); err != nil { // The session must not idle.
			return nil, err
		}
		for i, left := range spans {
			isOlder := false // than all rows
			spans[i].end, err = r.scanBack(ctx, s.partition(int32(i)), left, window,
				func(name outbox.RowName, record *kgo.Record) {
					strike(name, record)
					isOlder = isOlder || record.Timestamp.Before(notBefore)
				})
			if err != nil {
				return nil, err
			}
			if isOlder {
				spans[i] = span{}
			}
		}
		window = min(32*window, maxWindow)
	}
	return slices.DeleteFunc(rows,
		func(row sentRow) bool { return !slices.Contains(sought[row.id], *row.created) }), nil
}

// A sentRow is in the table, and has the id of a row that a receipt names.
type sentRow struct {
	topic   string
	id      int64
	receipt int64  // the number of that receipt's last row
	created *int64 // in that receipt
}

// leave keeps a row's receipt from deleting it.
func (r *relay) leave(row sentRow) {
	*row.created = superseded
	r.spared[row.id] = true
}

// rowsOf returns the rows of the table that have the ids of a receipt.
func (r *relay) rowsOf(ctx context.Context, receipt outbox.Receipt) (found []sentRow, _ error) {
	for ids := receipt.IDs; len(ids) > 0; {
		rows, _, err := r.table.Read(ctx, outbox.Selection{Limit: len(ids), IDs: ids})
		if bad := asBadRow(err); bad != nil {
			rows = []outbox.Row{bad.row}
		} else if err != nil || len(rows) == 0 {
			return found, err
		}
		for _, row := range rows {
			i, _ := slices.BinarySearch(receipt.IDs, row.ID)
			ids = receipt.IDs[i+1:]
			if created := &receipt.Created[i]; *created != superseded {
				found = append(found, sentRow{string(row.Topic), row.ID, receipt.Sent, created})
			}
		}
	}
	return found, nil
}

// keepsDeleted reports whether the rows that a recovery deletes go to the archive. After a fork,
// their numbers are those of other rows.
func (r *relay) keepsDeleted() bool { return r.table.Archive() != nil && !r.history.forked }

// lostTo returns outbox.Mark.Lost by topic, also for the gaps that are not reported yet. A topic
// that does not exist has lost all rows.
func (r *relay) lostTo(ctx context.Context) (map[string]int64, error) {
	numbers := map[string]int64{}
	for topic, mark := range r.last.Marks {
		numbers[topic] = mark.Lost
	}
	if r.keepsDeleted() {
		return numbers, nil
	}
	losses, err := r.findLosses(ctx, slices.Sorted(maps.Keys(r.last.Marks)))
	for topic := range r.last.Marks {
		if _, checked := r.checked[topic]; !checked && !r.unsure[topic] {
			numbers[topic] = math.MaxInt64
		}
	}
	for _, l := range losses {
		numbers[l.name] = r.received
	}
	return numbers, err
}

// finishLast deletes the rows of the last receipt during a recovery.
func (r *relay) finishLast(ctx context.Context) (err error) {
	if len(r.last.IDs) > 0 && r.mayDeleteBy(r.last) {
		_, err = r.deleteUnlessLost(ctx, outbox.Receipt{}, r.counting(r.last))
	}
	r.inDoubt = err != nil
	return err
}
