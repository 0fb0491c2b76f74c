package relay

import (
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"

	"oncelog/internal/outbox"
	"oncelog/internal/prose"
)

// A row whose hash differs from that in its receipt was updated, unless a migration has changed the
// hash. Only an operator can tell those apart. The name of the question is a digest of the rows, so
// an answer never applies to other rows, or to a later update.

// delete deletes the rows of receipts, except those that were updated. It returns their number.
func (r *relay) delete(ctx context.Context, receipts ...outbox.Receipt) (deleted int64, _ error) {
	migrated, err := r.findMigrated(ctx, receipts)
	if err != nil {
		return 0, err
	}
	for _, receipt := range receipts {
		n, err := r.table.Delete(ctx, rehash(receipt, migrated))
		deleted += n
		if err != nil {
			return deleted, err
		}
	}
	return deleted, nil
}

// findMigrated returns the new hashes of the rows that only a migration has changed, by id.
func (r *relay) findMigrated(
	ctx context.Context, receipts []outbox.Receipt,
) (map[int64]int64, error) {
	changed := map[int64]int64{}
	for _, receipt := range receipts {
		if len(receipt.Hashes) == 0 || receipt.Shape == r.table.Identity().Shape {
			continue
		}
		hashes, err := r.table.Changed(ctx, receipt)
		if err != nil {
			return nil, err
		}
		maps.Copy(changed, hashes)
	}
	maps.DeleteFunc(changed, func(id, _ int64) bool { return r.updated[id] })
	if len(changed) == 0 {
		return nil, nil
	}
	name := fmt.Sprintf("%.6x", sha256.Sum256(fmt.Append(nil, changed))) // fmt sorts the keys.
	ids := slices.Sorted(maps.Keys(changed))
	if r.takesOver(name) {
		return changed, nil
	}
	if r.isUnrelated(name) {
		for _, id := range ids {
			r.updated[id] = true
		}
		return nil, nil
	}
	return nil, r.ask("table %s was migrated, and has %s with another content than was sent, "+
		"among the ids %d to %d. If only the migration has changed them, start the relay with "+
		"--take-over %s, which deletes them. If any was updated, start it with --unrelated-to "+
		"%[5]s, which sends them again",
		r.Names, prose.Count(len(ids), "row"), ids[0], ids[len(ids)-1], name)
}

// rehash returns a receipt with other hashes for some of its ids.
func rehash(receipt outbox.Receipt, hashes map[int64]int64) outbox.Receipt {
	if len(hashes) == 0 || len(receipt.Hashes) != len(receipt.IDs) {
		return receipt
	}
	receipt.Hashes = slices.Clone(receipt.Hashes)
	for i, id := range receipt.IDs {
		if hash, found := hashes[id]; found {
			receipt.Hashes[i] = hash
		}
	}
	return receipt
}
