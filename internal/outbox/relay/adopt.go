package relay

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"reflect"
	"slices"
	"strings"

	"oncelog/internal/outbox"
)

// adopt returns the receipt that the table continues, and stores it as the table's own. It refuses
// if only an operator can tell. It precedes every deletion.
func (r *relay) adopt(ctx context.Context, stored storedReceipt) (last storedReceipt, err error) {
	identity := r.table.Identity()
	last, err = r.followRename(ctx, stored)
	if err != nil {
		return last, err
	}
	from := databaseOf(last.Origin)
	switch {
	case (!last.found || last.Successor != "") && r.TransactionalID == "":
		last, err = r.succeed(ctx, last)
	case last.Successor != "": // The successor has sent later rows, and continues the numbers.
		err = outbox.SetupError(fmt.Sprintf("the transactional id %s has been continued as %s: "+
			"start the relay without --transactional-id, or with that one", r.id, last.Successor))
	case from != "" && from != databaseOf(identity.Origin) && !r.takesOver(from):
		err = outbox.SetupError(fmt.Sprintf("the transactional id %s has a receipt from the "+
			"database %s, and this is %s. If this database replaces that one, and that one's "+
			"rows were the real ones, start the relay with --take-over %[2]s. Otherwise give it "+
			"another --transactional-id", r.id, from, databaseOf(identity.Origin)))
	}
	if err == nil {
		err = r.checkLoaded(ctx, stored, r.counted[r.id])
	}
	if err == nil {
		err = r.checkColumns(last.Columns, identity.Columns)
	}
	if err == nil {
		last.Replaced, err = r.replacedSince(ctx, last.Receipt)
	}
	if err == nil {
		err = r.park(ctx, last)
	}
	if err != nil {
		return last, err
	}
	if databaseOf(last.Origin) != databaseOf(identity.Origin) {
		last.Times = ""
		last.Transaction = 0
	}
	if last.Origin != "" { // A receipt of v0.5.0 is known by the lack of it.
		last.Origin = identity.Origin
		last.Columns = identity.Columns
		last.Numbers = identity.Numbers
	}
	if reflect.DeepEqual(last.Receipt, stored.Receipt) {
		return last, nil
	}
	err = r.producer.commitReceipt(ctx, r.id, last.Receipt)
	return last, cmp.Or(err, r.producer.checkEnded())
}

// checkColumns refuses if a column has vanished, because it may only have another name.
func (r *relay) checkColumns(before, now []string) error {
	for _, column := range before {
		if !slices.Contains(now, column) && !slices.Contains(r.Dropped, column) {
			return outbox.SetupError(fmt.Sprintf("table %s no longer has the column %s. If it "+
				"has another name, start the relay with --column %[2]s=NAME. To send the records "+
				"without it, start the relay with --dropped %[2]s", r.Names, column))
		}
	}
	return nil
}

// checkColumnsOf compares the columns with the later receipt of another transactional id.
func (r *relay) checkColumnsOf(ctx context.Context, other outbox.Receipt) error {
	if err := r.checkColumns(other.Columns, r.table.Identity().Columns); err != nil {
		return err
	}
	replaced, err := r.replacedSince(ctx, other)
	r.last.Replaced = slices.Compact(slices.Sorted(slices.Values(
		slices.Concat(r.last.Replaced, replaced))))
	return err
}

// replacedSince returns the earlier numbers of the columns that the next receipts must remember.
func (r *relay) replacedSince(ctx context.Context, last outbox.Receipt) ([]string, error) {
	now := r.table.Identity()
	table, _, _ := strings.Cut(now.Times, ".") // The column of the ids may be new too.
	if !strings.HasPrefix(last.Times, table+".") ||
		databaseOf(last.Origin) != databaseOf(now.Origin) {
		return nil, nil
	}
	earlier := slices.Compact(slices.Sorted(slices.Values(append([]string{last.Numbers},
		last.Replaced...))))
	return r.checkReplaced(ctx, earlier, math.MinInt64, math.MaxInt64)
}

// checkReplaced refuses if a row in a range of ids has a field in a column that another has
// replaced. It returns those of the earlier numbers that such a row may still need.
func (r *relay) checkReplaced(
	ctx context.Context, earlier []string, first, last int64,
) (remaining []string, _ error) {
	checker, ok := r.table.(outbox.ColumnChecker)
	for _, numbers := range earlier {
		name := digest(numbers, r.table.Identity().Numbers)
		if !ok || r.isUnrelated(name) {
			continue
		}
		exists, err := checker.CheckReplaced(ctx, numbers, first, last)
		if refusal, refuses := errors.AsType[outbox.SetupError](err); refuses {
			err = r.ask("%s. If the new columns are right in all rows, start the relay with "+
				"--unrelated-to %s", refusal, name)
		}
		if err != nil {
			return nil, err
		}
		if exists {
			remaining = append(remaining, numbers)
		}
	}
	return remaining, nil
}

// databaseOf returns an origin without its timeline.
func databaseOf(origin string) string {
	parts := strings.Split(origin, "/")
	return strings.Join(parts[:min(len(parts), 2)], "/")
}

// park copies a receipt of another origin. If that database is still in use, its relay needs it.
func (r *relay) park(ctx context.Context, last storedReceipt) error {
	origin := r.table.Identity().Origin
	if last.Origin == "" || last.Origin == origin {
		return nil
	}
	r.say("The last receipt is from the database %s, and this is %s: a failover, a restore "+
		"or a copy. If both are in use, give each its own --transactional-id.", last.Origin, origin)
	err := r.producer.commitReceipt(ctx, parkedKey(r.id, last.Origin), last.Receipt)
	return cmp.Or(err, r.producer.checkEnded())
}
