package groupcoordinator

import (
	"slices"
	"time"

	"oncelog/coordinator"
	"oncelog/groupcoordinator/assignor"
)

// advance raises the group epoch if the subscribed topics have changed, computes the target if that
// is due, and then runs next.
func (g *consumerGroup) advance(
	now time.Time, to coordinator.Token, v View, from assignor.Sender, next coordinator.Step,
) coordinator.Output {
	if g.hashStale(v, g.topics) {
		records := []coordinator.KeyValue{g.bumpRecord(v, g.topics())}
		return writeThen(now, to, records, func(now time.Time) coordinator.Output {
			return g.advance(now, to, v, from, next)
		})
	}
	if g.epoch <= g.targetEpoch {
		return next(now)
	}
	settings := &v.Config(g.id).Consumer
	if !g.targetDue(now, settings.AssignmentIntervalMs) {
		return next(now)
	}
	assign := assignor.Uniform
	if preferredAssignor(g.assignors, settings.Assignors) == "range" {
		assign = assignor.Range
	}
	members := g.sortedMembers()
	targets := assign(g.assignorInput(v, members, from))
	return writeAllThen(now, to, g.targetRecords(now, members, targets, assignor.Target.Same), next)
}

// preferredAssignor returns the configured assignor with the most votes. The order of the
// configuration breaks ties.
func preferredAssignor(votes counts[string], configured []string) string {
	return slices.MaxFunc(configured, func(a, b string) int { return votes[a] - votes[b] })
}

func (g *consumerGroup) assignorInput(
	v View, members []*consumerMember, from assignor.Sender,
) assignor.Group {
	in := assignor.Group{
		Members:     make([]assignor.Member, len(members)),
		Topics:      map[assignor.TopicID]assignor.Topic{},
		Homogeneous: g.homogeneous(),
		Names:       g.topics(),
		Sender:      from,
		Peak:        g.peak,
	}
	if !from.Joins {
		in.Peak = max(g.peak, len(members))
	}
	ids := map[string]assignor.TopicID{}
	for _, name := range in.Names {
		if t, ok := v.Topic(name); ok {
			ids[name] = t.ID
			in.Topics[t.ID] = assignor.Topic{ID: t.ID, Name: name, Partitions: t.Partitions}
		}
	}
	var topics []assignor.TopicID
	for i, mem := range members {
		d := &mem.details
		if i == 0 || !in.Homogeneous {
			topics = nil
			for _, name := range sortedSet(slices.Concat(d.topics, g.resolved[d.regex].topics)) {
				if id, ok := ids[name]; ok {
					topics = append(topics, id)
				}
			}
		}
		in.Members[i] = assignor.Member{
			ID: mem.id, InstanceID: mem.instanceID, Topics: topics, Target: g.targets[mem.id],
			Arrival: mem.arrival,
		}
	}
	return in
}

// homogeneous reports whether all members have the same names and no expression, or the same
// expression and no names. Kafka selects the assignor's algorithm by this rule.
func (g *consumerGroup) homogeneous() bool {
	for _, c := range [...]counts[string]{g.names, g.regexes} {
		for _, subscribers := range c {
			if subscribers != len(g.members) {
				return false
			}
		}
	}
	return len(g.names) == 0 || len(g.regexes) == 0
}
