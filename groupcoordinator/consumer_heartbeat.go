package groupcoordinator

import (
	"cmp"
	"encoding/base64"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/zeebo/xxh3"

	"oncelog/config"
	"oncelog/coordinator"
	"oncelog/groupcoordinator/assignor"
	"oncelog/protocol/report"
)

// ConsumerHeartbeat is a ConsumerGroupHeartbeat request with its sender.
type ConsumerHeartbeat struct {
	*kmsg.ConsumerGroupHeartbeatRequest
	Client Client
	// Visible reports whether the sender may describe a topic. It is called outside the shard, also
	// after the response. nil allows all topics.
	Visible func(topic string) bool
}

// Check returns the response for a request that is invalid in any state, or nil. It compiles the
// request's regular expression, so it does not belong on the shard.
func (h ConsumerHeartbeat) Check(assignors []string) *kmsg.ConsumerGroupHeartbeatResponse {
	if problem := h.problem(); problem != "" {
		return consumerError(refuse(kerr.InvalidRequest, "%s", problem))
	}
	if h.ServerAssignor != nil && !slices.Contains(assignors, *h.ServerAssignor) {
		return consumerError(refuse(kerr.UnsupportedAssignor,
			"ServerAssignor %.200s is not supported. Supported assignors: %s.",
			*h.ServerAssignor, strings.Join(assignors, ", ")))
	}
	if regex := stringOrEmpty(h.SubscribedTopicRegex); regex != "" && h.MemberEpoch >= joinEpoch {
		if _, err := config.CompilePattern(regex); err != nil {
			// Kafka's message names the error but does not quote the expression.
			fault := strings.TrimPrefix(err.Error(), "invalid regular expression: ")
			fault, _, _ = strings.Cut(fault, `: "`)
			return consumerError(refuse(kerr.InvalidRegularExpression,
				"SubscribedTopicRegex `%.200s` is not a valid regular expression: %s.",
				regex, fault))
		}
	}
	return nil
}

func (h ConsumerHeartbeat) problem() string {
	joining := h.MemberEpoch == joinEpoch
	switch {
	case blank(h.MemberID) && (h.Version >= 1 || h.MemberEpoch > 0 || h.MemberEpoch == leaveEpoch):
		return "MemberId can't be empty."
	case blank(h.Group):
		return "GroupId can't be empty."
	case h.InstanceID != nil && blank(*h.InstanceID):
		return "InstanceId can't be empty."
	case h.RackID != nil && blank(*h.RackID):
		return "RackId can't be empty."
	case joining && h.RebalanceTimeoutMillis == -1:
		return "RebalanceTimeoutMs must be provided in first request."
	case joining && (h.Topics == nil || len(h.Topics) > 0):
		return "TopicPartitions must be empty when (re-)joining."
	case joining && h.SubscribedTopicNames == nil && h.SubscribedTopicRegex == nil:
		return "Either SubscribedTopicNames or SubscribedTopicRegex must be non-null when " +
			"(re-)joining."
	case h.MemberEpoch == staticLeaveEpoch && h.InstanceID == nil:
		return "InstanceId can't be null."
	case h.MemberEpoch < staticLeaveEpoch:
		return "MemberEpoch is invalid."
	}
	return ""
}

func consumerError(why *refusal) *kmsg.ConsumerGroupHeartbeatResponse {
	return &kmsg.ConsumerGroupHeartbeatResponse{
		ErrorCode: why.code.Code, ErrorMessage: &why.message,
	}
}

// ConsumerGroupHeartbeat joins, renews or ends a membership, and replies with a
// *kmsg.ConsumerGroupHeartbeatResponse. h must have passed [ConsumerHeartbeat.Check].
func (m *Machine) ConsumerGroupHeartbeat(
	now time.Time, to coordinator.Token, h ConsumerHeartbeat,
) coordinator.Output {
	u := &consumerUpdate{to: to, view: m.view(), memberID: h.MemberID, owned: h.Topics}
	g, exists := findModern[*consumerGroup](m.groups, h.Group)
	switch other := m.groups[h.Group]; {
	case exists && h.MemberEpoch < joinEpoch:
		return g.leave(now, to, h)
	case exists:
	case other == nil && h.MemberEpoch > joinEpoch:
		return to.Reply(consumerError(
			refuse(kerr.GroupIDNotFound, "Consumer group %s not found.", h.Group)))
	case h.MemberEpoch != joinEpoch:
		return to.Reply(consumerError(m.notFound(h.Group, kindConsumer)))
	case other != nil && other.kind == kindClassic && !other.empty():
		return m.upgrade(other, now, u, h)
	default:
		var why *refusal
		u.records, why = m.claimID(now, h.Group, kindConsumer)
		if why != nil {
			return to.Reply(consumerError(why))
		}
		g = newConsumerGroup(&m.groupTable, h.Group)
	}
	return g.heartbeat(now, u, h)
}

// newMemberID returns an id in the format of Kafka's UUIDs: 22 characters of base64.
func (g *consumerGroup) newMemberID() string {
	id := xxh3.HashString128(g.env.newUUID()).Bytes()
	id[0] &= 0x7f // a leading dash would look like an option to the tools
	return base64.RawURLEncoding.EncodeToString(id[:])
}

func (g *consumerGroup) heartbeat(
	now time.Time, u *consumerUpdate, h ConsumerHeartbeat,
) coordinator.Output {
	settings := &u.view.Config(g.id).Consumer
	if why := g.findSender(u, h, settings.MaxSize); why != nil {
		return u.to.Reply(consumerError(why))
	}
	d := &u.details
	if u.old != nil {
		*d = u.old.details
	}
	u.instanceID = h.InstanceID
	d.clientID = h.Client.ID
	d.clientHost = h.Client.Host
	d.rackID = cmp.Or(h.RackID, d.rackID)
	d.assignor = cmp.Or(h.ServerAssignor, d.assignor)
	d.protocols = nil
	d.sessionTimeoutMillis = 0
	if h.RebalanceTimeoutMillis != -1 {
		d.rebalanceTimeoutMillis = h.RebalanceTimeoutMillis
	}
	if h.SubscribedTopicNames != nil {
		u.names = h.SubscribedTopicNames
		d.topics = sortedSet(slices.Clone(h.SubscribedTopicNames))
	}
	if h.SubscribedTopicRegex != nil {
		d.regex = *h.SubscribedTopicRegex
	}
	// A client sends all fields after an error, when it may have missed a response.
	full := h.RebalanceTimeoutMillis != -1 && h.Topics != nil &&
		(h.SubscribedTopicNames != nil || h.SubscribedTopicRegex != nil)
	return g.update(now, u, func(now time.Time) coordinator.Output {
		g := u.group
		mem := u.member
		if mem.state != consumerUnrevoked {
			g.env.timers.Stop(&mem.rebalance)
		} else if u.progressed || !mem.rebalance.Running() {
			g.startRebalanceTimer(now, mem)
		}
		resp := &kmsg.ConsumerGroupHeartbeatResponse{
			MemberID: new(mem.id), MemberEpoch: mem.epoch,
			HeartbeatIntervalMillis: settings.HeartbeatIntervalMs,
		}
		if full || u.reassigned {
			resp.Assignment = heartbeatAssignment(mem.current.assigned)
		}
		out := u.to.Reply(resp)
		out.Effects = g.lookUpRegex(now, u.view, mem.details.regex, h.Visible)
		return out
	})
}

// findSender checks the sender of a heartbeat, and sets u.memberID and u.old.
func (g *consumerGroup) findSender(
	u *consumerUpdate, h ConsumerHeartbeat, maxSize int32,
) (why *refusal) {
	if h.MemberEpoch != joinEpoch {
		u.old, why = g.identify(h.MemberID, h.InstanceID)
		if why != nil {
			return why
		}
		if u.old.state < consumerStable || u.old.state > consumerUnreleased {
			return refuse(kerr.FencedMemberEpoch, "The consumer group member is in a unknown "+
				"state. The member must abandon all its partitions and rejoin.")
		}
		return g.checkEpoch(u.old, h.MemberEpoch, func() bool {
			_, foreign := u.old.current.assigned.count(h.Topics)
			return h.Topics != nil && foreign == 0
		})
	}
	if u.memberID == "" {
		u.memberID = g.newMemberID()
	}
	if h.InstanceID != nil && g.members[u.memberID] == nil {
		// A classic member does not announce that it will return.
		if old := g.instances[*h.InstanceID]; old != nil && old.details.classic() {
			u.old = old
			u.replaces = true
			return nil
		}
	}
	known, replaced, why := g.admit(u.memberID, h.InstanceID, maxSize)
	u.old = cmp.Or(known, replaced)
	u.replaces = replaced != nil
	return why
}

func heartbeatAssignment(h holdings) *kmsg.ConsumerGroupHeartbeatResponseAssignment {
	a := h.assignment()
	all := new(kmsg.ConsumerGroupHeartbeatResponseAssignment)
	for _, id := range sortedTopicIDs(a) {
		all.Topics = append(all.Topics,
			kmsg.ConsumerGroupHeartbeatResponseAssignmentTopic{TopicID: id, Partitions: a[id]})
	}
	return all
}

// leave handles a heartbeat with a negative epoch. A static member that will return keeps its
// partitions until its session expires.
func (g *consumerGroup) leave(
	now time.Time, to coordinator.Token, h ConsumerHeartbeat,
) coordinator.Output {
	mem, why := g.identify(h.MemberID, h.InstanceID)
	if why != nil {
		return to.Reply(consumerError(why))
	}
	resp := &kmsg.ConsumerGroupHeartbeatResponse{MemberID: new(mem.id), MemberEpoch: h.MemberEpoch}
	if h.MemberEpoch == leaveEpoch {
		g.note(now, report.Left, mem)
		return g.remove(now, to, []*consumerMember{mem}, replyWith(to, resp))
	}
	// The successor starts at epoch 0, and may commit for these partitions at any epoch.
	away := mem.progress
	away.epoch = staticLeaveEpoch
	away.current = consumerCurrent{assigned: heldSince(mem.current.assigned.assignment(), 0)}
	records := []coordinator.KeyValue{g.progressRecord(mem.id, away)}
	return writeThen(now, to, records, func(time.Time) coordinator.Output {
		g.env.timers.Stop(&mem.rebalance)
		return to.Reply(resp)
	})
}

// consumerUpdate is a heartbeat or a classic join in progress.
type consumerUpdate struct {
	to         coordinator.Token
	view       View
	memberID   string
	instanceID *string // nil keeps the old one
	details    consumerDetails
	names      []string // details.topics as the request lists them, if it does
	owned      ownedPartitions
	old        *consumerMember // nil for a new member
	replaces   bool            // old is a static member whose place the sender takes
	bump       bool            // raise the group epoch in any case
	records    []coordinator.KeyValue

	// Results.
	group      *consumerGroup // differs from the first one if the update creates the group
	member     *consumerMember
	progressed bool // the member's current assignment record changed
	reassigned bool // so did its assigned partitions
}

// update stores the member, advances the group, reconciles the member, and then runs respond.
func (g *consumerGroup) update(
	now time.Time, u *consumerUpdate, respond coordinator.Step,
) coordinator.Output {
	resubscribed := g.addMemberRecords(u)
	reconcile := func(now time.Time) coordinator.Output {
		next, changed := u.group.reconcile(u.view, u.member, u.owned, resubscribed)
		if !changed {
			return respond(now)
		}
		u.progressed = true
		u.reassigned = !next.current.assigned.equal(u.member.current.assigned)
		records := []coordinator.KeyValue{g.progressRecord(u.memberID, next)}
		return writeThen(now, u.to, records, respond)
	}
	return writeThen(now, u.to, u.records, func(now time.Time) coordinator.Output {
		u.group, _ = findModern[*consumerGroup](g.groups, g.id)
		u.member = u.group.members[u.memberID]
		u.group.renewSession(now, u.view, u.member)
		if u.old == nil {
			u.group.note(now, report.Joined, u.member)
		}
		from := assignor.Sender{ID: u.memberID, Joins: u.old == nil || u.replaces, Names: u.names}
		return u.group.advance(now, u.to, u.view, from, reconcile)
	})
}

// addMemberRecords adds the records of the member's details to u, and reports whether its
// subscription changes.
func (g *consumerGroup) addMemberRecords(u *consumerUpdate) (resubscribed bool) {
	before := new(consumerDetails)
	after := &u.details
	if u.replaces {
		u.records = append(u.records, g.replacementRecords(u.old, u.memberID)...)
	}
	if u.old != nil {
		before = &u.old.details
		u.instanceID = cmp.Or(u.instanceID, u.old.instanceID)
		if before.equal(after) && equalPointees(u.instanceID, u.old.instanceID) && !u.bump {
			return false
		}
	}
	u.records = append(u.records, g.memberRecord(u.memberID, u.instanceID, *after))
	renamed := !slices.Equal(before.topics, after.topics)
	rematched := before.regex != after.regex
	_, resolved := g.resolved[after.regex]
	// A new expression raises the epoch when its topics are known.
	bump := u.bump || renamed || g.changesAssignor(u.view, before.assignor, after.assignor) ||
		rematched && (resolved || after.regex == "" || len(g.resolved[before.regex].topics) > 0)
	if bump || rematched {
		u.records = append(u.records, g.subscriptionRecords(
			u.view, []*consumerDetails{before}, []*consumerDetails{after}, bump)...)
	}
	return renamed || rematched
}

// changesAssignor reports whether a member's new vote changes the group's assignor.
func (g *consumerGroup) changesAssignor(v View, before, after *string) bool {
	if equalPointees(before, after) {
		return false
	}
	votes := maps.Clone(g.assignors)
	configured := v.Config(g.id).Consumer.Assignors
	votes.add(stringOrEmpty(before), -1)
	votes.add(stringOrEmpty(after), 1)
	return preferredAssignor(votes, configured) != preferredAssignor(g.assignors, configured)
}
