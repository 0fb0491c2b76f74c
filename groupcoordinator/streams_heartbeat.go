package groupcoordinator

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/config"
	"oncelog/coordinator"
	"oncelog/groupcoordinator/assignor"
	"oncelog/groupcoordinator/streamstopology"
	"oncelog/protocol/report"
)

// StreamsHeartbeatResult is the reply to a StreamsGroupHeartbeat.
type StreamsHeartbeatResult struct {
	Response *kmsg.StreamsGroupHeartbeatResponse
	// Missing holds the internal topics that the caller should create. It is immutable.
	Missing []kmsg.CreateTopicsRequestTopic
}

// SubmitStreamsGroupHeartbeat queues a heartbeat on s, which joins, updates or leaves a streams
// group. r must have passed [CheckStreamsHeartbeat].
func SubmitStreamsGroupHeartbeat(
	s *Shard, c Client, r *kmsg.StreamsGroupHeartbeatRequest,
) coordinator.Call[StreamsHeartbeatResult] {
	op := func(m *Machine, now time.Time, to coordinator.Token) coordinator.Output {
		return m.heartbeatStreams(now, to, c, r)
	}
	return coordinator.Submit[StreamsHeartbeatResult](s, op)
}

// CheckStreamsHeartbeat makes the checks that need no group. The error wraps a kerr sentinel, and
// its text is the message for the client.
func CheckStreamsHeartbeat(r *kmsg.StreamsGroupHeartbeatRequest) error {
	if err := streamstopology.CheckSupported(r.Topology); err != nil {
		return err
	}
	if fault := streamsHeartbeatFault(r); fault != "" {
		return refuse(kerr.InvalidRequest, "%s", fault)
	}
	if r.Topology != nil {
		return streamstopology.Check(r.Topology)
	}
	return nil
}

func streamsHeartbeatFault(r *kmsg.StreamsGroupHeartbeatRequest) string {
	join := r.MemberEpoch == joinEpoch
	notEmpty := func(list []kmsg.TaskIDs) bool { return list == nil || len(list) > 0 }
	const maxID = streamstopology.MaxIDBytes
	longID := func(t kmsg.TaskIDs) bool { return len(t.SubtopologyID) > maxID }
	switch {
	case blank(r.MemberID):
		return "MemberId can't be empty."
	case blank(r.Group):
		return "GroupId can't be empty."
	case r.InstanceID != nil && blank(*r.InstanceID):
		return "InstanceId can't be empty."
	case r.RackID != nil && blank(*r.RackID):
		return "RackId can't be empty."
	case join && r.RebalanceTimeoutMillis == -1:
		return "RebalanceTimeoutMs must be provided in first request."
	case join && notEmpty(r.ActiveTasks):
		return "ActiveTasks must be empty when (re-)joining."
	case join && notEmpty(r.StandbyTasks):
		return "StandbyTasks must be empty when (re-)joining."
	case join && notEmpty(r.WarmupTasks):
		return "WarmupTasks must be empty when (re-)joining."
	case join && r.Topology == nil:
		return "Topology must be non-null when (re-)joining."
	case r.MemberEpoch == staticLeaveEpoch && r.InstanceID == nil:
		return "InstanceId can't be null."
	case r.MemberEpoch < staticLeaveEpoch:
		return fmt.Sprintf("MemberEpoch is %d, but must be greater than or equal to -2.",
			r.MemberEpoch)
	case (r.ActiveTasks == nil) != (r.StandbyTasks == nil),
		(r.ActiveTasks == nil) != (r.WarmupTasks == nil):
		return "If one task-type is non-null, all must be non-null."
	case !join && r.Topology != nil:
		return "Topology can only be provided when (re-)joining."
	case slices.ContainsFunc(slices.Concat(r.ActiveTasks, r.StandbyTasks, r.WarmupTasks), longID):
		return fmt.Sprintf("SubtopologyId can't be longer than %d bytes.", maxID)
	}
	return ""
}

// streamsHeartbeat is a heartbeat in progress. Its steps are register, assign, reconcile and reply.
type streamsHeartbeat struct {
	*kmsg.StreamsGroupHeartbeatRequest
	to     coordinator.Token
	client Client
	view   View
	config *config.StreamsGroup
	owned  ownedTasks

	g        *streamsGroup
	mem      *streamsMember // once it is registered
	created  bool           // the group is new
	first    bool           // the group was empty
	moved    bool           // the member's endpoint has changed
	assigned bool           // the member's tasks have changed
	delayed  string         // the setting that holds back the assignment, or ""
}

func (m *Machine) heartbeatStreams(
	now time.Time, to coordinator.Token, c Client, r *kmsg.StreamsGroupHeartbeatRequest,
) coordinator.Output {
	h := &streamsHeartbeat{StreamsGroupHeartbeatRequest: r, to: to, client: c, view: m.view()}
	h.config = &h.view.Config(r.Group).Streams
	h.owned = ownedTasks{r.ActiveTasks, r.StandbyTasks, r.WarmupTasks}
	var records []coordinator.KeyValue
	var why *refusal
	h.g, _ = findModern[*streamsGroup](m.groups, r.Group)
	switch {
	case h.g != nil && r.MemberEpoch < 0:
		return h.leave(now)
	case h.g != nil:
	case r.MemberEpoch == joinEpoch:
		records, why = m.claimID(now, r.Group, kindStreams)
		h.g = newStreamsGroup(&m.groupTable, r.Group)
		h.created = true
	case r.MemberEpoch > 0 && m.groups[r.Group] == nil:
		why = refuse(kerr.GroupIDNotFound, "Streams group %s not found.", r.Group)
	default:
		why = m.notFound(r.Group, kindStreams)
	}
	if why == nil {
		records, why = h.register(records)
	}
	if why != nil {
		return to.Fail(why)
	}
	return writeThen(now, to, records, h.assign)
}

func (h *streamsHeartbeat) leave(now time.Time) coordinator.Output {
	g := h.g
	mem, why := g.identify(h.MemberID, h.InstanceID)
	if why != nil {
		return h.to.Fail(why)
	}
	if h.ShutdownApplication {
		g.shutdownBy = mem.id
	}
	reply := replyWith(h.to, StreamsHeartbeatResult{Response: h.response(h.MemberEpoch)})
	if h.MemberEpoch == leaveEpoch {
		g.note(now, report.Left, mem)
		return writeThen(now, h.to, g.removalRecords(mem), reply)
	}
	// The tasks stay reserved until the session ends. A successor may commit for them at any epoch.
	away := mem.progress
	away.epoch = staticLeaveEpoch
	away.current = streamsTasks{assigned: taskSet{}}
	for task, held := range mem.current.assigned {
		away.current.assigned[task] = taskClaim{role: held.role}
	}
	records := []coordinator.KeyValue{g.progressRecord(mem.id, away)}
	return writeThen(now, h.to, records, func(now time.Time) coordinator.Output {
		g.awaitRevocation(now, mem)
		return reply(now)
	})
}

// sender returns the member whose details the heartbeat updates, or nil for a new one.
func (h *streamsHeartbeat) sender() (_ *streamsMember, replaced bool, _ *refusal) {
	if h.MemberEpoch == joinEpoch {
		known, old, why := h.g.admit(h.MemberID, h.InstanceID, h.config.MaxSize)
		return cmp.Or(known, old), old != nil, why
	}
	mem, why := h.g.identify(h.MemberID, h.InstanceID)
	if why != nil {
		return nil, false, why
	}
	if known := mem.state >= streamsStable && mem.state <= streamsUnreleased; h.g.topology == nil ||
		!known && !h.owned.within(nil) {
		return nil, false, refuse(kerr.FencedMemberEpoch, "The streams group member is in a "+
			"unknown state. The member must abandon all its tasks and rejoin.")
	}
	within := func() bool { return h.owned.within(mem.current.assigned) }
	return mem, false, h.g.checkEpoch(mem, h.MemberEpoch, within)
}

// register checks the heartbeat. It appends the records for the member, the topology and the group
// epoch, as far as they change.
func (h *streamsHeartbeat) register(
	records []coordinator.KeyValue,
) ([]coordinator.KeyValue, *refusal) {
	g := h.g
	old, replaced, why := h.sender()
	if why == nil {
		why = h.checkTopology()
	}
	if why != nil {
		return nil, why
	}
	h.first = g.empty()
	if replaced {
		records = append(records, g.replacementRecords(old, h.MemberID)...)
	}
	bump := old == nil
	if old == nil {
		old = new(streamsMember)
	}
	instanceID := cmp.Or(h.InstanceID, old.instanceID)
	details := h.updated(old.details)
	h.moved = !sameEndpoint(details.endpoint, old.details.endpoint)
	placed := details.samePlacement(&old.details)
	if bump || h.moved || !placed || !equalPointees(instanceID, old.instanceID) ||
		details.client != old.details.client ||
		details.rebalanceTimeoutMillis != old.details.rebalanceTimeoutMillis {
		records = append(records, g.memberRecord(h.MemberID, instanceID, details))
		bump = bump || !placed || h.InstanceID == nil // a static member may restart elsewhere
	}
	if g.topology == nil {
		records = append(records, g.topologyRecord(h.Topology))
	}
	basis := g.basis
	basis.validated = -1
	basis.configs = assignorConfigs(h.config)
	if g.plan.Problem == nil {
		basis.validated = g.plan.of.Epoch
	}
	if bump || g.plan.hash != g.hash || basis.validated != g.basis.validated ||
		!maps.Equal(basis.configs, g.basis.configs) {
		records = append(records, g.epochRecord(g.epoch+1, g.plan.hash, basis))
	}
	return records, nil
}

// checkTopology checks the heartbeat's topology and tasks, and updates the group's plan.
func (h *streamsHeartbeat) checkTopology() *refusal {
	t := h.g.topology
	switch {
	case t == nil:
		t = streamstopology.New(*h.Topology) // its record replaces it with a copy
	case h.Topology != nil && h.Topology.Epoch >= t.Epoch && !t.Equal(h.Topology):
		return refuse(kerr.InvalidRequest, "Topology updates are not supported yet.")
	}
	if code, ok := errors.AsType[*kerr.Error](t.Err); ok {
		return refuse(code, "%v", t.Err)
	}
	h.g.replan(h.view, t)
	h.g.admitPlan()
	if h.g.plan.Problem != nil {
		return nil
	}
	for _, list := range h.owned {
		for _, owned := range list {
			id := owned.SubtopologyID
			n, ok := h.g.plan.Tasks[id]
			if !ok {
				return refuse(kerr.InvalidRequest,
					"Subtopology %s does not exist in the topology.", id)
			}
			for _, p := range owned.Partitions {
				if p < 0 || p >= n {
					return refuse(kerr.InvalidRequest, "Task %d for subtopology %s is invalid. "+
						"Number of tasks for this subtopology: %d", p, id, n)
				}
			}
		}
	}
	return nil
}

// updated returns d with the fields that the heartbeat sets. The result aliases the request.
func (h *streamsHeartbeat) updated(d streamsDetails) streamsDetails {
	d.client = h.client
	d.rackID = cmp.Or(h.RackID, d.rackID)
	if h.RebalanceTimeoutMillis != -1 {
		d.rebalanceTimeoutMillis = h.RebalanceTimeoutMillis
	}
	if h.ProcessID != nil {
		d.processID = *h.ProcessID
	}
	if h.MemberEpoch == joinEpoch {
		d.topologyEpoch = h.Topology.Epoch
		d.endpoint = nil
	}
	if e := h.UserEndpoint; e != nil {
		d.endpoint = &kmsg.Endpoint{Host: e.Host, Port: e.Port}
	}
	if h.ClientTags != nil {
		d.tags = map[string]string{}
		for _, tag := range h.ClientTags {
			d.tags[tag.Key] = tag.Value
		}
	}
	return d
}

// samePlacement reports whether an assignor would treat both members alike.
func (d *streamsDetails) samePlacement(o *streamsDetails) bool {
	return d.topologyEpoch == o.topologyEpoch && d.processID == o.processID &&
		equalPointees(d.rackID, o.rackID) && maps.Equal(d.tags, o.tags)
}

func equalPointees[T comparable](a, b *T) bool { return a == b || a != nil && b != nil && *a == *b }

func sameEndpoint(a, b *kmsg.Endpoint) bool {
	return a == b || a != nil && b != nil && a.Host == b.Host && a.Port == b.Port
}

func assignorConfigs(c *config.StreamsGroup) map[string]string {
	configs := map[string]string{"num.standby.replicas": strconv.Itoa(int(c.StandbyReplicas))}
	if len(c.RackAwareTags) > 0 {
		configs["rack.aware.assignment.tags"] = strings.Join(c.RackAwareTags, ",")
	}
	return configs
}

// assign updates the member's soft state, and writes a new target if one is due.
func (h *streamsHeartbeat) assign(now time.Time) coordinator.Output {
	g, _ := findModern[*streamsGroup](h.g.groups, h.Group)
	h.g = g
	h.mem = g.members[h.MemberID]
	if h.MemberEpoch == joinEpoch {
		g.note(now, report.Joined, h.mem)
	}
	g.replan(h.view, g.topology)
	if g.basis.validated != g.topology.Epoch { // else register has admitted it
		g.admitPlan()
	}
	g.count(g.plan.Total)
	g.env.timers.start(&h.mem.session, now, int64(h.config.SessionTimeoutMs))
	if h.ShutdownApplication {
		g.shutdownBy = h.mem.id
	}
	if h.TaskOffsets != nil {
		g.notesOf(h.mem).offsets = g.knownOffsets(h.TaskOffsets)
	}
	if h.TaskEndOffsets != nil {
		g.notesOf(h.mem).endOffsets = g.knownOffsets(h.TaskEndOffsets)
	}
	if delay := h.config.InitialRebalanceDelayMs; h.first && delay > 0 && !g.delay.Running() {
		g.env.timers.start(&g.delay, now, int64(delay))
	}
	switch {
	case g.delay.Running():
		h.delayed = "initial rebalance delay"
	case g.targetDue(now, h.config.AssignmentIntervalMs):
		return writeAllThen(now, h.to, g.assign(now, h.config.StandbyReplicas), h.reconcile)
	case g.epoch > g.targetEpoch:
		h.delayed = "assignment interval"
	}
	return h.reconcile(now)
}

// knownOffsets returns the offsets of the tasks that the topology can have.
func (g *streamsGroup) knownOffsets(list []kmsg.TaskOffset) map[assignor.Task]int64 {
	offsets := map[assignor.Task]int64{}
	for _, o := range list[:min(len(list), streamstopology.MaxTasks)] {
		if s := g.topology.Subtopology(o.SubtopologyID); s != nil && o.Partition >= 0 {
			offsets[taskOf(s.SubtopologyID, o.Partition)] = o.Offset
		}
	}
	return offsets
}

func (h *streamsHeartbeat) reconcile(now time.Time) coordinator.Output {
	next, changed := h.g.reconcile(h.mem, &h.owned)
	if !changed {
		return h.reply()
	}
	h.assigned = !next.current.assigned.sameRoles(h.mem.current.assigned)
	records := []coordinator.KeyValue{h.g.progressRecord(h.mem.id, next)}
	return writeThen(now, h.to, records, func(now time.Time) coordinator.Output {
		h.g.awaitRevocation(now, h.mem)
		return h.reply()
	})
}
