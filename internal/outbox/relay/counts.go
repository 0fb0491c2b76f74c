package relay

import (
	"context"

	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/internal/outbox"
)

// A tally compares the database's counts with the brokers' receipts. Every relay continues the
// highest count, whatever its transactional id, so a number names one row of the table.
type tally struct {
	deleted outbox.Count // the highest count
	// received is the highest number that only a receipt of another transactional id shows, or 0.
	received int64
}

// readTally returns the zero value if the database does not count.
func (r *relay) readTally(ctx context.Context, last storedReceipt) (t tally, _ error) {
	reader, ok := r.table.(outbox.CountReader)
	if !ok {
		return t, nil
	}
	counts, err := reader.Counts(ctx)
	ahead := map[string]int64{} // the counts of other ids that exceed the last receipt
	for id, count := range counts {
		if count.Sent > t.deleted.Sent {
			t.deleted = count
		}
		if id != r.id && count.Sent > last.Sent {
			ahead[id] = count.Sent
		}
	}
	if err != nil || len(ahead) == 0 {
		return t, err
	}
	err = r.scan(ctx, func(record *kgo.Record) error {
		var receipt outbox.Receipt
		count, isAhead := ahead[string(record.Key)]
		if !isAhead || !decodeReceipt(record.Value, &receipt) || r.isRebuilt(receipt) {
			return nil
		}
		// The original of a copied database goes on under its id, beyond the count that was copied.
		if number := min(receipt.Sent, count); number > last.Sent {
			t.received = max(t.received, number)
		}
		return nil
	})
	return t, err
}
