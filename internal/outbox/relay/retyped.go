package relay

import (
	"context"
	"fmt"

	"oncelog/internal/outbox"
	"oncelog/internal/prose"
)

// delete deletes the rows of a receipt whose hashes are the same. Another hash shows an update,
// unless a migration may have changed it. Only an operator can tell those apart.
func (r *relay) delete(ctx context.Context, receipt outbox.Receipt) (int64, error) {
	switch {
	case len(receipt.Hashes) == 0, receipt.Shape == r.table.Identity().Shape:
	case r.UnrelatedTo == r.migrationName():
	case r.TakeOver == r.migrationName():
		receipt.Hashes = nil
	default:
		if err := r.checkUnchanged(ctx, receipt); err != nil {
			return 0, err
		}
	}
	return r.table.Delete(ctx, receipt)
}

func (r *relay) checkUnchanged(ctx context.Context, receipt outbox.Receipt) error {
	changed, err := r.table.CountChanged(ctx, receipt)
	if changed == 0 || err != nil {
		return err
	}
	return outbox.SetupError(fmt.Sprintf("table %s was migrated, and has %s with another content "+
		"than was sent, among the ids %d to %d. If only the migration has changed them, start "+
		"the relay with --take-over %s, which deletes them. If they were updated, start it with "+
		"--unrelated-to %[5]s, which sends them again", r.Names, prose.Count(changed, "row"),
		receipt.IDs[0], highest(0, receipt.IDs), r.migrationName()))
}

// migrationName is the name in all refusals about one migration, so that one flag answers them.
func (r *relay) migrationName() string { return r.last.Times + "/" + r.table.Identity().Shape }
