package mirror

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"oncelog/cluster"
	"oncelog/internal/sleep"
	"oncelog/protocol/report"
)

// A director samples the source, has its settings copied, and promotes the mirror. It lives for one
// leader epoch of cluster.MirrorSamples.
type director struct {
	link *link
	term
	began     time.Time
	ctx       context.Context // ends with the term
	interrupt atomic.Pointer[context.CancelFunc]
	starves   atomic.Bool // no promotion may interrupt the round

	// turn has capacity 1. Its holder owns the fields below.
	turn   chan struct{}
	ledger *ledger
	next   *sample // not copied yet; may be nil
	// sampled is the inventory as of next, and report is one that storeOffsets waits with.
	sampled, report *inventory
	taken           time.Time // of the last inventory whose offsets the ledger has
	inventory       *inventory
	// last is the latest sample, and still is when the first one that equals it was complete.
	last                   *sample
	still                  time.Time
	offsetsStill           time.Time // likewise for the offsets of the inventory
	hold                   hold
	schedule               schedule
	sampleErr, settingsErr error
	// waited is the time that a pass has waited for comparisons. It must not delay the next pass.
	waited      time.Duration
	exposure    exposure
	rulesRead   time.Time // see gate
	unapplied   bool      // the last change of the rules has failed
	graceClock  graceClock
	quorum      quorumCheck
	identity    identity
	measurement measurement
	serial      int64 // of the last stored ledger
	clock       sourceClock
	backups     sourceBackups
	ahead       notes // see clocksAhead; of the last poll
	uncommitted uncommitted
	heard       time.Time // see nodeStates.heard; of the last poll
	anchor      *conn     // see anchor.go; may be nil
	where       whereabouts
	unseen      time.Time // since when the known brokers have not responded, or zero
	copy        sighting
	storedWhere whereabouts // as the last ledger has them
	uncompared  notes       // the bootstrap addresses that hung in the last attempt of a cutover
	passes      int         // over the settings
	outage      time.Time   // when the source has last been out of sight, or else began
	shrank      time.Time   // when a sample has last had a shorter log than the ledger's

	needsStable bool            // a cutover makes the pass; see OffsetFetch's RequireStable
	uneven      map[string]bool // see nodeStates.unevenDefaults
	tornAbort   bool            // the last probe has found a difference; see spanning.go
	hasGaps     bool            // the last poll has found state.Gaps
	probed      time.Time       // when the source was last asked for those
	maxProducer int64           // the highest id that a node has reported
	// asked is when the director has last asked for a comparison, which names the round.
	asked time.Time
	// renewed is when a cutover has replaced all connections. It is zero once one has used that.
	renewed   time.Time
	attempted time.Time // when the last attempt of a cutover has ended
	reread    int64     // see poll.Reread; the attempts of one command share it
	// listed has when the anchor has last listed each topic, by its id.
	listed map[string]time.Time
	// watched has the offsets of the source below which no late write was found.
	watched map[key]int64

	// For the status and the metrics.
	view      atomic.Pointer[view]
	sealWaits atomic.Pointer[[]report.MirrorNote]
	problems  atomic.Int64
}

// direct runs the director of a term until ctx is done.
func (m *Mirror) direct(ctx context.Context, t term) {
	d := &director{link: m.link, term: t, began: time.Now(), ctx: ctx, turn: make(chan struct{}, 1)}
	d.outage = d.began
	d.inventory = new(inventory)
	d.listed = map[string]time.Time{}
	d.watched = map[key]int64{}
	for d.load(ctx) != nil {
		if !sleep.For(ctx, time.Second) {
			return
		}
	}
	d.graceClock = resumeClock(d.began, d.ledger.Stored, d.ledger.Watched)
	d.where = d.ledger.Where
	d.storedWhere = d.where
	if login, err := d.link.source.currentLogin(); err == nil { // The first round reports it.
		d.where = d.where.from(login.bootstrap, d.lastSampled())
	}
	d.link.source.follow(d.where.Brokers)
	m.copier.refresh()
	d.publish()
	m.director.Store(d)
	defer m.director.CompareAndSwap(d, nil)
	for wait := time.Duration(0); ; <-d.turn {
		sleep.For(ctx, wait)
		d.turn <- (struct{}{})
		if ctx.Err() != nil {
			d.anchor.close()
			return // with the turn, so that no promotion outlives the term
		}
		round, interrupt := context.WithCancel(ctx)
		d.interrupt.Store(&interrupt)
		d.starves.Store(d.schedule.starves(d.heard))
		began := time.Now()
		wait = d.round(round)
		d.schedule.afterRound(began, round.Err() != nil)
		interrupt()
	}
}

// round does what is due, and returns the time until the next.
func (d *director) round(ctx context.Context) time.Duration {
	switch d.link.node.Image().Mirror().Phase {
	case cluster.Sealing:
		d.completeSeal(ctx)
		return minRefresh
	case cluster.Promoted:
		d.anchor.close()
		return d.watch(ctx)
	}
	polled := d.record(ctx)
	d.followFetchers(polled)
	d.rememberStops(ctx, polled)
	_ = d.pinDefaults(ctx, polled) // The next round repeats it.
	d.release(ctx, polled)
	d.summarize(polled)
	if began := time.Now(); d.schedule.copiesSettings(began) {
		d.link.source.renew(d.shrank) // Its connections may lead to another copy.
		// Other layouts take turns too, and could leave every pass to a broker with old ACLs.
		d.passes++
		d.link.source.setTurn(d.passes)
		d.waited = 0
		err := d.copySettings(ctx)
		d.schedule.afterSettings(began.Add(d.waited), time.Now(), d.inventory.size(), err)
		if err != nil && ctx.Err() != nil { // An interruption says nothing about the source.
			return d.schedule.wait(time.Now())
		}
		d.settingsErr = err
		d.publish()
		if d.settingsErr == nil || errors.As(d.settingsErr, new(newSourceError)) {
			d.rememberProblems(ctx, polled)
		}
	}
	if began := time.Now(); d.schedule.samples(began) {
		s, err := d.sample(ctx, polled.trimmed())
		if err == nil {
			err = polled.checkWithin(s.Ends)
			if err != nil {
				d.shrank = s.Time
			}
		}
		if err == nil {
			s.Kept, err = polled.endsBeside(s, d.ledger.Sample)
		}
		if err == nil {
			d.next = s
			d.sampled = d.inventory
		}
		if ctx.Err() == nil {
			d.sampleErr = err
		}
		d.schedule.afterSample(began, time.Now(), err)
		d.publish()
	}
	if began := time.Now(); d.schedule.checksTopics(began) {
		_, _ = d.checkTopics(ctx) // The pass over the settings reports what is wrong.
		d.schedule.afterCheck(began, time.Now())
	}
	return d.schedule.wait(time.Now())
}

// checkTopics returns the source's layout if the mirror has every topic of it. Otherwise it makes
// the settings due.
func (d *director) checkTopics(ctx context.Context) (*layout, error) {
	l, err := d.describe(ctx)
	if err != nil {
		// After a slow pass, the next may be a minute away. Only that pass starts the guard.
		d.schedule.hastenSettings()
		return nil, err
	}
	if err := d.compareTopics(l); err != nil {
		if time.Since(d.inventory.time) > sampleInterval/2 {
			d.schedule.hastenSettings()
		}
		return nil, err
	}
	return l, nil
}

// sample reads the ends of the source's logs, and the starts of the trimmed topics.
func (d *director) sample(ctx context.Context, trimmed []string) (*sample, error) {
	l, err := d.checkTopics(ctx)
	if err != nil {
		return nil, err
	}
	// The start in a fetch may be a follower's, which leaves out the tier. This asks the leaders.
	starts := offsets{}
	trimmed = slices.DeleteFunc(trimmed, func(t string) bool { return l.topics[t].leaders == nil })
	if err := d.link.source.readOffsets(ctx, l, trimmed, asConsumer, earliest, starts); err != nil {
		return nil, err
	}
	sizes := d.sizesAfterDeletions(ctx, l, starts)
	s := &sample{Time: time.Now(), Starts: starts, Sizes: sizes, Ends: offsets{}}
	var log, internal, data []string
	for _, name := range slices.Sorted(maps.Keys(l.topics)) {
		id := l.topics[name].id.String()
		switch {
		case d.inventory.hidden[name]:
		case name == cluster.TransactionState:
			log = []string{name}
			s.Log = id
			s.Internal = append(s.Internal, id)
		case cluster.IsInternal(name):
			internal = append(internal, name)
			s.Internal = append(s.Internal, id)
		default:
			data = append(data, name)
		}
	}
	for i, names := range [][]string{log, internal, data, log} {
		if err := d.link.source.readOffsets(ctx, l, names, asConsumer, latest, s.Ends); err != nil {
			return nil, err
		}
		if i == 0 {
			s.Before = s.Ends[s.Log]
		}
	}
	if err := d.link.source.confirm(ctx, l); err != nil {
		return nil, err
	}
	if err := d.checkOneQuorum(ctx, l); err != nil {
		return nil, err
	}
	if d.last == nil || !slices.Equal(s.Before, s.Ends[s.Log]) ||
		!maps.EqualFunc(d.last.Ends, s.Ends, slices.Equal) {
		d.still = time.Now()
	}
	d.last = s
	return s, d.checkGrowth(s)
}

// compareTopics returns an error unless the mirror has exactly the topics of l, apart from those
// that it keeps after their deletion.
func (d *director) compareTopics(l *layout) error {
	im := d.link.node.Image()
	remembered := d.link.memoryOf(im.Mirror())
	for t := range im.Topics() {
		_, listed := l.topics[t.Name]
		if listed == remembered.keeps(keyOf(t.ID, 0).Topic) && t.Name != cluster.MirrorSamples {
			return topicError{t.Name, -1, errors.New("the source has added or removed it")}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(l.topics)) {
		from := l.topics[name]
		t := im.Topic(name)
		if t != nil && t.ID == from.id && len(t.Partitions) > len(from.leaders) {
			return topicError{name, -1, errors.New("the source has fewer partitions of it than " +
				"before, as after a restore; the mirror keeps its records")}
		}
		if !d.inventory.hidden[name] &&
			(t == nil || t.ID != from.id || len(t.Partitions) != len(from.leaders) ||
				t.NeedsHigherEpochs(from.epochs)) {
			return topicError{name, -1, errors.New("it is not set up on the mirror yet")}
		}
	}
	return nil
}

// checkGrowth returns an error if a partition of the source has shrunk.
func (d *director) checkGrowth(s *sample) (err error) {
	eachPartition(d.link.node.Image(), func(t *cluster.Topic, k key) {
		if before := d.ledger.Sample; before != nil && s.Ends.has(k) &&
			s.Ends.of(k) < before.Ends.of(k) {
			err = topicError{t.Name, k.Index, diverged(before.Ends.of(k))}
			d.shrank = s.Time
		}
	})
	return err
}

// newPoll returns a poll with the limits of a ledger.
func (d *director) newPoll(l *ledger) *poll {
	p := &poll{Complete: d.link.node.Image().Mirror().Began, Hold: true}
	p.Floor, p.Starts = l.limits()
	p.Stalled = l.isStalled()
	if l.Sample != nil {
		p.Complete = l.Sample.Time
		p.SourceSizes = l.Sample.Sizes
	}
	return p
}

// pollAll sends a poll to the brokers. The caller has the turn.
func (d *director) pollAll(ctx context.Context, p *poll) *nodeStates {
	timeout := pollTimeout
	if p.Final {
		timeout += scanTimeout
	}
	p.ReliedOn = d.ledger.reliedOn()
	p.Director = d.epoch
	p.Serial = d.serial
	p.Brokers = d.where.Brokers
	p.Unapplied = d.unapplied
	if !d.rulesRead.IsZero() {
		p.RulesAge = max(time.Since(d.rulesRead), 1)
	}
	p.SourceTime = d.clock.now()
	p.Unclocked = d.clock.asked.IsZero()
	p.Unread = slices.Sorted(maps.Keys(d.inventory.unread))
	polled := d.link.collect(ctx, call{Poll: p}, timeout)
	if len(polled.nodes) > 0 {
		d.uneven = polled.unevenDefaults()
	}
	d.heard = polled.heard()
	d.ahead = polled.clocksAhead()
	d.hasGaps = false
	took := time.Since(polled.asked)
	for _, s := range polled.states {
		if s.Unbroken > 0 { // Its node has measured it up to that much later than asked.
			s.Unbroken = max(s.Unbroken-took, 1)
		}
		d.hasGaps = d.hasGaps || s.Gaps != nil
	}
	for _, a := range polled.nodes {
		d.maxProducer = max(d.maxProducer, d.ledger.MaxProducer, a.MaxProducer)
	}
	return polled
}

// noteStall stores that records are copied while the ledger stands still. A forced promotion would
// remove them.
func (d *director) noteStall(ctx context.Context, polled *nodeStates) {
	heard := polled.heard()
	ready, raised := d.ledger.Ready.with(polled.nodes)
	if d.ledger.Cut == nil || heard.Sub(d.ledger.lastHeard()) < graceTime && !raised {
		return
	}
	next := *d.ledger
	next.Heard = latestOf(next.Heard, heard)
	next.Ready = ready
	next.MaxProducer = d.maxProducer
	if d.store(ctx, &next) == nil {
		d.ledger = &next
	}
}

const hidesText = "the source hides its internal topics"

// record polls the brokers, and advances the ledger if they have the next sample.
func (d *director) record(ctx context.Context) *nodeStates {
	polled := d.pollAll(ctx, d.newPoll(d.ledger))
	if d.noteLosses(ctx, polled) || !d.checkIdentity(ctx, polled) {
		d.noteStall(ctx, polled)
		return polled
	}
	if d.next == nil || polled.lacks(d.next) != nil {
		d.noteStall(ctx, polled)
		d.storeOffsets(ctx, polled)
		return polled
	}
	next := d.ledger.restart(d.next, polled.open(), d.ledger.NoCut)
	// A topic that was hidden has not been empty at the last sample.
	shown := d.ledger.NoCut == hidesText && len(d.next.Internal) > len(d.ledger.Sample.Internal)
	if old := d.ledger; old.Sample != nil && !old.Sample.regains(d.next) && !shown &&
		old.Short == nil {
		request := &scan{From: old.Sample.Ends, To: d.next.Ends, Cold: !old.Warm}
		scanned := d.link.collect(ctx, call{Scan: request}, scanTimeout+pollTimeout)
		var ranges []*txnRanges
		var failure *report.MirrorNote
		for _, id := range slices.Sorted(maps.Keys(scanned.nodes)) {
			if a := scanned.nodes[id]; a.Failure != nil {
				failure = a.Failure
			}
			for _, e := range scanned.nodes[id].Excerpts {
				if s := scanned.states[e.Key]; s != nil && s.node == id {
					ranges = append(ranges, e)
				}
			}
		}
		switch {
		case ctx.Err() != nil:
			return polled
		case failure != nil:
			next.NoCut = "in one partition, " + failure.Text
		case scanned.unless(func(*state) bool { return true }, "") != nil:
			return polled
		default:
			next = old.advance(d.next, ranges)
		}
	}
	ready, _ := d.ledger.Ready.with(polled.nodes)
	next.Ready = ready.beyond(polled)
	next.Groups = d.inventory.groups
	next.SettingsRead = latestOf(d.ledger.SettingsRead, d.inventory.time)
	next.Offsets = d.ledger.Offsets
	next.OffsetsRead = d.ledger.OffsetsRead
	var undone []groupOffset
	if d.sampled.time.After(d.taken) {
		undone = d.takeOffsets(next, d.sampled, polled)
	}
	next.MaxProducer = d.maxProducer
	next.Unsure = d.ledger.unsureAt(d.next, d.link.memory())
	if d.weaker(next) != nil {
		next.Cut = nil
		next.NoCut = hidesText
	}
	if err := d.store(ctx, next); err == nil {
		d.ledger = next
		d.taken = latestOf(d.taken, d.sampled.time)
		d.link.logUndone(undone)
		d.next = nil
		d.schedule.afterRecord()
		d.publish()
	}
	return polled
}
