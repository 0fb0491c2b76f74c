package mirror

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"oncelog/cluster"
	"oncelog/internal/prose"
	"oncelog/protocol/report"
)

// maxPointLag is how long records may have been copied after the consistent point, before a forced
// promotion needs consent to remove them.
const maxPointLag = 10 * time.Second

const keepAllAdvice = ` "--force --keep-all" keeps every record and aborts what is open, which ` +
	`may tear transactions.`

// planForced uses what the mirror has.
func (d *director) planForced(ctx context.Context, how report.Promote) (plan, decision, error) {
	probed := d.probe(ctx)
	if err := d.pinDefaults(ctx, d.record(ctx)); err != nil {
		return plan{}, decision{}, err
	}
	im := d.link.node.Image()
	l := *d.ledger
	l.Cut = l.Cut.withReturned(d.link.memoryOf(im.Mirror()), func(topic string) bool {
		return im.TopicByID(parseIDs([]string{topic})[0]) != nil
	})
	request := d.newPoll(d.ledger)
	request.Final = true
	request.Reread = time.Now().UnixNano() // Nothing waits for large logs.
	if l.Cut != nil && !how.KeepAll {
		request.Point = l.Cut.Ends
	}
	polled := d.pollAll(ctx, request)
	if polled.im.Mirror().SourceID == "" {
		return plan{}, decision{},
			refusef("The mirror has never reached its source, and has nothing.")
	}
	l = *l.afterPoll(polled, d.serial)
	waiting := d.electHolders(ctx, polled, how)
	if waiting != nil {
		return plan{Promotion: report.Promotion{Forced: true, Waiting: waiting}}, decision{}, nil
	}
	remembered := d.link.memoryOf(polled.im.Mirror())
	f := &forcing{how: how, ledger: &l, memory: remembered, heard: polled.heard()}
	f.ready, _ = d.ledger.Ready.with(polled.nodes)
	f.unreplicated = unreplicatedAfter(remembered.Unreplicated, polled.copies(), polled.nodes)
	f.deleting = slices.Concat(polled.overBudget(), d.clocksAhead(remembered))
	f.polled = polled
	f.grace = d.link.grace()
	ends, err := f.decide(polled.copies())
	d.install(ctx, f.installs)
	p := f.plan
	p.Weaker = d.weaker(d.ledger)
	p.Trimmed = remembered.Trims.guarded(polled.copies(), nil, f.grace)
	p.Deleted = append(p.Deleted, remembered.postponements(polled.im, func(time.Time) string {
		return "here its retention, " + tombstoneSetting + " or " + lagSetting +
			" keeps more, until you change that"
	})...)
	p.Deleted = slices.Concat(p.Deleted, l.untrimmed(polled.copies()),
		recordsAside(polled, remembered, d.link.grace()))
	p.Damaged = append(polled.damage(remembered), polled.damageOfKept(remembered)...)
	p.Damaged = append(p.Damaged, nameUnreplicated(f.unreplicated, polled.copies())...)
	p.Offsets = withinEnds(offsetsOfTopics(p.Offsets, polled.im), ends)
	p.Denied = slices.Concat(remembered.denials(), remembered.lastProblems(), f.deleting,
		staleGroups(p.Offsets), l.oldOffsets(f.heard))
	if how.KeepAll && err == nil && p.Waiting == nil {
		p.Denied = append(p.Denied, l.uncopied(polled.copies())...)
		d.rewindGroups(ctx, f.newRewind(polled.copies(), ends), &p, how.AcceptLoss)
	} else if f.regroups && err == nil && p.Waiting == nil {
		p.Denied = append(p.Denied, d.lateGroups(ctx, polled.copies(), ends)...)
	}
	if (f.missing > 0 || f.rewinds) && err == nil && p.Waiting == nil {
		d.rewindGroups(ctx, f.rewindReplaced(polled.copies(), ends), &p, how.AcceptLoss)
	}
	p.Denied = slices.Concat(p.Denied, l.lateStarts(polled.copies()), orphaned(polled.copies()),
		remembered.lateRenames(l.offsetsCopiedUntil()))
	p.Denied = slices.Concat(p.Denied, probed.unasked, f.torn, uncopiedCommits(polled.copies()),
		d.ledger.Cut.uncovered(polled.copies(), remembered))
	p.SettingsRead = latestOf(l.SettingsRead, d.inventory.time)
	// Its metadata may be slower than the probe's patience, while its records arrive.
	p.SourceAnswers = probed.answers || f.heard.After(probed.began)
	p.Written = probed.written
	p.LowerSettings = polled.lowerSettings(remembered)
	p.NotCopied = d.lastNotCopied(remembered)
	result := newDecision(polled.im, ends)
	p.Denied = append(p.Denied, d.liftSizeLimits(polled, nil, nil, &result)...)
	p.Denied = slices.Concat(p.Denied, d.extendLimits(&l, &result),
		l.lostOffsets(polled.copies(), remembered))
	return p, result, err
}

// uncopied says what the logs of clients lack of the source, as far as the mirror knows.
func (l *ledger) uncopied(copies []copyState) (list notes) {
	var topics []string
	lacking := int64(0)
	for _, c := range copies {
		if c.state != nil && !cluster.IsInternal(c.topic) && c.SourceEnd > c.end() {
			topics = append(topics, c.topic)
			lacking += c.SourceEnd - c.end()
		}
	}
	if lacking > 0 {
		list.add("", -1, fmt.Sprintf("At least %s of %s had not been copied yet",
			prose.Count(lacking, "offset"), prose.Count(len(slices.Compact(topics)), "topic")))
	}
	if l.Sample == nil {
		list.add("", -1, "The first copy is not known to be complete, so any record may be missing")
	} else {
		list.add("", -1, "Records that the source has got after "+
			l.Sample.Time.UTC().Format(time.DateTime)+" UTC may be missing")
	}
	if until := l.offsetsCopiedUntil(); !until.IsZero() {
		list.add("", -1, "A group whose first commit to a topic, or whose topic's undelete, "+
			"follows "+until.UTC().Format(time.DateTime)+" UTC "+maySkip)
	}
	return list
}

// lateStarts names the logs that begin later than the source's are known to. A first segment that
// is lost looks like a deletion that the mirror has followed.
func (l *ledger) lateStarts(copies []copyState) (list notes) {
	for _, c := range copies {
		if c.state == nil || l.Sample == nil || !l.Sample.Ends.has(c.key) {
			continue
		}
		if start := max(l.Sample.Starts.of(c.key), c.SourceStart); c.Start > start {
			list.add(c.topic, c.key.Index, fmt.Sprintf("it lacks the offsets %d to %d, which are "+
				"lost unless the source has deleted them at the last moment", start, c.Start-1))
		}
	}
	return list
}

// orphaned names the partitions of deleted topics that have a transaction without its marker.
func orphaned(copies []copyState) (list notes) {
	for _, c := range copies {
		if c.state != nil && len(c.Orphans) > 0 {
			list.add(c.topic, c.key.Index, "a transaction that was open at its deletion is "+
				"aborted here, and may be committed in other topics")
		}
	}
	return list
}

// untrimmed names the partitions of clients whose copy has not followed a deletion yet.
func (l *ledger) untrimmed(copies []copyState) (list notes) {
	_, starts := l.limits() // A node that has restarted has not heard the source's.
	for _, c := range copies {
		if c.state != nil && !cluster.IsInternal(c.topic) &&
			c.Start < min(max(c.SourceStart, starts.of(c.key)), c.end()) {
			list.add(c.topic, c.key.Index, `it still has records that the source has deleted, `+
				`which its readers get unless you run "oncelog topic trim"`)
		}
	}
	return list
}

// A forcing decides where the logs end in a forced promotion. It is pure.
type forcing struct {
	how    report.Promote
	ledger *ledger
	memory *memory
	heard  time.Time // see nodeStates.heard
	ready  readyEnds // on any node
	grace  time.Duration
	polled *nodeStates

	unreplicated readyEnds
	deleting     notes // why nodes would delete records right after the promotion

	// The results.
	plan     plan
	removed  []string // the topics that lose records
	regroups bool     // a topic of the groups or share groups loses records
	missing  int      // the topics of the consistent point that the mirror has removed
	stopped  bool     // a partition is not copied any more
	unused   int64    // the offsets that only ready copies have
	unstable int64    // see unstableIn; of the logs that lose records
	installs []key    // the ready copies that must first replace their logs
	broken   bool     // a log no longer has its part of the consistent point
	rewinds  bool     // the point does not cover a topic, so its groups may be ahead
	torn     notes    // the partitions in which the point may tear transactions
	// written is when a log that loses records was last written. A crash forgets heard.
	written time.Time
}

func (f *forcing) decide(copies []copyState) (ends map[string][]cluster.MirrorCut, _ error) {
	p := &f.plan
	p.Forced = true
	p.Offsets = f.ledger.Offsets
	p.Waiting = f.unsettled(copies)
	point := f.ledger.Cut
	if p.Waiting != nil {
		return nil, nil
	}
	refusals := []error{f.checkWhole(copies), f.checkRollback(copies), f.checkDeletions()}
	if point == nil && !f.how.KeepAll {
		noPoint := refusef("There is no consistent point, because %s.%s", f.ledger.whyNoPoint(),
			keepAllAdvice)
		return nil, joinRefusals([]error{noPoint, f.checkRollback(copies)})
	}
	commits := map[key][]int64{}
	if f.how.KeepAll {
		p.Aborted = producersIn(openIn(copies))
	} else {
		p.Cut = point.Time
		p.Completed = point.Completed
		p.Aborted = point.Aborted
		for _, at := range point.Commit {
			commits[at.Key] = append(commits[at.Key], at.Offset)
		}
	}
	ends = map[string][]cluster.MirrorCut{}
	for _, c := range copies {
		f.stopped = f.stopped || c.Stopped
		if !f.how.KeepAll && c.topic != cluster.TransactionState {
			f.unused += max(f.ready.of(c.key)-c.end(), 0)
		}
		end := f.endOf(c)
		ends[c.topic] = append(ends[c.topic], cluster.MirrorCut{End: end, Commit: commits[c.key]})
		if c.end() > end {
			p.Removed = append(p.Removed, position{c.key, c.end()})
			f.written = latestOf(f.written, c.Written)
		}
		f.rewinds = f.rewinds || !f.how.KeepAll && f.memory.keeps(c.key.Topic)
		if !f.how.KeepAll && point.predatesReturn(c, f.memory) {
			f.rewinds = true
			if c.end() > end {
				f.torn.add(c.topic, c.key.Index, "the source may have brought it back "+
					"after the consistent point, so it may lose earlier records and parts of "+
					"transactions")
			}
		}
	}
	if !f.how.KeepAll {
		f.missing = countMissing(point.Ends, copies)
		f.rewinds = f.rewinds || len(f.memory.renamesAfter(point.Time)) > 0 ||
			len(f.memory.Denied)+len(f.memory.Shown) > 0
		f.noteUnscanned(copies)
	}
	p.Deleted = f.memory.deletions(f.deletedText)
	if err := joinRefusals(append(refusals, f.refusal())); err != nil {
		return nil, err
	}
	p.RemovedOffsets += f.unused
	if f.how.KeepAll && !f.how.DryRun {
		f.installReady(copies)
	}
	return ends, nil
}

// deletedText says what the promotion does with a deleted topic.
func (f *forcing) deletedText(id string, t deletion) string {
	if t.NewName != "" && t.Succeeded {
		return renamedText + ". The mirror lacks the topic that has this name now"
	}
	if t.NewName != "" {
		return renamedText
	}
	if t.Replaced {
		return replacedText(t, f.polled.filesOf(id, t, f.grace))
	}
	if t.Succeeded {
		return "the source has replaced it with a new topic, of which the mirror has " +
			"nothing; the old one stays here" + groupsOfKept
	}
	return "the source has deleted it; it stays here, but lacks what was not copied by " +
		"then, also of transactions that other topics have" + groupsOfKept
}

// noteUnscanned names the topics that may keep their parts of transactions which others lack.
func (f *forcing) noteUnscanned(copies []copyState) {
	for _, c := range copies {
		if f.ledger.Cut.mayLack(c, f.memory) {
			f.torn.add(c.topic, c.key.Index, "the source has written and deleted it after the "+
				"consistent point, so it may keep parts of transactions that other topics lack")
		}
	}
}

// installReady makes the promotion wait for the ready copies, which are longer than their logs.
func (f *forcing) installReady(copies []copyState) {
	var waiting notes
	for _, c := range copies {
		if c.ReadyEnd > 0 && !c.Stuck {
			waiting.add(c.topic, c.key.Index, errInstalling.Error())
			f.installs = append(f.installs, c.key)
		}
	}
	f.plan.Waiting = waiting
}

// checkWhole refuses if a log has less than the mirror had, or only a part of a compacted copy.
func (f *forcing) checkWhole(copies []copyState) error {
	point := f.ledger.Cut
	if f.how.AcceptLoss || point == nil && !f.how.KeepAll {
		return nil
	}
	partitions := 0
	lacking := int64(0)
	for _, c := range copies {
		installs := f.how.KeepAll && c.ReadyEnd > 0
		if f.memory.Thinned.has(c.key, c.Intact) && !f.memory.keeps(c.key.Topic) && !installs {
			return refusef("The source has stopped compacting a topic, or compacts it later, and " +
				"may have records that the mirror has compacted. Wait for the new copy, or add " +
				"--accept-loss to go on without those records.")
		}
		if n := max(f.lacking(c), f.unreplicated.of(c.key)-max(c.end(), c.ReadyEnd)); n > 0 {
			partitions++
			lacking += n
		}
	}
	if partitions == 0 {
		return nil
	}
	return refusef("The mirror lacks %s, in %s, so records or keys may be missing. If a node has "+
		"failed, start that node. Otherwise add --accept-loss to go on without those offsets, "+
		"and look for them in .truncated in the log directories.",
		prose.Count(lacking, "offset"), prose.Count(partitions, "partition"))
}

// checkRollback refuses if the mirror may lack more than any ledger tells.
func (f *forcing) checkRollback(copies []copyState) error {
	text := f.ledger.rollbackText(copies)
	if text == "" {
		return nil
	}
	if f.how.AcceptLoss {
		f.torn.add("", -1, "Records may be missing, because "+text)
		return nil
	}
	return refusef("Records may be missing, because %s. If a newer disk exists, start its node "+
		"with it. Otherwise add --accept-loss.", text)
}

func (f *forcing) lacking(c copyState) int64 {
	switch {
	case f.how.KeepAll && c.ReadyEnd > 0:
		return f.ready.of(c.key) - c.ReadyEnd
	case f.how.KeepAll:
		return max(f.ledger.lacking(c), f.ready.of(c.key)-c.end())
	case f.ledger.Cut.Ends.has(c.key):
		return 0 // A log that lacks keys breaks the consistent point.
	}
	return f.ledger.lacking(c)
}

func countMissing(point offsets, copies []copyState) int {
	missing := maps.Clone(point)
	for _, c := range copies {
		delete(missing, c.key.Topic)
	}
	return len(missing)
}

// unsettled returns the partitions whose ends cannot be decided yet.
func (f *forcing) unsettled(copies []copyState) (list notes) {
	for _, c := range copies {
		switch {
		case c.state == nil && slices.Contains(f.memory.Damaged, c.key):
			list.add(c.topic, c.key.Index, leaderless+"; accept its loss as its node's log says")
		case c.state == nil && f.memory.hasFault(c.key):
			list.add(c.topic, c.key.Index, leaderless+"; restart the node with its unreadable "+
				"replica, which then serves its other records until a read meets the damage")
		case c.state == nil && c.lacksDirectory:
			list.add(c.topic, c.key.Index, leaderless+"; the log directory with its only replica "+
				"has failed or is missing: bring that back, or give it up as its node's log says")
		case c.state == nil:
			list.add(c.topic, c.key.Index, leaderless+`; start its node, or give its records up `+
				`with "oncelog cluster replace ID --force" and an empty node with that id`)
		case c.Installing:
			list.add(c.topic, c.key.Index, errInstalling.Error())
		case c.Stuck && !f.how.AcceptLoss && (f.how.KeepAll || c.ReadyEnd == 0):
			list.add(c.topic, c.key.Index, cmp.Or(c.Problem, "its new copy needs more room")+
				"; --accept-loss goes on without that copy")
		case c.Reading:
			list.add(c.topic, c.key.Index, "its records after the consistent point are being read")
		}
	}
	return list
}

func (f *forcing) endOf(c copyState) int64 {
	point := f.ledger.Cut
	whole := f.how.KeepAll || point.keepsWhole(c.key, f.memory)
	switch {
	case c.topic == cluster.TransactionState: // its producers must begin anew
		return 0
	case whole:
		return c.end()
	}
	end := point.Ends.of(c.key)
	switch {
	case point.isBrokenBy(c):
		f.broken = true
	case end > c.HW:
		f.plan.Waiting = notes{{Topic: c.topic, Partitions: []int32{c.key.Index},
			Text: "it lacks records below the consistent point; if that lasts, only " +
				"--keep-all can promote"}}
	case cluster.IsInternal(c.topic):
		f.regroups = f.regroups || c.end() > end || c.Stopped && hasPositions(c.topic)
	default:
		first := max(end, min(c.Start, c.end()))
		// No group's offset is beyond the point, so later records outside transactions can stay.
		if c.Plain > first {
			f.plan.KeptOffsets += c.Plain - first
			first = c.Plain
			end = c.Plain
		}
		f.plan.RemovedOffsets += c.end() - first
		if c.end() > first {
			f.removed = append(f.removed, c.topic)
			f.unstable += point.unstableIn(c.key)
		}
	}
	return end
}

// refusal returns why the promotion would lose more than its user expects, or nil.
func (f *forcing) refusal() error {
	if f.broken {
		return refusef("The consistent point is lost: since then, a partition has been copied "+
			"anew or compacted, or has skipped records that the source had deleted.%s",
			keepAllAdvice)
	}
	if f.how.AcceptLoss || f.how.KeepAll || f.plan.Waiting != nil {
		return nil
	}
	const advice = ` "--force --accept-loss" does that.` + keepAllAdvice
	var reasons []string
	if f.missing > 0 {
		reasons = append(reasons, fmt.Sprintf("The source has replaced %s since the consistent "+
			"point. The promotion would return to that point without the old records.",
			prose.Count(f.missing, "topic")))
	}
	if f.torn != nil {
		reasons = append(reasons, "The source has deleted or brought back a topic since the "+
			"consistent point. The promotion may remove earlier records of it, or tear its "+
			"transactions.")
	}
	// A prepared transaction may have waited for its owner since long before the point.
	if f.plan.Aborted > 0 && f.memory.TwoPhase {
		reasons = append(reasons, fmt.Sprintf("The promotion would abort %s. The source may have "+
			"allowed two-phase commits, whose owners also commit elsewhere, as in a database.",
			prose.Count(f.plan.Aborted, "open transaction")))
	}
	losses := strings.Join(f.losses(), ", and ")
	lag := latestOf(latestOf(f.ledger.lastHeard(), f.heard), f.written).Sub(f.plan.Cut)
	if losses != "" && (lag > maxPointLag || f.stopped || f.unused > 0) {
		reasons = append(reasons, fmt.Sprintf("The consistent point has stood still while records "+
			"were copied for %s. The promotion would %s.", lag.Round(time.Second), losses))
	} else if losses != "" && reasons != nil {
		reasons = append(reasons, "It would also "+losses+".")
	}
	if reasons == nil {
		return nil
	}
	return refusef("%s%s", strings.Join(reasons, " "), advice)
}

// losses says what the promotion would do without its refusal.
func (f *forcing) losses() (losses []string) {
	if f.plan.RemovedOffsets > 0 {
		losses = append(losses, fmt.Sprintf("remove %s of %s from the first transaction after "+
			"that point on", prose.Count(f.plan.RemovedOffsets, "offset"),
			prose.Count(len(slices.Compact(f.removed)), "topic")))
	}
	if f.unstable > 0 {
		losses = append(losses, fmt.Sprintf("abort %s with up to %s before that point, even if "+
			"the source has committed them since", prose.Count(f.plan.Aborted, "transaction"),
			prose.Count(f.unstable, "offset")))
	}
	if f.unused > 0 {
		losses = append(losses, "leave out "+prose.Count(f.unused, "offset")+
			" in new copies of compacted partitions")
	}
	if n := f.memory.countSucceeded(); n > 0 {
		losses = append(losses, "leave out "+prose.Count(n, "new topic")+
			" whose name a deleted one holds")
	}
	if f.regroups {
		losses = append(losses, "return the groups to their offsets at that point")
	}
	return losses
}
