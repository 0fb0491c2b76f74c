package mirror

import (
	"context"
	"maps"
	"slices"

	"oncelog/cluster"
	"oncelog/internal/prose"
)

// A log may lose records that the ledger has, as in a power failure, and get those offsets again.
// The source may have other records there by then, and nothing is left to compare them with. So a
// new leader says that its log was short, and fetches nothing, until the ledger no longer relies on
// those offsets.

const refilledText = "a partition has lost records that it had copied"

// shortEnds has the lowest ends that logs have had, by topic id and partition.
type shortEnds map[string]map[int32]int64

// limit returns an offset, or the log's lowest end if that is lower.
func (s shortEnds) limit(k key, offset int64) int64 {
	if end, has := s[k.Topic][k.Index]; has {
		return min(end, offset)
	}
	return offset
}

func (s shortEnds) lower(k key, end int64) {
	if s[k.Topic] == nil {
		s[k.Topic] = map[int32]int64{}
	}
	s[k.Topic][k.Index] = s.limit(k, end)
}

func (s shortEnds) clone() shortEnds {
	next := shortEnds{}
	for topic, ends := range s {
		next[topic] = maps.Clone(ends)
	}
	return next
}

// reliedOn returns poll.ReliedOn, which is not nil.
func (l *ledger) reliedOn() offsets {
	ends := offsets{}
	if l.Sample != nil {
		maps.Copy(ends, l.Sample.Ends)
		maps.Copy(ends, l.Sample.Kept) // The source may undelete such a topic.
	}
	for topic := range l.Short {
		ends[topic] = slices.Clone(ends[topic])
		for i, end := range ends[topic] {
			ends[topic][i] = l.Short.limit(key{topic, int32(i)}, end)
		}
	}
	return ends
}

// afterLosses returns l, or a ledger that relies on nothing which the copies have lost.
func (l *ledger) afterLosses(copies []copyState) *ledger {
	next := *l
	changed := false
	for _, c := range copies {
		if c.state == nil || c.ShortAt == nil {
			continue
		}
		if !changed {
			next.Short = l.Short.clone()
			changed = true
		}
		next.Short.lower(c.key, *c.ShortAt)
		if l.Cut != nil && c.topic != cluster.TransactionState &&
			*c.ShortAt < max(l.Cut.Ends.of(c.key), l.Cut.Kept.of(c.key)) {
			next.Cut = nil
			next.NoCut = refilledText
		}
	}
	if !changed {
		return l
	}
	return &next
}

// afterPoll returns l, or the ledger that follows from the losses which a poll has shown.
func (l *ledger) afterPoll(polled *nodeStates, serial int64) *ledger {
	return l.afterRollback(serial, polled.latestSerial()).afterLosses(polled.copies())
}

// noteLosses stores that ledger, and reports whether there were losses. No sample may follow before
// the next poll, because its ends would keep the logs short.
func (d *director) noteLosses(ctx context.Context, polled *nodeStates) bool {
	next := d.ledger.afterPoll(polled, d.serial)
	if next == d.ledger {
		return false
	}
	if d.store(ctx, next) == nil { // The next round repeats it.
		if next.WentBack != d.ledger.WentBack {
			d.link.log.Warn(wentBackText + ", as after the restore of a disk")
		}
		d.ledger = next
		d.publish()
	}
	return true
}

// checksEnds reports whether a poll has the ends of the latest ledger. A deposed director has an
// earlier one. A director of v0.5.0 sends no ends and no Hold, and must not stop the copy.
func (p *poll) checksEnds(im *cluster.Image) bool {
	samples := im.Topic(cluster.MirrorSamples)
	return !p.Hold ||
		p.ReliedOn != nil && samples != nil && p.Director >= samples.Partitions[0].LeaderEpoch
}

// lostOffsets names the logs that have lost records of the last sample.
func (l *ledger) lostOffsets(copies []copyState, m *memory) (list notes) {
	for _, c := range copies {
		_, wasShort := l.Short[c.key.Topic][c.key.Index]
		if n := l.lacking(c); n > 0 && (wasShort || m.keeps(c.key.Topic)) {
			list.add(c.topic, c.key.Index, "the mirror has lost "+prose.Count(n, "offset")+
				" that it had copied")
		} else if l.isUnsure(c.key.Topic) &&
			(m.keeps(c.key.Topic) || m.Postponed[c.key.Topic] != nil) {
			list.add(c.topic, c.key.Index, "it may have lost records that it had copied, because "+
				restoredText)
		}
	}
	return list
}

// shortAt returns state.ShortAt. It lets the partition be fetched if that is nil.
func (c *copier) shortAt(k key, epoch int32, asked *poll) *int64 {
	if !asked.checksEnds(c.link.node.Image()) {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	p := c.copies[k]
	if p == nil || p.epoch != epoch || p.wasWhole {
		return nil
	}
	if p.firstEnd < asked.ReliedOn.of(k) {
		return new(p.firstEnd)
	}
	p.wasWhole = true
	select {
	case c.checked <- struct{}{}:
	default:
	}
	return nil
}
