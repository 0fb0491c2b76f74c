package mirror

import (
	"context"
	"slices"
	"time"

	"oncelog/cluster"
)

// The offsets that a source reports belong to its present history. So one enters the ledger only
// once its partition has been compared since. That is usually with the next sample. One bad
// partition keeps every sample from being copied, but must not hold up the offsets of the others.

// comparisonTime is how long the partitions get to hear from the source after a report.
const comparisonTime = 2 * time.Second

// An offsetChange is what the ledger's next offsets depend on. Its methods are pure.
type offsetChange struct {
	stored, reported []groupOffset // of the mirror's topics, and sorted
	// isCompared reports whether the source has had an offset's copied records since the report.
	isCompared func(groupOffset) bool
	isDeleted  func(groupOffset) bool // the mirror keeps its topic, which the source lacks
	doubted    bool                   // the source may have been put back
}

// next returns the offsets to store, and those that the source has lowered or removed.
func (c offsetChange) next() (next, undone []groupOffset) {
	for _, old := range c.stored {
		i, has := slices.BinarySearchFunc(c.reported, old, compareGroupOffsets)
		lowered := !has || c.reported[i].Offset < old.Offset
		switch {
		case c.isDeleted(old):
			next = append(next, old)
		case !c.isCompared(old), lowered && c.doubted:
			old.Stale = lowered || c.reported[i].Stale || c.reported[i].Offset != old.Offset
			next = append(next, old)
		default:
			if lowered {
				undone = append(undone, old)
			}
			if has {
				next = append(next, c.reported[i])
			}
		}
	}
	for _, o := range c.reported {
		_, isStored := slices.BinarySearchFunc(c.stored, o, compareGroupOffsets)
		if compared := c.isCompared(o); !isStored && (compared || !c.doubted) {
			o.Stale = o.Stale || !compared // Without any offset, the group might skip all records.
			next = append(next, o)
		}
	}
	slices.SortFunc(next, compareGroupOffsets)
	return next, undone
}

// takeOffsets gives a ledger that is not shared yet the offsets of a report. It returns those that
// the source has lowered or removed.
func (d *director) takeOffsets(
	next *ledger, found *inventory, polled *nodeStates,
) (undone []groupOffset) {
	next.OffsetsRead = found.time
	if d.ledger.Offsets == nil && found.offsets == nil {
		return nil
	}
	im := polled.im
	remembered := d.link.memoryOf(im.Mirror())
	copyOf := func(o groupOffset) copyState {
		k := keyOf(im.Topic(o.Topic).ID, o.Partition)
		return copyState{topic: o.Topic, key: k, state: polled.states[k]}
	}
	next.Offsets, undone = offsetChange{
		stored:   offsetsOfTopics(d.ledger.Offsets, im),
		reported: offsetsOfTopics(found.offsets, im),
		isCompared: func(o groupOffset) bool {
			c := copyOf(o)
			age := polled.asked.Sub(found.offsetsRead)
			return c.state != nil && c.Agreed && !remembered.hasDiverged(c) &&
				c.heardWithin(age) && !c.resumedWithin(age)
		},
		isDeleted: func(o groupOffset) bool { return remembered.keeps(copyOf(o).key.Topic) },
		doubted:   found.shrunk || slices.ContainsFunc(polled.copies(), remembered.hasDiverged),
	}.next()
	if !found.hidden[cluster.ConsumerOffsets] { // The copy of the topic has taken their place.
		return nil
	}
	return undone
}

func (p *state) heardWithin(age time.Duration) bool { return p.Silence > 0 && p.Silence <= age }

// storeOffsets stores the reported offsets while the next sample is overdue.
func (d *director) storeOffsets(ctx context.Context, polled *nodeStates) {
	if d.ledger.Sample != nil && time.Since(d.ledger.Sample.Time) < graceTime {
		return
	}
	if d.report == nil || !d.report.time.After(d.taken) {
		d.report = d.inventory
	}
	found := d.report
	if !found.time.After(d.taken) || polled.asked.Sub(found.offsetsRead) < comparisonTime {
		return
	}
	d.report = nil
	if !found.hidden[cluster.ConsumerOffsets] &&
		(d.ledger.Offsets == nil || !polled.hasWhole(cluster.ConsumerOffsets, found.time)) {
		return
	}
	next := *d.ledger
	undone := d.takeOffsets(&next, found, polled)
	if d.store(ctx, &next) == nil {
		d.ledger = &next
		d.taken = found.time
		d.link.logUndone(undone)
	}
}

// hasWhole reports whether each partition of a topic has caught up since a time.
func (c *nodeStates) hasWhole(topic string, since time.Time) bool {
	return c.im.Topic(topic) != nil && !slices.ContainsFunc(c.copies(), func(each copyState) bool {
		return each.topic == topic && (each.state == nil || each.Problem != "" ||
			!each.heardWithin(c.asked.Sub(since)) || each.HW < each.SourceEnd)
	})
}

// logUndone leaves a record of offsets, because a restore lowers them as well as an operator.
func (l *link) logUndone(undone []groupOffset) {
	for _, o := range undone {
		l.log.Info("the source has lowered or removed an offset of a group",
			"group", string(o.Group), "topic", o.Topic, "partition", o.Partition,
			"before", o.Offset)
	}
}

// offsetsOfTopics leaves out the offsets of topics that the mirror lacks.
func offsetsOfTopics(offsets []groupOffset, im *cluster.Image) (kept []groupOffset) {
	for _, o := range withPresentNames(offsets, im) {
		if o.isOf(im.Topic(o.Topic)) {
			kept = append(kept, o)
		}
	}
	return kept
}

// withPresentNames returns sorted offsets under the names that their topics have after a rename.
func withPresentNames(offsets []groupOffset, im *cluster.Image) []groupOffset {
	named := slices.Clone(offsets)
	for i, o := range named {
		if t := im.TopicByID(parseIDs([]string{o.TopicID})[0]); t != nil {
			named[i].Topic = t.Name
		}
	}
	slices.SortStableFunc(named, compareGroupOffsets)
	return named
}

// withinEnds lowers the offsets that are ahead of their logs.
func withinEnds(offsets []groupOffset, ends map[string][]cluster.MirrorCut) []groupOffset {
	lowered := slices.Clone(offsets)
	for i, o := range lowered {
		end := int64(0) // The partition may be added later.
		if cuts := ends[o.Topic]; o.Partition >= 0 && int(o.Partition) < len(cuts) {
			end = cuts[o.Partition].End
		}
		if o.Offset > end {
			lowered[i].Offset = end
			lowered[i].Epoch = -1
		}
	}
	return lowered
}

// oldOffsets says so if records were copied for long after the offsets were read.
func (l *ledger) oldOffsets(heard time.Time) (list notes) {
	if l.Sample != nil {
		heard = latestOf(heard, l.lastHeard())
	}
	if l.Offsets != nil && !l.OffsetsRead.IsZero() && heard.Sub(l.OffsetsRead) > 2*maxPointLag {
		list.add("", -1, "The offsets of groups are those of "+minuteOf(l.OffsetsRead)+
			", so later records may be processed again")
	}
	return list
}
