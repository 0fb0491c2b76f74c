package relay

import (
	"context"
	"fmt"

	"oncelog/internal/outbox"
	"oncelog/internal/prose"
)

// A migration of a sent column may change the hashes of rows that nobody has updated. So a receipt
// from before it names rows only by their ids and times, and would delete an update unsent.

// checkRetyped lets the hashes of the last receipt count again if the migration has left them
// alone. Otherwise it refuses, unless the application only inserts.
func (r *relay) checkRetyped(ctx context.Context) error {
	earlier := r.last.Shape
	if len(r.last.Hashes) == 0 || earlier == r.table.Identity().Shape || r.isRebuilt(r.last) {
		return nil
	}
	changed, updated, err := r.table.Changed(ctx, r.last)
	switch {
	case err != nil:
		return err
	case len(changed) == 0, r.UnrelatedTo == earlier:
		r.sameShape = earlier
		r.last = r.reshaped(r.last)
		return nil
	case !updated, r.TakeOver == earlier:
		return nil
	}
	return outbox.SetupError(fmt.Sprintf("table %s was migrated, and has %s with another content "+
		"than was sent, from the id %d on. If only the migration has changed them, start the "+
		"relay with --take-over %s, which deletes them. If they were updated, start it with "+
		"--unrelated-to %[4]s, which sends them again",
		r.Names, prose.Count(len(changed), "row"), changed[0], earlier))
}

// reshaped gives a receipt the table's shape if its hashes still count.
func (r *relay) reshaped(receipt outbox.Receipt) outbox.Receipt {
	if receipt.Shape != "" && receipt.Shape == r.sameShape && !r.isRebuilt(receipt) {
		receipt.Shape = r.table.Identity().Shape
	}
	return receipt
}
