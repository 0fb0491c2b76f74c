package relay

import (
	"context"
	"fmt"
	"maps"
	"slices"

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

// checkUnsent fails if the last receipt has one of the rows.
func (r *relay) checkUnsent(rows []outbox.Row) error {
	for _, row := range rows {
		if r.last.HasContent(row) && r.mayDeleteBy(r.last) &&
			r.last.Marks[string(row.Topic)].Lost < max(r.last.Sent, 1) {
			return fmt.Errorf("row %d was sent, but DELETE has left it in the table %s: drop "+
				"the trigger or rule that keeps it", row.ID, r.Names)
		}
	}
	return nil
}

// spare changes receipts so that they name no row of a topic that has lost records after them.
func (r *relay) spare(ctx context.Context, receipts []outbox.Receipt) error {
	if len(receipts) == 0 {
		return nil
	}
	lostTo, err := r.lostTo(ctx)
	for i := 0; err == nil && i < len(receipts); i++ {
		var topics []string
		for topic, number := range lostTo {
			if receipts[i].Sent <= number && number > 0 {
				topics = append(topics, topic)
			}
		}
		slices.Sort(topics)
		receipts[i], err = r.withoutTopics(ctx, receipts[i], topics)
	}
	return err
}

// lostTo returns outbox.Mark.Lost by topic, also for the gaps that are not reported yet.
func (r *relay) lostTo(ctx context.Context) (map[string]int64, error) {
	numbers := map[string]int64{}
	for topic, mark := range r.last.Marks {
		if mark.Lost > 0 {
			numbers[topic] = mark.Lost
		}
	}
	if r.table.Archive() != nil { // Deleted rows go there.
		return numbers, nil
	}
	losses, err := r.findLosses(ctx, slices.Sorted(maps.Keys(r.last.Marks)))
	for topic := range r.last.Marks {
		// Rows that were counted have been put back by hand, so the doubt is in their favor.
		if _, checked := r.checked[topic]; !checked {
			numbers[topic] = max(numbers[topic], r.counted[r.id].Sent)
		}
	}
	for _, l := range losses {
		numbers[l.name] = r.last.Sent
	}
	return numbers, err
}

func (r *relay) withoutTopics(
	ctx context.Context, receipt outbox.Receipt, topics []string,
) (outbox.Receipt, error) {
	receipt.Created = slices.Clone(receipt.Created)
	for ids := receipt.IDs; len(ids) > 0 && topics != nil; {
		rows, _, err := r.table.Read(ctx, outbox.Selection{Limit: len(ids), Only: topics, IDs: ids})
		if bad := asBadRow(err); bad != nil {
			rows = []outbox.Row{bad.row}
		} else if err != nil || len(rows) == 0 {
			return receipt, err
		}
		for _, row := range rows {
			i, _ := slices.BinarySearch(receipt.IDs, row.ID)
			receipt.Created[i] = superseded
			ids = receipt.IDs[i+1:]
		}
	}
	return receipt, nil
}

// finishLast deletes the rows of the last receipt during a recovery.
func (r *relay) finishLast(ctx context.Context) error {
	last := []outbox.Receipt{r.last}
	if ids := r.last.IDs; len(ids) > 0 {
		rows, err := r.table.List(ctx, ids[0], highest(0, ids))
		if err == nil && namesAny(r.last, rows) {
			err = r.spare(ctx, last)
		}
		if err != nil {
			return err
		}
	}
	return r.deleteRows(ctx, last[0])
}
