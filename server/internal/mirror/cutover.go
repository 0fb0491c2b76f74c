package mirror

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"oncelog/cluster"
	"oncelog/internal/sleep"
	"oncelog/protocol/report"
)

// A cutover is one attempt to promote a mirror without loss. It waits for a state of the source
// that has lasted, and compares the mirror with it. The source's coordinators go on writing, for
// example when a transaction times out. So that state is the consistent point.
type cutover struct {
	director *director
	ctx      context.Context
	still    time.Duration

	// The results of the checks so far.
	sample *sample
	polled *nodeStates
	plan   plan
}

func (d *director) planCutover(ctx context.Context, how report.Promote) (plan, decision, error) {
	c := &cutover{director: d, ctx: ctx, still: time.Duration(how.StillMillis) * time.Millisecond}
	if time.Since(d.attempted) > attemptTime { // Only the attempts of one command share a round.
		d.renewed = time.Time{}
		d.reread = time.Now().UnixNano()
	}
	defer func() { d.attempted = time.Now() }()
	for _, check := range []func() notes{
		c.awaitStill, c.compareSettings, c.awaitCopies, c.checkInstalls, c.checkTransactions,
		c.checkMeasured, c.checkDeletions, c.checkDurable, c.compareOffsets, c.compareBounds,
		c.checkIdentity, c.checkDamage,
	} {
		c.plan.Waiting = check()
		if c.plan.Waiting != nil {
			return c.plan, decision{}, nil
		}
	}
	result := c.decide()
	if c.plan.Doubtful != nil {
		d.rewindGroups(ctx, rewindKept(c.polled.copies(), d.link.memoryOf(c.polled.im.Mirror())),
			&c.plan, how.AcceptLoss)
	}
	if c.plan.Waiting == nil {
		d.renewed = time.Time{}
	}
	return c.plan, result, nil
}

func (c *cutover) awaitStill() (waiting notes) {
	d := c.director
	c.sample, waiting = d.awaitStill(c.ctx, c.still)
	c.plan.Weaker = d.weaker(d.ledger)
	return waiting
}

// compareSettings copies the topics, their settings and the ACLs once more.
func (c *cutover) compareSettings() notes {
	d := c.director
	polled := d.pollAll(c.ctx, d.comparingPoll()) // It finds the defaults that differ.
	d.rememberStops(c.ctx, polled)
	if damage := d.damage(polled); damage != nil {
		return damage
	}
	d.needsStable = true
	d.settingsErr = d.copySettings(c.ctx)
	d.needsStable = false
	switch {
	case d.settingsErr != nil:
		return notes{noteOf(d.settingsErr)}
	case d.inventory.problems != nil:
		return d.inventory.problems
	case d.inventory.blind:
		return notes{{Text: "the source's ACLs may hide a topic from the login, which cannot " +
			"read them: allow it DESCRIBE on the cluster"}}
	case d.inventory.withheld:
		return append(polled.unless(func(s *state) bool { return !s.Stopped }, ""),
			report.MirrorNote{Text: "its ACLs and quotas are not copied yet"})
	case d.inventory.searching != nil:
		return d.inventory.searching
	case d.inventory.time.Sub(d.offsetsStill) < c.still && d.inventory.offsets != nil:
		return notes{{Text: "a group still commits offsets"}}
	}
	return nil
}

// awaitCopies waits until each partition has the sample, and has compared its end with the source.
func (c *cutover) awaitCopies() (waiting notes) {
	d := c.director
	for began := time.Now(); ; {
		p := d.comparingPoll()
		p.Reread = d.reread
		c.polled = d.pollAll(c.ctx, p)
		waiting = c.polled.lacks(c.sample)
		if waiting == nil {
			waiting = c.polled.unless(func(s *state) bool {
				return s.Reached && s.Lag <= time.Since(d.still)
			}, "it has not heard from the source")
		}
		if waiting == nil {
			waiting = c.polled.unless(func(s *state) bool { return s.Compared == p.Round },
				"it has not been compared with the source; a node of v0.5.0 must be upgraded first")
		}
		if waiting == nil {
			p.Final = true
			c.polled = d.pollAll(c.ctx, p)
			return c.polled.lacks(c.sample)
		}
		if time.Since(began) > attemptTime || !sleep.For(c.ctx, pollInterval) {
			return waiting
		}
	}
}

// checkInstalls waits for the new copies that have more than the source. They belong to a doubtful
// topic, or their node will find a divergence once it leads.
func (c *cutover) checkInstalls() notes {
	remembered := c.director.link.memory()
	ready, _ := readyEnds{}.with(c.polled.nodes)
	return c.polled.unless(func(s *state) bool {
		dropped := remembered.keeps(s.Key.Topic) && !remembered.Deleted[s.Key.Topic].Doubtful
		// The next copy of the settings checks the gaps of a new copy, before it ends the mark.
		_, thinned := remembered.Thinned[s.Key.Topic][s.Key.Index]
		s.Recopying = s.Recopying || thinned && !remembered.keeps(s.Key.Topic)
		return dropped ||
			!s.Installing && !s.Recopying && s.HW >= max(ready.of(s.Key), min(s.End, s.Intact))
	}, errInstalling.Error())
}

func (c *cutover) checkTransactions() notes {
	d := c.director
	hanging := c.polled.unless(func(s *state) bool { return !s.Hanging }, hangingText)
	if hanging != nil {
		return hanging
	}
	open := c.polled.open()
	c.plan.OpenTransactions = producersIn(open)
	c.plan.Weaker = d.weaker(&ledger{Transactional: d.ledger.Transactional || open != nil})
	if c.plan.Weaker != nil && (open != nil || d.inventory.unstable) {
		return notes{{Text: "a transaction is open, which cannot continue here"}}
	}
	for _, id := range slices.Sorted(maps.Keys(c.polled.nodes)) {
		if open != nil && c.polled.nodes[id].Early {
			return notes{{Text: fmt.Sprintf("a transaction is open, and would time out too early "+
				"because the clock of node %d is ahead of the source's: correct one of them", id)}}
		}
	}
	return splitTransactions(c.polled.copies(), d.link.memory())
}

// splitTransactions returns the doubtful topics with a transaction that is also open in a topic of
// the source. The promotion would abort only a part of it.
func splitTransactions(copies []copyState, m *memory) (list notes) {
	continuing := map[int64]bool{}
	for _, e := range openIn(copies) {
		for _, r := range e.Runs {
			continuing[r.Producer] = true
		}
	}
	for _, c := range copies {
		if m.Deleted[c.key.Topic].Doubtful &&
			slices.ContainsFunc(c.Orphans, func(r *run) bool { return continuing[r.Producer] }) {
			list.add(c.topic, c.key.Index, "a transaction that has written to it is still open")
		}
	}
	return list
}

// compareOffsets checks that the groups will have the offsets that the source reports, and that
// none of those is already older than the retention here.
func (c *cutover) compareOffsets() (waiting notes) {
	d := c.director
	if d.inventory.hidden[cluster.ConsumerOffsets] {
		return nil // The promotion writes the reported ones.
	}
	source, err := d.link.source.fetchOffsets(c.ctx, d.inventory.coordinators, true)
	if err != nil {
		return notes{noteOf(err)}
	}
	if source.offsets == nil {
		return nil
	}
	compared := d.link.collect(c.ctx, call{Offsets: source.offsets}, scanTimeout+pollTimeout)
	if compared.im.Topic(cluster.ConsumerOffsets) == nil {
		return notes{{Topic: cluster.ConsumerOffsets, Text: "it is not set up on the mirror yet"}}
	}
	own, _ := c.polled.lowestSetting(offsetsRetention)
	theirs := d.link.memory().Settings[offsetsRetention]
	return offsetProblems(compared.copies(), own, theirs, time.Now())
}

// offsetProblems judges the answers to call.Offsets. own and source are the retentions in minutes;
// source is 0 if it is unknown.
func offsetProblems(copies []copyState, own, source int64, now time.Time) (list notes) {
	for _, c := range copies {
		switch {
		case c.topic != cluster.ConsumerOffsets:
		case c.state == nil:
			list.add(c.topic, c.key.Index, leaderless)
		case c.Problem != "":
			list.add(c.topic, c.key.Index, c.Problem)
		case c.OldestCommit.IsZero(), now.Sub(c.OldestCommit).Minutes() < float64(own):
		case source == 0:
			list.add("", -1, "the offsets of an idle group may expire sooner: raise "+
				offsetsRetention+" on every node, or allow the login DESCRIBE_CONFIGS on the "+
				"cluster, so that it can read the source's value")
		case own < source:
			list.add("", -1, fmt.Sprintf("the offsets of an idle group would expire sooner: set "+
				"%s=%d on every node, as on the source", offsetsRetention, source))
		}
	}
	return list
}

// compareBounds checks that the source's logs still end at the sample, and reads their starts. A
// partition with too few replicas accepts records with acks=1 while its high watermark stands.
func (c *cutover) compareBounds() (waiting notes) {
	d := c.director
	again, err := d.readBounds(c.ctx)
	if err != nil {
		return notes{noteOf(err)}
	}
	waiting = d.written(c.sample, again,
		"it has later records on the source, perhaps uncommitted ones")
	if waiting == nil {
		c.plan.Starts, waiting = compareLogs(c.polled.copies(), again, d.link.memory())
	}
	return waiting
}

// checkIdentity checks that the bounds are those of the logs that were compared.
func (c *cutover) checkIdentity() notes {
	d := c.director
	if !d.checkIdentity(c.ctx, d.pollAll(c.ctx, d.roundPoll())) {
		return notes{{Text: "the source's addresses are not known to lead to one set of brokers"}}
	}
	return nil
}

// checkDamage checks for damage that was found during the attempt. If the memory changes after the
// final poll, the controller refuses the promotion.
func (c *cutover) checkDamage() notes {
	for _, a := range c.polled.nodes {
		if a.Rereading {
			return notes{{Text: "the nodes are still checking their logs for damage"}}
		}
	}
	return c.director.damage(c.polled)
}

func (d *director) damage(polled *nodeStates) notes { return polled.damage(d.link.memory()) }

// readBounds returns the starts and the log end offsets of the source.
func (d *director) readBounds(ctx context.Context) (*sample, error) {
	source := d.link.source
	l, err := source.describe(ctx)
	if err == nil {
		err = d.noteLayout(ctx, l)
	}
	if err == nil {
		err = d.compareTopics(l)
	}
	if err != nil {
		return nil, err
	}
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(l.topics)),
		func(name string) bool { return d.inventory.hidden[name] })
	s := &sample{Starts: offsets{}, Ends: offsets{}}
	err = source.readOffsets(ctx, l, names, asConsumer, earliest, s.Starts)
	if err == nil {
		err = source.readOffsets(ctx, l, names, asDebugger, latest, s.Ends)
	}
	if err == nil {
		err = source.confirm(ctx, l)
	}
	if err == nil {
		d.quorum.unanswered = time.Time{} // An earlier failure is no reason to skip it now.
		err = d.checkOneQuorum(ctx, l)
	}
	if err == nil {
		err = d.checkNoCopy(ctx, l)
	}
	return s, err
}

// compareLogs compares the offsets of the copies with those of a sample. It returns the starts that
// the copies have yet to adopt, and the differences that cannot be removed.
func compareLogs(copies []copyState, s *sample, m *memory) (starts []position, list notes) {
	for _, c := range copies {
		start := s.Starts.of(c.key)
		switch {
		case m.keeps(c.key.Topic):
		case !s.Ends.has(c.key) || !s.Starts.has(c.key):
			list.add(c.topic, c.key.Index, "the source has added or removed it")
		case c.End > s.Ends.of(c.key):
			list.add(c.topic, c.key.Index, diverged(c.End).Error())
		case c.Start > start:
			list.add(c.topic, c.key.Index, earlierStart(c.Start))
		case c.Start < start:
			starts = append(starts, position{c.key, start})
		}
	}
	return starts, list
}

// decide completes the plan. The topics that the source has deleted go, because a consumer of a
// pattern would read them again.
func (c *cutover) decide() decision {
	d := c.director
	remembered := d.link.memoryOf(c.polled.im.Mirror())
	result := newDecision(c.polled.im, map[string][]cluster.MirrorCut{})
	dropped := map[string]bool{}
	for _, p := range c.polled.copies() {
		end := c.sample.Ends.of(p.key)
		if remembered.Deleted[p.key.Topic].Doubtful {
			end = p.HW
			c.plan.Doubtful = slices.Compact(append(c.plan.Doubtful, p.topic))
		} else if remembered.keeps(p.key.Topic) {
			dropped[p.key.Topic] = true
			continue
		}
		result.ends[p.topic] = append(result.ends[p.topic], cluster.MirrorCut{End: end})
	}
	result.drop = slices.Sorted(maps.Keys(dropped))
	grace := d.link.grace()
	until := time.Now().Add(grace)
	c.plan.Deleted = remembered.deletions(func(id string, t deletion) string {
		if t.Replaced {
			return replacedText(t, c.polled.filesOf(id, t, grace))
		}
		if t.Doubtful {
			return doubtfulText + ", and its open transactions are aborted" + groupsOfKept
		}
		return "the source has deleted it, so the promotion removes it; " + asideText(until)
	})
	c.plan.Deleted = slices.Concat(c.plan.Deleted, recordsAside(c.polled, remembered, grace),
		c.polled.damageOfKept(remembered), lastTrims(c.polled.copies(), c.plan.Starts, until))
	c.plan.Trimmed = remembered.Trims.guarded(c.polled.copies(), c.plan.Starts, grace)
	c.plan.Denied = d.liftSizeLimits(c.polled, d.inventory.postponed, d.measurement.whole,
		&result)
	c.plan.Deleted = append(c.plan.Deleted,
		result.stillPostponed(d.inventory.postponed, d.link.ownDefaults())...)
	c.plan.Uncompared = remembered.Inherited
	c.plan.Groups = d.inventory.groups
	c.plan.Offsets = slices.Clone(d.inventory.offsets)
	doubtful := slices.DeleteFunc(offsetsOfTopics(d.ledger.Offsets, c.polled.im),
		func(o groupOffset) bool { return !remembered.Deleted[o.TopicID].Doubtful })
	c.plan.Offsets = append(c.plan.Offsets, withinEnds(doubtful, result.ends)...)
	c.plan.Denied = slices.Concat(c.plan.Denied, staleGroups(doubtful),
		d.ledger.lostOffsets(c.polled.copies(), remembered))
	c.plan.LowerSettings = c.polled.lowerSettings(remembered)
	c.plan.NotCopied = slices.Concat(d.lastNotCopied(remembered), d.uncompared)
	return result
}

// awaitStill returns a sample that the source has had for the given time, or why there is none.
func (d *director) awaitStill(
	ctx context.Context, still time.Duration,
) (s *sample, waiting []report.MirrorNote) {
	waiting = notes{{Text: "the source has not stood still for long enough"}}
	for began := time.Now(); time.Since(began) < attemptTime; {
		before := d.last
		asked := time.Now()
		if d.inventory.time.IsZero() || d.schedule.settingsDue.IsZero() {
			// A deletion hides a divergence that only the partition's leader knows so far.
			d.rememberStops(ctx, d.pollAll(ctx, d.newPoll(d.ledger)))
			d.settingsErr = d.copySettings(ctx)
			d.schedule.afterSettings(asked, time.Now(), d.inventory.size(), d.settingsErr)
			if d.settingsErr != nil {
				d.schedule.hastenSettings()
				return nil, notes{noteOf(d.settingsErr)}
			}
		}
		s, err := d.sample(ctx, nil)
		d.sampleErr = err
		if err != nil && d.inventory.problems != nil {
			waiting = d.inventory.problems
		} else if err != nil {
			waiting = notes{noteOf(err)}
		} else if s.Time.Sub(d.still) >= still {
			return s, nil
		} else if written := d.written(before, s, "it is still written"); written != nil {
			waiting = written
		} else if s.Time.Sub(d.still) >= still/2 && d.renewed.Before(d.still) {
			d.pollAll(ctx, d.comparingPoll()) // The comparison then adds nothing to the pause.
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
		if before != nil && after.Ends.has(k) &&
			(before.Ends.of(k) != after.Ends.of(k) || !before.Ends.has(k)) {
			list.add(t.Name, k.Index, text)
		}
	})
	return list
}
