package mirror

import (
	"context"
	"encoding/json"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/cluster"
	"oncelog/internal/sleep"
	"oncelog/network"
	"oncelog/protocol/report"
	"oncelog/server/internal/control"
	"oncelog/server/internal/handler"
)

const (
	// attemptTime bounds each of the waits of one attempt to promote.
	attemptTime = 2 * time.Second
	// pollInterval is the time between the polls of a promotion.
	pollInterval = 10 * time.Millisecond
)

// A plan is the part of a promotion that only this package reads.
type plan struct {
	report.Promotion
	Offsets []groupOffset `json:"offsets,omitempty"` // see offsets.go
}

func planOf(im *cluster.Image) (p plan) {
	m := im.Mirror()
	_ = json.Unmarshal(m.Plan, &p) // there is none while the mirror copies
	p.Phase = map[cluster.MirrorPhase]string{
		cluster.Copying: report.MirrorCopying, cluster.Sealing: report.MirrorPromoting,
		cluster.Promoted: report.MirrorPromoted,
	}[m.Phase]
	return p
}

// A PromoteRequest is the request of report.OpPromote.
type PromoteRequest struct {
	Promote report.Promote `json:"promote"`
}

// Audit describes the request for the audit log.
func (req PromoteRequest) Audit() control.Audit {
	p := req.Promote
	return control.Audit{Details: []any{"force", p.Force, "keepAll", p.KeepAll, "dryRun", p.DryRun}}
}

// Promote makes one attempt to promote the mirror. Its report.Promotion says what it waits for.
func (m *Mirror) Promote(
	ctx context.Context, r *network.Request, req PromoteRequest,
) (report.Promotion, error) {
	p := planOf(m.link.node.Image()).Promotion
	if p.Phase == "" {
		return p, refusef("This cluster is not a mirror.")
	}
	if p.Phase != report.MirrorPromoted {
		switch a, err := m.callDirector(ctx, call{Promote: &req.Promote}); {
		case errors.Is(err, kerr.InvalidRequest):
			return p, err
		case err != nil: // the director may have decided before it failed
			_ = m.link.node.Barrier(ctx)
			p = planOf(m.link.node.Image()).Promotion
			if p.Phase != report.MirrorPromoted {
				p.Waiting = notes{noteOf(err)}
			}
		default:
			p = *a.Promotion
		}
	}
	p.Waiting = m.visible(r, p.Waiting)
	p.Late = m.visible(r, p.Late)
	return p, nil
}

func refusef(format string, args ...any) error {
	return handler.WithMessage(kerr.InvalidRequest, format, args...)
}

func (d *director) promote(ctx context.Context, how report.Promote) (*report.Promotion, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(d.ctx, cancel)()
	if interrupt := d.interrupt.Load(); how.Force && interrupt != nil {
		(*interrupt)() // the round may be waiting for the source
	}
	select {
	case d.turn <- struct{}{}:
		defer func() { <-d.turn }()
	case <-ctx.Done():
		return nil, errNoDirector
	}
	if state := d.link.node.Image().Mirror(); state.Phase == cluster.Copying {
		prepare := d.planMove
		if how.Force {
			prepare = d.planForced
		}
		p, ends, err := prepare(ctx, how)
		// A deposed director has an old consistent point. It must not advise --keep-all, and cannot
		// commit this.
		if how.Force && err != nil && d.store(ctx, d.ledger) != nil {
			return nil, errNoDirector
		}
		p.Phase = report.MirrorCopying
		if err != nil || p.Waiting != nil || how.DryRun {
			return &p.Promotion, err
		}
		if err := d.decide(ctx, p, ends); err != nil {
			return nil, err
		}
	}
	waiting := d.completeSeal(ctx)
	p := planOf(d.link.node.Image()).Promotion
	p.Waiting = waiting
	return &p, nil
}

// A decision is the ends of the logs after a promotion, with the image that they were made for.
type decision struct {
	im   *cluster.Image
	ends map[string][]cluster.MirrorCut
}

func newDecision(im *cluster.Image, end func(*cluster.Topic, key) int64) decision {
	d := decision{im, map[string][]cluster.MirrorCut{}}
	eachPartition(im, func(t *cluster.Topic, k key) {
		d.ends[t.Name] = append(d.ends[t.Name], cluster.MirrorCut{End: end(t, k)})
	})
	return d
}

// planMove waits for a state of the source that has lasted, and that the mirror has committed. Its
// coordinators go on writing, for example when a transaction times out. So that state is the
// consistent point.
func (d *director) planMove(ctx context.Context, how report.Promote) (p plan, _ decision, _ error) {
	wait := func(list ...report.MirrorNote) (plan, decision, error) {
		p.Waiting = list
		return p, decision{}, nil
	}
	still := time.Duration(how.StillMillis) * time.Millisecond
	s, waiting := d.awaitStill(ctx, still)
	p.Weaker = d.weaker(d.ledger)
	if waiting != nil {
		return wait(waiting...)
	}
	d.needsStable = true
	d.settingsErr = d.copySettings(ctx)
	d.needsStable = false
	if d.settingsErr != nil {
		return wait(noteOf(d.settingsErr))
	}
	if d.inventory.problems != nil {
		return wait(d.inventory.problems...)
	}
	if d.inventory.time.Sub(d.offsetsStill) < still && d.inventory.offsets != nil {
		return wait(report.MirrorNote{Text: "a group still commits offsets"})
	}
	// A partition that has reached the source's end since then has not diverged from it.
	var polled *nodeStates
	for began := time.Now(); ; {
		polled = d.pollAll(ctx, d.ledger)
		waiting = polled.lacks(s)
		if waiting == nil {
			waiting = polled.unless(func(p *state) bool {
				return p.Reached && p.Lag <= time.Since(d.still)
			}, "it has not heard from the source")
		}
		if waiting == nil {
			break
		}
		if time.Since(began) > attemptTime || !sleep.For(ctx, pollInterval) {
			return wait(waiting...)
		}
	}
	open := polled.open()
	p.Weaker = d.weaker(&ledger{Transactional: d.ledger.Transactional || open != nil})
	if p.Weaker != nil && (open != nil || d.inventory.unstable) {
		return wait(report.MirrorNote{Text: "a transaction is open, which cannot continue here"})
	}
	waiting = d.confirmEnds(ctx, s)
	if waiting != nil {
		return wait(waiting...)
	}
	p.Groups = d.inventory.groups
	p.Offsets = d.inventory.offsets
	p.OpenTransactions = producersIn(open)
	end := func(_ *cluster.Topic, k key) int64 { return s.Ends.of(k) }
	return p, newDecision(polled.im, end), nil
}

// confirmEnds returns why the source's logs may not end at s. A partition with too few replicas
// still accepts records with acks=1, but its high watermark stands.
func (d *director) confirmEnds(ctx context.Context, s *sample) notes {
	again, err := d.sample(ctx, asDebugger, nil)
	if err != nil {
		return notes{noteOf(err)}
	}
	return d.written(s, again, "it has later records on the source, perhaps uncommitted ones")
}

func producersIn(open []*txnRanges) int {
	producers := map[int64]bool{}
	for _, e := range open {
		for _, r := range e.Runs {
			producers[r.Producer] = true
		}
	}
	return len(producers)
}

// awaitStill returns a sample that the source has had for the given time, or why there is none.
func (d *director) awaitStill(
	ctx context.Context, still time.Duration,
) (s *sample, waiting []report.MirrorNote) {
	waiting = notes{{Text: "the source has not stood still for long enough"}}
	for began := time.Now(); time.Since(began) < attemptTime; {
		before := d.last
		asked := time.Now()
		if d.inventory.time.IsZero() || d.settingsDue.IsZero() {
			d.settingsErr = d.copySettings(ctx)
			if d.settingsErr != nil {
				return nil, notes{noteOf(d.settingsErr)}
			}
			d.settingsDue = time.Now().Add(settingsInterval)
		}
		s, err := d.sample(ctx, asConsumer, nil)
		d.sampleErr = err
		if err != nil && d.inventory.problems != nil {
			waiting = d.inventory.problems
		} else if err != nil {
			waiting = notes{noteOf(err)}
		} else if s.Time.Sub(d.still) >= still {
			return s, nil
		} else if written := d.written(before, s, "it is still written"); written != nil {
			waiting = written
		}
		if !sleep.For(ctx, max(5*pollInterval, time.Since(asked))) {
			break
		}
	}
	return nil, waiting
}

// written returns the partitions that differ between two samples, of which the first may be nil.
func (d *director) written(before, after *sample, text string) (list notes) {
	eachPartition(d.link.node.Image(), func(t *cluster.Topic, k key) {
		if before != nil && (before.Ends.of(k) != after.Ends.of(k) || !before.Ends.has(k)) {
			list.add(t.Name, k.Index, text)
		}
	})
	return list
}

// planForced uses what the mirror has.
func (d *director) planForced(
	ctx context.Context, how report.Promote,
) (p plan, _ decision, _ error) {
	polled := d.record(ctx)
	c := d.ledger.Cut
	p.Forced = true
	p.Weaker = d.weaker(d.ledger)
	p.Offsets = d.ledger.Offsets
	p.Waiting = polled.unless(func(*state) bool { return true }, "")
	if p.Waiting != nil {
		return p, decision{}, nil
	}
	const instead = ` "--force --keep-all" keeps every record and aborts what is open, which may ` +
		`tear transactions.`
	if polled.im.Mirror().SourceID == "" {
		return p, decision{}, refusef("The mirror has never reached its source, and has nothing.")
	}
	if c == nil && !how.KeepAll {
		return p, decision{},
			refusef("There is no consistent point, because %s.%s", d.ledger.whyNoPoint(), instead)
	}
	var broken error
	result := newDecision(polled.im, func(t *cluster.Topic, k key) int64 {
		s := polled.states[k]
		switch {
		case t.Name == cluster.TransactionState: // its producers must begin anew
			return 0
		case how.KeepAll && s.HW < s.Intact: // copied anew: later records replace earlier ones
			return max(s.HW, s.End)
		case how.KeepAll: // every replica that may be elected has this much
			return s.HW
		case c.Ends.has(k) && c.Ends.of(k) < s.Intact:
			broken = refusef("The consistent point is lost: since then, a partition has been "+
				"copied anew, or has skipped records that the source had deleted.%s", instead)
		case c.Ends.of(k) > s.HW:
			p.Waiting = notes{{Topic: t.Name, Partitions: []int32{k.Index},
				Text: "it lacks records below the consistent point; if that lasts, only " +
					"--keep-all can promote"}}
		case !t.Internal:
			p.RemovedOffsets += s.HW - max(c.Ends.of(k), min(s.Intact, s.HW))
		}
		return c.Ends.of(k)
	})
	if how.KeepAll {
		p.Aborted = producersIn(polled.open())
		return p, result, nil
	}
	p.Cut = c.Time
	p.Completed = c.Completed
	p.Aborted = c.Aborted
	commits := map[key][]int64{}
	for _, at := range c.Commit {
		commits[at.Key] = append(commits[at.Key], at.Offset)
	}
	eachPartition(polled.im, func(t *cluster.Topic, k key) {
		result.ends[t.Name][k.Index].Commit = commits[k]
	})
	return p, result, broken
}

// decide commits a promotion.
func (d *director) decide(ctx context.Context, p plan, result decision) (err error) {
	p.Time = time.Now().UTC()
	change := cluster.MirrorChange{Next: result.im.Mirror(), Director: d.epoch}
	next := &change.Next
	next.Phase = cluster.Sealing
	next.Cuts = result.ends
	next.FirstProducerID = firstProducerID(p.Time)
	if name := cluster.ConsumerOffsets; p.Offsets != nil && result.im.Topic(name) == nil {
		t := cluster.MirroredTopic{
			Name: name, Epochs: make([]int32, d.link.node.InternalPartitions(name)),
			Configs: map[string]string{},
		}
		d.link.placeInternal(&t)
		change.Topics = append(change.Topics, t)
	}
	next.Plan, err = json.Marshal(p)
	if err == nil {
		_, err = d.link.change(ctx, change)
	}
	return err
}

// completeSeal admits clients once every leader has sealed its logs. It returns what is missing if
// that takes long.
func (d *director) completeSeal(ctx context.Context) (waiting []report.MirrorNote) {
	for began := time.Now(); d.link.node.Image().Mirror().Phase == cluster.Sealing; {
		all := d.link.collect(ctx, call{Seal: d.link.node.Image().Index}, pollTimeout)
		waiting = all.unless(func(s *state) bool { return s.Sealed },
			"too few of its replicas have confirmed the truncation")
		if waiting == nil {
			next := all.im.Mirror()
			p := planOf(all.im)
			next.Phase = cluster.Promoted
			p.Offsets = nil
			next.Plan, _ = json.Marshal(p) // The value was decoded from JSON.
			if _, err := d.link.change(ctx, cluster.MirrorChange{Next: next}); err != nil {
				waiting = notes{noteOf(err)}
			} else {
				d.link.log.Info("the mirror is promoted", "forced", p.Forced,
					"removed", p.RemovedOffsets)
			}
		}
		if waiting == nil || time.Since(began) > attemptTime || !sleep.For(ctx, pollInterval) {
			break
		}
	}
	d.sealWaits.Store(&waiting)
	return waiting
}
