package groupcoordinator

import (
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/coordinator"
	"oncelog/protocol/report"
)

// LeaveGroup removes members from a group and replies with a *kmsg.LeaveGroupResponse.
func (m *Machine) LeaveGroup(
	now time.Time, to coordinator.Token, r *kmsg.LeaveGroupRequest,
) coordinator.Output {
	if r.Group == "" {
		return to.Reply(
			&kmsg.LeaveGroupResponse{Version: r.Version, ErrorCode: kerr.InvalidGroupID.Code})
	}
	if g, ok := findModern[*consumerGroup](m.groups, r.Group); ok {
		return g.leaveClassic(now, to, r)
	}
	var out coordinator.Output
	g := m.groups[r.Group]
	removed := false
	resp := leaveResponse(r, func(l *kmsg.LeaveGroupRequestMember) *kerr.Error {
		if g == nil || g.kind != kindClassic {
			return kerr.UnknownMemberID
		}
		err := g.leave(now, l, &out)
		removed = removed || err == nil
		return err
	})
	if removed && g.state != stateEmpty {
		g.rebalance(now, "members left", &out)
	}
	out.Replies = append(out.Replies, coordinator.Reply{To: to, Value: resp})
	return out
}

// leaveResponse calls leave for each member that r names, and returns the results.
func leaveResponse(
	r *kmsg.LeaveGroupRequest, leave func(*kmsg.LeaveGroupRequestMember) *kerr.Error,
) *kmsg.LeaveGroupResponse {
	resp := kmsg.NewPtrLeaveGroupResponse()
	resp.Version = r.Version
	leaving := r.Members
	if r.Version < 3 {
		leaving = []kmsg.LeaveGroupRequestMember{{MemberID: r.MemberID}}
	}
	for i := range leaving {
		l := &leaving[i]
		row := kmsg.NewLeaveGroupResponseMember()
		row.MemberID = l.MemberID
		row.InstanceID = l.InstanceID
		if err := leave(l); err != nil {
			row.ErrorCode = err.Code
		}
		resp.Members = append(resp.Members, row)
	}
	if r.Version < 3 {
		resp.ErrorCode = resp.Members[0].ErrorCode
		resp.Members = nil
	}
	return resp
}

// leave removes one member. An administrator removes a static member by its instance id alone, with
// an empty member id.
func (g *classic) leave(
	now time.Time, l *kmsg.LeaveGroupRequestMember, out *coordinator.Output,
) *kerr.Error {
	if l.MemberID == "" {
		if l.InstanceID == nil || g.instances[*l.InstanceID] == nil {
			return kerr.UnknownMemberID
		}
		g.removeMember(g.instances[*l.InstanceID], out)
		return nil
	}
	if t, ok := g.pendingJoin[l.MemberID]; ok {
		g.env.timers.Stop(t)
		delete(g.pendingJoin, l.MemberID)
		return nil
	}
	if err := g.checkMember(l.MemberID, l.InstanceID); err != nil {
		return err
	}
	g.env.log.Debug("member is leaving the group",
		"group", g.id, "member", l.MemberID, "reason", stringOrEmpty(l.Reason))
	mem := g.members[l.MemberID]
	g.note(now, report.Left, mem.id, mem.client(), stringOrEmpty(l.Reason))
	g.removeMember(mem, out)
	return nil
}
