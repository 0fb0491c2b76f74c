package groupcoordinator

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/coordinator"
	"oncelog/protocol/report"
)

// This file follows a JoinGroup from top to bottom. The request is checked, its sender is admitted
// and parked, the join phase starts, and completeJoin responds to all parked members.

// joinRequest is a JoinGroup request with its sender.
type joinRequest struct {
	*kmsg.JoinGroupRequest
	client    Client
	to        coordinator.Token
	protocols []groupProtocol
}

// JoinGroup adds a client to a group or rejoins a member. It replies with a
// *kmsg.JoinGroupResponse, either immediately or when the join phase ends. The machine retains the
// protocol metadata of r.
func (m *Machine) JoinGroup(
	now time.Time, to coordinator.Token, c Client, r *kmsg.JoinGroupRequest,
) coordinator.Output {
	j := &joinRequest{JoinGroupRequest: r, client: c, to: to}
	if err := m.checkJoin(j); err != nil {
		return to.Reply(joinError(r.MemberID, err))
	}
	for _, p := range r.Protocols {
		j.protocols = append(j.protocols, groupProtocol{p.Name, p.Metadata})
	}
	if g, ok := findModern[*consumerGroup](m.groups, r.Group); ok && !g.empty() {
		return g.joinClassic(now, j)
	}
	g := m.groups[r.Group]
	if g == nil || g.modern != nil {
		return m.createAndJoin(now, j)
	}
	var out coordinator.Output
	g.join(now, j, &out)
	return out
}

// checkJoin runs the checks that do not depend on the group's members.
func (m *Machine) checkJoin(j *joinRequest) *kerr.Error {
	switch g := m.groups[j.Group]; {
	case j.Group == "":
		return kerr.InvalidGroupID
	case j.SessionTimeoutMillis < m.settings.SessionTimeoutMinMillis ||
		j.SessionTimeoutMillis > m.settings.SessionTimeoutMaxMillis:
		return kerr.InvalidSessionTimeout
	case !j.storable():
		return kerr.InvalidRequest
	case g != nil && g.kind == kindConsumer && !g.empty():
		return nil
	case g != nil && g.modern != nil && (g.kind == kindShare || !g.modern.empty()):
		return kerr.InconsistentGroupProtocol
	case (g == nil || g.modern != nil) && j.MemberID != "":
		return kerr.UnknownMemberID
	case g == nil && !m.hasRoom(j.Group):
		return kerr.PolicyViolation
	}
	return nil
}

// storable reports whether the request's strings, and a member id derived from them, fit in a
// record.
func (j *joinRequest) storable() bool {
	const memberIDSuffixLen = 37 // a dash and a UUID
	const limit = maxStringBytes - memberIDSuffixLen
	for i := range j.Protocols {
		if len(j.Protocols[i].Name) > limit {
			return false
		}
	}
	return len(j.Group) <= limit && len(stringOrEmpty(j.InstanceID)) <= limit &&
		len(j.ProtocolType) <= limit && len(j.client.ID) <= limit
}

// createAndJoin appends the record of a new group and then joins it. The group remains even if the
// join is rejected. It replaces an empty consumer or streams group, whose offsets stay.
func (m *Machine) createAndJoin(now time.Time, j *joinRequest) coordinator.Output {
	fresh := storedGroup{since: millis(now)}
	var records []coordinator.KeyValue
	if g := m.groups[j.Group]; g != nil {
		records = g.modern.tombstones()
	}
	m.sweeper.arm(now)
	return coordinator.Output{
		Batch: coordinator.Batch{Records: append(records, fresh.record(j.Group))},
		Next: []coordinator.Step{func(now time.Time) coordinator.Output {
			var out coordinator.Output
			m.groups[j.Group].join(now, j, &out)
			return out
		}},
	}
}

// join dispatches on whether the sender is a new, pending or current member of g.
func (g *classic) join(now time.Time, j *joinRequest, out *coordinator.Output) {
	reject := func(err *kerr.Error) { j.reply(joinError(j.MemberID, err), out) }
	known := g.members[j.MemberID]
	if g.full(known, g.env.settings.MaxSize) {
		if known != nil {
			g.removeMember(known, out)
			g.maybeCompleteJoin(now, out)
		}
		// Only this error clears the member id.
		j.reply(joinError("", kerr.GroupMaxSizeReached), out)
		return
	}
	if !g.supports(j.ProtocolType, j.protocols) {
		reject(kerr.InconsistentGroupProtocol)
		return
	}
	if j.MemberID == "" {
		g.joinNew(now, j, out)
		return
	}
	if _, pending := g.pendingJoin[j.MemberID]; pending {
		if j.InstanceID != nil {
			reject(kerr.UnknownMemberID) // only dynamic members have pending ids
			return
		}
		g.admit(now, j, j.MemberID, out)
		return
	}
	if err := g.checkMember(j.MemberID, j.InstanceID); err != nil {
		reject(err)
		return
	}
	g.rejoin(now, j, known, out)
}

// full reports whether the group has no room for the sender; known is nil for a new member. During
// the join phase only members that have rejoined count, so that dead members do not keep others
// out.
func (g *classic) full(known *member, limit int32) bool {
	switch g.state {
	case statePreparingRebalance:
		return g.joining >= int(limit) && (known == nil || !known.joinParked())
	case stateCompletingRebalance, stateStable:
		return len(g.members) >= int(limit) && known == nil
	default:
		return false
	}
}

// joinNew handles a client without a member id.
func (g *classic) joinNew(now time.Time, j *joinRequest, out *coordinator.Output) {
	if j.InstanceID != nil {
		id := *j.InstanceID + "-" + g.env.newUUID()
		if old := g.instances[*j.InstanceID]; old != nil {
			g.rejoinStatic(now, j, old, id, out)
			return
		}
		g.admit(now, j, id, out)
		return
	}
	id := j.client.ID + "-" + g.env.newUUID()
	if j.Version < 4 {
		g.admit(now, j, id, out)
		return
	}
	// A client that retried its first JoinGroup would become two members. So it only receives an id
	// now, and becomes a member when it joins with that id (KIP-394).
	t := &timer{Value: func(now time.Time, out *coordinator.Output) {
		g.onPendingTimeout(id, now, out)
	}}
	if g.pendingJoin == nil {
		g.pendingJoin = map[string]*timer{}
	}
	g.pendingJoin[id] = t
	g.env.timers.start(t, now, int64(j.SessionTimeoutMillis))
	j.reply(joinError(id, kerr.MemberIDRequired), out)
}

// onPendingTimeout removes a pending member id that was not used in time.
func (g *classic) onPendingTimeout(id string, now time.Time, out *coordinator.Output) {
	delete(g.pendingJoin, id)
	g.maybeCompleteJoin(now, out)
}

// admit adds the sender as a member and parks its JoinGroup.
func (g *classic) admit(now time.Time, j *joinRequest, id string, out *coordinator.Output) {
	mem := &member{
		id:         id,
		instanceID: j.InstanceID,
		clientID:   j.client.ID,
		clientHost: j.client.Host,
		assignment: []byte{},
		isNew:      true,
	}
	mem.update(j)
	if len(g.members) == 0 {
		g.protocolType = j.ProtocolType
	}
	if g.state == statePreparingRebalance && g.previous == stateEmpty {
		g.newMember = true
	}
	g.addMember(mem)
	g.parkJoin(mem, j.to, out)
	g.env.timers.start(&mem.session, now, newMemberJoinTimeoutMillis)
	g.note(now, report.Joined, id, j.client, "")
	g.rebalance(now, "member joined", out)
}

// update copies the timeouts and protocols from a JoinGroup request.
func (mem *member) update(j *joinRequest) {
	mem.sessionTimeoutMillis = j.SessionTimeoutMillis
	mem.rebalanceTimeoutMillis = j.RebalanceTimeoutMillis
	if j.Version < 1 {
		mem.rebalanceTimeoutMillis = j.SessionTimeoutMillis
	}
	mem.protocols = j.protocols
}

// rejoin handles a JoinGroup from a current member.
func (g *classic) rejoin(now time.Time, j *joinRequest, mem *member, out *coordinator.Output) {
	same := sameProtocols(mem.protocols, j.protocols)
	switch {
	case g.state == stateEmpty:
		j.reply(joinError(j.MemberID, kerr.UnknownMemberID), out)
	case g.state == stateCompletingRebalance && same:
		// The member is retrying after a lost response.
		j.reply(g.joinResponse(mem), out)
	case g.state == stateStable && same && g.leader != mem.id:
		j.reply(g.joinResponse(mem), out)
	default:
		if g.state != statePreparingRebalance {
			g.note(now, report.Rejoined, mem.id, j.client, stringOrEmpty(j.Reason))
		}
		mem.update(j)
		g.parkJoin(mem, j.to, out)
		g.rebalance(now, "member rejoined", out)
	}
}

// rejoinStatic handles the restart of a static member (KIP-345). The sender replaces the old
// member, whose id is fenced. A stable group does not rebalance unless its selected protocol
// changes.
func (g *classic) rejoinStatic(
	now time.Time, j *joinRequest, old *member, id string, out *coordinator.Output,
) {
	g.note(now, report.Replaced, old.id, j.client, "")
	oldLeader := g.leader
	mem := *old
	mem.id = id
	mem.isNew = false
	mem.join = coordinator.Token{}
	mem.sync = coordinator.Token{}
	mem.session = timer{}
	g.replaceMember(old, &mem, kerr.FencedInstanceID, out)
	g.renewSession(now, &mem)
	mem.update(j)
	if g.state == stateStable && g.protocol != nil && g.selectProtocol() == *g.protocol {
		g.storeReplacement(now, j, old, &mem, oldLeader, out)
		return
	}
	g.parkJoin(&mem, j.to, out)
	g.rebalance(now, "static member restarted", out)
}

// replaceMember replaces old with mem, and fails the parked requests of old with err.
func (g *classic) replaceMember(old, mem *member, err *kerr.Error, out *coordinator.Output) {
	g.respondJoin(old, joinError(old.id, err), out)
	respondSync(old, syncError(err), out)
	g.env.timers.Stop(&old.session)
	mem.session.Value = func(now time.Time, out *coordinator.Output) {
		g.onSessionTimeout(mem, now, out)
	}
	delete(g.members, old.id)
	g.members[mem.id] = mem
	for i := range g.order {
		if g.order[i] == old {
			g.order[i] = mem
		}
	}
	g.instances[*mem.instanceID] = mem
	if g.leader == old.id {
		g.leader = mem.id
	}
}

// storeReplacement persists a replaced static member and responds with the current generation.
func (g *classic) storeReplacement(
	now time.Time, j *joinRequest, old, mem *member, oldLeader string,
	out *coordinator.Output,
) {
	resp := g.joinResponse(mem)
	resp.Members = nil
	if j.Version < 9 {
		// Report the old leader id, or the client would compute a new assignment.
		resp.LeaderID = oldLeader
	} else if g.leader == mem.id {
		resp.SkipAssignment = true
		resp.Members = g.memberList()
	}
	g.store(out, currentAssignment)
	j.reply(resp, out)
	replies := out.Replies
	out.Failed = func(err error) []coordinator.Reply {
		// The replacement was not stored, so restore the old member.
		var ignored coordinator.Output
		g.replaceMember(mem, old, kerr.FencedInstanceID, &ignored)
		g.renewSession(now, old)
		for i := range replies {
			if replies[i].To == j.to {
				replies[i] = coordinator.Reply{To: j.to, Err: err}
			}
		}
		return replies
	}
}

// parkJoin holds a member's JoinGroup until the join phase ends. If the member already has one
// parked, that request fails with REBALANCE_IN_PROGRESS. Kafka never responds to it.
func (g *classic) parkJoin(mem *member, to coordinator.Token, out *coordinator.Output) {
	g.respondJoin(mem, joinError(mem.id, kerr.RebalanceInProgress), out)
	mem.join = to
	g.joining++
}

// rebalance starts the join phase. If it has already started, rebalance tries to complete it.
func (g *classic) rebalance(now time.Time, reason string, out *coordinator.Output) {
	if g.state == statePreparingRebalance {
		g.maybeCompleteJoin(now, out)
		return
	}
	g.prepareRebalance(now, reason, out)
}

// prepareRebalance starts the join phase. An empty group waits for the initial delay, so that
// members that start together cause only one rebalance.
func (g *classic) prepareRebalance(now time.Time, reason string, out *coordinator.Output) {
	if g.state == stateCompletingRebalance {
		g.resetAssignments(now, kerr.RebalanceInProgress, out)
	}
	g.env.timers.Stop(&g.syncTimer)
	for _, mem := range g.order {
		mem.syncExpected = false
	}
	first := g.state == stateEmpty
	g.setState(statePreparingRebalance, now)
	g.env.log.Debug("preparing to rebalance a group",
		"group", g.id, "generation", g.generation, "members", len(g.order), "reason", reason)
	g.joinTimer.Value = func(now time.Time, out *coordinator.Output) {
		g.onJoinTimeout(now, out)
	}
	g.extendable = first
	g.newMember = false
	if first {
		delay := int64(g.env.settings.InitialRebalanceDelayMillis)
		g.delayLeft = max(g.rebalanceTimeoutMillis()-delay, 0)
		g.env.timers.start(&g.joinTimer, now, delay)
		return
	}
	if g.allJoined() {
		g.completeJoin(now, out)
		return
	}
	g.env.timers.start(&g.joinTimer, now, g.rebalanceTimeoutMillis())
}

// maybeCompleteJoin ends the join phase if all members have joined. It never shortens the initial
// delay.
func (g *classic) maybeCompleteJoin(now time.Time, out *coordinator.Output) {
	if g.state == statePreparingRebalance && g.previous != stateEmpty && g.allJoined() {
		g.completeJoin(now, out)
	}
}

// onJoinTimeout ends the join phase, or extends the initial delay if members joined during it.
func (g *classic) onJoinTimeout(now time.Time, out *coordinator.Output) {
	if g.extendable && g.newMember && g.delayLeft > 0 {
		delay := min(int64(g.env.settings.InitialRebalanceDelayMillis), g.delayLeft)
		g.newMember = false
		g.delayLeft = max(g.delayLeft-int64(g.env.settings.InitialRebalanceDelayMillis), 0)
		g.env.timers.start(&g.joinTimer, now, delay)
		return
	}
	g.completeJoin(now, out)
}

// completeJoin ends the join phase and starts a new generation. Dynamic members that did not rejoin
// are removed; static members stay.
func (g *classic) completeJoin(now time.Time, out *coordinator.Output) {
	g.env.timers.Stop(&g.joinTimer)
	for _, mem := range slices.Clone(g.order) {
		if !mem.joinParked() && mem.instanceID == nil {
			g.note(now, report.TooSlow, mem.id, mem.client(), "")
			g.removeMember(mem, out)
		}
	}
	if !g.electLeader() {
		// Only absent static members remain. Wait until they rejoin or their sessions expire.
		g.env.timers.start(&g.joinTimer, now, max(g.rebalanceTimeoutMillis(), minJoinRetryMillis))
		g.extendable = false
		return
	}
	g.generation++
	g.env.metrics.rebalanced()
	if len(g.order) == 0 {
		g.protocol = nil
		g.updateSubscription()
		g.setState(stateEmpty, now)
		g.env.log.Debug("group is empty", "group", g.id, "generation", g.generation)
		g.store(out, currentAssignment)
		return
	}
	chosen := g.selectProtocol()
	g.protocol = &chosen
	g.updateSubscription()
	g.setState(stateCompletingRebalance, now)
	g.env.log.Debug("group has a new generation",
		"group", g.id, "generation", g.generation, "members", len(g.order), "protocol", chosen)
	for _, mem := range g.order {
		g.respondJoin(mem, g.joinResponse(mem), out)
		g.renewSession(now, mem)
		mem.isNew = false
		mem.syncExpected = true
	}
	generation := g.generation
	g.syncTimer.Value = func(now time.Time, out *coordinator.Output) {
		g.onSyncTimeout(generation, now, out)
	}
	g.env.timers.start(&g.syncTimer, now, g.rebalanceTimeoutMillis())
}

// electLeader replaces a leader that has not rejoined with the oldest member that has. It reports
// false if the group has members but none has rejoined.
func (g *classic) electLeader() bool {
	if g.leader == "" || g.members[g.leader].joinParked() {
		return true
	}
	i := slices.IndexFunc(g.order, (*member).joinParked)
	if i >= 0 {
		g.leader = g.order[i].id
	}
	return i >= 0
}

// joinResponse returns the response for a member of the current generation. Only the leader
// receives the member list.
func (g *classic) joinResponse(mem *member) *kmsg.JoinGroupResponse {
	resp := kmsg.NewPtrJoinGroupResponse()
	resp.Generation = g.generation
	protocolType := g.protocolType
	resp.ProtocolType = &protocolType
	resp.Protocol = g.protocol
	resp.LeaderID = g.leader
	resp.MemberID = mem.id
	if g.leader == mem.id {
		resp.Members = g.memberList()
	}
	return resp
}

func joinError(memberID string, err *kerr.Error) *kmsg.JoinGroupResponse {
	resp := kmsg.NewPtrJoinGroupResponse()
	resp.ErrorCode = err.Code
	resp.Generation = -1
	resp.MemberID = memberID
	return resp
}

// respondJoin responds to a member's parked JoinGroup and reports whether there was one.
func (g *classic) respondJoin(
	mem *member, resp *kmsg.JoinGroupResponse, out *coordinator.Output,
) bool {
	if !mem.joinParked() {
		return false
	}
	out.Replies = append(out.Replies, coordinator.Reply{To: mem.join, Value: resp})
	mem.join = coordinator.Token{}
	g.joining--
	return true
}

func (j *joinRequest) reply(resp *kmsg.JoinGroupResponse, out *coordinator.Output) {
	out.Replies = append(out.Replies, coordinator.Reply{To: j.to, Value: resp})
}
