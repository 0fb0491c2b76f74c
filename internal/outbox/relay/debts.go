package relay

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/internal/outbox"
	"oncelog/internal/prose"
)

// Debts
//
// A restore may also lose a topic, or the setting that let it take a kept row. The relay then
// passes over that topic's kept rows, and each receipt says where they begin. Until that debt is
// paid, the topic's new rows wait, and no kept row expires. A payment commits together with the
// receipt that lowers the debt, so it is as exact as a round.

// A payment is the session's effort to send the kept rows of one topic.
type payment struct {
	topic  string
	limit  int // of the rows in the next attempt
	due    time.Time
	saidAt time.Time
}

// convertKept returns the records of the kept rows that can be sent, and a receipt for all of them.
func (r *relay) convertKept(
	ctx context.Context, rows []outbox.Row,
) (records []*kgo.Record, receipt outbox.Receipt, _ error) {
	receipt.Resent = time.Now().UTC()
	receipt.Debts = map[string]int64{}
	maps.Copy(receipt.Debts, r.last.Debts)
	for _, row := range rows {
		if row.Topic == nil { // The receipt must not name a row whose update may still wait.
			row.Created = superseded
		}
		receipt.Add(row)
		receipt.Hashes = append(receipt.Hashes, row.Hash)
		receipt.Sent = row.Number
		topic := string(row.Topic)
		if _, owed := receipt.Debts[topic]; owed || row.Topic == nil {
			continue
		}
		record, err := r.producer.record(ctx, r.layout.Name, row)
		switch {
		case asBadRow(err) != nil, r.history.rejected[topic], r.unsure[topic]:
			receipt.Debts[topic] = row.Number - 1
		case err != nil:
			return nil, receipt, err
		default:
			records = append(records, record)
		}
	}
	return records, receipt, nil
}

// resendError explains a failed commit of kept rows. A rejection does not say which topic is at
// fault, so the next recovery makes a debt of each.
func (r *relay) resendError(records []*kgo.Record, err error) error {
	text := "sending the table " + r.Names.SentTable() + " again"
	if !isRejection(err) || errors.As(err, new(receiptError)) {
		return fmt.Errorf("%s: %w", text, err)
	}
	r.history.rejected = map[string]bool{}
	for _, record := range records {
		r.history.rejected[record.Topic] = true
	}
	return errors.New(text + ": " + err.Error()) // A wrapped denial would end a new relay.
}

// checkDebts reports a gap if the last receipt owes rows that have expired. No row expires during a
// debt, so the brokers have gone back to a receipt whose debt was paid.
func (r *relay) checkDebts(ctx context.Context, archive outbox.Archive) error {
	last := r.last
	if len(last.Debts) == 0 {
		return nil
	}
	oldest, err := archive.After(ctx, math.MinInt64, 1)
	if err != nil {
		return err
	}
	expired := r.history.sent // the number of the last row that is no longer kept
	if len(oldest) > 0 {
		expired = min(expired, oldest[0].Number-1)
	}
	var topics []string
	for _, topic := range slices.Sorted(maps.Keys(last.Debts)) {
		if max(last.Debts[topic], last.Marks[topic].HasAny) < expired {
			topics = append(topics, strconv.Quote(topic))
			r.noteGap(topic)
		}
	}
	if topics == nil {
		return nil
	}
	return r.reportGap(ctx, fmt.Sprintf("The brokers may lack records of %s, whose rows are no "+
		"longer in the database. They are among the first %d rows that were sent.",
		prose.Abridge(topics), expired))
}

// duePayment returns the payment that is most overdue, or nil.
func (r *relay) duePayment(now time.Time) (first *payment) {
	for topic := range r.last.Debts {
		delete(r.holds.byTopic, topic) // Its retry would overtake the kept rows.
		p := r.payments[topic]
		if p == nil {
			p = &payment{topic: topic, limit: firstRoundRows}
			r.payments[topic] = p
		}
		if !now.Before(p.due) && (first == nil || p.due.Before(first.due)) {
			first = p
		}
	}
	if now.Before(r.holds.resume) {
		return nil
	}
	return first
}

// pay sends the next kept rows of a topic, and ends its debt if there are none.
func (r *relay) pay(ctx context.Context, p *payment) error {
	defer r.endRetry(time.Now())
	r.producer.Forget(p.topic)
	rows, err := r.table.Archive().OfTopic(ctx, p.topic, r.last.Debts[p.topic], p.limit)
	if err != nil {
		return err
	}
	records, _, err := r.convert(ctx, rows)
	if len(records) == 0 && err != nil {
		return r.postpone(p, err)
	}
	if wait, err := r.checkTopicsOf(ctx, records); wait || err != nil {
		p.due = time.Now().Add(retryInterval)
		return err
	}
	rows = rows[:len(records)]
	receipt := r.last
	receipt.Resent = time.Now().UTC()
	receipt.Debts = maps.Clone(receipt.Debts)
	if len(rows) > 0 {
		receipt.Debts[p.topic] = rows[len(rows)-1].Number
	} else {
		delete(receipt.Debts, p.topic)
		receipt.Marks = withoutHas(receipt.Marks, p.topic)
	}
	var lacking []*kgo.Record
	for i, record := range records {
		if mayLack(receipt.Marks[p.topic], record, rows[i].Number) {
			lacking = append(lacking, record)
		}
	}
	err = r.commitMarked(ctx, lacking, &receipt)
	if isRejection(err) || r.producer.mayEndAgain() {
		r.closeProducer()
	}
	switch {
	case isRejection(err) && len(records) > 1:
		p.limit = len(records) / 2
		return nil
	case isRejection(err) && len(records) == 1:
		return r.postpone(p, rejectedRow(rows[0], err))
	case err != nil:
		return err
	}
	r.last = receipt
	r.Counters.Resent.Add(int64(len(lacking)))
	p.limit = min(2*p.limit, maxRoundRows)
	if len(records) == 0 {
		delete(r.payments, p.topic)
		r.Notef("The kept rows of topic %q no longer hold it up.", p.topic)
	}
	return nil
}

// postpone puts off a payment whose first row is bad. It returns any other error.
func (r *relay) postpone(p *payment, err error) error {
	bad := asBadRow(err)
	if bad == nil {
		return err
	}
	p.due = time.Now().Add(retryInterval)
	if time.Since(p.saidAt) <= time.Minute {
		return nil
	}
	p.saidAt = time.Now()
	advice := "Set up the topic as it was, or give up that row: DELETE FROM %[2]s WHERE number = " +
		"%[3]d;"
	if bad.row.Damage != nil {
		advice = "Give up that row: DELETE FROM %[2]s WHERE number = %[3]d;"
	} else if bad.fault == missingTopic {
		advice = "Set up the topic as it was, or give up all its rows: DELETE FROM %[2]s WHERE " +
			"number >= %[3]d AND topic = (SELECT topic FROM %[2]s WHERE number = %[3]d);"
	}
	r.Notef("A kept row cannot be sent again, and holds up its topic (%[1]v). "+advice, bad,
		r.Names.SentTable(), bad.row.Number)
	return nil
}
