package groupcoordinator

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/zeebo/xxh3"

	"oncelog/coordinator"
	"oncelog/protocol/report"
)

// The bounds of the history that reports are made from.
const (
	maxEvents            = 16  // per group
	maxEventText         = 120 // bytes per string of an event
	maxExpired           = 128 // topics per machine
	maxExpiredPartitions = 64  // per topic
)

// note adds an event to the group's history.
func (g *groupBase) note(
	now time.Time, change report.Change, member string, c Client, reason string,
) {
	cut := func(s string) string { return strings.Clone(s[:min(len(s), maxEventText)]) }
	g.events = appendBounded(g.events, maxEvents, report.GroupEvent{
		Time: now, Change: change, Member: cut(member), ClientID: cut(c.ID),
		Host: strings.TrimPrefix(c.Host, "/"), Reason: cut(reason),
	})
}

func (g *memberSet[D, C, T]) note(now time.Time, change report.Change, mem *modernMember[D, C]) {
	c, _ := g.hooks.profile(mem)
	g.groups[g.id].note(now, change, mem.id, Client{c.ClientID, c.Host}, "")
}

func (mem *member) client() Client { return Client{mem.clientID, mem.clientHost} }

// appendBounded appends v to list, and drops the oldest element if list has limit of them.
func appendBounded[T any](list []T, limit int, v T) []T {
	if len(list) == limit {
		list = slices.Delete(list, 0, 1)
	}
	return append(list, v)
}

// expiredOffsets outlives its group. It holds a hash, because a group id may have 32 KB.
type expiredOffsets struct {
	group xxh3.Uint128
	report.ExpiredOffset
}

// recordExpiry returns the history entry for offsets that are about to be deleted.
func (g *group) recordExpiry(now time.Time, topic string, lost map[int32]int64) expiredOffsets {
	if len(lost) > maxExpiredPartitions {
		lost = nil
	}
	return expiredOffsets{
		xxh3.HashString128(g.id), report.ExpiredOffset{Topic: topic, Time: now, Offsets: lost},
	}
}

// SubmitReport queues the report of a group on s. A group that does not exist has one too.
func SubmitReport(s *Shard, id string) coordinator.Call[*report.Group] {
	op := func(m *Machine, now time.Time, to coordinator.Token) coordinator.Output {
		return to.Reply(m.reportGroup(now, id))
	}
	return coordinator.Submit[*report.Group](s, op)
}

func (m *Machine) reportGroup(now time.Time, id string) *report.Group {
	r := &report.Group{Now: now}
	hash := xxh3.HashString128(id)
	for _, e := range m.sweeper.expired {
		if e.group == hash {
			r.Expired = append(r.Expired, e.ExpiredOffset)
		}
	}
	g := m.groups[id]
	if g == nil {
		return r
	}
	r.Type = g.kind.String()
	r.State = g.stateName()
	r.Events = slices.Clone(g.events)
	if g.modern != nil {
		g.modern.report(r)
	} else {
		g.classic.report(r)
	}
	for _, topic := range sortedKeys(g.offsets) {
		for _, p := range sortedKeys(g.offsets[topic]) {
			c, ok := g.committed(topicPartition{topic, p})
			if !ok {
				continue
			}
			r.Offsets = append(r.Offsets, report.GroupOffset{
				Topic: topic, Partition: p, Offset: c.offset,
				Committed: time.UnixMilli(c.commitTime), Moved: time.UnixMilli(c.moveTime),
			})
		}
	}
	for producer, offsets := range g.pending {
		for tp, c := range offsets {
			r.Pending = append(r.Pending, report.PendingOffset{
				Topic: tp.topic, Partition: tp.partition, ProducerID: producer,
				Time: time.UnixMilli(c.commitTime),
			})
		}
	}
	slices.SortFunc(r.Pending, func(a, b report.PendingOffset) int {
		return cmp.Or(cmp.Compare(a.ProducerID, b.ProducerID), cmp.Compare(a.Topic, b.Topic),
			cmp.Compare(a.Partition, b.Partition))
	})
	return r
}

// span returns when a timer with the given timeout was started and when it fires. Both are zero if
// it is not running.
func span(now time.Time, t *timer, timeoutMillis int64) (start, end time.Time) {
	if !t.Running() {
		return start, end
	}
	end = now.Add(t.Deadline().Sub(now)) // the deadline's wall-clock part may be wrong
	return end.Add(-time.Duration(timeoutMillis) * time.Millisecond), end
}

func (g *classic) report(r *report.Group) {
	for _, mem := range g.order {
		row := report.GroupMember{
			ID: mem.id, InstanceID: stringOrEmpty(mem.instanceID), ClientID: mem.clientID,
			Host: strings.TrimPrefix(mem.clientHost, "/"),
		}
		if g.protocolType == consumerProtocol {
			row.Topics, _ = subscribedTopics(mem.protocols[0].metadata)
		}
		if !mem.joinParked() && !mem.syncParked() {
			row.Heard, row.SessionEnds = span(r.Now, &mem.session, int64(mem.sessionTimeoutMillis))
		}
		switch {
		case g.state == statePreparingRebalance && !mem.joinParked():
			row.Owes = report.DutyJoin
			row.Since = time.UnixMilli(g.since)
			_, row.Until = span(r.Now, &g.joinTimer, 0)
		case g.state == stateCompletingRebalance && mem.id == g.leader:
			row.Owes = report.DutySync
			row.Since = time.UnixMilli(g.since)
			_, row.Until = span(r.Now, &g.syncTimer, 0)
		}
		r.Members = append(r.Members, row)
	}
}

// timeouts are those of a member, in milliseconds.
type timeouts struct{ session, rebalance int32 }

func (g *memberSet[D, C, T]) report(r *report.Group) {
	for _, mem := range g.sortedMembers() {
		row, limits := g.hooks.profile(mem)
		row.ID = mem.id
		row.InstanceID = stringOrEmpty(mem.instanceID)
		row.Host = strings.TrimPrefix(row.Host, "/")
		row.Heard, row.SessionEnds = span(r.Now, &mem.session, int64(limits.session))
		switch {
		case mem.epoch == staticLeaveEpoch:
			row.Owes = report.DutyReturn
			row.Since = row.Heard
			row.Until = row.SessionEnds
		case mem.rebalance.Running():
			row.Owes = cmp.Or(row.Owes, report.DutyRevoke)
			row.Since, row.Until = span(r.Now, &mem.rebalance, int64(limits.rebalance))
		default:
			row.Owes = ""
		}
		r.Members = append(r.Members, row)
	}
}

func (g *consumerGroup) profile(mem *consumerMember) (report.GroupMember, timeouts) {
	d := &mem.details
	row := report.GroupMember{
		ClientID: d.clientID, Host: d.clientHost, Topics: d.topics, Pattern: d.regex,
	}
	if d.classic() {
		row.Owes = report.DutyJoin
		return row, timeouts{d.sessionTimeoutMillis, d.rebalanceTimeoutMillis}
	}
	session := g.env.view().Config(g.id).Consumer.SessionTimeoutMs
	return row, timeouts{session, d.rebalanceTimeoutMillis}
}

func (g *shareGroup) profile(mem *shareMember) (report.GroupMember, timeouts) {
	d := &mem.details
	return report.GroupMember{ClientID: d.client.ID, Host: d.client.Host, Topics: d.topics},
		timeouts{session: g.env.view().Config(g.id).Share.SessionTimeoutMs}
}

func (g *streamsGroup) profile(mem *streamsMember) (report.GroupMember, timeouts) {
	d := &mem.details
	return report.GroupMember{ClientID: d.client.ID, Host: d.client.Host},
		timeouts{g.env.view().Config(g.id).Streams.SessionTimeoutMs, d.rebalanceTimeoutMillis}
}

// report lists the source topics as the subscription of the first member.
func (g *streamsGroup) report(r *report.Group) {
	g.memberSet.report(r)
	t := g.topology
	if t == nil || t.Err != nil || g.empty() {
		return
	}
	var sources []string
	for i := range t.Subtopologies {
		sources = append(sources, t.Subtopologies[i].SourceTopics...)
	}
	r.Members[0].Topics = sortedSet(sources)
	g.replan(g.env.view(), t)
	if g.plan.Problem != nil {
		r.Problem = g.plan.Problem.StatusDetail
	} else if g.shutdownBy != "" {
		r.Problem = "Member " + g.shutdownBy + " has asked the whole application to shut down."
	}
}
