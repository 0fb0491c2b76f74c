package groupcoordinator

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/coordinator"
	"oncelog/groupcoordinator/assignor"
)

// upgrade converts a classic group with members into a consumer group, in one batch, and then
// handles the join that caused it. Each member keeps its partitions, and the generation becomes the
// epoch of the group and of all members.
func (m *Machine) upgrade(
	old *group, now time.Time, u *consumerUpdate, h ConsumerHeartbeat,
) coordinator.Output {
	records, why := upgradeRecords(newConsumerGroup(&m.groupTable, old.id), old, u.view, h)
	if why != nil {
		return u.to.Reply(consumerError(why))
	}
	members := old.order
	u.bump = true // a rebalance may have been under way
	return writeThen(now, u.to, records, func(now time.Time) coordinator.Output {
		var out coordinator.Output
		for _, mem := range members {
			out.Replies = append(out.Replies,
				coordinator.Reply{To: mem.join, Value: joinError(mem.id, kerr.RebalanceInProgress)},
				coordinator.Reply{To: mem.sync, Value: syncError(kerr.RebalanceInProgress)})
		}
		g, _ := findModern[*consumerGroup](m.groups, old.id)
		g.recover(now)
		out.Next = []coordinator.Step{func(now time.Time) coordinator.Output {
			return g.heartbeat(now, u, h)
		}}
		return out
	})
}

func upgradeRecords(
	g *consumerGroup, old *group, v View, h ConsumerHeartbeat,
) ([]coordinator.KeyValue, *refusal) {
	cannot := func(reason string) *refusal {
		return refuse(kerr.GroupIDNotFound,
			"Cannot upgrade classic group %s to consumer group because %s.", g.id, reason)
	}
	replaces := h.InstanceID != nil && old.instances[*h.InstanceID] != nil
	switch settings := &v.Config(g.id).Consumer; {
	case !settings.Upgrade:
		return nil, cannot("online upgrade is disabled")
	case old.protocolType != consumerProtocol:
		return nil, cannot("the group does not use the consumer embedded protocol")
	case len(old.order) > int(settings.MaxSize):
		return nil, cannot("the group size exceeds the consumer group maximum size")
	case len(old.order) == int(settings.MaxSize) && !replaces:
		return nil, g.full(settings.MaxSize)
	}
	epoch := old.generation
	var members, targets, currents []coordinator.KeyValue
	for _, mem := range old.order {
		d, a, problem := upgradeMember(v, old.protocol, mem)
		if problem != "" {
			return nil, cannot(problem)
		}
		countSubscription(g.names, g.regexes, &d, 1)
		p := consumerProgress{epoch: epoch, previousEpoch: epoch}
		p.current.assigned = heldSince(a, epoch)
		members = append(members, g.memberRecord(mem.id, mem.instanceID, d))
		targets = append(targets, g.targetRecord(mem.id, assignor.Target{Assignment: a}))
		currents = append(currents, g.progressRecord(mem.id, p))
	}
	members = append(members, g.epochRecord(epoch, g.env.hashes.metadataHash(v, g.topics())))
	targets = append(targets, g.targetEpochRecord(epoch, 0))
	return slices.Concat(old.tombstones(), members, targets, currents), nil
}

// upgradeMember returns the details and the partitions of a classic member, or what prevents that.
func upgradeMember(
	v View, protocol *string, mem *member,
) (d consumerDetails, a assignor.Assignment, problem string) {
	const malformed = "the embedded consumer protocol is malformed"
	if protocol == nil || !mem.supports(*protocol) {
		protocol = &mem.protocols[0].name
	}
	s, ok := parseSubscription(mem.metadata(protocol))
	if !ok {
		return d, nil, malformed
	}
	var assigned kmsg.ConsumerMemberAssignment
	if len(mem.assignment) == 0 {
		// A rebalance has cleared the assignment, but a cooperative member is still consuming.
		for _, o := range s.OwnedPartitions {
			assigned.Topics = append(assigned.Topics, kmsg.ConsumerMemberAssignmentTopic(o))
		}
	} else if assigned.ReadFrom(mem.assignment) != nil || assigned.Version < 0 {
		return d, nil, malformed
	} else if len(assigned.UserData) > 0 {
		return d, nil, "an unsupported custom assignor is in use. Please refer to the " +
			"documentation or switch to a default assignor before re-attempting the upgrade"
	}
	a = assignor.Assignment{}
	for _, o := range assigned.Topics {
		if t, ok := v.Topic(o.Topic); ok && len(o.Partitions) > 0 {
			a[t.ID] = append(a[t.ID], o.Partitions...)
		}
	}
	for id := range a {
		a[id] = sortedSet(a[id])
	}
	return consumerDetails{
		rackID: s.Rack, clientID: mem.clientID, clientHost: mem.clientHost,
		topics: sortedSet(s.Topics), rebalanceTimeoutMillis: mem.rebalanceTimeoutMillis,
		protocols: mem.protocols, sessionTimeoutMillis: mem.sessionTimeoutMillis,
	}, a, ""
}

// A downgrade converts a consumer group into a classic group, in one batch. The group epoch becomes
// the generation, and the targets become the assignments.
type downgrade struct {
	classic
	from      *consumerGroup
	records   []coordinator.KeyValue
	rebalance bool
}

// planDowngrade returns the conversion of the group without the leaving members. It returns nil
// unless all others are classic members and the conversion is allowed.
func (g *consumerGroup) planDowngrade(now time.Time, v View, leaving []*consumerMember) *downgrade {
	staying := len(g.members) - len(leaving)
	classicStaying := g.classicMembers
	gone := map[*consumerMember]bool{}
	for _, mem := range leaving {
		gone[mem] = true
		if mem.details.classic() {
			classicStaying--
		}
	}
	if staying == 0 || staying != classicStaying || staying > int(g.env.settings.MaxSize) ||
		!v.Config(g.id).Consumer.Downgrade {
		return nil
	}
	d := &downgrade{from: g, rebalance: len(leaving) > 0 || g.stateName() != "Stable"}
	for _, mem := range g.sortedMembers() {
		details := &mem.details
		if !gone[mem] {
			d.order = append(d.order, &member{
				id: mem.id, instanceID: mem.instanceID,
				clientID: details.clientID, clientHost: details.clientHost,
				rebalanceTimeoutMillis: details.rebalanceTimeoutMillis,
				sessionTimeoutMillis:   details.sessionTimeoutMillis,
				protocols:              details.protocols,
				assignment:             classicAssignment(v, details, g.targets[mem.id].Assignment),
			})
		}
	}
	d.protocolType = consumerProtocol
	d.generation = g.epoch
	d.since = millis(now)
	d.protocol = new(d.selectProtocol())
	d.leader = d.order[0].id
	stored := d.toStored(currentAssignment)
	if d.rebalance {
		// A load makes the group stable, which would leave partitions without an owner. So the
		// record has one more member, whose session expires and restarts the rebalance.
		stored.members = append(stored.members, storedMember{
			id: g.newMemberID(), sessionTimeoutMillis: g.env.settings.SessionTimeoutMinMillis,
			subscription: stored.members[0].subscription, assignment: []byte{},
		})
	}
	d.records = append(g.tombstones(), stored.record(g.id))
	if sizeOf(d.records) > 2*maxBatchBytes {
		return nil // the append would fail, and with it the removal of the members
	}
	return d
}

// run performs the downgrade and then runs next.
func (d *downgrade) run(
	now time.Time, to coordinator.Token, next coordinator.Step,
) coordinator.Output {
	return writeThen(now, to, d.records, func(now time.Time) coordinator.Output {
		g := d.from.groups[d.from.id]
		out := coordinator.Output{Next: []coordinator.Step{next}}
		g.recover(now, &out)
		for i, mem := range d.order {
			g.order[i].protocols = mem.protocols // the record has only the selected one
		}
		if d.rebalance {
			g.removeMember(g.order[len(d.order)], &out)
			g.prepareRebalance(now, "only classic members remain", &out)
		}
		return out
	})
}
