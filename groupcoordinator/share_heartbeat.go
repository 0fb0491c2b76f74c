package groupcoordinator

import (
	"slices"
	"time"
	"unicode/utf16"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/config"
	"oncelog/coordinator"
	"oncelog/groupcoordinator/assignor"
	"oncelog/protocol/report"
)

// maxShareMemberID is the length of a UUID in UTF-16 units.
const maxShareMemberID = 36

// CheckShareGroupHeartbeat returns the response to an invalid request, and nil for a valid one.
func CheckShareGroupHeartbeat(
	r *kmsg.ShareGroupHeartbeatRequest,
) *kmsg.ShareGroupHeartbeatResponse {
	var message string
	switch {
	case r.MemberID == "" || len(utf16.Encode([]rune(r.MemberID))) > maxShareMemberID:
		return &kmsg.ShareGroupHeartbeatResponse{ErrorCode: kerr.InvalidRequest.Code}
	case blank(r.MemberID):
		message = "MemberId can't be empty."
	case blank(r.GroupID):
		message = "GroupId can't be empty."
	case r.RackID != nil && blank(*r.RackID):
		message = "RackId can't be empty."
	case r.MemberEpoch == joinEpoch && len(r.SubscribedTopicNames) == 0:
		message = "SubscribedTopicNames must be set in first request."
	case r.MemberEpoch < leaveEpoch:
		message = "MemberEpoch is invalid."
	default:
		return nil
	}
	return shareRefusal(&refusal{kerr.InvalidRequest, message})
}

func shareRefusal(why *refusal) *kmsg.ShareGroupHeartbeatResponse {
	return &kmsg.ShareGroupHeartbeatResponse{ErrorCode: why.code.Code, ErrorMessage: &why.message}
}

// shareHeartbeat is a heartbeat in progress.
type shareHeartbeat struct {
	*kmsg.ShareGroupHeartbeatRequest
	to     coordinator.Token
	view   View
	config *config.ShareGroup

	resubscribed bool // the member's topics have changed
}

// shareGroupHeartbeat replies with a *kmsg.ShareGroupHeartbeatResponse. r must have passed
// [CheckShareGroupHeartbeat].
func (m *Machine) shareGroupHeartbeat(
	now time.Time, to coordinator.Token, c Client, r *kmsg.ShareGroupHeartbeatRequest,
) coordinator.Output {
	b := &shareHeartbeat{ShareGroupHeartbeatRequest: r, to: to, view: m.view()}
	b.config = &b.view.Config(r.GroupID).Share
	g, mem, why := m.shareSender(now, b)
	switch {
	case why != nil:
		return to.Reply(shareRefusal(why))
	case r.MemberEpoch == leaveEpoch:
		resp := &kmsg.ShareGroupHeartbeatResponse{MemberID: &r.MemberID, MemberEpoch: leaveEpoch}
		g.note(now, report.Left, mem)
		return writeThen(now, to, g.removalRecords(mem), replyWith(to, resp))
	}
	joins := mem == nil
	return writeThen(now, to, g.memberRecords(b, c, mem), func(now time.Time) coordinator.Output {
		g, _ := findModern[*shareGroup](m.groups, r.GroupID)
		mem := g.members[r.MemberID]
		if joins {
			g.note(now, report.Joined, mem)
		}
		m.timers.start(&mem.session, now, int64(b.config.SessionTimeoutMs))
		return writeAllThen(now, to, g.assign(now, b), func(now time.Time) coordinator.Output {
			return g.respond(now, b, mem)
		})
	})
}

// shareSender returns the group and the member of a heartbeat. The member is nil if it is new, and
// a new group is not part of the machine yet.
func (m *Machine) shareSender(
	now time.Time, b *shareHeartbeat,
) (*shareGroup, *shareMember, *refusal) {
	g, ok := findModern[*shareGroup](m.groups, b.GroupID)
	switch {
	case !ok && b.MemberEpoch == joinEpoch:
		_, why := m.claimID(now, b.GroupID, kindShare)
		return newShareGroup(&m.groupTable, b.GroupID), nil, why
	case !ok && b.MemberEpoch > joinEpoch && m.groups[b.GroupID] == nil:
		return nil, nil, refuse(kerr.GroupIDNotFound, "Share group %s not found.", b.GroupID)
	case !ok:
		return nil, nil, m.notFound(b.GroupID, kindShare)
	case b.MemberEpoch == joinEpoch:
		mem, _, why := g.admit(b.MemberID, nil, b.config.MaxSize)
		return g, mem, why
	}
	mem, why := g.identify(b.MemberID, nil)
	switch {
	case why != nil || b.MemberEpoch == leaveEpoch:
	case b.MemberEpoch < mem.epoch && b.MemberEpoch != mem.previousEpoch:
		why = refuse(kerr.FencedMemberEpoch, "The share group member has a smaller member epoch "+
			"(%d) than the one known by the group coordinator (%d), and it does not match the "+
			"previous member epoch (%d). The member must abandon all its partitions and rejoin.",
			b.MemberEpoch, mem.epoch, mem.previousEpoch)
	default:
		why = g.checkEpoch(mem, b.MemberEpoch, func() bool { return true })
	}
	return g, mem, why
}

// memberRecords returns the records that store what has changed about the sender, and that raise
// the group epoch if the target is out of date. mem is nil for a new member.
func (g *shareGroup) memberRecords(
	b *shareHeartbeat, c Client, mem *shareMember,
) (records []coordinator.KeyValue) {
	var old shareDetails
	if mem != nil {
		old = mem.details
	}
	d := shareDetails{old.rack, c, old.topics}
	if b.RackID != nil {
		d.rack = b.RackID
	}
	if b.SubscribedTopicNames != nil {
		d.topics = sortedSet(slices.Clone(b.SubscribedTopicNames))
		b.resubscribed = !slices.Equal(d.topics, old.topics)
	}
	if b.resubscribed || d.client != old.client ||
		stringOrEmpty(d.rack) != stringOrEmpty(old.rack) {
		records = append(records, g.memberRecord(b.MemberID, nil, d))
	}
	if b.resubscribed || g.hashStale(b.view, g.subscribed) || g.missesPartitions(b.view) {
		hash := g.env.hashes.metadataHash(b.view, g.subscribedAfter(old.topics, d.topics))
		records = append(records, g.epochRecord(g.epoch+1, hash))
	}
	return records
}

// missesPartitions reports whether a current target lacks partitions that have been initialized
// since it was computed.
func (g *shareGroup) missesPartitions(v View) bool {
	if g.covered || g.epoch > g.targetEpoch {
		return false
	}
	assigned := map[sharePartition]bool{}
	for _, target := range g.targets {
		for id, partitions := range target {
			for _, p := range partitions {
				assigned[sharePartition{id, p}] = true
			}
		}
	}
	for name := range g.subscribers {
		t, _ := v.Topic(name)
		for _, p := range g.topics.initialized[t.ID].partitions {
			if p < t.Partitions && !assigned[sharePartition{t.ID, p}] {
				return true
			}
		}
	}
	g.covered = true
	return false
}

// assign returns the records of a new target, if one is due.
func (g *shareGroup) assign(now time.Time, b *shareHeartbeat) []coordinator.KeyValue {
	if !g.targetDue(now, b.config.AssignmentIntervalMs) {
		return nil
	}
	in := assignor.Group{
		Topics: map[[16]byte]assignor.Topic{}, Assignable: assignor.Assignment{}, Homogeneous: true,
	}
	ids := map[string][16]byte{}
	for name, n := range g.subscribers {
		in.Homogeneous = in.Homogeneous && n == len(g.members)
		if t, ok := b.view.Topic(name); ok {
			ids[name] = t.ID
			in.Topics[t.ID] = assignor.Topic(t)
			partitions := g.topics.initialized[t.ID].partitions
			if n, _ := slices.BinarySearch(partitions, t.Partitions); n > 0 {
				in.Assignable[t.ID] = partitions[:n]
			}
		}
	}
	members := g.sortedMembers()
	in.Members = make([]assignor.Member, len(members))
	for i, mem := range members {
		in.Members[i].ID = mem.id
		in.Members[i].Assignment = g.targets[mem.id]
		if i > 0 && in.Homogeneous {
			continue
		}
		for _, name := range mem.details.topics {
			if id, ok := ids[name]; ok {
				in.Members[i].Topics = append(in.Members[i].Topics, id)
			}
		}
	}
	return g.targetRecords(now, members, assignor.Simple(in), sameAssignment)
}

// respond moves the sender to its target and replies. It then initializes missing state.
func (g *shareGroup) respond(
	now time.Time, b *shareHeartbeat, mem *shareMember,
) coordinator.Output {
	p := mem.progress
	if p.epoch != g.targetEpoch {
		p.epoch, p.previousEpoch = g.targetEpoch, p.epoch
	}
	changed := false
	if p.epoch != mem.epoch || b.resubscribed {
		p.current = assignor.Assignment{}
		for id, partitions := range g.targets[mem.id] {
			t, exists := b.view.TopicByID(id)
			_, subscribed := slices.BinarySearch(mem.details.topics, t.Name)
			if exists && subscribed {
				p.current[id] = partitions
			}
		}
		changed = !sameAssignment(p.current, mem.current)
	}
	resp := &kmsg.ShareGroupHeartbeatResponse{
		MemberID: &b.MemberID, MemberEpoch: p.epoch,
		HeartbeatIntervalMillis: b.config.HeartbeatIntervalMs,
	}
	if changed || b.SubscribedTopicNames != nil {
		resp.Assignment = &kmsg.ShareGroupHeartbeatResponseAssignment{}
		for _, id := range sortedTopicIDs(p.current) {
			resp.Assignment.TopicPartitions = append(resp.Assignment.TopicPartitions,
				kmsg.ShareGroupHeartbeatResponseAssignmentTopicPartition{
					TopicID: id, Partitions: p.current[id],
				})
		}
	}
	var records []coordinator.KeyValue
	if changed || p.epoch != mem.epoch {
		records = append(records, g.progressRecord(mem.id, p))
	}
	return writeThen(now, b.to, records, func(time.Time) coordinator.Output {
		out := b.to.Reply(resp)
		if !g.busy && g.complete != b.view.Version() {
			out.Next = append(out.Next, func(now time.Time) coordinator.Output {
				return g.initializeMissing(now, b.view, b.config)
			})
		}
		return out
	})
}

// removalRecords returns the records that remove a member. An empty group's target is up to date.
func (g *shareGroup) removalRecords(mem *shareMember) []coordinator.KeyValue {
	hash := g.env.hashes.metadataHash(g.env.view(), g.subscribedAfter(mem.details.topics, nil))
	records := append(g.memberTombstones(mem.id), g.epochRecord(g.epoch+1, hash))
	if len(g.members) == 1 {
		records = append(records, g.targetEpochRecord(g.epoch+1, 0))
	}
	return records
}

func (g *shareGroup) evict(now time.Time, mem *shareMember) coordinator.Output {
	return writeThen(now, coordinator.Token{}, g.removalRecords(mem), done)
}
