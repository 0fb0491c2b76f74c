package groupcoordinator

import (
	"cmp"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/coordinator"
	"oncelog/groupcoordinator/assignor"
	"oncelog/protocol/report"
)

// This file serves members of the classic protocol inside a consumer group. A JoinGroup acts as a
// heartbeat, and its generation is the member's epoch. The group has no leader: SyncGroup returns
// the member's current assignment. A Heartbeat fails with REBALANCE_IN_PROGRESS whenever the member
// can take another step, so that it joins again.

// maxEmbeddedVersion is the newest known version of a subscription and of an assignment.
const maxEmbeddedVersion = 3

// parseSubscription parses a classic member's metadata, which is untrusted input.
func parseSubscription(metadata []byte) (s kmsg.ConsumerMemberMetadata, ok bool) {
	err := s.ReadFrom(metadata)
	return s, err == nil && s.Version >= 0
}

// ownedBy returns the existing partitions that a subscription lists as owned. It is never nil.
func ownedBy(v View, s *kmsg.ConsumerMemberMetadata) ownedPartitions {
	owned := ownedPartitions{}
	for _, o := range s.OwnedPartitions {
		if t, ok := v.Topic(o.Topic); ok {
			owned = append(owned,
				kmsg.ConsumerGroupHeartbeatRequestTopic{TopicID: t.ID, Partitions: o.Partitions})
		}
	}
	return owned
}

// classicAssignment encodes a for a classic member, in the version of its subscription.
func classicAssignment(v View, d *consumerDetails, a assignor.Assignment) []byte {
	s, _ := parseSubscription(d.protocols[0].metadata)
	encoded := kmsg.ConsumerMemberAssignment{Version: min(max(s.Version, 0), maxEmbeddedVersion)}
	for _, t := range namedTopics(v, a) {
		encoded.Topics = append(encoded.Topics,
			kmsg.ConsumerMemberAssignmentTopic{Topic: t.Topic, Partitions: t.Partitions})
	}
	return encoded.AppendTo(nil)
}

// protocolNames returns the distinct names of protocols.
func protocolNames(protocols []groupProtocol) (names []string) {
	for _, p := range protocols {
		names = append(names, p.name)
	}
	return sortedSet(names)
}

// joinClassic handles a JoinGroup for a group that has members.
func (g *consumerGroup) joinClassic(now time.Time, j *joinRequest) coordinator.Output {
	u := &consumerUpdate{
		to: j.to, view: g.env.view(), memberID: j.MemberID, instanceID: j.InstanceID,
	}
	if u.memberID == "" {
		u.memberID = g.newMemberID()
	}
	err := g.findJoiner(u, j)
	if err == kerr.MemberIDRequired {
		return j.to.Reply(joinError(u.memberID, err))
	}
	if err != nil {
		return j.to.Reply(joinError("", err))
	}
	s, ok := parseSubscription(j.protocols[0].metadata)
	if !ok {
		return j.to.Reply(joinError("", kerr.InconsistentGroupProtocol))
	}
	u.owned = ownedBy(u.view, &s)
	u.names = slices.Clone(s.Topics)
	u.details = consumerDetails{
		rackID: s.Rack, clientID: j.client.ID, clientHost: j.client.Host,
		topics: sortedSet(s.Topics), rebalanceTimeoutMillis: j.RebalanceTimeoutMillis,
		protocols: j.protocols, sessionTimeoutMillis: j.SessionTimeoutMillis,
	}
	if j.Version < 1 {
		u.details.rebalanceTimeoutMillis = j.SessionTimeoutMillis
	}
	converts := u.old != nil && !u.old.details.classic()
	return g.update(now, u, func(now time.Time) coordinator.Output {
		g.startRebalanceTimer(now, u.member) // until its SyncGroup
		resp := kmsg.NewPtrJoinGroupResponse()
		resp.MemberID = u.memberID
		resp.Generation = u.member.epoch
		resp.ProtocolType = new(consumerProtocol)
		resp.Protocol = new(j.protocols[0].name)
		if converts {
			if d := g.planDowngrade(now, u.view, nil); d != nil {
				resp.Protocol = d.protocol
				return d.run(now, j.to, replyWith(j.to, resp))
			}
		}
		return j.to.Reply(resp)
	})
}

// findJoiner checks the sender of a JoinGroup, and sets u.old.
func (g *consumerGroup) findJoiner(u *consumerUpdate, j *joinRequest) *kerr.Error {
	settings := &u.view.Config(g.id).Consumer
	u.old = g.members[u.memberID]
	if j.InstanceID != nil && j.MemberID == "" {
		u.old = g.instances[*j.InstanceID]
		u.replaces = u.old != nil
	}
	shared := func(p groupProtocol) bool { return g.classicProtocols[p.name] == g.classicMembers }
	switch {
	case !settings.Upgrade && !settings.Downgrade:
		return kerr.InconsistentGroupProtocol
	case u.old == nil && len(g.members) >= int(settings.MaxSize):
		return kerr.GroupMaxSizeReached
	case j.ProtocolType != consumerProtocol || !slices.ContainsFunc(j.protocols, shared):
		return kerr.InconsistentGroupProtocol
	case j.MemberID == "" && j.InstanceID == nil && j.Version >= 4:
		return kerr.MemberIDRequired
	case j.MemberID != "" && j.InstanceID != nil:
		if _, why := g.identify(j.MemberID, j.InstanceID); why != nil {
			return why.code
		}
	}
	return nil
}

// classicSender returns the classic member that sent a Heartbeat or a SyncGroup.
func (g *consumerGroup) classicSender(
	id string, instanceID *string, generation int32,
) (*consumerMember, *kerr.Error) {
	switch mem, why := g.identify(id, instanceID); {
	case why != nil:
		return nil, why.code
	case !mem.details.classic():
		return nil, kerr.UnknownMemberID
	case generation != mem.epoch:
		return nil, kerr.IllegalGeneration
	default:
		return mem, nil
	}
}

func (g *consumerGroup) syncClassic(
	now time.Time, r *kmsg.SyncGroupRequest,
) *kmsg.SyncGroupResponse {
	mem, err := g.classicSender(r.MemberID, r.InstanceID, r.Generation)
	switch {
	case err != nil:
		return syncError(err)
	case r.ProtocolType != nil && *r.ProtocolType != consumerProtocol,
		r.Protocol != nil && *r.Protocol != mem.details.protocols[0].name:
		return syncError(kerr.InconsistentGroupProtocol)
	case mem.epoch < g.targetEpoch && mem.state != consumerUnrevoked:
		g.startRebalanceTimer(now, mem)
		return syncError(kerr.RebalanceInProgress)
	}
	v := g.env.view()
	g.env.timers.Stop(&mem.rebalance)
	g.renewSession(now, v, mem)
	resp := kmsg.NewPtrSyncGroupResponse()
	resp.ProtocolType = r.ProtocolType
	resp.Protocol = r.Protocol
	resp.MemberAssignment = classicAssignment(v, &mem.details, mem.current.assigned.assignment())
	return resp
}

// heartbeatClassic also advances the group, which may have no other kind of member.
func (g *consumerGroup) heartbeatClassic(
	now time.Time, to coordinator.Token, r *kmsg.HeartbeatRequest,
) coordinator.Output {
	resp := &kmsg.HeartbeatResponse{Version: r.Version}
	mem, err := g.classicSender(r.MemberID, r.InstanceID, r.Generation)
	if err != nil {
		resp.ErrorCode = err.Code
		return to.Reply(resp)
	}
	v := g.env.view()
	g.renewSession(now, v, mem)
	return g.advance(now, to, v, assignor.Sender{}, func(now time.Time) coordinator.Output {
		if mem.epoch < g.targetEpoch || mem.state == consumerUnrevoked ||
			mem.state == consumerUnreleased && !g.awaitsRelease(mem) {
			resp.ErrorCode = kerr.RebalanceInProgress.Code
			if !mem.rebalance.Running() {
				g.startRebalanceTimer(now, mem)
			}
		}
		return to.Reply(resp)
	})
}

// awaitsRelease reports whether another member still holds a part of the member's target.
func (g *consumerGroup) awaitsRelease(mem *consumerMember) bool {
	for id, partitions := range g.targets[mem.id].Assignment {
		for _, p := range partitions {
			if _, own := mem.current.assigned.find(id, p); !own && g.heldByOthers(mem, id, p) {
				return true
			}
		}
	}
	return false
}

// leaveClassic removes members of either protocol.
func (g *consumerGroup) leaveClassic(
	now time.Time, to coordinator.Token, r *kmsg.LeaveGroupRequest,
) coordinator.Output {
	var leaving []*consumerMember
	resp := leaveResponse(r, func(l *kmsg.LeaveGroupRequestMember) *kerr.Error {
		id := l.MemberID
		if id == "" && l.InstanceID != nil && g.instances[*l.InstanceID] != nil {
			id = g.instances[*l.InstanceID].id
		}
		mem, why := g.identify(id, l.InstanceID)
		if why != nil {
			return why.code
		}
		leaving = append(leaving, mem)
		c := Client{mem.details.clientID, mem.details.clientHost}
		g.groups[g.id].note(now, report.Left, mem.id, c, stringOrEmpty(l.Reason))
		return nil
	})
	if len(leaving) == 0 {
		return to.Reply(resp)
	}
	slices.SortFunc(leaving, func(a, b *consumerMember) int { return cmp.Compare(a.id, b.id) })
	return g.remove(now, to, slices.Compact(leaving), replyWith(to, resp))
}
