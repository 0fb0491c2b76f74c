package relay

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/internal/outbox"
	"oncelog/internal/prose"
)

// A tally compares the database's counts with the brokers' receipts. Every relay continues the
// highest count, whatever its transactional id, so a number names one row of the table's history.
type tally struct {
	deleted outbox.Count // the highest count
	ids     []string     // that have a count

	// receipt is the one that shows most of that history. It shows the rows up to received.
	receipt  outbox.Receipt
	received int64
	foreign  bool // the receipt has another transactional id

	forked    bool // the relay's last receipt has given counted numbers to other rows
	overtaken bool // a relay with another transactional id may have run since that receipt
}

// counts returns nil if the database does not count.
func (r *relay) counts(ctx context.Context) (map[string]outbox.Count, error) {
	reader, ok := r.table.(outbox.CountReader)
	if !ok {
		return nil, nil
	}
	return reader.Counts(ctx)
}

// writeCount stores a count under the relay's transactional id, unless a higher one is there.
func (r *relay) writeCount(ctx context.Context, sent int64, runs outbox.Runs) error {
	_, err := r.table.Delete(ctx, r.counting(outbox.Receipt{Sent: sent, Runs: runs}))
	return err
}

// counting returns a receipt whose deletion raises the count.
func (r *relay) counting(receipt outbox.Receipt) outbox.Receipt {
	receipt.CountAs = r.id
	receipt.Topic = r.history.cluster + "/" + r.history.topic
	return receipt
}

// checkReplacedReceipts asks if receipts are missing from another topic than the count's, in the
// same cluster. That says nothing about the other topics.
func (r *relay) checkReplacedReceipts(ctx context.Context, last *storedReceipt, t *tally) error {
	cluster, topic, _ := strings.Cut(t.deleted.Topic, "/")
	if cluster != r.history.cluster || topic == r.history.topic ||
		t.received >= t.deleted.Sent || r.Resend {
		return nil
	}
	name := digest(r.history.topic, t.deleted.Sent)
	switch {
	case r.isUnrelated(name):
		return nil
	case !r.takesOver(name):
		return r.ask("the topic %s is not the one that has got the receipts, and lacks those of "+
			"%s. If that one still exists, name it with --receipts-topic. Otherwise, if the "+
			"other topics have their records, start the relay with --take-over %s. If those "+
			"have lost them, start it with --unrelated-to %[3]s",
			r.ReceiptsTopic, prose.Count(t.deleted.Sent-t.received, "row"), name)
	}
	r.history.runs = t.runs()
	if err := r.forgetMarks(ctx, t.deleted.Sent); err != nil {
		return err
	}
	if err := r.commit(ctx, nil, outbox.Receipt{Sent: t.deleted.Sent}); err != nil {
		return err
	}
	*last = storedReceipt{Receipt: r.last, found: true, time: time.Now()}
	*t = tally{deleted: t.deleted, receipt: r.last, received: t.deleted.Sent}
	return r.producer.checkEnded()
}

// checkLoaded refuses if a dump has brought the count into a database that passes for that of the
// last receipt. Servers from one machine image have the same system identifier and OIDs.
func (r *relay) checkLoaded(ctx context.Context, last storedReceipt, count outbox.Count) error {
	if count.Loaded == 0 {
		return nil
	}
	database := databaseOf(r.table.Identity().Origin)
	name := fmt.Sprint(database, "/", count.Loaded)
	if databaseOf(last.Origin) == database && !r.takesOver(name) {
		return r.ask("the table %s was loaded from a dump. If it replaces the table that has the "+
			"receipts of the transactional id %s, and its rows are the real ones, start the "+
			"relay with --take-over %s. Otherwise give it another --transactional-id",
			r.Names.CountTable(), r.id, name)
	}
	return r.writeCount(ctx, count.Sent, count.Runs)
}

// readTally must precede the deletion of the last receipt's rows, which raises the count.
func (r *relay) readTally(ctx context.Context, last outbox.Receipt) (t tally, err error) {
	counts := r.counted
	others := map[string]bool{}
	t.ids = slices.Sorted(maps.Keys(counts))
	for _, id := range t.ids {
		if counts[id].Sent > t.deleted.Sent {
			t.deleted = counts[id]
		}
		if id != r.id && counts[id].Sent >= last.Sent {
			others[id] = true
		}
	}
	t.receipt = last
	t.received, t.forked = t.shownBy(last)
	t.overtaken = len(others) > 0
	if !t.overtaken {
		return t, nil
	}
	err = r.scan(ctx, func(record *kgo.Record) error {
		var other outbox.Receipt
		if !others[string(record.Key)] || !decodeReceipt(record.Value, &other) ||
			r.isRebuilt(other) {
			return nil
		}
		number, _ := t.shownBy(other)
		if !r.isOfTable(other) { // The original of a dump goes on beyond the count that was copied.
			number = min(number, t.deleted.Sent)
		}
		// A later receipt with the same number may have paid debts.
		if number > t.received || number == t.received && t.foreign {
			t.receipt = other
			t.received = number
			t.foreign = true
		}
		return nil
	})
	return t, err
}

// checkComparable deals with a database that has gone back too far to tell whether the brokers have
// its history. It must precede the deletion that raises the count.
func (r *relay) checkComparable(ctx context.Context, t tally) error {
	if !outbox.IsBeyond(t.receipt, t.deleted) {
		return nil
	}
	if finder, keeps := r.table.Archive().(outbox.RowFinder); keeps {
		topics, err := finder.Topics(ctx)
		for i := 0; err == nil && i < len(topics); i++ {
			err = r.requestVerification(ctx, topics[i])
		}
		if err != nil {
			return err
		}
	}
	return r.showGap(ctx, fmt.Sprintf("The database has gone back too far to tell whether the "+
		"brokers have its first %s. If the brokers were restored too, they may lack some.",
		prose.Count(t.deleted.Sent, "row")))
}

// shownBy returns the number up to which a receipt belongs to the database's history, and whether
// the two go on differently.
func (t *tally) shownBy(receipt outbox.Receipt) (number int64, forked bool) {
	shared := outbox.Shared(receipt, t.deleted)
	if shared < min(receipt.Sent, t.deleted.Sent) {
		return shared, true
	}
	return receipt.Sent, false
}

// runs returns the runs that the relay continues.
func (t *tally) runs() outbox.Runs {
	if t.received > t.deleted.Sent || t.deleted.Runs == nil {
		return t.receipt.Runs
	}
	return t.deleted.Runs
}

// debts returns those of the receipt. The resending of kept rows covers all after received.
func (t *tally) debts() map[string]int64 {
	debts := maps.Clone(t.receipt.Debts)
	for topic, number := range debts {
		debts[topic] = min(number, t.received)
	}
	return debts
}

// marks returns those of the receipt. After a fork, their numbers name other rows.
func (t *tally) marks() outbox.Marks {
	marks := t.receipt.Marks
	for topic := range t.receipt.Debts {
		if t.received < t.receipt.Sent {
			marks = withoutHas(marks, topic)
		}
	}
	return marks
}

// number gives the next rows their numbers. A new run begins unless the relay continues its own.
func (h *history) number(receipt *outbox.Receipt, rows int) {
	receipt.Sent = h.sent + int64(rows)
	receipt.Runs = h.runs
	if len(h.runs) == 0 || h.runs[len(h.runs)-1] != h.run || h.sent != h.numbered {
		h.run = outbox.Run{Name: time.Now().UnixMicro(), After: h.sent}
		receipt.Runs = h.runs.Begin(h.run)
	}
}
