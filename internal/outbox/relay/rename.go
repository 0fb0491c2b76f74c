package relay

import (
	"context"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/internal/prose"
)

// followRename returns the table's last receipt, which is the stored one unless the table, its
// schema or its database has had another name. The default transactional id contains those names,
// whereas a receipt has the OIDs. Servers from one machine image agree in those, so only the count
// of the earlier id proves a rename.
func (r *relay) followRename(ctx context.Context, stored storedReceipt) (storedReceipt, error) {
	if r.TransactionalID != "" {
		return stored, nil
	}
	if stored.found && stored.Successor == "" && r.isOfTable(stored.Receipt) || stored.isOld() {
		return stored, nil
	}
	last, _, err := r.receiptUnderAnotherName(ctx)
	if !last.found || err != nil {
		return stored, err
	}
	count, isCounted := r.counted[last.Previous]
	switch {
	case count.Loaded != 0: // A dump has brought the table here, with the same OIDs by chance.
		return stored, nil
	case last.Previous == stored.Successor, r.takesOver(last.Previous):
	case last.Origin != r.table.Identity().Origin:
		return stored, r.ask("the brokers have receipts for the table %s under another name, "+
			"from another timeline of its database. If this database has replaced that one, as "+
			"in a failover, start the relay with --take-over %s. If one is a clone of the other, "+
			"start the relay with --unrelated-to %[2]s", r.Names, prose.Word(last.Previous))
	case !isCounted:
		return stored, r.ask("the brokers have receipts for a table with the identifiers of %s "+
			"under another name. If it has been renamed, start the relay with --take-over %s. If "+
			"that is a table on another server, as from the same machine image, start the relay "+
			"with --unrelated-to %[2]s", r.Names, prose.Word(last.Previous))
	}
	earlier, err := r.fence(ctx, last.Previous)
	if err != nil {
		return stored, err
	}
	defer earlier.Shutdown()
	last, reused, err := r.receiptUnderAnotherName(ctx)
	if !last.found || err != nil {
		return stored, err
	}
	r.say("The table has been renamed, and continues the receipts of %s.", last.Previous)
	last.Successor = ""
	if reused {
		return last, nil
	}
	return last, r.markSucceeded(ctx, earlier, last)
}

// receiptUnderAnotherName returns the table's last receipt if that has another default id, and
// whether another table has used that id since.
func (r *relay) receiptUnderAnotherName(
	ctx context.Context,
) (last storedReceipt, reused bool, err error) {
	server := "-" + r.id[len(strings.TrimRight(r.id, digits)):]
	origin := r.table.Identity().Origin
	err = r.scan(ctx, func(record *kgo.Record) error {
		key := string(record.Key)
		found := storedReceipt{found: true, time: record.Timestamp}
		if !strings.HasPrefix(key, defaultIDPrefix) || !strings.HasSuffix(key, server) ||
			!decodeReceipt(record.Value, &found.Receipt) {
			return nil
		}
		switch {
		case !r.isOfTable(found.Receipt):
			reused = reused || key == last.Previous
		case key == r.id && found.Successor == "":
			last = storedReceipt{}
		case key == r.id, r.isUnrelated(key):
		// A promoted clone has another timeline.
		case found.Origin == origin, last.Origin != origin:
			last = found
			last.TakeOver(key)
			reused = false
		}
		return nil
	})
	return last, reused, err
}
