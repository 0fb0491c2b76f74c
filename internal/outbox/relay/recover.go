package relay

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"oncelog/internal/outbox"
	"oncelog/internal/prose"
)

// Either side may have gone back in time
//
// If the database has, rows return that were sent. The older receipts name them until they are
// compacted, so a recovery deletes them again.
//
// If the brokers have, their last receipt is an old one. The receipts number the rows, so the
// relay sends the kept rows with higher numbers again. A row keeps its number, so a later restore
// from any backup finds its position too. The database counts the rows as they are deleted, so any
// relay can say how many are neither on the brokers nor kept.
//
// If both have, numbers are used again. The receipts and the count name the runs of their numbers,
// so a relay finds where the brokers' history has left the database's.

// watchInterval is how often a relay checks that the brokers still have its last receipt.
const watchInterval = 2 * time.Second

// history is what a relay knows about both sides. It outlasts a session.
type history struct {
	sent    int64  // the number of the last row; the next round continues it
	deleted int64  // the number of the last row that is known to be sent and deleted
	highest int64  // the highest id that the relay has committed
	cluster string // of the brokers, at the last recovery
	topic   string // the id of the receipts' topic there

	runs     outbox.Runs // that lead to sent
	run      outbox.Run  // the last one that the relay has begun
	numbered int64       // the last number that the relay has given to a row
	forked   bool        // see tally; only during a recovery

	// receipt is the last one with rows, until a recovery has compared it. It may be nil.
	receipt    *bookmark
	shortSince time.Time // the receipts have ended before it; zero if they do not
	doubt      *doubt    // may be nil
	// rejected has the topics of a batch of kept rows that a broker has rejected.
	rejected map[string]bool
	// overwritten has the topics in which a record has got an offset below its mark.
	overwritten map[string]bool
	unreadable  bool // the relay has named a topic that it may not read
	trimmed     bool // a receipt has had no room for all marks
	// asked has the questions that took a search in a topic, by the name that answers them.
	asked map[string]error

	missing  map[string]bool      // the marked topics that do not exist, and have no kept row
	lastKept map[string]int64     // the number of the last kept row of the other missing topics
	reminded map[string]time.Time // by topic; see remind
	awaits   bool                 // a topic is missing or not verified, so its kept rows must stay

	reported   string // the last gap
	watched    time.Time
	unsureSaid time.Time // when the relay last named a topic that it cannot check
	expiring   bool      // the archive may have more rows that have expired
}

func newHistory() history {
	return history{
		overwritten: map[string]bool{}, asked: map[string]error{},
		missing: map[string]bool{}, lastKept: map[string]int64{}, reminded: map[string]time.Time{},
	}
}

// recover fences all other relays, finishes the last round that any has committed, and repairs
// what either side has lost.
func (r *relay) recover(ctx context.Context) (err error) {
	r.checked = map[string]checkedTopic{}
	r.unsure = map[string]bool{}
	r.producer, err = openProducer(ctx, r.client, r.id, r.ReceiptsTopic)
	if err != nil {
		return err
	}
	last, err := r.producer.lastReceipt(ctx)
	if err != nil {
		return err
	}
	r.history.cluster, r.history.topic, err = identify(ctx, r.client.Nodes(), r.ReceiptsTopic)
	if err != nil {
		return err
	}
	r.counted, err = r.counts(ctx)
	if err != nil {
		return err
	}
	last, err = r.adopt(ctx, last)
	if err != nil {
		return err
	}
	if err := r.checkHistory(ctx, last.Transaction); err != nil {
		return err
	}
	counted, err := r.readTally(ctx, last.Receipt)
	if err != nil {
		return err
	}
	if len(counted.debts()) > 0 && r.table.Archive() == nil { // The receipts name the owed rows.
		return outbox.SetupError(fmt.Sprintf("rows in the table %s have yet to be sent again: "+
			"start the relay with --keep", r.Names.SentTable()))
	}
	r.last = last.Receipt
	r.last.Marks = counted.marks() // Another transactional id may know of losses.
	r.received = max(last.Sent, counted.received)
	r.history.forked = counted.forked
	if err := r.checkComparable(ctx, counted); err != nil {
		return err
	}
	if err := r.finishLast(ctx); err != nil {
		return err
	}
	if err := r.deleteReturned(ctx, counted); err != nil {
		return err
	}
	r.history.forked = false
	if err := r.resend(ctx, last, counted); err != nil {
		return err
	}
	if !last.found && r.last.Origin == "" { // A backup from now on says where the relay was.
		err = r.commitStart(ctx)
	}
	if _, known := r.counted[r.id]; err == nil && (!known || counted.overtaken) {
		err = r.writeCount(ctx, r.history.sent, r.history.runs) // Other ids learn of this one.
	}
	return cmp.Or(err, r.producer.checkEnded())
}

// checkHistory says so if the database has lost a transaction that was durable. One that has been
// busy since shows that only by its rows.
func (r *relay) checkHistory(ctx context.Context, transaction int64) error {
	if transaction == 0 {
		return nil
	}
	reaches, err := r.table.Reaches(ctx, transaction)
	if err == nil && !reaches {
		r.say("The database has lost commits, as after a restore or a failover. Records may have " +
			"been sent for rows that it no longer knows, and their ids may be used again.")
	}
	return err
}

// resend sends the kept rows that follow the last receipt, and reports the rows that are neither on
// the brokers nor kept.
func (r *relay) resend(ctx context.Context, last storedReceipt, counted tally) (err error) {
	h := &r.history
	if err := r.checkReplacedReceipts(ctx, &last, &counted); err != nil {
		return err
	}
	h.sent = counted.received
	h.runs = counted.runs()
	if counted.forked {
		h.deleted = 0 // What the relay remembers may be of either history.
	}
	h.deleted = max(h.deleted, counted.deleted.Sent)
	if h.deleted > h.sent {
		r.last.WentBack = time.Now().UTC()
	}
	r.last.Debts = counted.debts()
	r.last.Marks = counted.marks()
	r.last.Verified = counted.receipt.Verified
	archive := r.table.Archive()
	resent := int64(0)
	if archive == nil {
		err = r.checkNothingKept(ctx)
	} else {
		h.sent, err = r.position(ctx, archive, last, counted)
		if err == nil {
			err = r.checkDebts(ctx, archive)
		}
		if err == nil {
			resent, err = r.resendKept(ctx, archive, last)
		}
	}
	switch {
	case err != nil:
		return err
	case h.deleted > h.sent && !last.isOld():
		err = r.reportLost(ctx, h.deleted-h.sent)
	case h.deleted > h.sent && last.time.Before(counted.deleted.Time):
		// The receipt of v0.5.0 is older than the count, which lacks what that release has sent.
		h.doubt = &doubt{after: highest(0, last.IDs), since: last.time}
		err = r.reportLost(ctx, h.deleted-h.sent)
	case last.Cluster != "" && last.Cluster != h.cluster && h.deleted == 0 && resent == 0:
		h.doubt = &doubt{after: last.Newest.ID, since: last.time}
		r.say("The brokers have a new cluster id, as after a restore or a mirror's promotion.")
	case last.isOld() && highest(0, last.IDs) < h.highest && resent == 0:
		// Either the brokers have gone back, or a relay of v0.5.0 has sent a row that was late.
		h.doubt = &doubt{after: highest(0, last.IDs), since: last.time}
	}
	if err != nil {
		return err
	}
	if last.isOld() && counted.deleted.Sent > h.sent {
		r.say("The last receipt is from v0.5.0, so it does not show whether the brokers have the "+
			"%s that later releases have sent. If the brokers were restored, those may be lost.",
			prose.Count(counted.deleted.Sent, "row"))
	}
	h.sent = max(h.sent, h.deleted)
	h.deleted = h.sent
	h.rejected = nil
	if h.sent > last.Sent {
		h.receipt = nil // Its loss has been dealt with.
	}
	return nil
}

// checkNothingKept refuses to pass over kept rows in a relay without an archive.
func (r *relay) checkNothingKept(ctx context.Context) (err error) {
	h := &r.history
	kept := false
	if reader, ok := r.table.(outbox.CountReader); ok && h.deleted > h.sent {
		kept, err = reader.KeepsAfter(ctx, h.sent)
	}
	if !kept {
		return err
	}
	return outbox.SetupError(fmt.Sprintf("the table %s has rows for which the brokers have no "+
		"receipt: start the relay with --keep, or give them up: DELETE FROM %[1]s WHERE number "+
		"> %d;", r.Names.SentTable(), h.sent))
}

// position returns the number of the last kept row that the brokers have.
func (r *relay) position(
	ctx context.Context, archive outbox.Archive, last storedReceipt, counted tally,
) (int64, error) {
	switch {
	case counted.forked:
		return counted.received, r.checkForked(ctx, archive, counted.received)
	case counted.foreign:
		return counted.received, nil
	case last.isOld():
		return archive.NumberAt(ctx, last.time)
	}
	rows, err := archive.After(ctx, last.Sent-1, 1)
	if err != nil || len(rows) == 0 {
		return last.Sent, err
	}
	switch first := rows[0]; {
	case last.found && (first.Number > last.Sent || len(last.IDs) == 0 || last.Has(first)),
		last.found && first.Topic == nil && slices.Contains(last.IDs, first.ID),
		(r.isMigrated(last.Receipt) || r.isRebuilt(last.Receipt)) &&
			slices.Contains(last.IDs, first.ID):
		return last.Sent, nil
	case r.Resend && !last.found:
		return 0, nil // The first rows may have expired.
	case r.Resend:
		rows, err = archive.After(ctx, math.MinInt64, 1)
		if err != nil || len(rows) == 0 {
			return last.Sent, err
		}
		return rows[0].Number - 1, nil
	}
	return 0, outbox.SetupError(fmt.Sprintf("the brokers have no receipt for the rows in the "+
		"table %s, under the transactional id %s. If they have lost those records, start the "+
		"relay once with --resend. If they have them, pass the earlier --transactional-id, or: "+
		"TRUNCATE %[1]s;", r.Names.SentTable(), r.id))
}

// checkForked refuses to send kept rows after a fork unasked. A row that was waiting at the fork
// may have been sent in both histories.
func (r *relay) checkForked(ctx context.Context, archive outbox.Archive, shared int64) error {
	rows, err := archive.After(ctx, shared, 1)
	if err != nil || len(rows) == 0 || r.Resend {
		return err
	}
	return outbox.SetupError(fmt.Sprintf("the brokers and the database have different histories "+
		"after the sent row %d, as after restores of both. To send the later rows of the table "+
		"%s, start the relay once with --resend; a row that was waiting at that point may then "+
		"have two records. To give them up: DELETE FROM %[2]s WHERE number > %[1]d;",
		shared, r.Names.SentTable()))
}

// resendKept sends the kept rows after history.sent, and returns the number of those that have not
// become debts.
func (r *relay) resendKept(
	ctx context.Context, archive outbox.Archive, last storedReceipt,
) (total int64, _ error) {
	for limit := firstRoundRows; ; {
		rows, err := archive.After(ctx, r.history.sent, limit)
		if err != nil || len(rows) == 0 {
			if err == nil && total > 0 {
				r.Notef("Sent %s again.", prose.Count(total, "row"))
			}
			return total, err
		}
		r.say("The brokers have lost records, as after a restore. The rows in the table %s are "+
			"sent again.", r.Names.SentTable())
		if err := r.checkGapBefore(ctx, rows[0], last); err != nil {
			return total, err
		}
		rows = leadingRun(rows)
		records, receipt, err := r.convertKept(ctx, rows)
		if err != nil {
			return total, err
		}
		wait, err := r.checkTopicsOf(ctx, records)
		if err != nil {
			return total, err
		}
		if wait {
			continue // The rows of that topic belong to its debt.
		}
		if err := r.commit(ctx, records, receipt); err != nil {
			return total, r.resendError(records, err)
		}
		r.Counters.Resent.Add(int64(len(records)))
		total += int64(len(records))
		limit = min(2*len(rows), maxRoundRows)
		if err := r.producer.checkEnded(); err != nil {
			return total, err
		}
	}
}

// leadingRun returns the first rows that fit in one receipt: their ids ascend, and their numbers
// have no hole.
func leadingRun(rows []outbox.Row) []outbox.Row {
	for i := 1; i < len(rows); i++ {
		if rows[i].ID <= rows[i-1].ID || rows[i].Number != rows[i-1].Number+1 {
			return rows[:i]
		}
	}
	return rows
}

// mayExpire checks the topics, and reports whether they are known to have all kept rows.
func (r *relay) mayExpire(ctx context.Context) (bool, error) {
	complete, err := r.watchTopics(ctx)
	if err != nil || !complete {
		return false, err
	}
	harmless, err := r.checkMissing(ctx)
	if err != nil {
		return false, err
	}
	verified, err := r.verifyTopics(ctx)
	if err != nil {
		return false, err
	}
	r.history.awaits = !harmless || !verified
	return !r.history.awaits, nil
}

// watch starts a recovery if the brokers have gone back in time, which an idle relay would not
// notice otherwise. Kept rows expire only while the brokers are known to have them.
func (r *relay) watch(ctx context.Context) error {
	h := &r.history
	if r.producer == nil {
		return nil
	}
	if time.Since(h.watched) >= watchInterval {
		found, err := r.find(ctx, r.producer.last, h.cluster)
		h.expiring = false
		if err == nil && found != present || err == errEmpty {
			r.closeProducer()
		} else if err == nil {
			h.expiring, err = r.mayExpire(ctx)
			if err != nil {
				return err
			}
		}
		h.watched = time.Now()
		if err := r.storeLayout(ctx); err != nil { // The table of the counts may be new.
			return err
		}
	}
	if archive := r.table.Archive(); archive != nil && h.expiring && len(r.last.Debts) == 0 {
		n, err := archive.Expire(ctx, r.last.Resent)
		h.expiring = n == outbox.ExpireRows
		return err
	}
	return nil
}
