package mirror

import (
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"oncelog/cluster"
	"oncelog/internal/prose"
	"oncelog/partition"
	"oncelog/protocol"
	"oncelog/sharecoordinator"
)

// Without a consistent point, the copies of the coordinators' topics may be ahead of the other
// logs. The source may also have been put back, and a commit may then be for other records than the
// mirror has at those offsets. A group would skip records with such a commit, so the promotion
// writes a lower one. A commit after the last sample counts only if its partition is known to have
// agreed with the source for as long as the commits were copied.
//
// Samples go on without a topic that the source has deleted, and do not vouch for its commits.

// A rewind asks the leaders of the coordinators' topics for the positions that must be lowered. It
// has the logs after the promotion, by topic name and partition. Its methods are pure.
type rewind map[string][]logBounds

// logBounds describe a log after the promotion.
type logBounds struct {
	Start int64 `json:"s,omitempty"`
	End   int64 `json:"e,omitempty"`
	// Silence is the time since the log has last agreed with the source. It is 0 if that is
	// unknown, or if the source has lost records of it since.
	Silence time.Duration `json:"q,omitempty"`
	// Sampled is the end in the last sample that was wholly copied. The commits below it are for
	// records that the mirror has.
	Sampled int64 `json:"t,omitempty"`
	// NeedsID means that a commit without a topic id may be for another topic of that name.
	NeedsID bool `json:"i,omitempty"`
	// Unsampled means that the sample lacks the topic, so the same holds for a commit before it.
	Unsampled bool `json:"u,omitempty"`
	// Completed has the producers whose open transactions the promotion commits.
	Completed []int64 `json:"c,omitempty"`
}

// A stateRecord is a record that the promotion appends to a partition of __share_group_state.
type stateRecord struct {
	Index int32  `json:"p"`
	Group []byte `json:"g"`
	Key   []byte `json:"k"`
	Value []byte `json:"v"`
}

func hasPositions(topic string) bool {
	return topic == cluster.ConsumerOffsets || topic == cluster.ShareGroupState
}

// vouchesFor reports whether the groups' positions in a partition are known to be for the records
// that the mirror has, unless it has diverged after the sample with the given ends.
func (f *forcing) vouchesFor(c copyState, sampled offsets) bool {
	topic := c.key.Topic
	diverged := f.memory.Diverged[topic] != nil
	if f.memory.keeps(topic) {
		return !diverged && (sampled[topic] != nil || f.memory.Deleted[topic].Witnessed)
	}
	// The ledger has advanced without a comparison while the topic was deleted.
	hasReturned := f.ledger.Sample != nil && f.ledger.Sample.Kept[topic] != nil
	return !hasReturned || !diverged && c.Agreed
}

// bound limits the positions in a topic that the source has deleted, replaced or brought back.
// sampled has the ends of the sample that the commits are trusted up to.
func (f *forcing) bound(b logBounds, c copyState, sampled offsets) logBounds {
	if !f.vouchesFor(c, sampled) {
		b.End = c.Start
	}
	b.Unsampled = sampled[c.key.Topic] == nil
	b.NeedsID = b.Unsampled && (f.memory.keeps(c.key.Topic) || f.memory.hasReused(c.topic))
	return b
}

// hasReused reports whether another topic is known to have had a name.
func (m *memory) hasReused(name string) bool {
	for _, d := range m.Deleted {
		if d.Replaced && d.Name == name {
			return true
		}
	}
	return false
}

func (f *forcing) newRewind(copies []copyState, ends map[string][]cluster.MirrorCut) rewind {
	var sampled offsets
	if s := f.ledger.Sample; s != nil {
		sampled = s.Ends
	}
	r := rewind{}
	for _, c := range copies {
		b := logBounds{Start: c.Start, End: ends[c.topic][c.key.Index].End}
		if !hasPositions(c.topic) { // The groups have read other records than the refilled ones.
			b.End = max(f.ledger.Short.limit(c.key, b.End), min(b.End, c.Start))
		}
		deletedSince := f.memory.keeps(c.key.Topic) && sampled[c.key.Topic] != nil
		if c.Agreed && !f.memory.hasDiverged(c) && !deletedSince {
			b.Silence = max(c.Silence, 1)
		}
		// A new copy has gaps beyond the sample, and may be of another history.
		if hasPositions(c.topic) && sampled.of(c.key) >= c.Intact {
			b.Sampled = f.ledger.Short.limit(c.key, sampled.of(c.key))
		}
		r[c.topic] = append(r[c.topic], f.bound(b, c, sampled))
	}
	return r
}

// rewindReplaced is the rewind for a consistent point whose topics the source has replaced since.
// The point has their groups' offsets. Up to Kafka 4.1 those have no topic id, so they would count
// for the new topics. A topic that is deleted, has returned or was hidden may end before its
// groups' offsets.
func (f *forcing) rewindReplaced(copies []copyState, ends map[string][]cluster.MirrorCut) rewind {
	point := f.ledger.Cut
	r := rewind{}
	for _, c := range copies {
		cut := ends[c.topic][c.key.Index]
		b := logBounds{Start: c.Start, End: cut.End, Silence: 1, Completed: cut.Commit}
		_, wasHidden := f.memory.Shown[c.topic]
		isOlder := wasHidden || hasPositions(c.topic) || f.memory.keeps(c.key.Topic) ||
			point.predatesReturn(c, f.memory)
		if point.Ends[c.key.Topic] == nil && !isOlder {
			b.End = c.Start
		}
		r[c.topic] = append(r[c.topic], f.bound(b, c, point.Ends))
	}
	return r
}

// rewindKept is the rewind for a cutover that keeps topics which the source may have lost. Nothing
// shows which history their groups have read.
func rewindKept(copies []copyState, m *memory) rewind {
	r := rewind{}
	for _, c := range copies {
		b := logBounds{End: math.MaxInt64, Silence: 1}
		switch {
		case m.keeps(c.key.Topic):
			b.End = c.Start
		case hasPositions(c.topic):
			b.End = c.end()
		}
		r[c.topic] = append(r[c.topic], b)
	}
	return r
}

// limitOffset is like limit for a stored offset of a consumer group.
func (r rewind) limitOffset(
	topic string, partition int32, commits logBounds, o storedOffset,
) int64 {
	var first logBounds
	if len(r[topic]) > 0 {
		first = r[topic][0]
	}
	switch {
	case o.topicID == protocol.UUID{} && (first.NeedsID || first.Unsampled && o.isSampled):
		return r.limit(topic, partition, logBounds{}, 0)
	case o.mayBeOfSuccessor():
		return r.limit(topic, partition, logBounds{}, o.removal.sampled)
	}
	return r.limit(topic, partition, commits, o.sampled)
}

// limit returns the highest position in a partition at which a group skips no record. commits is
// the log with the group's position, and sampled is that position as of the sample.
func (r rewind) limit(topic string, partition int32, commits logBounds, sampled int64) int64 {
	if partition < 0 || int(partition) >= len(r[topic]) { // It may be added later.
		return 0
	}
	b := r[topic][partition]
	if b.Silence == 0 || commits.Silence == 0 || b.Silence > commits.Silence+comparisonTime {
		return min(max(sampled, b.Start), b.End)
	}
	return b.End
}

// lowerOffsets returns the offsets that must change, with their new values. An offset belongs to
// the topic with its id, because a coordinator moves it there after an undelete. Without that topic
// it is void, and must stay so.
func (r rewind) lowerOffsets(
	im *cluster.Image, commits logBounds, committed map[offsetKey]storedOffset,
) (lowered []groupOffset) {
	for k, o := range committed {
		name := k.topic
		id := ""
		if o.topicID != (protocol.UUID{}) {
			t := im.TopicByID(o.topicID)
			if t == nil {
				continue
			}
			name = t.Name
			id = o.topicID.String()
		}
		limit := r.limitOffset(name, k.partition, commits, o)
		if limit < o.offset {
			lowered = append(lowered, groupOffset{
				Group: []byte(k.group), Topic: k.topic, Partition: k.partition, Offset: limit,
				Epoch: -1, Metadata: []byte(o.metadata), Before: o.offset, TopicID: id,
			})
		}
	}
	return lowered
}

func (r rewind) lowerShares(
	im *cluster.Image, index int32, shares *sharecoordinator.Rewinder,
) (records []stateRecord) {
	limit := func(k sharecoordinator.Key, sampled int64) int64 {
		t := im.TopicByID(k.TopicID)
		if t == nil {
			return math.MaxInt64
		}
		return r.limit(t.Name, k.Partition, r[cluster.ShareGroupState][index], sampled)
	}
	for k, record := range shares.Snapshots(limit) {
		records = append(records, stateRecord{index, []byte(k.Group), record.Key, record.Value})
	}
	return records
}

// rewindGroups adds the lowered positions to a plan, or else what it waits for.
func (d *director) rewindGroups(ctx context.Context, r rewind, p *plan, acceptLoss bool) {
	all := d.link.collect(ctx, call{Rewind: r}, scanTimeout+pollTimeout)
	var waiting, unchecked notes
	for _, c := range all.copies() {
		problem := "its node has not checked the offsets, or runs an earlier release"
		if c.state != nil {
			problem = c.Problem
		}
		switch {
		case !hasPositions(c.topic), problem == "":
		case c.state != nil && c.Reading:
			waiting.add(c.topic, c.key.Index, problem)
		case acceptLoss:
			unchecked.add(c.topic, c.key.Index, problem+", so its groups may skip records")
		default:
			waiting.add(c.topic, c.key.Index, problem+"; --accept-loss goes on without that")
		}
	}
	var lowered, removed []groupOffset
	for _, a := range all.nodes {
		removed = append(removed, a.Removed...)
		lowered = append(lowered, a.Lowered...)
		p.Shares = append(p.Shares, a.Shares...)
	}
	p.Waiting = waiting
	p.Denied = slices.Concat(p.Denied, unchecked, rewoundGroups(lowered, p.Shares),
		groupsWithout(removed))
	p.Offsets = append(lowered, p.Offsets...) // The later record of an offset counts.
}

// removedOffsets returns those whose topics the mirror has. The source may have deleted such a
// topic just before it failed.
func removedOffsets(im *cluster.Image, removed map[offsetKey]storedOffset) (list []groupOffset) {
	for k, o := range removed {
		if t := im.Topic(k.topic); t != nil && (o.topicID == protocol.UUID{} || o.topicID == t.ID) {
			list = append(list, groupOffset{Group: []byte(k.group)})
		}
	}
	return list
}

func groupsWithout(removed []groupOffset) (list notes) {
	slices.SortFunc(removed, compareGroupOffsets)
	if names := groupsOf(removed); names != nil {
		list.add("", -1, fmt.Sprintf("At the end, the source has removed offsets of %s (%.500s), "+
			"perhaps with a topic that stays here. Each %s", prose.Count(len(names), "group"),
			prose.Abridge(names), maySkip))
	}
	return list
}

func rewoundGroups(lowered []groupOffset, shares []stateRecord) (list notes) {
	names := groupsOf(lowered)
	for _, record := range shares {
		names = append(names, string(record.Group))
	}
	slices.Sort(names)
	names = slices.Compact(names)
	if names != nil {
		list.add("", -1, fmt.Sprintf("The offsets of %s (%.500s) go back%s, because they were "+
			"committed for records that the mirror may lack", prose.Count(len(names), "group"),
			prose.Abridge(names), howFar(lowered)))
	}
	return list
}

func howFar(lowered []groupOffset) string {
	total := int64(0)
	for _, o := range lowered {
		total += o.Before - o.Offset
	}
	if total == 0 {
		return ""
	}
	return " by " + prose.Count(total, "offset") + " in all, which the log lists"
}

// logLowered leaves the earlier offsets for an operator who knows that they were right.
func (l *link) logLowered(offsets []groupOffset) {
	for _, o := range offsets {
		if o.Before > 0 {
			l.log.Info("the promotion lowers an offset of a group", "group", string(o.Group),
				"topic", o.Topic, "partition", o.Partition, "before", o.Before, "after", o.Offset)
		}
	}
}

// findAhead lists in States the partitions of the coordinators' topics that this node leads.
func (m *Mirror) findAhead(ctx context.Context, c *call, a *answer) {
	r := c.Rewind
	ctx, cancel := context.WithTimeout(ctx, scanTimeout)
	defer cancel()
	m.tables.Lock()
	defer m.tables.Unlock()
	im := m.link.node.Image()
	m.link.eachLed(im, func(t *cluster.Topic, k key, replica *partition.Partition, epoch int32) {
		if !hasPositions(t.Name) || int(k.Index) >= len(r[t.Name]) {
			return
		}
		commits := r[t.Name][k.Index]
		s := &state{Key: k}
		a.States = append(a.States, s)
		table := m.tables.of(replica, epoch, span{commits.Sampled, commits.End})
		switch err := table.catchUp(ctx, commits.End); {
		case err != nil:
			s.Problem = readProblem(ctx, err)
			s.Reading = ctx.Err() != nil
		case c.Late:
			a.Lowered = append(a.Lowered, table.lateOffsets()...)
		case table.shares != nil:
			a.Shares = append(a.Shares, r.lowerShares(im, k.Index, table.shares)...)
		default:
			final := table.after(commits.Completed)
			a.Lowered = append(a.Lowered, r.lowerOffsets(im, commits, final.committed)...)
			a.Removed = append(a.Removed, removedOffsets(im, final.removed)...)
		}
	})
}

// appendShares is like appendOffsets, for a partition of __share_group_state.
func appendShares(replica *partition.Partition, epoch int32, first int64, all []stateRecord) error {
	var records []protocol.Record
	for _, r := range all {
		if r.Index == replica.Index() {
			records = append(records, protocol.Record{Key: r.Key, Value: r.Value})
		}
	}
	return appendMissing(replica, epoch, first, records)
}
