package relay

import (
	"context"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
)

// followRename returns the table's last receipt, which is the stored one unless the table, its
// schema or its database has had another name. The default transactional id contains those names,
// whereas a receipt has the OIDs.
func (r *relay) followRename(ctx context.Context, stored storedReceipt) (storedReceipt, error) {
	if r.TransactionalID != "" {
		return stored, nil
	}
	if stored.found {
		// After a rename was undone, the stored receipt is behind the kept rows.
		archive := r.table.Archive()
		if archive == nil || stored.isOld() {
			return stored, nil
		}
		later, err := archive.After(ctx, stored.Sent, 1)
		if len(later) == 0 {
			return stored, err
		}
	}
	last, err := r.receiptUnderAnotherName(ctx)
	if !last.found || err != nil {
		return stored, err
	}
	earlier, err := r.fence(ctx, last.Previous)
	if err != nil {
		return stored, err
	}
	earlier.Shutdown()
	r.say("The table has been renamed, and continues the receipts of %s.", last.Previous)
	return r.receiptUnderAnotherName(ctx)
}

// receiptUnderAnotherName returns the table's last receipt if that has another default id.
func (r *relay) receiptUnderAnotherName(ctx context.Context) (last storedReceipt, err error) {
	server := "-" + r.id[len(strings.TrimRight(r.id, digits)):]
	err = r.scan(ctx, func(record *kgo.Record) error {
		key := string(record.Key)
		found := storedReceipt{found: true, time: record.Timestamp}
		switch {
		case key == r.id:
			last = storedReceipt{}
		case strings.HasPrefix(key, defaultIDPrefix) && strings.HasSuffix(key, server) &&
			decodeReceipt(record.Value, &found.Receipt) && r.isOfTable(found.Receipt):
			last = found
			last.Previous = key
		}
		return nil
	})
	return last, err
}
