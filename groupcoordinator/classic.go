package groupcoordinator

import (
	"bytes"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/coordinator"
)

// consumerProtocol is the protocol type of consumers. Subscriptions are parsed only for this type.
const consumerProtocol = "consumer"

// maxStringBytes is the length of the longest string that fits in a record. The encoding of
// flexible requests allows longer ones.
const maxStringBytes = math.MaxInt16

// state is the rebalance state of a classic group.
type state int8

const (
	stateEmpty               state = iota // no members
	statePreparingRebalance               // the join phase: waiting for JoinGroup requests
	stateCompletingRebalance              // the sync phase: waiting for the leader's assignment
	stateStable
)

func (s state) String() string {
	return [...]string{"Empty", "PreparingRebalance", "CompletingRebalance", "Stable"}[s]
}

// classic is a group of the classic protocol. Its state is soft, except for stored.
//
// Invariants:
//   - A group without members is in stateEmpty or statePreparingRebalance.
//   - leader is "" if and only if there are no members.
//   - members and order hold the same members.
//   - joining is the number of members with a parked JoinGroup.
type classic struct {
	*groupBase
	stored *storedGroup // hard state: the last record, or nil

	state    state
	previous state // the state before this one
	since    int64 // Unix milliseconds of the last state change, or noTimestamp

	protocolType string // "" until the first member joins
	protocol     *string
	generation   int32
	leader       string // member id

	members     map[string]*member // by id
	order       []*member          // in join order
	instances   map[string]*member // static members, by instance id
	pendingJoin map[string]*timer  // timeouts of member ids that are assigned but unused
	joining     int

	// newMember reports whether a member joined since the initial delay was last extended.
	newMember bool
	// joinTimer ends the join phase. While extendable is set, new members extend the phase by up to
	// delayLeft milliseconds in total.
	joinTimer  timer
	extendable bool
	delayLeft  int64
	syncTimer  timer // removes members that do not send SyncGroup in time

	// warned suppresses repeated warnings until assignments are stored again. Members retry a
	// failed rebalance immediately.
	warned bool

	// subscribed holds the topics that this generation consumes, if subscriptionKnown is set.
	subscribed        map[string]struct{}
	subscriptionKnown bool
}

// member is one member of a classic group.
type member struct {
	id                     string
	instanceID             *string // nil for a dynamic member
	clientID, clientHost   string
	rebalanceTimeoutMillis int32
	sessionTimeoutMillis   int32
	protocols              []groupProtocol // in order of preference
	assignment             []byte

	isNew        bool              // has not received its first JoinGroup response
	join         coordinator.Token // the parked JoinGroup
	sync         coordinator.Token // the parked SyncGroup
	syncExpected bool              // has not sent SyncGroup in this generation
	session      timer
}

// groupProtocol is an assignment strategy that a member supports, with the member's metadata for
// it. It is immutable.
type groupProtocol struct {
	name     string
	metadata []byte
}

func (mem *member) joinParked() bool { return !mem.join.IsZero() }
func (mem *member) syncParked() bool { return !mem.sync.IsZero() }

// metadata returns the member's metadata for the named protocol, or an empty slice.
func (mem *member) metadata(name *string) []byte {
	if name != nil {
		for i := range mem.protocols {
			if mem.protocols[i].name == *name {
				return mem.protocols[i].metadata
			}
		}
	}
	return []byte{}
}

func (mem *member) supports(name string) bool {
	return slices.ContainsFunc(mem.protocols, func(p groupProtocol) bool { return p.name == name })
}

func sameProtocols(a, b []groupProtocol) bool {
	return slices.EqualFunc(a, b, func(a, b groupProtocol) bool {
		return a.name == b.name && bytes.Equal(a.metadata, b.metadata)
	})
}

func (g *classic) setState(s state, now time.Time) {
	g.previous = g.state
	g.state = s
	g.since = millis(now)
}

// checkMember checks that the ids identify a current member.
func (g *classic) checkMember(memberID string, instanceID *string) *kerr.Error {
	if instanceID != nil {
		mem := g.instances[*instanceID]
		if mem == nil {
			return kerr.UnknownMemberID
		}
		if mem.id != memberID {
			return kerr.FencedInstanceID
		}
	}
	if g.members[memberID] == nil {
		return kerr.UnknownMemberID
	}
	return nil
}

// supports reports whether a member with these protocols is compatible with the group.
func (g *classic) supports(protocolType string, protocols []groupProtocol) bool {
	if g.state == stateEmpty {
		return protocolType != "" && len(protocols) > 0
	}
	return protocolType == g.protocolType &&
		slices.ContainsFunc(protocols, func(p groupProtocol) bool { return g.allSupport(p.name) })
}

func (g *classic) allSupport(name string) bool {
	return !slices.ContainsFunc(g.order, func(mem *member) bool { return !mem.supports(name) })
}

// selectProtocol returns the protocol for the next generation. Each member votes for its first
// choice among the protocols that all support. The oldest member's preference breaks ties.
func (g *classic) selectProtocol() string {
	votes := map[string]int{}
	best := ""
	var candidates []string
	for _, p := range g.order[0].protocols {
		if g.allSupport(p.name) {
			candidates = append(candidates, p.name)
		}
	}
	for _, mem := range g.order {
		for _, p := range mem.protocols {
			if slices.Contains(candidates, p.name) {
				votes[p.name]++
				break
			}
		}
	}
	for _, name := range candidates {
		if votes[name] > votes[best] {
			best = name
		}
	}
	return best
}

// rebalanceTimeoutMillis returns the longest rebalance timeout of any member.
func (g *classic) rebalanceTimeoutMillis() int64 {
	var longest int32
	for _, mem := range g.order {
		longest = max(longest, mem.rebalanceTimeoutMillis)
	}
	return int64(longest)
}

// allJoined reports whether all members, including pending ones, have sent JoinGroup.
func (g *classic) allJoined() bool { return g.joining == len(g.members) && len(g.pendingJoin) == 0 }

func (g *classic) expectedSyncs() int {
	count := 0
	for _, mem := range g.order {
		if mem.syncExpected {
			count++
		}
	}
	return count
}

// addMember adds mem to the group. The first member becomes the leader.
func (g *classic) addMember(mem *member) {
	if g.members == nil {
		g.members = map[string]*member{}
	}
	if t, ok := g.pendingJoin[mem.id]; ok {
		g.env.timers.Stop(t)
		delete(g.pendingJoin, mem.id)
	}
	g.members[mem.id] = mem
	g.order = append(g.order, mem)
	if mem.instanceID != nil {
		if g.instances == nil {
			g.instances = map[string]*member{}
		}
		g.instances[*mem.instanceID] = mem
	}
	if g.leader == "" {
		g.leader = mem.id
	}
	mem.session.Value = func(now time.Time, out *coordinator.Output) {
		g.onSessionTimeout(mem, now, out)
	}
}

// removeMember removes mem from the group. Its parked requests fail with UNKNOWN_MEMBER_ID, so that
// a live client rejoins as a new member.
func (g *classic) removeMember(mem *member, out *coordinator.Output) {
	g.respondJoin(mem, joinError("", kerr.UnknownMemberID), out)
	respondSync(mem, syncError(kerr.UnknownMemberID), out)
	g.env.timers.Stop(&mem.session)
	delete(g.members, mem.id)
	g.order = slices.DeleteFunc(g.order, func(other *member) bool { return other == mem })
	if mem.instanceID != nil && g.instances[*mem.instanceID] == mem {
		delete(g.instances, *mem.instanceID)
	}
	if g.leader == mem.id {
		g.leader = ""
		if len(g.order) > 0 {
			g.leader = g.order[0].id
		}
	}
}

// stopTimers stops all timers of a group and its members.
func (g *group) stopTimers() {
	if g.modern != nil {
		for _, t := range g.modern.timers() {
			g.env.timers.Stop(t)
		}
	}
	g.env.timers.Stop(&g.joinTimer)
	g.env.timers.Stop(&g.syncTimer)
	for _, t := range g.pendingJoin {
		g.env.timers.Stop(t)
	}
	for _, mem := range g.order {
		g.env.timers.Stop(&mem.session)
	}
}

// updateSubscription recomputes subscribed from the members' metadata for the selected protocol.
func (g *classic) updateSubscription() {
	g.subscribed = nil
	g.subscriptionKnown = len(g.members) == 0 && g.protocolType != ""
	if len(g.members) == 0 || g.protocolType != consumerProtocol || g.protocol == nil {
		return
	}
	all := map[string]struct{}{}
	for _, mem := range g.order {
		topics, ok := subscribedTopics(mem.metadata(g.protocol))
		if !ok {
			return
		}
		for _, t := range topics {
			if _, ok := all[t]; !ok {
				all[strings.Clone(t)] = struct{}{}
			}
		}
	}
	g.subscribed = all
	g.subscriptionKnown = true
}

// subscribedTo reports whether the group may be consuming a topic. Consumers with an unknown
// subscription may be consuming any topic.
func (g *group) subscribedTo(topic string) bool {
	if g.modern != nil {
		return g.modern.subscribedTo(topic)
	}
	if g.subscriptionKnown {
		_, ok := g.subscribed[topic]
		return ok
	}
	return g.protocolType == consumerProtocol
}

// memberList returns all members with their metadata for the selected protocol.
func (g *classic) memberList() []kmsg.JoinGroupResponseMember {
	all := make([]kmsg.JoinGroupResponseMember, len(g.order))
	for i, mem := range g.order {
		all[i] = kmsg.JoinGroupResponseMember{
			MemberID: mem.id, InstanceID: mem.instanceID,
			ProtocolMetadata: mem.metadata(g.protocol),
		}
	}
	return all
}

// toStored returns the persistent form of the group, with the given assignments.
func (g *classic) toStored(assignment func(*member) []byte) *storedGroup {
	s := &storedGroup{
		protocolType: g.protocolType,
		generation:   g.generation,
		protocol:     g.protocol,
		since:        g.since,
		members:      make([]storedMember, len(g.order)),
	}
	if g.leader != "" {
		leader := g.leader
		s.leader = &leader
	}
	for i, mem := range g.order {
		s.members[i] = storedMember{
			id:                     mem.id,
			instanceID:             mem.instanceID,
			clientID:               mem.clientID,
			clientHost:             mem.clientHost,
			rebalanceTimeoutMillis: mem.rebalanceTimeoutMillis,
			sessionTimeoutMillis:   mem.sessionTimeoutMillis,
			subscription:           mem.metadata(g.protocol),
			assignment:             assignment(mem),
		}
	}
	return s
}

// store appends the group's record to out.
func (g *classic) store(out *coordinator.Output, assignment func(*member) []byte) {
	out.Batch.Records = append(out.Batch.Records, g.toStored(assignment).record(g.id))
}

func currentAssignment(mem *member) []byte { return mem.assignment }

// recover rebuilds the soft state of a group from its record. A group with members becomes Stable,
// and each member gets a full session timeout.
func (g *classic) recover(now time.Time, out *coordinator.Output) {
	s := g.stored
	*g = classic{
		groupBase:    g.groupBase,
		stored:       s,
		since:        s.since,
		protocolType: s.protocolType,
		protocol:     s.protocol,
		generation:   s.generation,
	}
	for i := range s.members {
		sm := &s.members[i]
		mem := &member{
			id:                     sm.id,
			instanceID:             sm.instanceID,
			clientID:               sm.clientID,
			clientHost:             sm.clientHost,
			rebalanceTimeoutMillis: sm.rebalanceTimeoutMillis,
			sessionTimeoutMillis:   sm.sessionTimeoutMillis,
			protocols:              []groupProtocol{{stringOrEmpty(s.protocol), sm.subscription}},
			assignment:             sm.assignment,
		}
		g.addMember(mem)
		g.renewSession(now, mem)
	}
	if len(g.order) > 0 {
		g.state = stateStable
		if s.leader != nil && g.members[*s.leader] != nil {
			g.leader = *s.leader
		}
	}
	g.updateSubscription()
	if len(g.order) > int(g.env.settings.MaxSize) {
		g.prepareRebalance(now, "group exceeds group.max.size", out)
	}
}
