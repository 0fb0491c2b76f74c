package mirror

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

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
	// maxInterruption is how long forced attempts may end every round of the director.
	maxInterruption = 10 * time.Second
	// pollInterval is the time between the polls of a promotion.
	pollInterval = 10 * time.Millisecond
)

// A plan is the part of a promotion that only this package reads.
type plan struct {
	report.Promotion
	Offsets  []groupOffset `json:"offsets,omitempty"`  // see offsets.go
	Shares   []stateRecord `json:"shares,omitempty"`   // see rewind.go
	Starts   []position    `json:"starts,omitempty"`   // of the logs that begin later on the source
	Doubtful []string      `json:"doubtful,omitempty"` // the topics that the source no longer has
	// Trimmed has the starts of the logs whose first segments may have records that the source has
	// deleted early. Those records are guarded for Grace, unlike what clients delete later.
	Trimmed offsets `json:"trimmedTo,omitempty"`
	Watched bool    `json:"watched,omitempty"` // the last look at the source is done
	// TopicIDs has the sorted ids of the promoted topics, until the watch of the source ends.
	TopicIDs []string      `json:"topicIds,omitempty"`
	Grace    time.Duration `json:"grace,omitempty"` // see memory
	// Removed has the former ends of the logs that the promotion has truncated, for as long.
	Removed []position `json:"removedTo,omitempty"`
}

func planOf(im *cluster.Image) (p plan) {
	m := im.Mirror()
	if m.Phase > cluster.Copying {
		_ = json.Unmarshal(m.Plan, &p) // The value was encoded by a director.
	}
	p.Phase = map[cluster.MirrorPhase]string{
		cluster.Copying: report.MirrorCopying, cluster.Sealing: report.MirrorPromoting,
		cluster.Promoted: report.MirrorPromoted,
	}[m.Phase]
	return p
}

// PromotedAt returns the time of the promotion, or zero.
func PromotedAt(im *cluster.Image) time.Time { return planOf(im).Time }

// A PromoteRequest is the request of report.OpPromote.
type PromoteRequest struct {
	Promote report.Promote `json:"promote"`
}

// Audit describes the request for the audit log.
func (req PromoteRequest) Audit() control.Audit {
	p := req.Promote
	details := []any{"force", p.Force, "keepAll", p.KeepAll, "dryRun", p.DryRun}
	if p.AcceptLoss {
		details = append(details, "acceptLoss", true)
	}
	return control.Audit{Details: details}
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
	m.hideTopics(r, &p)
	return p, nil
}

func refusef(format string, args ...any) error {
	return handler.WithMessage(kerr.InvalidRequest, format, args...)
}

// joinRefusals returns one refusal with all reasons, or nil. One flag may accept all of them.
func joinRefusals(refusals []error) error {
	var texts []string
	for _, err := range refusals {
		if refusal, refuses := errors.AsType[*handler.MessageError](err); refuses {
			texts = append(texts, refusal.Message)
		}
	}
	if texts == nil {
		return nil
	}
	return refusef("%s", strings.Join(texts, " "))
}

func (d *director) promote(ctx context.Context, how report.Promote) (*report.Promotion, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(d.ctx, cancel)()
	if interrupt := d.interrupt.Load(); how.Force && interrupt != nil && !d.starves.Load() {
		(*interrupt)() // the round may be waiting for the source
	}
	select {
	case d.turn <- struct{}{}:
		defer func() { <-d.turn }()
	case <-ctx.Done():
		return nil, errNoDirector
	}
	if state := d.link.node.Image().Mirror(); state.Phase == cluster.Copying {
		prepare := d.planCutover
		if how.Force {
			prepare = d.planForced
		}
		p, result, err := prepare(ctx, how)
		// A deposed director has an old consistent point. It must not advise --keep-all, and cannot
		// commit this.
		if how.Force && err != nil && d.store(ctx, d.ledger) != nil {
			return nil, errNoDirector
		}
		p.Phase = report.MirrorCopying
		if err != nil || p.Waiting != nil || how.DryRun {
			return &p.Promotion, err
		}
		if err := d.decide(ctx, p, result); err != nil {
			return nil, err
		}
		d.link.logLowered(p.Offsets)
	}
	waiting := d.completeSeal(ctx)
	p := planOf(d.link.node.Image()).Promotion
	p.Waiting = waiting
	return &p, nil
}

// A decision is the ends of the logs after a promotion, with the image that they were made for.
type decision struct {
	im     *cluster.Image
	ends   map[string][]cluster.MirrorCut
	drop   []string                         // the ids of the topics to remove first
	topics map[string]cluster.MirroredTopic // whose settings change, by name
}

func newDecision(im *cluster.Image, ends map[string][]cluster.MirrorCut) decision {
	return decision{im: im, ends: ends, topics: map[string]cluster.MirroredTopic{}}
}

// settingsOf returns the settings that a topic has after the promotion.
func (r *decision) settingsOf(t *cluster.Topic) map[string]string {
	if changed, has := r.topics[t.Name]; has {
		return changed.Configs
	}
	return r.im.Config(kmsg.ConfigResourceTypeTopic, t.Name)
}

// set makes the promotion change one setting of a topic.
func (r *decision) set(t *cluster.Topic, name, value string) {
	settings := map[string]string{}
	maps.Copy(settings, r.settingsOf(t))
	settings[name] = value
	r.topics[t.Name] = cluster.MirroredTopic{Name: t.Name, ID: t.ID, Configs: settings}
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

// producerIDLead is how far above the highest copied id those of a promoted cluster begin. It
// exceeds the leap of a source's ids at a restart, which no record may show yet.
const producerIDLead = 1 << 37

// firstProducerID returns the lowest id of a cluster that is promoted now. An ordinary source has
// issued far fewer ids than the clock has microseconds.
func firstProducerID(now time.Time, highestCopied int64) int64 {
	return max(now.UnixMicro(), highestCopied+producerIDLead)
}

// decide commits a promotion.
func (d *director) decide(ctx context.Context, p plan, result decision) (err error) {
	p.Time = time.Now().UTC()
	p.Grace = d.link.grace()
	change := cluster.MirrorChange{Next: result.im.Mirror(), Director: d.epoch}
	for _, name := range slices.Sorted(maps.Keys(result.topics)) {
		change.Topics = append(change.Topics, result.topics[name])
	}
	next := &change.Next
	if result.drop != nil {
		var names []string
		for _, id := range parseIDs(result.drop) {
			names = append(names, result.im.TopicByID(id).Name)
		}
		next.Access = withoutDenialsOf(names, next.Access, d.inventory.acls)
		removal := cluster.MirrorChange{Next: *next, Delete: parseIDs(result.drop)}
		if _, err := d.link.change(ctx, removal); err != nil {
			return err
		}
		next.Version++
	}
	next.Phase = cluster.Sealing
	next.Cuts = result.ends
	next.FirstProducerID = firstProducerID(p.Time, d.maxProducer)
	if name := cluster.ConsumerOffsets; p.Offsets != nil && result.im.Topic(name) == nil {
		t := cluster.MirroredTopic{
			Name: name, Epochs: make([]int32, d.link.node.InternalPartitions(name)),
			Configs: map[string]string{},
		}
		d.link.placeInternal(&t)
		change.Topics = append(change.Topics, t)
	}
	for t := range result.im.Topics() {
		p.TopicIDs = append(p.TopicIDs, keyOf(t.ID, 0).Topic)
	}
	slices.Sort(p.TopicIDs)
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
			p.Shares = nil
			p.Starts = nil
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
