package relay

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"oncelog/internal/outbox"
)

// adoptLayout compares the table with the layouts in the database and in its last receipt, either
// of which may have gone back in time. It refuses if the records may lack something that they had.
func (r *relay) adoptLayout(ctx context.Context, received outbox.Layout) (err error) {
	var stored outbox.Layout
	if keeper, keeps := r.table.(outbox.LayoutKeeper); keeps {
		stored, err = keeper.StoredLayout(ctx)
	}
	if err != nil {
		return err
	}
	identity := r.table.Identity()
	now := identity.Layout
	for _, role := range slices.Concat(now.Vanished(stored), now.Vanished(received)) {
		if !slices.Contains(r.Dropped, role) { // The column may only have another name.
			return outbox.SetupError(fmt.Sprintf("table %s no longer has the column %s. If it "+
				"has another name, start the relay with --column %[2]s=NAME. To send the records "+
				"without it, start the relay with --dropped %[2]s", r.Names, role))
		}
	}
	now.Name = cmp.Or(stored.Name, received.Name,
		fmt.Sprintf("%s.%.8s", r.Names.Table(), digest(identity.ID)))
	for _, replaced := range now.ReplacedSince(stored, received) {
		if !r.isUnrelated(questionOf(now, replaced)) {
			now.Replaced = append(now.Replaced, replaced)
		}
	}
	r.layout = now
	if err := r.checkReplaced(ctx, math.MinInt64, math.MaxInt64); err != nil {
		return err
	}
	return r.storeLayout(ctx)
}

// questionOf returns the name that answers the question about a replaced column.
func questionOf(l outbox.Layout, replaced outbox.Replacement) string {
	return digest(l.Table, replaced, l.Roles[replaced.Role])
}

func (r *relay) storeLayout(ctx context.Context) error {
	if keeper, keeps := r.table.(outbox.LayoutKeeper); keeps {
		return keeper.StoreLayout(ctx, r.layout)
	}
	return nil
}

// checkReplaced refuses if a row in a range of ids has a field in a column that another has
// replaced.
func (r *relay) checkReplaced(ctx context.Context, first, last int64) error {
	keeper, keeps := r.table.(outbox.LayoutKeeper)
	if !keeps {
		return nil
	}
	for _, replaced := range r.layout.Replaced {
		err := keeper.CheckReplaced(ctx, replaced, first, last)
		if refusal, refuses := errors.AsType[outbox.SetupError](err); refuses {
			return r.ask("%s. If the new column is right in all rows, start the relay with "+
				"--unrelated-to %s", refusal, questionOf(r.layout, replaced))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// changedSinceRead reports whether checkReplaced may have seen other contents than were read, as
// when the values are being moved to the new column.
func (r *relay) changedSinceRead(ctx context.Context, read outbox.Receipt) (bool, error) {
	if len(r.layout.Replaced) == 0 {
		return false, nil
	}
	changed, err := r.table.Changed(ctx, read)
	return len(changed) > 0, err
}
