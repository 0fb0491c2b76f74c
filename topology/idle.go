package topology

import (
	"context"
	"time"

	"oncelog/topology/internal/lane"
)

// probesPerIdle is how often a lane looks up the end of its input within Options.Idle.
const probesPerIdle = 10

// quietness measures how long an input has had no record. Silence alone proves nothing, because a
// read also returns nothing while the broker is away. So only the time between answers counts.
type quietness struct {
	before time.Duration // in earlier periods, since the last record
	period time.Duration // since the probes have succeeded without a pause
	probed time.Time     // the last success, or zero
	resets int
}

func (q *quietness) reset() { *q = quietness{resets: q.resets + 1} }

// total returns the time since the last record, if this period alone makes the input idle. So
// producers have that long to deliver what they have kept during an outage.
func (q *quietness) total(idle time.Duration) (_ time.Duration, isIdle bool) {
	return max(q.before-idle, 0) + q.period, q.period >= idle
}

// note takes the result of a probe that began at a time.
func (q *quietness) note(quiet bool, at time.Time, idle time.Duration) {
	gap := at.Sub(q.probed)
	if !quiet || gap > idle+time.Second {
		if total, isIdle := q.total(idle); isIdle {
			q.before = total
		}
		q.period = 0
	} else {
		q.period += gap
	}
	q.probed = time.Time{}
	if quiet {
		q.probed = at
	}
}

// startProbe checks at intervals whether the input ends where the lane has read it.
func (p *pipeline) startProbe(ctx context.Context) {
	idle := p.stage.Idle
	interval := max(idle/probesPerIdle, 10*time.Millisecond)
	resets := p.quiet.resets
	p.spawn(func() completion {
		if !pause(ctx, interval) {
			return ctx.Err
		}
		bounded, cancel := context.WithTimeout(ctx, interval+time.Second)
		defer cancel()
		began := time.Now()
		end, err := p.transport.Locate(bounded, lane.Newest)
		return func() error {
			if ctx.Err() != nil {
				return ctx.Err()
			}
			next, drained := p.session.Drained()
			p.quiet.note(err == nil && drained && end == next && resets == p.quiet.resets, began,
				idle)
			if total, isIdle := p.quiet.total(idle); isIdle {
				p.session.NoteQuiet(total)
			}
			p.startProbe(ctx)
			return nil
		}
	})
}
