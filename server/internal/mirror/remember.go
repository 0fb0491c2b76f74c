package mirror

import (
	"bytes"
	"context"
	"time"

	"oncelog/cluster"
)

// rememberStops makes a divergence outlast the leader that has found it. It also stores the grace
// period, what was set aside within it, what too few replicas have, and the wrong clocks.
func (d *director) rememberStops(ctx context.Context, polled *nodeStates) {
	change := cluster.MirrorChange{Next: polled.im.Mirror()}
	last := d.link.memoryOf(change.Next)
	copies := polled.copies()
	next, changed := last.withDivergences(copies, polled.mayHold, time.Now().UTC())
	next.Grace = polled.graceAfter(last.Grace)
	next.Trims = last.Trims.with(copies, next.Grace, time.Now())
	next.Deleted = polled.withDropped(last.Deleted)
	next.Unreplicated = unreplicatedAfter(last.Unreplicated, copies, polled.nodes)
	next.Ahead = d.clocksAhead(last)
	change.Next.Plan = next.encode()
	if change.Next.Phase != cluster.Copying || bytes.Equal(last.encode(), change.Next.Plan) {
		return
	}
	_, err := d.link.change(ctx, change) // The next round repeats it.
	if err == nil && changed {
		d.link.log.Info("the lasting stops have changed", "topics", len(next.Diverged))
	}
}
