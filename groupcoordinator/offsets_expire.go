package groupcoordinator

import (
	"time"

	"oncelog/coordinator"
)

// armSweep schedules the next sweep for expired offsets, unless one is scheduled.
func (m *Machine) armSweep(now time.Time) {
	if !m.sweep.Running() {
		m.startTimer(&m.sweep, now, m.settings.RetentionCheckMillis)
	}
}

// expireOffsets deletes expired offsets, and empty groups without offsets.
func (m *Machine) expireOffsets(now time.Time, out *coordinator.Output) {
	room, offsets := maxBatchBytes, 0
	for _, id := range m.groupIDs() {
		g := m.groups[id]
		before := len(out.Batch.Records)
		all := g.expire(m, now, &room, out)
		offsets += len(out.Batch.Records) - before
		if all && g.removable() {
			tombstones := g.tombstones()
			out.Batch.Records = append(out.Batch.Records, tombstones...)
			room -= sizeOf(tombstones)
			m.log.Debug("removing a group without offsets", "group", id)
		}
		if room <= 0 {
			m.startTimer(&m.sweep, now, 0) // continue in the next batch
			break
		}
	}
	m.metrics.expired(offsets)
	if len(m.groups) > 0 {
		m.armSweep(now)
	}
}

// expire appends tombstones for the group's expired offsets while room is positive, and deducts
// their size from it. It reports whether the group will have no offsets left.
func (g *group) expire(m *Machine, now time.Time, room *int, out *coordinator.Output) bool {
	if len(g.offsets) == 0 {
		return len(g.pending) == 0
	}
	since, ok := g.expiryBase()
	if !ok {
		return false
	}
	all := len(g.pending) == 0
	for _, topic := range sortedKeys(g.offsets) {
		if g.subscribedTo(topic) {
			all = false
			continue
		}
		lost := map[int32]int64{}
		for _, p := range sortedKeys(g.offsets[topic]) {
			c := g.offsets[topic][p]
			if *room <= 0 || !c.expired(millis(now), m.settings.RetentionMillis, since) ||
				g.hasPending(topicPartition{topic, p}) {
				all = false
				continue
			}
			tombstone := offsetTombstone(g.id, topic, p)
			out.Batch.Records = append(out.Batch.Records, tombstone)
			*room -= recordSize(tombstone)
			lost[p] = c.offset
		}
		if len(lost) > 0 {
			m.expired = appendBounded(m.expired, maxExpired, g.lose(now, topic, lost))
		}
	}
	return all
}

// expiryBase returns the start of the retention period for the group's offsets (KIP-211).
// noTimestamp means each offset's commit time. ok is false if no offset can expire in the group's
// current state.
func (g *group) expiryBase() (since int64, ok bool) {
	switch {
	case g.modern != nil, g.protocolType == "":
		return noTimestamp, true
	case g.state == stateEmpty:
		return g.since, true
	case g.state == stateStable && g.protocolType == consumerProtocol && g.subscriptionKnown:
		return noTimestamp, true
	default:
		return 0, false
	}
}

func (c *commit) expired(nowMillis, retentionMillis, since int64) bool {
	if c.expireTime != noTimestamp {
		return nowMillis >= c.expireTime
	}
	if since == noTimestamp {
		since = c.commitTime
	}
	return nowMillis-since >= retentionMillis
}

// removable reports whether g has no current or pending members. Share groups never expire.
func (g *group) removable() bool {
	return g.kind != kindShare && g.empty() && len(g.pendingJoin) == 0
}

// SweepNow makes the check for expired offsets due, without waiting for its interval.
func SweepNow(s *Shard) {
	s.Tell(func(m *Machine, now time.Time) coordinator.Output {
		m.startTimer(&m.sweep, now, 0)
		return coordinator.Output{}
	})
}
