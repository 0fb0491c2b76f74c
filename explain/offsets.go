package explain

import (
	"maps"
	"slices"
	"time"

	"oncelog/internal/prose"
	"oncelog/protocol/report"
	"oncelog/survey"
)

// whenStopped begins a fix that moves offsets.
const whenStopped = "With the group's consumers stopped, "

func expiredOffsets(f *facts) []Finding {
	x := Finding{
		Code: "offsets-expired", Severity: Warning,
		Cause: "The group's offsets expired while it was away, so auto.offset.reset decides " +
			"where it starts.",
		Remedy: "Raise offsets.retention.minutes for the future. " + whenStopped +
			"put the offsets back:",
	}
	for _, e := range slices.Backward(f.history.Expired) {
		committed := slices.ContainsFunc(f.history.Offsets, func(o report.GroupOffset) bool {
			return o.Topic == e.Topic
		})
		if committed || f.topic(e.Topic) == nil && len(f.topics) > 0 { // The group has moved on.
			continue
		}
		x.stallIf(!f.working())
		if e.Offsets == nil {
			x.show("The offsets of %s expired %s ago.", e.Topic, span(f.since(e.Time)))
			x.run(f.resetCommand(wholeTopic(e.Topic), "earliest"))
		}
		for _, index := range slices.Sorted(maps.Keys(e.Offsets)) {
			p := survey.TopicPartition{Topic: e.Topic, Partition: index}
			x.show("Offset %d of %s expired %s ago.", e.Offsets[index], partitionName(p),
				span(f.since(e.Time)))
			x.run(f.resetCommand(p, text("%d", e.Offsets[index])))
		}
	}
	return withEvidence(x)
}

func offsetsOutOfRange(f *facts) []Finding {
	below := Finding{
		Code: "offset-below-start", Severity: Warning,
		Cause: "Records were deleted before the group read them, so its offset is no longer in " +
			"the log.",
		Remedy: "Set auto.offset.reset=earliest, or raise the topic's retention for the future. " +
			whenStopped + "continue at the oldest record:",
	}
	beyond := Finding{
		Code: "offset-beyond-end", Severity: Standstill,
		Cause: "The group's offset is beyond the end of the log, so it skips what arrives " +
			"until then.",
		Remedy: "The offset is from another log, or was set by hand. " +
			whenStopped + "start over:",
	}
	for _, p := range f.partitions {
		at, by := f.position(p.TopicPartition)
		// A consumer that has reset itself commits with its next record.
		reading := by != nil && by.Open > 0 && at.Offset >= p.Start && at.Offset <= p.End
		name := partitionName(p.TopicPartition)
		switch {
		case !p.HasLag():
		case p.Offset < p.Start && (p.Start < p.End || !reading):
			below.show("The offset of %s is %d, but the log starts at %d.", name, p.Offset, p.Start)
			below.stallIf(!reading)
			below.run(f.resetCommand(p.TopicPartition, "earliest"))
		case p.Offset > p.End:
			beyond.show("The offset of %s is %d, but the log ends at %d.", name, p.Offset, p.End)
			beyond.run(f.resetCommand(p.TopicPartition, "earliest"))
		}
	}
	return withEvidence(below, beyond)
}

// skipped reports whether the group began at the end of p, and has received nothing since.
func (f *facts) skipped(p *partitionFacts) (int64, *report.Client) {
	const latest = -1
	at, by := f.position(p.TopicPartition)
	if by == nil || by.Open == 0 {
		return 0, nil
	}
	use := topicUse(by, p.Topic)
	fresh := p.Offset < 0 || p.Offset == at.Offset && f.since(p.moved) <= f.ago(use.LastLookup)
	if use.Lookup != latest || use.FetchedBytes > 0 || !fresh {
		return 0, nil
	}
	return at.Offset - p.Start, by
}

// neverRead reports whether a client has asked for its offsets, and has never begun to read.
func (f *facts) neverRead(c *report.Client) bool {
	asked := lastUse(c, "OffsetFetch")
	return !asked.IsZero() && lastUse(c, "ListOffsets", "Fetch").IsZero() &&
		(c.Open == 0 || f.ago(c.Since) >= f.hold()) && f.ago(c.LastSeen) < f.recent() &&
		len(f.history.Pending) == 0
}

func resetPolicy(f *facts) []Finding {
	latest := Finding{
		Code: "started-at-end", Severity: Standstill,
		Cause: "The group had no offset and started at the end, so it skipped the records before.",
		Remedy: "If it should read them, set auto.offset.reset=earliest. " + whenStopped +
			"move it to the start:",
	}
	none := Finding{
		Code: "no-offset", Severity: Standstill,
		Cause: "The group has no offset, and its consumer does not choose one, as with " +
			"auto.offset.reset=none.",
		Remedy: "Set auto.offset.reset to earliest or latest. Or, with the group's consumers " +
			"stopped, give it offsets.",
	}
	without := len(f.history.Offsets) == 0
	for i := range f.partitions {
		p := &f.partitions[i]
		if n, by := f.skipped(p); n > 0 {
			latest.show("Client %s asked for the end of %s and skipped the offsets %d to %d. "+
				"It has received nothing.", clientName(by), partitionName(p.TopicPartition),
				p.Start,
				p.Start+n-1)
			latest.run(f.resetCommand(wholeTopic(p.Topic), "earliest"))
		}
		if p.Offset < 0 {
			without = true
			none.run(f.resetCommand(p.TopicPartition, "earliest"))
		}
	}
	for _, c := range f.own {
		if without && f.neverRead(c) {
			none.show("Client %s asked for its offsets %s ago, and has not looked up or fetched "+
				"anything.", clientName(c), span(f.ago(lastUse(c, "OffsetFetch"))))
		}
	}
	if found := withEvidence(latest, none); len(found) > 0 {
		return found
	}
	return sharedClientID(f)
}

// sharedClientID warns of a group that has never committed, if its requests cannot be told from
// those of other groups. That is common: some libraries give every application the same client id.
func sharedClientID(f *facts) []Finding {
	x := Finding{
		Code: "shared-client-id", Severity: Warning,
		Cause: "The group has never committed an offset. It may have started at the end, and " +
			"skipped the records before.",
		Remedy: "If it should read them, set auto.offset.reset=earliest. To be certain, give " +
			"the application its own client.id, and ask again.",
	}
	hasRecords := func(p partitionFacts) bool { return p.Start < p.End }
	if len(f.history.Offsets) > 0 || !withMembers(f) || f.settledFor() < f.Patience ||
		!slices.ContainsFunc(f.partitions, hasRecords) || f.waitsForBucket() {
		return nil
	}
	for _, c := range f.own {
		if len(c.Groups) > 1 {
			x.show("Client %s is used by %d groups, so its fetches may belong to another one.",
				clientName(c), len(c.Groups))
		}
	}
	return withEvidence(x)
}

// busyMembers returns the members whose offset in some partition has moved within Patience.
func (f *facts) busyMembers() map[string]bool {
	busy := map[string]bool{}
	for _, p := range f.partitions {
		if len(p.Members) > 0 && f.since(p.moved) < f.Patience {
			busy[p.Members[0]] = true
		}
	}
	return busy
}

// loop is how often a client gets the same records before it counts as failing on them.
const loop = 10

// progress explains the partitions that have an owner but are stalled.
func progress(f *facts) []Finding {
	const skip = "If the record is at fault, stop the group's consumers and skip it:"
	blocked := Finding{
		Code: "not-fetching", Severity: Warning,
		Cause:  "A member is alive but does not fetch: it is stuck on a record, or has paused.",
		Remedy: "Look at its threads and its log. " + skip,
	}
	looping := Finding{
		Code: "same-record", Severity: Standstill,
		Cause:  "A member fetches the same record again and again: it fails on it.",
		Remedy: "Its log has the error. " + skip,
	}
	uncommitted := Finding{
		Code: "not-committing", Severity: Standstill,
		Cause: "A member keeps reading but does not commit, so after a restart it reads " +
			"everything again.",
		Remedy: "Set enable.auto.commit=true or call commit, and check the commit's result.",
	}
	unexplained := Finding{
		Code: "offset-still", Severity: Standstill,
		Cause:  "Records have waited too long, and the group's offset does not move.",
		Remedy: "Look at the consumer's threads and its log.",
	}
	if !f.working() || f.settledFor() < f.Patience || !f.has(fromCoordinator) {
		return nil
	}
	busy := f.busyMembers()
	cut := slices.ContainsFunc(f.own, func(c *report.Client) bool { return c.Incomplete })
	for i := range f.partitions {
		p := &f.partitions[i]
		n := f.overdue(p)
		if n == 0 || len(p.Members) == 0 && (withMembers(f) || p.Offset < 0) ||
			f.stuckOnBatch(p.TopicPartition) || p.HasLag() && p.Offset < p.Start ||
			f.heldByBucket(p) != nil {
			continue
		}
		at, by := f.position(p.TopicPartition)
		state := f.describeWait(p, n)
		long := min(f.since(p.moved), f.settledFor()) >= 5*f.Patience
		elsewhere := len(p.Members) > 0 && busy[p.Members[0]]
		switch last := f.lastFetch(p); {
		case elsewhere && !long && at.Served < loop: // many clients drain one partition at a time
		case !f.has(fromClients) || !f.topic(p.Topic).detailed || cut && by == nil:
			if !aShareGroup(f) && !elsewhere {
				unexplained.show("%s", state)
			}
		case f.ago(last) >= f.Patience:
			when := "has never fetched it"
			if !last.IsZero() {
				when = "last fetched it " + span(f.ago(last)) + " ago"
			}
			blocked.show("%s %s %s.", state, f.owner(p), when)
			blocked.stallIf(!elsewhere)
			blocked.run(f.resetCommand(p.TopicPartition, text("%d", max(p.Offset, p.Start)+1)))
		case by == nil:
		case at.Served >= loop:
			looping.show("%s Client %s has fetched offset %d %d times in a row.",
				state, clientName(by), at.Offset, at.Served)
			looping.run(f.resetCommand(p.TopicPartition, text("%d", at.Offset+1)))
		case at.Offset > p.Offset && long && !elsewhere:
			uncommitted.show("%s Client %s has read up to offset %d.", state, clientName(by),
				at.Offset)
		}
	}
	return withEvidence(blocked, looping, uncommitted, unexplained)
}

// lastFetch returns when the group last fetched from p. A share session names its partitions only
// once, so any fetch of a share group counts.
func (f *facts) lastFetch(p *partitionFacts) time.Time {
	at, _ := f.position(p.TopicPartition)
	for _, c := range f.own {
		if aShareGroup(f) {
			at.Last = later(at.Last, lastUse(c, "ShareFetch", "ShareAcknowledge"))
		}
	}
	return at.Last
}

func (f *facts) describeWait(p *partitionFacts, waiting int64) string {
	name := partitionName(p.TopicPartition)
	records := prose.Count(waiting, "record")
	switch {
	case p.Offset < 0:
		return text("%s has no committed offset, with %s waiting.", name, records)
	case p.moved.IsZero():
		return text("%s is at offset %d, with %s waiting.", name, p.Offset, records)
	}
	return text("%s has been at offset %d for %s, with %s waiting.",
		name, p.Offset, span(f.since(p.moved)), records)
}

const lagGrows = "falling-behind"

// fallingBehind reports a group that runs, but is slower than its producers.
func fallingBehind(f *facts) []Finding {
	p := f.group.Progress
	if p.Trend != report.FallingBehind || !f.working() || f.waitsForBucket() ||
		p.AgeMillis >= 0 && millis(p.AgeMillis) < f.Patience {
		return nil
	}
	x := Finding{
		Code: lagGrows, Severity: Warning,
		Cause:  "The group is falling behind: records arrive faster than it consumes them.",
		Remedy: "Add members, or make them faster.",
	}
	growth := "less than an offset"
	if p.PerMinute > 0 {
		growth = "about " + prose.Count(p.PerMinute, "offset")
	}
	x.show("Its lag in %s grows by %s a minute.", prose.Abridge(p.Topics), growth)
	if p.AgeMillis >= 0 {
		x.show("The oldest record that waits is %s old.", span(millis(p.AgeMillis)))
	}
	var partitions int
	var worst partitionFacts
	for _, part := range f.partitions {
		if slices.Contains(p.Topics, part.Topic) {
			partitions++
			if part.Lag.Records > worst.Lag.Records {
				worst = part
			}
		}
	}
	if partitions > 1 && worst.Lag.Records > 0 {
		x.show("%s has the most waiting, %s.", partitionName(worst.TopicPartition),
			prose.Count(worst.Lag.Records, "record"))
	}
	if members := len(f.group.Members); members >= partitions && !aShareGroup(f) {
		x.Remedy = text("Make the members faster. More members help only with more partitions: "+
			"the group has %s for %s.", prose.Count(members, "member"),
			prose.Count(partitions, "partition"))
	}
	return []Finding{x}
}
