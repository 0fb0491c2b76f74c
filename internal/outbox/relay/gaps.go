package relay

import (
	"context"
	"fmt"
	"slices"
	"time"

	"oncelog/internal/outbox"
	"oncelog/internal/prose"
)

// A doubt arises from a last receipt of another cluster, or from one without a number. It lasts
// until the ids show whether rows followed that receipt.
type doubt struct {
	after int64     // No row up to this id is lost.
	since time.Time // of the receipt; zero if there is none
	asked bool      // the sequence
}

// commitStart writes the first receipt, so that a backup from now on says where the relay was.
func (r *relay) commitStart(ctx context.Context) error {
	next, known, err := r.table.NextID(ctx)
	if err != nil {
		return err
	}
	rows, _, err := r.table.Read(ctx, outbox.Selection{Limit: 1})
	switch bad := asBadRow(err); {
	case bad != nil:
		r.last.Newest.ID = bad.row.ID - 1
	case err != nil:
		return err
	case len(rows) > 0:
		r.last.Newest.ID = rows[0].ID - 1
	case known:
		r.last.Newest.ID = next - 1
	}
	if r.last.Newest.ID > 0 && r.history.sent == 0 && !r.Counters.Gap.Load() {
		r.Notef("The brokers have no receipt for the ids up to %d of the table %s. If those rows "+
			"were sent, the brokers may have lost their records.", r.last.Newest.ID, r.Names)
	}
	return r.commit(ctx, nil, outbox.Receipt{Sent: r.history.sent})
}

// newestAfter returns the newest row once those of a receipt are sent, and whether their ids have
// started again: a row that has only committed late is older than the rows with higher ids.
func (r *relay) newestAfter(receipt outbox.Receipt) (newest outbox.RowName, restarted bool) {
	newest = r.last.Newest
	for i, id := range receipt.IDs {
		created := receipt.Created[i]
		if created == superseded {
			created = 0 // Only the id is known.
		}
		reused := id <= newest.ID && newest.Created != 0 && created > newest.Created &&
			uint64(created-newest.Created) > r.skewMicros
		if id > newest.ID || reused {
			newest = outbox.RowName{ID: id, Created: created}
		}
		restarted = restarted || reused
	}
	return newest, restarted
}

// checkGapBefore reports the rows that are missing before a kept row that is sent again.
func (r *relay) checkGapBefore(ctx context.Context, kept outbox.Row, last storedReceipt) error {
	if lost := kept.Number - 1 - r.history.sent; lost > 0 {
		return r.reportLost(ctx, lost)
	}
	if kept.Number > 1 || last.Origin != "" {
		return nil
	}
	// The numbers begin here, but v0.5.0 may have sent earlier rows.
	_, err := r.checkIDs(ctx, &doubt{after: highest(0, last.IDs), since: last.time}, kept.ID)
	return err
}

// checkDoubtBefore judges the doubt by rows that are about to be sent. A row that was held up does
// not end it, because later rows may have overtaken that one.
func (r *relay) checkDoubtBefore(ctx context.Context, rows []outbox.Row) error {
	d := r.history.doubt
	if d == nil {
		return nil
	}
	i := slices.IndexFunc(rows, func(row outbox.Row) bool { return row.ID > d.after })
	if i < 0 {
		return nil
	}
	lost, err := r.checkIDs(ctx, d, rows[i].ID)
	if err != nil {
		return err
	}
	d.after = rows[i].ID
	if lost || r.holds.byTopic[string(rows[i].Topic)] == nil {
		r.history.doubt = nil
	}
	return nil
}

// checkDoubtAtRest judges the doubt by the sequence, when there is no row to send.
func (r *relay) checkDoubtAtRest(ctx context.Context) error {
	d := r.history.doubt
	if d == nil || d.asked {
		return nil
	}
	next, known, err := r.table.NextID(ctx)
	if known {
		_, err = r.checkIDs(ctx, d, next)
	}
	d.asked = err == nil
	if known && err == nil {
		r.history.doubt = nil
	}
	return err
}

// checkIDs reports a gap if the table lacks one of the ids in doubt before next. Such ids may also
// belong to transactions that were rolled back.
func (r *relay) checkIDs(ctx context.Context, d *doubt, next int64) (lost bool, err error) {
	waiting, err := r.table.List(ctx, d.after+1, next-1)
	missing := next - 1 - d.after - int64(len(waiting.IDs))
	if err != nil || missing <= 0 {
		return false, err
	}
	receipt := "they have no receipt"
	if !d.since.IsZero() {
		receipt = "their last receipt is from " + d.since.UTC().Format(time.RFC3339)
	}
	return true, r.reportGap(ctx, fmt.Sprintf("The brokers may have lost the records of the rows "+
		"%d to %d: %s, and the table lacks %s of those.", d.after+1, next-1, receipt,
		prose.Count(missing, "row")))
}

// shortFor is how long the receipts must end before a record, until that record counts as lost. A
// new or a deposed leader shows such an end for less time.
const shortFor = 30 * time.Second

// checkLastReceipt reports a gap if the brokers have lost a receipt of a relay that now stands by.
// The relay that has taken over cannot know of that receipt.
func (r *relay) checkLastReceipt(ctx context.Context) error {
	h := &r.history
	if h.receipt == nil || time.Since(h.watched) < watchInterval {
		return nil
	}
	found, err := r.find(ctx, *h.receipt, "")
	h.watched = time.Now()
	if err != errEmpty {
		h.shortSince = time.Time{}
	} else if h.shortSince.IsZero() {
		h.shortSince = time.Now()
	} else if time.Since(h.shortSince) > shortFor {
		err = nil
	}
	if err != nil || found == present { // The next call tries again.
		return nil
	}
	h.receipt = nil
	if found == compacted {
		return nil
	}
	if archive := r.table.Archive(); archive != nil {
		kept, err := archive.After(ctx, h.sent-1, 1)
		if err != nil || len(kept) > 0 { // The other relay sends them again, or finds the gap.
			return err
		}
	}
	return r.reportGap(ctx, "The brokers have lost the records of the last rows that this relay "+
		"has sent, which are no longer in the database.")
}

func (r *relay) reportLost(ctx context.Context, rows int64) error {
	return r.reportGap(ctx, fmt.Sprintf("The brokers have lost the records of %s, which are no "+
		"longer in the database. They follow the first %d rows that were sent.",
		prose.Count(rows, "row"), r.history.sent))
}

func (r *relay) reportGap(ctx context.Context, text string) error {
	return r.showGap(ctx, text+" Have the application write them again. With a --keep that "+
		"reaches back to the backup, the relay would send them again.")
}

func (r *relay) showGap(ctx context.Context, text string) error {
	if text != r.history.reported {
		r.history.reported = text
		r.Notef("%s", text)
	}
	if r.Counters.Gap.Swap(true) {
		return nil
	}
	return r.table.ShowGap(ctx)
}
