package groupcoordinator

import (
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/coordinator"
	"oncelog/groupcoordinator/assignor"
	"oncelog/groupcoordinator/streamstopology"
	"oncelog/internal/flex"
)

// streamsGroup is the group of a Kafka Streams application (KIP-1071). Its members share one
// topology and are assigned its tasks.
type streamsGroup struct {
	memberSet[streamsDetails, streamsTasks, taskSet]

	// Hard state.
	basis    streamsBasis
	topology *streamstopology.Topology // nil before its record
	// These count the members that hold a task, including those that must revoke it.
	running counts[assignor.Task] // as active
	holders counts[taskHolder]

	// Soft state.
	plan          streamsPlan
	counted       int64 // the group's share of CountTasks
	delay         timer // holds back the first assignment of an empty group
	notes         map[string]*streamsNotes
	endpointEpoch int32  // rises when a member with an endpoint gets other tasks
	shutdownBy    string // the member that asked the application to stop, or ""
}

type streamsMember = modernMember[streamsDetails, streamsTasks]

// streamsBasis is what a group epoch was decided on, apart from the members and the metadata hash.
type streamsBasis struct {
	validated int32             // the topology epoch if all its topics exist, or -1
	configs   map[string]string // the settings of the assignor
	// The topology epochs whose descriptions a Kafka plugin has stored and failed to store, or -1.
	// They are only passed on.
	described, undescribed int32
}

// streamsDetails is what a member reports about itself.
type streamsDetails struct {
	rackID                 *string
	client                 Client
	rebalanceTimeoutMillis int32
	topologyEpoch          int32
	processID              string         // members of one process share a state directory
	endpoint               *kmsg.Endpoint // for interactive queries
	tags                   map[string]string
}

// streamsNotes is the soft state of a member.
type streamsNotes struct {
	offsets, endOffsets map[assignor.Task]int64 // as last reported
	served              *endpointPartitions     // a cache; nil after a change
}

// streamsPlan is the plan of a topology for the topics with the given hash.
type streamsPlan struct {
	*streamstopology.Plan
	refused *streamstopology.Plan // the real plan, while Plan reports the task limit
	of      *streamstopology.Topology
	hash    int64
	version int64 // of the last view that matched hash
}

func newStreamsGroup(t *groupTable, id string) *streamsGroup {
	g := &streamsGroup{
		basis:   streamsBasis{validated: -1, described: -1, undescribed: -1},
		running: counts[assignor.Task]{},
		holders: counts[taskHolder]{},
		notes:   map[string]*streamsNotes{},
	}
	g.memberSet = newMemberSet(t, id, &streamsTypes, g)
	g.env.timers.onExpiry(&g.delay, func(now time.Time) coordinator.Output {
		g.env.timers.Stop(&g.delay) // after a failed append, the next heartbeat assigns
		if g.empty() || g.epoch <= g.targetEpoch {
			return done(now)
		}
		if g.plan.Plan != nil { // a describe request may have replaced it
			g.admitPlan()
			g.count(g.plan.Total)
		}
		records := g.assign(now, g.env.view().Config(id).Streams.StandbyReplicas)
		return writeAllThen(now, coordinator.Token{}, records, done)
	})
	return g
}

func (g *streamsGroup) replay(keyType int16, memberID string, r *flex.Reader) {
	switch {
	case keyType == keyStreamsTopology && r == nil:
		g.topology = nil
	case keyType == keyStreamsTopology:
		g.topology = streamstopology.Read(r)
	default:
		g.memberSet.replay(keyType, memberID, r)
	}
	if keyType == streamsTypes.member && r == nil {
		delete(g.notes, memberID)
		if g.empty() {
			g.shutdownBy = ""
			g.count(0)
		}
	}
}

func (g *streamsGroup) index(mem *streamsMember, delta int) {
	for _, set := range []taskSet{mem.current.assigned, mem.current.revoking} {
		for task, h := range set {
			g.holders.add(taskHolder{task, h.role, mem.details.processID}, delta)
			if h.role == activeRole {
				g.running.add(task, delta)
			}
		}
	}
	if notes := g.notes[mem.id]; notes != nil {
		notes.served = nil
	}
}

func (g *streamsGroup) notesOf(mem *streamsMember) *streamsNotes {
	if g.notes[mem.id] == nil {
		g.notes[mem.id] = new(streamsNotes)
	}
	return g.notes[mem.id]
}

func (g *streamsGroup) recover(now time.Time) {
	if g.empty() {
		return
	}
	// Members remember the endpoint epoch of the last coordinator. Counting from 0 again could
	// reach that number and hide a change.
	g.endpointEpoch = int32(millis(now) % (1 << 30))
	session := g.env.view().Config(g.id).Streams.SessionTimeoutMs
	for _, mem := range g.sortedMembers() {
		g.env.timers.start(&mem.session, now, int64(session))
		g.awaitRevocation(now, mem)
	}
}

// awaitRevocation restarts the rebalance timer if mem must revoke tasks, and stops it otherwise.
func (g *streamsGroup) awaitRevocation(now time.Time, mem *streamsMember) {
	if len(mem.current.revoking) > 0 {
		g.env.timers.start(&mem.rebalance, now, int64(mem.details.rebalanceTimeoutMillis))
	} else {
		g.env.timers.Stop(&mem.rebalance)
	}
}

func (g *streamsGroup) timers() []*timer { return append(g.memberSet.timers(), &g.delay) }

func (g *streamsGroup) evict(now time.Time, mem *streamsMember) coordinator.Output {
	return writeThen(now, coordinator.Token{}, g.removalRecords(mem), done)
}

// removalRecords returns the records that remove mem. An empty group needs no assignment.
func (g *streamsGroup) removalRecords(mem *streamsMember) []coordinator.KeyValue {
	records := append(g.memberTombstones(mem.id), g.epochRecord(g.epoch+1, g.hash, g.basis))
	if len(g.members) == 1 {
		records = append(records, g.targetEpochRecord(g.epoch+1, 0))
	}
	return records
}

func (g *streamsGroup) tombstones() []coordinator.KeyValue {
	return []coordinator.KeyValue{
		g.tombstone(streamsTypes.targetEpoch, ""),
		g.tombstone(streamsTypes.epoch, ""),
		g.tombstone(keyStreamsTopology, ""),
	}
}

func (g *streamsGroup) stateName() string {
	if !g.empty() && (g.topology == nil || g.topology.Epoch != g.basis.validated) {
		return "NotReady"
	}
	return g.memberSet.stateName()
}

func (g *streamsGroup) subscribedTo(topic string) bool {
	_, ok := g.reader(topic)
	return ok && !g.empty()
}

func (g *streamsGroup) reader(topic string) (subtopology string, ok bool) {
	if g.topology == nil {
		return "", false
	}
	return g.topology.Reader(topic)
}

func (g *streamsGroup) checkCommit(from committer) (commitFence, *kerr.Error) {
	mem, err := g.checkCommitter(from)
	if mem == nil {
		return nil, err
	}
	return func(topic string, _ [16]byte, partition int32) *kerr.Error {
		id, ok := g.reader(topic)
		for _, set := range []taskSet{mem.current.assigned, mem.current.revoking} {
			h := set[taskOf(id, partition)]
			if ok && h.role == activeRole && h.since <= from.generation {
				return nil
			}
		}
		return kerr.StaleMemberEpoch
	}, nil
}

// replan makes g.plan the plan of t in v. It takes constant time unless the metadata has changed.
// t must be valid.
func (g *streamsGroup) replan(v View, t *streamstopology.Topology) {
	if g.plan.of == t && g.plan.version == v.Version() {
		return
	}
	hash := g.env.hashes.metadataHash(v, t.Topics)
	if g.plan.of != t || g.plan.hash != hash {
		g.plan = streamsPlan{of: t, hash: hash, Plan: t.Plan(func(name string) int32 {
			topic, _ := v.Topic(name)
			return topic.Partitions
		})}
		for _, notes := range g.notes {
			notes.served = nil
		}
	}
	g.plan.version = v.Version()
}

// assign returns the records of a new target for g.plan. It is empty unless the plan is ready.
func (g *streamsGroup) assign(now time.Time, standbys int32) []coordinator.KeyValue {
	members := g.sortedMembers()
	targets := make([]taskSet, len(members))
	if g.plan.Problem != nil {
		return g.targetRecords(now, members, targets, taskSet.sameRoles)
	}
	var topology []assignor.Subtopology
	for _, s := range g.plan.of.Subtopologies {
		topology = append(topology, assignor.Subtopology{
			ID: s.SubtopologyID, Tasks: g.plan.Tasks[s.SubtopologyID],
			Stateful: len(s.StateChangelogTopics) > 0,
		})
	}
	input := make([]assignor.TaskMember, len(members))
	for i, mem := range members {
		held := mem.current.assigned
		input[i] = assignor.TaskMember{
			ID: mem.id, ProcessID: mem.details.processID, Offsets: g.notesOf(mem).offsets,
			Active: held.byRole(activeRole), Standby: held.byRole(standbyRole),
		}
	}
	for i, a := range assignor.Sticky(input, topology, int(standbys)) {
		targets[i] = taskSet{}
		targets[i].addAll(a.Active, activeRole)
		targets[i].addAll(a.Standby, standbyRole)
	}
	return g.targetRecords(now, members, targets, taskSet.sameRoles)
}
