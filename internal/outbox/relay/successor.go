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

	"oncelog/internal/outbox"
)

const digits = "0123456789"

// succeed returns the receipt of a table in another database if this table continues that one, and
// otherwise its own. It marks the other's receipt, so that a relay there asks before it goes on.
func (r *relay) succeed(ctx context.Context, own storedReceipt) (storedReceipt, error) {
	successor := own.Successor
	if !r.isRebuilt(own.Receipt) { // The mark is for the renamed table, which may return.
		own.Successor = ""
	}
	last, err := r.predecessor(ctx, successor)
	if !last.found || err != nil {
		return own, err
	}
	earlier, err := r.fence(ctx, last.Previous)
	if err != nil {
		return own, err
	}
	defer earlier.Shutdown()
	last, err = r.predecessor(ctx, successor)
	if !last.found || err != nil {
		return own, err
	}
	last.Successor = ""
	return last, r.markSucceeded(ctx, earlier, last)
}

// markSucceeded notes under the earlier id that this relay continues its receipt.
func (r *relay) markSucceeded(
	ctx context.Context, earlier *outboxProducer, last storedReceipt,
) error {
	marked := last.Receipt
	marked.Previous = ""
	marked.Successor = r.id
	err := earlier.commitReceipt(ctx, last.Previous, marked)
	return cmp.Or(err, earlier.checkEnded())
}

// fence ends the transactions of another id, so that the next scan has its last receipt.
func (r *relay) fence(ctx context.Context, id string) (*outboxProducer, error) {
	earlier, err := openProducer(ctx, r.client, id, r.ReceiptsTopic)
	if err != nil {
		return nil, err
	}
	if err := r.producer.markEnd(ctx); err != nil {
		earlier.Shutdown()
		return nil, err
	}
	return earlier, nil
}

// predecessor returns the last receipt of the table that the operator has named as this one's
// original. It refuses if there are candidates but no answer.
func (r *relay) predecessor(ctx context.Context, successor string) (storedReceipt, error) {
	byName, err := r.candidates(ctx, successor)
	if err != nil || len(byName) == 0 {
		return storedReceipt{}, err
	}
	names := slices.SortedFunc(maps.Keys(byName),
		func(a, b string) int { return byName[b].time.Compare(byName[a].time) })
	if i := slices.IndexFunc(names, r.takesOver); i >= 0 {
		return byName[names[i]], nil
	}
	if slices.ContainsFunc(names, r.isUnrelated) {
		return storedReceipt{}, r.checkNothingInherited(ctx, true)
	}
	return storedReceipt{}, r.ask("the brokers have receipts for a table "+
		"of the same name or with the same rows in another database (%s). If the table %s "+
		"continues that one, as after a dump or pg_upgrade, start the relay with --take-over %s, "+
		"so that no row is sent twice. If it is another table, start the relay with "+
		"--unrelated-to %[3]s", strings.Join(names, " or "), r.Names, names[0])
}

// checkNothingInherited refuses the first start on a copy that has its original's kept rows. Both
// relays would send them again after a restore. All kept rows are the original's until the relay
// has a count of its own.
func (r *relay) checkNothingInherited(ctx context.Context, isUnrelated bool) error {
	archive := r.table.Archive()
	if _, hasStarted := r.counted[r.id]; hasStarted || archive == nil {
		return nil
	}
	isCopy := isUnrelated
	inherited := int64(0)
	for _, count := range r.counted {
		isCopy = isCopy || count.Loaded != 0
		inherited = max(inherited, count.Sent)
	}
	first, err := archive.After(ctx, math.MinInt64, 1)
	if err != nil || !isCopy || len(first) == 0 || first[0].Number > inherited {
		return err
	}
	return outbox.SetupError(fmt.Sprintf("the table %s has rows that the original of this copy "+
		"has sent. If this one replaces it, start the relay with the original's flags. If both "+
		"are in use, run here: DELETE FROM %[1]s WHERE number <= %d;", r.Names.SentTable(),
		inherited))
}

// candidates returns the last receipts of the tables that this one may be a copy of. A table with
// the same names on another server goes by its system identifier, which ends its default id. Any
// other must be the successor, have a count here, or have sent a row that waits here, and goes by
// its database.
func (r *relay) candidates(
	ctx context.Context, successor string,
) (map[string]storedReceipt, error) {
	waiting, err := r.table.List(ctx, math.MinInt64, math.MaxInt64)
	if err != nil {
		return nil, err
	}
	prefix := strings.TrimRight(r.id, digits)
	own := databaseOf(r.table.Identity().Origin)
	names := map[string]string{} // by key
	byName := map[string]storedReceipt{}
	err = r.scan(ctx, func(record *kgo.Record) error {
		key := string(record.Key)
		last := storedReceipt{found: true, time: record.Timestamp}
		count, isCounted := r.counted[key]
		if key == r.id || !strings.HasPrefix(key, defaultIDPrefix) && !isCounted || isParked(key) {
			return nil
		}
		delete(byName, names[key])
		if !decodeReceipt(record.Value, &last.Receipt) {
			return nil
		}
		server, sameNames := strings.CutPrefix(key, prefix)
		from := databaseOf(last.Origin)
		if sameNames && server != "" && strings.Trim(server, digits) == "" {
			names[key] = server
		} else if from != "" &&
			(count.Loaded != 0 || from != own &&
				(isCounted || key == successor || namesAny(last.Receipt, waiting))) {
			names[key] = from
		}
		if names[key] != "" {
			last.TakeOver(key)
			byName[names[key]] = last
		}
		return nil
	})
	for name, last := range maps.Clone(byName) {
		if byName[names[last.Successor]].found && last.Successor != "" {
			delete(byName, name) // Its successor has the later receipts.
		}
	}
	return byName, err
}
