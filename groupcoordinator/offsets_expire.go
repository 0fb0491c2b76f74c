package groupcoordinator

import (
	"time"

	"oncelog/coordinator"
)

// A sweeper periodically deletes expired offsets. Its state is soft.
type sweeper struct {
	env     *env
	groups  groupMap
	timer   timer            // runs while there are groups
	expired []expiredOffsets // the latest ones, for reports
}

// arm schedules the next sweep for expired offsets, unless one is scheduled.
func (s *sweeper) arm(now time.Time) {
	if !s.timer.Running() {
		s.env.timers.start(&s.timer, now, s.env.settings.RetentionCheckMillis)
	}
}

// sweep deletes expired offsets, and empty groups without offsets.
func (s *sweeper) sweep(now time.Time, out *coordinator.Output) {
	holds := s.env.retainedSince != nil &&
		now.Sub(s.env.retainedSince()).Milliseconds() < s.env.settings.RetentionMillis
	room := maxBatchBytes
	offsets := 0
	for _, id := range sortedKeys(s.groups) {
		g := s.groups[id]
		if holds && len(g.offsets) > 0 {
			continue
		}
		before := len(out.Batch.Records)
		all := s.expire(g, now, &room, out)
		offsets += len(out.Batch.Records) - before
		if all && g.removable() {
			tombstones := g.tombstones()
			out.Batch.Records = append(out.Batch.Records, tombstones...)
			room -= sizeOf(tombstones)
			s.env.log.Debug("removing a group without offsets", "group", id)
		}
		if room <= 0 {
			s.env.timers.start(&s.timer, now, 0) // continue in the next batch
			break
		}
	}
	s.env.metrics.expired(offsets)
	if len(s.groups) > 0 {
		s.arm(now)
	}
}

// expire appends tombstones for the group's expired offsets while room is positive, and deducts
// their size from it. It reports whether the group will have no offsets left.
func (s *sweeper) expire(g *group, now time.Time, room *int, out *coordinator.Output) bool {
	if len(g.offsets) == 0 {
		return len(g.pending) == 0
	}
	since, ok := g.expiryBase()
	if !ok {
		return false
	}
	all := len(g.pending) == 0
	for _, topic := range sortedKeys(g.offsets) {
		if g.subscribedTo(topic) || s.env.awaitsUndelete(topic) ||
			s.env.hasJustReturned(topic, now) {
			all = false
			continue
		}
		lost := map[int32]int64{}
		for _, p := range sortedKeys(g.offsets[topic]) {
			c := g.offsets[topic][p]
			if *room <= 0 || !c.expired(millis(now), s.env.settings.RetentionMillis, since) ||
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
			s.expired = appendBounded(s.expired, maxExpired, g.recordExpiry(now, topic, lost))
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
		m.timers.start(&m.sweeper.timer, now, 0)
		return coordinator.Output{}
	})
}
