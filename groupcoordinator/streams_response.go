package groupcoordinator

import (
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/coordinator"
	"oncelog/groupcoordinator/streamstopology"
)

// The partitions that the members with an endpoint can answer queries for.
type (
	endpointPartitions = kmsg.StreamsGroupHeartbeatResponsePartitionsByUserEndpoint
	activePartitions   = kmsg.StreamsGroupHeartbeatResponsePartitionsByUserEndpointActivePartition
	standbyPartitions  = kmsg.StreamsGroupHeartbeatResponsePartitionsByUserEndpointStandbyPartition
)

func (h *streamsHeartbeat) response(epoch int32) *kmsg.StreamsGroupHeartbeatResponse {
	resp := kmsg.NewPtrStreamsGroupHeartbeatResponse()
	resp.Version = h.Version
	resp.Status = []streamstopology.Status{}
	resp.MemberID = h.MemberID
	resp.MemberEpoch = epoch
	return resp
}

func (h *streamsHeartbeat) reply() coordinator.Output {
	g := h.g
	mem := h.mem
	resp := h.response(mem.epoch)
	resp.HeartbeatIntervalMillis = h.config.HeartbeatIntervalMs
	resp.TaskOffsetIntervalMillis = h.config.TaskOffsetIntervalMs
	resp.AcceptableRecoveryLag = h.config.AcceptableRecoveryLag
	resp.Status = h.appendStatus(resp.Status)
	// A member that reports other tasks may have missed a response.
	tasks := mem.current.assigned
	if h.assigned || h.MemberEpoch == joinEpoch || h.owned.differs(tasks) {
		resp.ActiveTasks = tasks.list(activeRole)
		resp.StandbyTasks = tasks.list(standbyRole)
		resp.WarmupTasks = tasks.list(warmupRole)
	}
	epoch := g.endpointEpoch
	if h.moved || h.assigned && mem.details.endpoint != nil {
		epoch++
	}
	if epoch != h.EndpointInformationEpoch {
		resp.PartitionsByUserEndpoint = g.endpoints()
	}
	if !h.created { // Kafka reports 0 to the first member
		g.endpointEpoch = epoch
	}
	resp.EndpointInformationEpoch = g.endpointEpoch
	return h.to.Reply(StreamsHeartbeatResult{resp, g.plan.Missing})
}

func (h *streamsHeartbeat) appendStatus(list []streamstopology.Status) []streamstopology.Status {
	g := h.g
	add := func(code int8, format string, args ...any) {
		detail := fmt.Sprintf(format, args...)
		list = append(list, streamstopology.Status{StatusCode: code, StatusDetail: detail})
	}
	if epoch := h.mem.details.topologyEpoch; epoch < g.topology.Epoch {
		add(streamstopology.StaleTopology,
			"The member's topology epoch %d is behind the group's topology epoch %d.",
			epoch, g.topology.Epoch)
	}
	if h.delayed != "" {
		add(streamstopology.AssignmentDelayed,
			"Assignment delayed due to the configured %s.", h.delayed)
	}
	if g.plan.Problem != nil {
		list = append(list, *g.plan.Problem)
	}
	// The precisions keep the details within the length of a protocol string.
	if g.shutdownBy != "" {
		add(streamstopology.ShutdownApplication, "Streams group member %.1000s encountered a "+
			"fatal error and requested a shutdown for the entire application.", g.shutdownBy)
	}
	lacking := slices.DeleteFunc(slices.Clone(h.config.RackAwareTags), func(key string) bool {
		_, ok := h.mem.details.tags[key]
		return ok
	})
	if len(lacking) > 0 && h.Version >= 1 {
		add(streamstopology.MissingClientTags, "Missing required client tags for rack-aware "+
			"standby assignment: [%.1000s]. Configure them via 'client.tag.<tagKey>' in your "+
			"Streams config.", strings.Join(lacking, ", "))
	}
	return list
}

// endpoints lists the members that have an endpoint. The result is not nil.
func (g *streamsGroup) endpoints() []endpointPartitions {
	list := []endpointPartitions{}
	for _, mem := range g.sortedMembers() {
		if mem.details.endpoint == nil {
			continue
		}
		notes := g.notesOf(mem)
		if notes.served == nil {
			notes.served = &endpointPartitions{
				UserEndpoint:     *mem.details.endpoint,
				ActivePartitions: g.inputs(mem.current.assigned.list(activeRole)),
			}
			for _, t := range g.inputs(mem.current.assigned.list(standbyRole)) {
				notes.served.StandbyPartitions = append(notes.served.StandbyPartitions,
					standbyPartitions(t))
			}
		}
		list = append(list, *notes.served)
	}
	return list
}

// inputs returns the partitions that tasks read. A topic may have fewer than there are tasks.
func (g *streamsGroup) inputs(tasks []kmsg.TaskIDs) (inputs []activePartitions) {
	for _, t := range tasks {
		s := g.topology.Subtopology(t.SubtopologyID)
		if s == nil {
			continue
		}
		for _, topic := range streamstopology.Inputs(s) {
			if n, _ := slices.BinarySearch(t.Partitions, g.plan.Partitions[topic]); n > 0 {
				read := t.Partitions[:n]
				inputs = append(inputs, activePartitions{Topic: topic, Partitions: read})
			}
		}
	}
	return inputs
}
