package relay

import (
	"cmp"
	"context"
	"fmt"
	"reflect"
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
	case !last.found:
		err = r.checkNothingInherited(ctx, false)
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
		err = r.adoptLayout(ctx, last.Layout)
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
	if last.found {
		last.Layout = r.layout
	}
	if last.isOld() { // It is known by the lack of an origin, and has only its time as a position.
		last.time = cmp.Or(last.Written, last.time.UTC())
		last.Written = last.time
	} else if last.found {
		last.Origin = identity.Origin
	}
	if reflect.DeepEqual(last.Receipt, stored.Receipt) {
		return last, nil
	}
	err = r.producer.commitReceipt(ctx, r.id, last.Receipt)
	return last, cmp.Or(err, r.producer.checkEnded())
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
