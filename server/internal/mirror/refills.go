package mirror

import (
	"context"
	"time"

	"oncelog/cluster"
)

// A log may lose records of the consistent point, as in a power failure, and get those offsets
// again. The source may have other records there by then, and nothing is left to compare them with.

const refilledText = "a partition has lost records that it had copied"

// withoutRefilledPoint returns l, or a ledger without the point if a log has been shorter than it.
// The copies are those of a poll that was sent at asked.
func (l *ledger) withoutRefilledPoint(copies []copyState, asked time.Time) *ledger {
	if l.Cut == nil {
		return l
	}
	for _, c := range copies {
		// A sample counts only for leaders that are older than it.
		if c.state != nil && c.topic != cluster.TransactionState && c.Led > 0 &&
			c.Led < asked.Sub(l.Sample.Time) && c.LedFrom < l.Cut.Ends.of(c.key) {
			next := *l
			next.Cut = nil
			next.NoCut = refilledText
			return &next
		}
	}
	return l
}

// dropRefilledPoint stores that ledger, and reports whether no such point is left.
func (d *director) dropRefilledPoint(ctx context.Context, polled *nodeStates) bool {
	next := d.ledger.withoutRefilledPoint(polled.copies(), polled.asked)
	if next == d.ledger {
		return true
	}
	if d.store(ctx, next) != nil {
		return false
	}
	d.ledger = next
	d.publish()
	return true
}
