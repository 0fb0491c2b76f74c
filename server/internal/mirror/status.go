package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"oncelog/cluster"
	"oncelog/network"
	"oncelog/protocol/report"
	"oncelog/server/internal/handler"
)

// maxNotes bounds the notes about topics in a list. Those about the whole mirror have as much room
// again, so that no number of topics hides one.
const maxNotes = 100

const moreNotes = "there are more notes than this list can hold"

// notes is a list in which the partitions of a topic share a note.
type notes []report.MirrorNote

// add adds a note about a partition, a topic if index is negative, or the mirror if topic is "".
func (l *notes) add(topic string, index int32, text string) {
	i := slices.IndexFunc(*l, func(n report.MirrorNote) bool {
		return n.Topic == topic && n.Text == text
	})
	if i < 0 && text != moreNotes && (topic != "" && len(*l) >= maxNotes || len(*l) >= 2*maxNotes) {
		l.add("", -1, moreNotes)
		return
	}
	if i < 0 {
		i = len(*l)
		*l = append(*l, report.MirrorNote{Topic: topic, Text: text})
	}
	if index >= 0 {
		(*l)[i].Partitions = append((*l)[i].Partitions, index)
	}
}

// addDetailed adds a note about a whole topic; see report.MirrorNote.Detail.
func (l *notes) addDetailed(topic, text, detail string) {
	l.add(topic, -1, text)
	if last := &(*l)[len(*l)-1]; last.Topic == topic && last.Text == text {
		last.Detail = detail
	}
}

func (l notes) partitions() (n int) {
	for _, note := range l {
		n += len(note.Partitions)
	}
	return n
}

// noteOf returns the note for an error of the source or of another node.
func noteOf(err error) report.MirrorNote {
	var l notes
	if t, ok := errors.AsType[topicError](err); ok {
		l.add(t.topic, t.index, t.Error())
	} else if m, ok := errors.AsType[*handler.MessageError](err); ok {
		l.add("", -1, m.Message)
	} else {
		l.add("", -1, fmt.Sprintf("the source cannot be copied: %.1000v", err))
	}
	return l[0]
}

// A view is the director's state as of its latest step. It is immutable.
type view struct {
	ledger      *ledger
	inventory   *inventory
	settingsErr error
	sampleErr   error
}

func (d *director) publish() {
	d.view.Store(&view{d.ledger, d.inventory, d.settingsErr, d.sampleErr})
}

func (d *director) weaker(l *ledger) notes { return d.inventory.weaker(l, d.link.node.Image()) }

// weaker returns what cannot be guaranteed because the source hides internal topics.
func (i *inventory) weaker(l *ledger, im *cluster.Image) (list notes) {
	if i.hidden[cluster.ConsumerOffsets] {
		list.add("", -1, "The source hides "+cluster.ConsumerOffsets+", so only the offsets of "+
			"groups are copied, and their members must join again. A commit on the source after "+
			"the promotion is not noticed.")
	}
	if i.hidden[cluster.TransactionState] ||
		l.Transactional && im.Topic(cluster.TransactionState) == nil {
		list.add("", -1, "The source hides "+cluster.TransactionState+", so transactional "+
			"producers must be restarted.")
	}
	if list != nil {
		list.add("", -1, "A cutover waits until no transaction is open, and a forced promotion "+
			"may tear transactions.")
	}
	return list
}

func (l *ledger) whyNoPoint() string {
	if l.NoCut == "" && l.Cut == nil {
		return "the first samples of the source are not copied yet"
	}
	return l.NoCut
}

func (d *director) status(ctx context.Context) *report.Mirror {
	request := d.newPoll(d.view.Load().ledger)
	request.Floor = nil // Only a poll with the source's time may remove records.
	return d.summarize(d.link.collect(ctx, call{Poll: request}, pollTimeout))
}

// summarize returns the status after a poll, and updates the metrics.
func (d *director) summarize(polled *nodeStates) *report.Mirror {
	v := d.view.Load()
	s := outline(polled.im)
	waiting := d.sealWaits.Load()
	if s.Phase != report.MirrorCopying {
		if waiting != nil && s.Promotion != nil {
			s.Promotion.Waiting = *waiting
		}
		return s
	}
	s.Groups = v.inventory.groups
	access, _ := cluster.DecodeAccess(polled.im.Mirror().Access) // The controller has checked it.
	s.ACLs = len(access.ACLs)
	remembered := d.link.memoryOf(polled.im.Mirror())
	s.NotCopied = slices.Concat(v.inventory.notCopied, polled.lowerSettings(remembered))
	grace := d.link.grace()
	s.Deleted = append(deletedOnSource(polled, remembered, grace),
		remembered.postponements(polled.im, func(since time.Time) string {
			return "the mirror follows from " + minuteOf(since.Add(grace))
		})...)
	s.Deleted = append(s.Deleted, polled.damageOfKept(remembered)...)
	s.Deleted = append(s.Deleted, v.ledger.lostOffsets(polled.copies(), remembered)...)
	s.Held = heldCopies(polled)
	if v.inventory.time.IsZero() {
		s.Groups = v.ledger.Groups
		s.NotCopied = slices.Concat(remembered.NotCopied, s.NotCopied)
	}
	s.Weaker = v.inventory.weaker(v.ledger, polled.im)
	s.NoCut = v.ledger.whyNoPoint()
	if v.inventory.hidden[cluster.ShareGroupState] {
		s.NotCopied = append(s.NotCopied,
			report.MirrorNote{Text: "the state of share groups: the source hides it"})
	}
	if v.inventory.blind && v.inventory.hidden[cluster.ConsumerOffsets] {
		s.NotCopied = append(s.NotCopied, report.MirrorNote{Text: "the offsets of the groups " +
			"that the login may not describe, because the source does not list those groups"})
	}
	read := latestOf(v.ledger.SettingsRead, v.inventory.time)
	if remembered.Guarded && !read.IsZero() && time.Since(read) > maxExposure {
		s.NotCopied = append(s.NotCopied, report.MirrorNote{Text: "changes of the ACLs since " +
			read.UTC().Format(time.DateTime) + " UTC. A user who has lost a right since then " +
			"still has it here, also for later records"})
	}
	describePoint(s, v.ledger.Cut, polled.copies())
	for _, a := range polled.nodes {
		s.LostOffsets += a.Lost
	}
	for _, p := range polled.states {
		s.LagMillis = max(s.LagMillis, p.Lag.Milliseconds())
		s.LagOffsets += max(p.SourceEnd-p.HW, 0)
	}
	s.Problems = v.problems(polled, remembered)
	if d.problems.Swap(int64(len(s.Problems))) == 0 && len(s.Problems) > 0 {
		d.link.log.Warn("the mirror has a problem", "first", s.Problems[0].String())
	}
	return s
}

// describePoint adds the consistent point to a status, if a promotion could use it. p may be nil.
func describePoint(s *report.Mirror, p *consistentPoint, copies []copyState) {
	isBroken := func(c copyState) bool { return c.state != nil && p.isBrokenBy(c) }
	switch {
	case p == nil:
	case slices.ContainsFunc(copies, isBroken):
		s.NoCut = cmp.Or(s.NoCut, "a log has been copied anew, compacted or trimmed beyond it")
	default:
		s.Cut = p.Time
		s.CutAgeMillis = max(time.Since(p.Time).Milliseconds(), 0)
	}
}

// heldCopies returns the partitions whose ready copies are not in their logs yet.
func heldCopies(polled *nodeStates) (list notes) {
	ready, _ := readyEnds{}.with(polled.nodes)
	for _, c := range polled.copies() {
		if ready.of(c.key) > 0 {
			list.add(c.topic, c.key.Index, "a complete new copy replaces its log once all "+
				"partitions have caught up, so that the consistent point stays")
		}
	}
	return list
}

// deletedOnSource returns what the mirror keeps although its source no longer has it.
func deletedOnSource(polled *nodeStates, remembered *memory, grace time.Duration) notes {
	list := remembered.deletions(func(id string, t deletion) string {
		if t.Replaced {
			return replacedText(t, polled.filesOf(id, t, grace))
		}
		if t.NewName != "" {
			return renamedText
		}
		if t.Doubtful && !remembered.diverges() {
			return doubtfulText
		}
		if remembered.diverges() {
			return "the source no longer has it, and the mirror keeps it while a partition " +
				"has diverged"
		}
		return "the source has deleted it, and the mirror keeps it until " +
			minuteOf(t.Time.Add(grace))
	})
	for _, c := range polled.copies() {
		if c.state != nil && len(c.Orphans) > 0 {
			list.add(c.topic, c.key.Index, "a transaction that was open at its deletion hides the "+
				`later records, which "oncelog consume --uncommitted" shows with the aborted ones`)
		}
	}
	return append(list, recordsAside(polled, remembered, grace)...)
}

// problems returns what keeps the mirror from copying, with each cause once.
func (v *view) problems(polled *nodeStates, remembered *memory) notes {
	problems := slices.Concat(v.inventory.problems, polled.damage(remembered))
	stale := v.ledger.Sample == nil || time.Since(v.ledger.Sample.Time) > graceTime
	if stale && v.settingsErr != nil {
		problems = append(problems, noteOf(v.settingsErr))
	} else if stale && v.sampleErr != nil && problems == nil {
		problems = append(problems, noteOf(v.sampleErr))
	}
	for _, id := range slices.Sorted(maps.Keys(polled.nodes)) {
		if a := polled.nodes[id]; a.Problem != "" && v.settingsErr == nil && v.sampleErr == nil {
			problems.add("", -1, fmt.Sprintf("node %d: %s", id, a.Problem))
		}
	}
	for _, note := range polled.unless(func(p *state) bool {
		return p.Problem == "" || !p.Stopped && !p.Stuck && v.settingsErr != nil
	}, "") {
		repeats := func(n report.MirrorNote) bool { return n.String() == note.String() }
		if len(problems) < maxNotes && !slices.ContainsFunc(problems, repeats) {
			problems = append(problems, note)
		}
	}
	return problems
}

// outline returns the part of the status that is in the metadata.
func outline(im *cluster.Image) *report.Mirror {
	p := planOf(im).Promotion
	s := &report.Mirror{Phase: p.Phase, Source: im.Mirror().SourceID}
	if im.Mirror().Phase >= cluster.Sealing {
		s.Promotion = &p
	} else if im.Mirroring() {
		for t := range im.Topics() {
			if !t.Internal && t.Name != cluster.MirrorSamples {
				s.Topics++
				s.Partitions += len(t.Partitions)
			}
		}
	}
	return s
}

// Status serves report.KindMirror.
func (m *Mirror) Status(ctx context.Context, r *network.Request, _ string) (*report.Mirror, error) {
	s := outline(m.link.node.Image())
	if m.link.node.Mirroring() {
		ctx, cancel := context.WithTimeout(ctx, 2*pollTimeout)
		defer cancel()
		if a, err := m.callDirector(ctx, call{Status: true}); err == nil && a.Status != nil {
			s = a.Status
		} else if err != nil {
			s.Problems = notes{noteOf(err)}
		}
	}
	for _, list := range []*[]report.MirrorNote{
		&s.Problems, &s.NotCopied, &s.Weaker, &s.Deleted, &s.Held,
	} {
		*list = m.visible(r, *list)
	}
	if s.Promotion != nil {
		m.hideTopics(r, s.Promotion)
	}
	return s, nil
}

func (m *Mirror) hideTopics(r *network.Request, p *report.Promotion) {
	for _, list := range []*[]report.MirrorNote{
		&p.Waiting, &p.Late, &p.Deleted, &p.Written, &p.Damaged, &p.Denied, &p.NotCopied,
		&p.LowerSettings, &p.Weaker,
	} {
		*list = m.visible(r, *list)
	}
}

// visible returns a copy of notes without the names of the topics that a client may not describe.
func (m *Mirror) visible(r *network.Request, list []report.MirrorNote) []report.MirrorNote {
	list = append([]report.MirrorNote{}, list...)
	for i, note := range list {
		if note.Topic != "" && m.link.node.Guard.Hides(r, note.Topic) {
			list[i] = report.MirrorNote{Text: "a topic that you may not describe: " + note.Text}
		}
	}
	return list
}

type metrics struct{ bytes prometheus.Counter }

func (x *metrics) register(m *Mirror, registerer prometheus.Registerer) {
	x.bytes = prometheus.NewCounter(prometheus.CounterOpts{
		Name: "oncelog_mirror_copied_bytes_total",
		Help: "Bytes of records that this node has copied from the mirror's source.",
	})
	gauge := func(name, help string, value func() float64) prometheus.Collector {
		return prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help}, value)
	}
	ofDirector := func(value func(*director) float64) func() float64 {
		return func() float64 {
			if d := m.director.Load(); d != nil &&
				m.link.node.Image().Mirror().Phase == cluster.Copying {
				return value(d)
			}
			return 0
		}
	}
	registerer.MustRegister(x.bytes,
		prometheus.NewCounterFunc(prometheus.CounterOpts{
			Name: "oncelog_mirror_lost_offsets_total",
			Help: "Offsets that the mirror's source has deleted before this node copied them.",
		}, func() float64 { return float64(m.copier.lost.Load()) }),
		gauge("oncelog_mirror_lag_seconds",
			"Time since the slowest partition that this node copies last had every record.",
			m.copier.lag),
		gauge("oncelog_mirror_problems",
			"Problems in the mirror's status; only the node that directs it has them.",
			ofDirector(func(d *director) float64 { return float64(d.problems.Load()) })),
		gauge("oncelog_mirror_cut_age_seconds",
			"How far a forced promotion would go back, or the mirror's age without a consistent "+
				"point; only on the node that directs it.", ofDirector((*director).pointAge)),
		gauge("oncelog_mirror_late_partitions",
			"Partitions of the source that were written in the ten minutes after a promotion.",
			func() float64 {
				p := planOf(m.link.node.Image())
				if m.director.Load() == nil || time.Since(p.Time) > watchTime {
					return 0
				}
				return float64(notes(p.Late).partitions())
			}))
}

// pointAge is 0 for a source that allows no consistent point, which the status says.
func (d *director) pointAge() float64 {
	switch v := d.view.Load(); {
	case v.ledger.Cut != nil:
		return time.Since(v.ledger.Cut.Time).Seconds()
	case v.inventory.weaker(v.ledger, d.link.node.Image()) != nil:
		return 0
	}
	return time.Since(d.link.node.Image().Mirror().Began).Seconds()
}

func (c *copier) lag() (seconds float64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, p := range c.copies {
		seconds = max(seconds, c.lagLocked(p).Seconds())
	}
	return seconds
}

// lagLocked counts from the director's last sample while a new leader has not caught up.
func (c *copier) lagLocked(p *progress) time.Duration {
	if p.horizon >= 0 && !c.complete.IsZero() {
		return time.Since(c.complete)
	}
	return time.Since(p.caughtUp)
}
