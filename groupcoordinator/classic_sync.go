package groupcoordinator

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/coordinator"
	"oncelog/protocol/report"
)

// SyncGroup replies with a *kmsg.SyncGroupResponse that holds the member's assignment. The caller
// is parked until the leader has sent the assignments. The machine retains the assignments of r.
func (m *Machine) SyncGroup(
	now time.Time, to coordinator.Token, r *kmsg.SyncGroupRequest,
) coordinator.Output {
	if g, ok := findModern[*consumerGroup](m.groups, r.Group); ok {
		return to.Reply(g.syncClassic(now, r))
	}
	g, err := m.checkSync(r)
	if err != nil {
		return to.Reply(syncError(err))
	}
	mem := g.members[r.MemberID]
	mem.syncExpected = false
	if g.expectedSyncs() == 0 {
		m.timers.Stop(&g.syncTimer)
	}
	if g.state == stateStable {
		g.renewSession(now, mem)
		return to.Reply(g.syncResponse(mem))
	}
	var out coordinator.Output
	// An earlier parked request belongs to a connection that the client has abandoned.
	respondSync(mem, syncError(kerr.RebalanceInProgress), &out)
	mem.sync = to
	if g.leader == mem.id {
		g.assign(now, r, &out)
	}
	return out
}

func (m *Machine) checkSync(r *kmsg.SyncGroupRequest) (*group, *kerr.Error) {
	g, err := m.checkSender(r.Group, r.MemberID, r.InstanceID, r.Generation)
	switch {
	case err != nil:
		return nil, err
	case r.ProtocolType != nil && *r.ProtocolType != g.protocolType,
		r.Protocol != nil && (g.protocol == nil || *r.Protocol != *g.protocol):
		return nil, kerr.InconsistentGroupProtocol
	case g.state == statePreparingRebalance:
		return nil, kerr.RebalanceInProgress
	}
	return g, nil
}

// checkSender checks that the sender is a member of the current generation of a classic group, and
// returns the group.
func (m *Machine) checkSender(
	group, memberID string, instanceID *string, generation int32,
) (*group, *kerr.Error) {
	if group == "" {
		return nil, kerr.InvalidGroupID
	}
	g := m.groups[group]
	if g == nil || g.kind != kindClassic {
		return nil, kerr.UnknownMemberID
	}
	if err := g.checkMember(memberID, instanceID); err != nil {
		return nil, err
	}
	if generation != g.generation {
		return nil, kerr.IllegalGeneration
	}
	return g, nil
}

// assign stores the leader's assignments. Members receive them only after the append succeeds.
func (g *classic) assign(now time.Time, r *kmsg.SyncGroupRequest, out *coordinator.Output) {
	assignments := make(map[string][]byte, len(r.GroupAssignment))
	for i := range r.GroupAssignment {
		assignments[r.GroupAssignment[i].MemberID] = r.GroupAssignment[i].MemberAssignment
	}
	assignment := func(mem *member) []byte {
		if a := assignments[mem.id]; a != nil {
			return a
		}
		return []byte{}
	}
	g.store(out, assignment)
	out.Next = []coordinator.Step{func(now time.Time) coordinator.Output {
		var stable coordinator.Output
		g.becomeStable(now, &stable)
		return stable
	}}
	replies := out.Replies
	out.Failed = func(err error) []coordinator.Reply {
		return append(replies, g.assignFailed(now, err)...)
	}
}

// becomeStable sends the members the assignments that were just stored.
func (g *classic) becomeStable(now time.Time, out *coordinator.Output) {
	g.setState(stateStable, now)
	g.warned = false
	g.env.log.Debug("group is stable",
		"group", g.id, "generation", g.generation, "members", len(g.order))
	for i, mem := range g.order {
		mem.assignment = g.stored.members[i].assignment
		if respondSync(mem, g.syncResponse(mem), out) {
			g.renewSession(now, mem)
		}
	}
}

// assignFailed fails the parked SyncGroup requests with err and starts a new rebalance.
func (g *classic) assignFailed(now time.Time, err error) []coordinator.Reply {
	if !g.warned {
		g.warned = true
		g.env.log.Warn("group cannot store its assignments; check the disk, and "+
			"max.message.bytes of __consumer_offsets",
			"group", g.id, "members", len(g.order), "error", err)
	}
	var replies []coordinator.Reply
	for _, mem := range g.order {
		if mem.syncParked() {
			replies = append(replies, coordinator.Reply{To: mem.sync, Err: err})
			mem.sync = coordinator.Token{}
			g.renewSession(now, mem)
		}
	}
	var rest coordinator.Output
	g.prepareRebalance(now, "the assignments could not be stored: "+err.Error(), &rest)
	return append(replies, rest.Replies...)
}

func (g *classic) syncResponse(mem *member) *kmsg.SyncGroupResponse {
	resp := kmsg.NewPtrSyncGroupResponse()
	protocolType := g.protocolType
	resp.ProtocolType = &protocolType
	resp.Protocol = g.protocol
	resp.MemberAssignment = mem.assignment
	return resp
}

func syncError(err *kerr.Error) *kmsg.SyncGroupResponse {
	resp := kmsg.NewPtrSyncGroupResponse()
	resp.ErrorCode = err.Code
	resp.MemberAssignment = []byte{}
	return resp
}

// respondSync responds to a member's parked SyncGroup and reports whether there was one.
func respondSync(mem *member, resp *kmsg.SyncGroupResponse, out *coordinator.Output) bool {
	if !mem.syncParked() {
		return false
	}
	out.Replies = append(out.Replies, coordinator.Reply{To: mem.sync, Value: resp})
	mem.sync = coordinator.Token{}
	return true
}

// onSyncTimeout removes the members that have not sent SyncGroup in this generation.
func (g *classic) onSyncTimeout(generation int32, now time.Time, out *coordinator.Output) {
	if g.generation != generation || g.expectedSyncs() == 0 {
		return
	}
	for _, mem := range slices.Clone(g.order) {
		if mem.syncExpected {
			g.note(now, report.TooSlow, mem.id, mem.client(), "")
			g.removeMember(mem, out)
		}
	}
	g.prepareRebalance(now, "members did not send SyncGroup in time", out)
}

// resetAssignments clears all assignments and fails the parked SyncGroup requests with err.
func (g *classic) resetAssignments(now time.Time, err *kerr.Error, out *coordinator.Output) {
	for _, mem := range g.order {
		mem.assignment = []byte{}
		if respondSync(mem, syncError(err), out) {
			g.renewSession(now, mem)
		}
	}
}
