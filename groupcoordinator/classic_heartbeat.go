package groupcoordinator

import (
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/coordinator"
	"oncelog/protocol/report"
)

// Heartbeat renews a member's session. It replies with a *kmsg.HeartbeatResponse, whose error code
// signals when the member must rejoin.
func (m *Machine) Heartbeat(
	now time.Time, to coordinator.Token, r *kmsg.HeartbeatRequest,
) coordinator.Output {
	if g, ok := findModern[*consumerGroup](m.groups, r.Group); ok {
		return g.heartbeatClassic(now, to, r)
	}
	resp := kmsg.NewPtrHeartbeatResponse()
	resp.Version = r.Version
	g, err := m.checkSender(r.Group, r.MemberID, r.InstanceID, r.Generation)
	if err != nil {
		resp.ErrorCode = err.Code
		return to.Reply(resp)
	}
	g.renewSession(now, g.members[r.MemberID])
	if g.state == statePreparingRebalance {
		resp.ErrorCode = kerr.RebalanceInProgress.Code
	}
	return to.Reply(resp)
}

// renewSession restarts the session timer of a member.
func (g *classic) renewSession(now time.Time, mem *member) {
	g.env.timers.start(&mem.session, now, int64(mem.sessionTimeoutMillis))
}

// onSessionTimeout removes a member whose session has expired. A member with a parked request is
// kept, and its session restarts with the response. New members are the exception; see
// newMemberJoinTimeoutMillis.
func (g *classic) onSessionTimeout(mem *member, now time.Time, out *coordinator.Output) {
	if !mem.isNew && (mem.joinParked() || mem.syncParked()) {
		return
	}
	g.env.log.Debug("removing a member whose session expired", "group", g.id, "member", mem.id)
	g.note(now, report.SessionExpired, mem.id, mem.client(), "")
	g.removeMember(mem, out)
	g.rebalance(now, "member session expired", out)
}
