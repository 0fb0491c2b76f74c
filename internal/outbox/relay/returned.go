package relay

import (
	"cmp"
	"context"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/internal/outbox"
	"oncelog/internal/prose"
)

// keepAliveInterval is well below the time after which the database ends an idle session.
const keepAliveInterval = 5 * time.Second

// roundingMicros bounds what a migration to the coarsest accepted type does to a creation time. No
// other row can get a sent row's id within that time.
const roundingMicros = 1000

const (
	anyDifference = math.MaxUint64 // as a tolerance
	// superseded is a creation time that no row has, in 4714 BC. A row may have -infinity.
	superseded = -211_813_487_999_999_999
)

// deleteReturned deletes the rows that any receipt names. Each session does so once, because the
// database may have gone back in time before it, without any other sign.
func (r *relay) deleteReturned(ctx context.Context, counted tally) error {
	if counted.overtaken { // Another transactional id may have left a round with higher ids.
		r.last.Highest = 0
	}
	if r.searched && r.last.Highest != 0 {
		return nil
	}
	if err := r.checkRebuilt(ctx); err != nil {
		return err
	}
	if err := r.deleteMigrated(ctx); err != nil {
		return err
	}
	returned := int64(0)
	for first := int64(math.MinInt64); ; {
		rows, err := r.table.List(ctx, first, cmp.Or(r.last.Highest, math.MaxInt64))
		if err != nil {
			return err
		}
		if len(rows.IDs) == 0 && r.last.Highest != 0 {
			break
		}
		n, err := r.search(ctx, rows, counted.ids)
		if err != nil {
			return err
		}
		returned += n
		if len(rows.IDs) < outbox.ListRows {
			break
		}
		first = slices.Max(rows.IDs) + 1
	}
	if returned > 0 {
		r.Notef("The database has gone back in time. It had %s that were sent already, which are "+
			"deleted now. Records may also have been sent for rows that it has lost.",
			prose.Count(returned, "row"))
	}
	r.searched = true
	return nil
}

// search deletes those of the rows that a receipt names, and returns their number. It also learns
// the highest id, which a receipt of v0.5.0 lacks. Counted has the transactional ids that have
// relayed the table, or the original of which it is a copy.
func (r *relay) search(ctx context.Context, rows outbox.Receipt, counted []string) (int64, error) {
	var naming []outbox.Receipt
	ids := append([]string{r.id, r.last.Previous}, r.last.Earlier...)
	err := r.scan(ctx, func(record *kgo.Record) error {
		var old outbox.Receipt
		key := string(record.Key)
		own := slices.ContainsFunc(ids,
			func(id string) bool { return id != "" && isKeyOf(id, key) })
		if !own && !slices.Contains(counted, key) || !decodeReceipt(record.Value, &old) ||
			!own && !r.isOfTable(old) {
			return nil
		}
		r.last.Highest = highest(r.last.Highest, old.IDs)
		if !r.mayDeleteBy(old) {
			return nil
		}
		old = r.retime(old, rows, roundingMicros)
		if namesAny(r.retime(old, rows, anyDifference), rows) {
			naming = append(naming, old)
		}
		return nil
	})
	if err != nil {
		return 0, err
	}
	return r.deleteUnlessLost(ctx, rows, onlyNewest(naming)...)
}

// onlyNewest changes receipts so that only the last one for each row matches it. A row that was
// updated to an earlier content must be sent again.
func onlyNewest(receipts []outbox.Receipt) []outbox.Receipt {
	named := map[outbox.RowName]bool{}
	for _, receipt := range slices.Backward(receipts) {
		for i, id := range receipt.IDs {
			name := outbox.RowName{ID: id, Created: receipt.Created[i]}
			if named[name] {
				receipt.Created[i] = superseded
			}
			named[name] = true
		}
	}
	return receipts
}

// isMigrated reports whether the table's creation times may have changed since a receipt.
func (r *relay) isMigrated(receipt outbox.Receipt) bool {
	return receipt.Times != r.table.Identity().Times && r.isOfTable(receipt)
}

// isOfTable reports whether a receipt has the OIDs of the table and of its database.
func (r *relay) isOfTable(receipt outbox.Receipt) bool {
	now := r.table.Identity()
	table, _, _ := strings.Cut(now.Times, "/")
	return strings.HasPrefix(receipt.Times, table+"/") &&
		databaseOf(receipt.Origin) == databaseOf(now.Origin)
}

// isRebuilt reports whether another table of the same database has replaced that of a receipt, or
// another column has replaced its ids.
func (r *relay) isRebuilt(receipt outbox.Receipt) bool {
	return receipt.Times != "" && !r.isOfTable(receipt) &&
		databaseOf(receipt.Origin) == databaseOf(r.table.Identity().Origin)
}

// mayDeleteBy reports whether a receipt can identify rows of the table. A new table may have drawn
// the ids again, so that needs the hashes.
func (r *relay) mayDeleteBy(receipt outbox.Receipt) bool {
	return !r.isRebuilt(receipt) || len(receipt.Hashes) > 0
}

// checkRebuilt refuses if the rows of the last receipt may have been copied to a new table under
// other ids. Only their creation times show that, which unsent rows may share.
func (r *relay) checkRebuilt(ctx context.Context) error {
	if !r.isRebuilt(r.last) || r.isUnrelated(r.last.Times) {
		return nil
	}
	rows, err := r.table.List(ctx, math.MinInt64, math.MaxInt64)
	if err != nil {
		return err
	}
	retimed := r.retime(r.last, rows, roundingMicros)
	if namesAny(retimed, rows) && r.mayDeleteBy(r.last) {
		n, err := r.deleteUnlessLost(ctx, rows, retimed)
		for _, id := range retimed.IDs {
			if r.spared[id] {
				n++
			}
		}
		if n == int64(len(retimed.IDs)) || err != nil {
			return err // The ids were kept.
		}
	}
	times := slices.Sorted(slices.Values(r.last.Created))
	var suspects []int64
	for i, created := range rows.Created {
		at, _ := slices.BinarySearch(times, created-roundingMicros)
		if at < len(times) && times[at] <= created+roundingMicros {
			suspects = append(suspects, rows.IDs[i])
		}
	}
	if len(suspects) < max(len(times), 1) {
		return nil
	}
	return r.ask("table %s was created or numbered again, and its rows from the id %d "+
		"on have the creation times of the last %s that were sent, with the ids %d to %d. Delete "+
		"those that are copies of them, and start the relay with --unrelated-to %s", r.Names,
		suspects[0], prose.Count(len(times), "row"), r.last.IDs[0], slices.Max(r.last.IDs),
		r.last.Times)
}

// deleteMigrated deletes the rows of the last receipt whose times a migration has changed. They do
// not show that the database has gone back in time.
func (r *relay) deleteMigrated(ctx context.Context) error {
	if !r.isMigrated(r.last) || len(r.last.IDs) == 0 {
		return nil
	}
	rows, err := r.table.List(ctx, r.last.IDs[0], highest(0, r.last.IDs))
	if err == nil {
		_, err = r.deleteUnlessLost(ctx, rows, r.retime(r.last, rows, roundingMicros))
	}
	return err
}

// retime gives a receipt the times that its ids have in rows, if they are within a tolerance and a
// migration may have changed them.
func (r *relay) retime(receipt, rows outbox.Receipt, tolerance uint64) outbox.Receipt {
	migrated := r.isMigrated(receipt)
	if !migrated && !r.isRebuilt(receipt) {
		return receipt
	}
	receipt.Created = slices.Clone(receipt.Created)
	for i, id := range receipt.IDs {
		at, found := slices.BinarySearch(rows.IDs, id)
		if !found {
			continue
		}
		was := receipt.Created[i]
		is := rows.Created[at]
		shift := uint64(max(was, is) - min(was, is))
		if shift <= tolerance && (migrated || isZoneShift(shift)) {
			receipt.Created[i] = is
		}
	}
	return receipt
}

// isZoneShift reports whether a copy to another type may have shifted a time by so much. With any
// other shift, the row of a new table is new.
func isZoneShift(micros uint64) bool {
	const quarterHour = uint64(15 * time.Minute / time.Microsecond)
	return (micros+roundingMicros)%quarterHour <= 2*roundingMicros
}

func namesAny(receipt, rows outbox.Receipt) bool {
	for i, id := range receipt.IDs {
		if rows.Has(outbox.Row{ID: id, Created: receipt.Created[i]}) {
			return true
		}
	}
	return false
}

func highest(earlier int64, ascending []int64) int64 {
	if len(ascending) == 0 {
		return earlier
	}
	return max(earlier, ascending[len(ascending)-1])
}

// scan visits all records in the topic of the receipts, and keeps the session alive meanwhile.
func (r *relay) scan(ctx context.Context, visit func(*kgo.Record) error) error {
	used := time.Now()
	return r.producer.readReceipts(ctx, 0, func(record *kgo.Record) error {
		if time.Since(used) >= keepAliveInterval {
			used = time.Now()
			if _, err := r.table.List(ctx, 0, 0); err != nil {
				return err
			}
		}
		return visit(record)
	})
}
