package mirror

import (
	"context"
	"maps"
	"time"

	"oncelog/protocol/report"
)

// The install of a ready copy destroys the consistent point, because the copy lacks records that
// later ones have superseded. So the director holds such a copy until the next point is about to
// follow. Meanwhile a forced promotion can have either the point or the copy's records.

// A hold decides which ready copies are installed. It is pure.
type hold struct {
	// stale counts the samples in a row that were too old. Each doubles the allowed age, because
	// a mirror may always lag by more than graceTime.
	stale int
}

// step takes a poll that was sent at asked, and the sample that is not copied yet. point and next
// may be nil. resample means that a newer sample must take the place of next.
func (h *hold) step(
	point *consistentPoint, next *sample, copies []copyState, asked time.Time,
) (install []key, resample bool) {
	var held []key
	broken := point == nil
	complete := next != nil // Each partition has the sample, in its log or in its ready copy.
	heard := false
	for _, c := range copies {
		if c.state == nil {
			complete = false
			continue
		}
		broken = broken || point.isBrokenBy(c)
		complete = complete && !c.Stuck && c.has(next, max(c.HW, c.ReadyEnd), asked)
		resample = resample || next != nil && c.outdates(next, asked)
		if next != nil && next.Ends.has(c.key) && c.Silence <= pollTimeout {
			heard = heard || c.Silence > 0 // It is 0 for a deleted topic.
			// The source has been put back, or has deleted the topic, since the sample.
			resample = resample ||
				asked.Sub(next.Time) > graceTime && !c.Stopped && c.SourceEnd < next.Ends.of(c.key)
		}
		switch {
		case c.ReadyEnd == 0, c.Stuck:
		case point != nil && point.Ends.has(c.key):
			held = append(held, c.key)
		default:
			install = append(install, c.key)
		}
	}
	switch {
	case broken, held == nil:
	case !complete || !heard:
		return install, resample
	case asked.Sub(next.Time) > graceTime<<h.stale:
		h.stale++
		return install, true
	}
	h.stale = 0
	return append(install, held...), resample
}

// release has the ready copies installed that need not be held.
func (d *director) release(ctx context.Context, polled *nodeStates) {
	install, resample := d.hold.step(d.ledger.Cut, d.next, polled.copies(), polled.asked)
	if resample {
		d.next = nil
		d.schedule.repeatSample()
	}
	d.install(ctx, install)
	// Another leader would copy the log again, and not notice what the source has lost.
	d.electHolders(ctx, polled, report.Promote{})
}

func (d *director) install(ctx context.Context, keys []key) {
	if keys != nil {
		request := d.newPoll(d.ledger)
		request.Install = keys
		d.pollAll(ctx, request)
	}
}

// readyEnds has the ends of ready copies, by topic id and partition.
type readyEnds map[string]map[int32]int64

func (r readyEnds) of(k key) int64 { return r[k.Topic][k.Index] }

func (r readyEnds) raise(k key, end int64) {
	if r[k.Topic] == nil {
		r[k.Topic] = map[int32]int64{}
	}
	r[k.Topic][k.Index] = max(r.of(k), end)
}

// with returns the higher ends of r and of the copies that the nodes report, and whether they
// differ from r.
func (r readyEnds) with(nodes map[int32]*answer) (next readyEnds, raised bool) {
	next = readyEnds{}
	for topic, ends := range r {
		next[topic] = maps.Clone(ends)
	}
	for _, a := range nodes {
		for _, at := range a.Ready {
			raised = raised || r.of(at.Key) < at.Offset
			next.raise(at.Key, at.Offset)
		}
	}
	return next, raised
}

// beyond returns the ends that the logs have not reached, and that a replica may still have. A
// sample does not cover those if the source has deleted their topics, or was put back.
func (r readyEnds) beyond(polled *nodeStates) readyEnds {
	next := readyEnds{}
	for topic, ends := range r {
		for index, end := range ends {
			s := polled.states[key{topic, index}]
			if s != nil && s.HW < end && polled.mayHold(s.Key) {
				next.raise(s.Key, end)
			}
		}
	}
	return next
}
