package mirror

import (
	"context"
	"slices"
	"time"

	"oncelog/cluster"
)

// The offsets that a source reports enter the ledger with a sample, so that none is ahead of the
// copied records. One bad partition keeps every sample from being copied, but must not hold up the
// offsets of the others.

// storeOffsets stores the reported offsets while the next sample is overdue.
func (d *director) storeOffsets(ctx context.Context, polled *nodeStates) {
	found := d.inventory
	if !found.hidden[cluster.ConsumerOffsets] || !found.time.After(d.ledger.OffsetsRead) ||
		d.ledger.Sample != nil && time.Since(d.ledger.Sample.Time) < graceTime {
		return
	}
	next := *d.ledger
	next.OffsetsRead = found.time
	next.Offsets = copiedOffsets(offsetsOfTopics(found.offsets, polled.im), next.Offsets,
		func(o groupOffset) *state {
			return polled.states[keyOf(polled.im.Topic(o.Topic).ID, o.Partition)]
		})
	if d.store(ctx, &next) == nil {
		d.ledger = &next
		d.nextOffsets = next.Offsets
		d.nextOffsetsRead = next.OffsetsRead
	}
}

// copiedOffsets lowers the reported offsets to the high watermarks of their copies. A partition
// without a state keeps its stored offset.
func copiedOffsets(
	reported, stored []groupOffset, stateOf func(groupOffset) *state,
) (copied []groupOffset) {
	for _, o := range reported {
		i, isStored := slices.BinarySearchFunc(stored, o, compareGroupOffsets)
		switch s := stateOf(o); {
		case s == nil && isStored:
			copied = append(copied, stored[i])
		case s == nil:
		case o.Offset > s.HW:
			o.Offset = s.HW
			o.Epoch = -1
			copied = append(copied, o)
		default:
			copied = append(copied, o)
		}
	}
	return copied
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
