package groupcoordinator

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/coordinator"
	"oncelog/groupcoordinator/streamstopology"
	"oncelog/internal/flex"
)

func init() {
	commands["streams"] = func(h *harness, a args) {
		to := h.token(a.text("member", "a"))
		r := parseStreamsHeartbeat(a)
		if err := CheckStreamsHeartbeat(r); err != nil {
			h.tb.Fatal(err)
		}
		client := Client{ID: a.text("client", "c"), Host: "/127.0.0.1"}
		h.apply(h.m.heartbeatStreams(h.now, to, client, r), to)
	}
	commands["streams-describe"] = func(h *harness, a args) {
		to := h.token("describe")
		h.apply(h.m.describeStreams(to, a.text("g", "g")), to)
	}
	// streams-state writes a member's record with a state that only a newer broker knows.
	commands["streams-state"] = func(h *harness, a args) {
		g, _ := findModern[*streamsGroup](h.m.groups, "g")
		p := g.members[a["member"]].progress
		p.state = int8(a.number("state", 127))
		records := []coordinator.KeyValue{g.progressRecord(a["member"], p)}
		h.append(&coordinator.Batch{Records: records})
	}
	recordFormats[kindStreams] = formatStreamsRecord
	groupFormats[kindStreams] = formatStreamsGroup
	replyFormats = append(replyFormats, formatStreamsReply)
}

// testTopologies holds the topologies that scripts name.
var testTopologies = map[string][]streamstopology.Subtopology{
	"plain": {{SubtopologyID: "0", SourceTopics: []string{"t"}}},
	"join":  {{SubtopologyID: "0", SourceTopics: []string{"t", "u"}}},
	"stateful": {{
		SubtopologyID: "0", SourceTopics: []string{"t"},
		StateChangelogTopics: []kmsg.TopicInfo{{Topic: "c"}},
	}},
	"count": {
		{SubtopologyID: "0", SourceTopics: []string{"t"}, RepartitionSinkTopics: []string{"r"}},
		{
			SubtopologyID:           "1",
			RepartitionSourceTopics: []kmsg.TopicInfo{{Topic: "r"}},
			StateChangelogTopics:    []kmsg.TopicInfo{{Topic: "c"}},
		},
	},
}

// parseStreamsHeartbeat builds a join unless there is an epoch. Tasks have the form 0:01,1:2, with
// one digit for each partition.
func parseStreamsHeartbeat(a args) *kmsg.StreamsGroupHeartbeatRequest {
	r := kmsg.NewPtrStreamsGroupHeartbeatRequest()
	r.Version = 1
	r.Group = a.text("g", "g")
	r.MemberID = a.text("member", "a")
	r.MemberEpoch = int32(a.number("epoch", 0))
	r.InstanceID = a.pointer("instance")
	r.RackID = a.pointer("rack")
	r.ProcessID = a.pointer("process")
	r.EndpointInformationEpoch = int32(a.number("endpoints", 0))
	_, r.ShutdownApplication = a["shutdown"]
	if r.MemberEpoch == joinEpoch {
		r.RebalanceTimeoutMillis = int32(a.number("rebalance", 10000))
		r.ProcessID = new(a.text("process", "p"+r.MemberID))
		r.Topology = &streamstopology.Definition{
			Epoch:         int32(a.number("topology-epoch", 0)),
			Subtopologies: testTopologies[a.text("topology", "plain")],
		}
	}
	tasks := func(key string) []kmsg.TaskIDs {
		list := []kmsg.TaskIDs{}
		for _, entry := range a.list(key) {
			id, digits, _ := strings.Cut(entry, ":")
			t := kmsg.TaskIDs{SubtopologyID: id}
			for _, digit := range digits {
				t.Partitions = append(t.Partitions, digit-'0')
			}
			list = append(list, t)
		}
		return list
	}
	if r.MemberEpoch == joinEpoch || a.pointer("active") != nil {
		r.ActiveTasks = tasks("active")
		r.StandbyTasks = tasks("standby")
		r.WarmupTasks = tasks("")
	}
	for _, t := range tasks("offsets") {
		for _, p := range t.Partitions {
			r.TaskOffsets = append(r.TaskOffsets,
				kmsg.TaskOffset{SubtopologyID: t.SubtopologyID, Partition: p, Offset: 100})
		}
	}
	for _, key := range a.list("tags") {
		r.ClientTags = append(r.ClientTags, kmsg.StreamsGroupHeartbeatRequestClientTag{Key: key})
	}
	if host, ok := a["host"]; ok {
		r.UserEndpoint = &kmsg.StreamsGroupHeartbeatRequestUserEndpoint{Host: host, Port: 40000}
	}
	return r
}

func formatTasks(lists ...[]kmsg.TaskIDs) string {
	var words []string
	for i, list := range lists {
		for _, t := range list {
			word := []string{"", "standby ", "warmup "}[i] + t.SubtopologyID + ":"
			for _, p := range t.Partitions {
				word += strconv.Itoa(int(p))
			}
			words = append(words, word)
		}
	}
	return "{" + strings.Join(words, " ") + "}"
}

func (s taskSet) String() string {
	return formatTasks(s.list(activeRole), s.list(standbyRole), s.list(warmupRole))
}

func formatStreamsDetails(mem *streamsMember) string {
	d := mem.details
	s := fmt.Sprintf("process %s client %s timeout %d topology %d",
		d.processID, d.client.ID, d.rebalanceTimeoutMillis, d.topologyEpoch)
	if mem.instanceID != nil {
		s += " instance " + *mem.instanceID
	}
	if d.rackID != nil {
		s += " rack " + *d.rackID
	}
	if d.endpoint != nil {
		s += fmt.Sprintf(" at %s:%d", d.endpoint.Host, d.endpoint.Port)
	}
	if len(d.tags) > 0 {
		s += fmt.Sprint(" tags ", sortedKeys(d.tags))
	}
	return s
}

func formatStreamsProgress(mem *streamsMember) string {
	s := fmt.Sprintf("epoch %d after %d state %d %v",
		mem.epoch, mem.previousEpoch, mem.state, mem.current.assigned)
	var since []int32
	for _, t := range mem.current.assigned.list(activeRole) {
		for _, p := range t.Partitions {
			since = append(since, mem.current.assigned[taskOf(t.SubtopologyID, p)].since)
		}
	}
	if since != nil {
		s += fmt.Sprint(" since ", since)
	}
	if len(mem.current.revoking) > 0 {
		s += fmt.Sprint(" revoking ", mem.current.revoking)
	}
	return s
}

// decodeStreamsRecord returns a group that has only one record. value starts after the version.
func decodeStreamsRecord(keyType int16, group, member string, value []byte) *streamsGroup {
	g := newStreamsGroup(&New(0, 0, Options{}).groupTable, group)
	g.replay(keyType, member, &flex.Reader{Src: value})
	return g
}

func formatStreamsRecord(keyType int16, member string, value []byte) string {
	g := decodeStreamsRecord(keyType, "", member, value)
	switch keyType {
	case streamsTypes.epoch:
		return fmt.Sprintf("epoch %d hash %02x validated %d %v",
			g.epoch, uint8(g.hash), g.basis.validated, g.basis.configs)
	case streamsTypes.member:
		return formatStreamsDetails(g.members[member])
	case streamsTypes.targetEpoch:
		return fmt.Sprintf("target epoch %d time %d", g.targetEpoch, g.targetTime%1e6)
	case streamsTypes.target:
		return fmt.Sprint("target ", g.targets[member])
	case streamsTypes.current:
		return formatStreamsProgress(g.members[member])
	default:
		return fmt.Sprintf("topology %d of %v", g.topology.Epoch, g.topology.Topics)
	}
}

func formatStreamsGroup(modern modernGroup) string {
	g := modern.(*streamsGroup)
	s := fmt.Sprintf("  %s epoch %d target %d validated %d %v\n",
		g.stateName(), g.epoch, g.targetEpoch, g.basis.validated, g.basis.configs)
	if g.topology != nil {
		s += fmt.Sprintf("  topology %d of %v\n", g.topology.Epoch, g.topology.Topics)
	}
	for _, mem := range g.sortedMembers() {
		s += fmt.Sprintf("  %s: %s\n    %s target %v\n",
			mem.id, formatStreamsDetails(mem), formatStreamsProgress(mem), g.targets[mem.id])
	}
	return s + fmt.Sprintf("  %d tasks run, %d are held\n", len(g.running), len(g.holders))
}

func formatStreamsReply(reply any) (s string) {
	switch r := reply.(type) {
	case StreamsHeartbeatResult:
		resp := r.Response
		s = fmt.Sprint("epoch ", resp.MemberEpoch)
		if resp.ActiveTasks != nil {
			s += " " + formatTasks(resp.ActiveTasks, resp.StandbyTasks, resp.WarmupTasks)
		}
		for _, status := range resp.Status {
			s += fmt.Sprintf("\n  status %d: %s", status.StatusCode, status.StatusDetail)
		}
		for _, t := range r.Missing {
			s += fmt.Sprintf("\n  create %s with %d partitions", t.Topic, t.NumPartitions)
		}
		if resp.PartitionsByUserEndpoint != nil {
			s += fmt.Sprint("\n  endpoints of epoch ", resp.EndpointInformationEpoch)
		}
		for _, e := range resp.PartitionsByUserEndpoint {
			s += "\n    " + e.UserEndpoint.Host
			for _, t := range e.ActivePartitions {
				s += fmt.Sprintf(" %s%v", t.Topic, t.Partitions)
			}
			for _, t := range e.StandbyPartitions {
				s += fmt.Sprintf(" standby %s%v", t.Topic, t.Partitions)
			}
		}
	case *kmsg.StreamsGroupDescribeResponseGroup:
		s = fmt.Sprintf("%s epoch %d target %d", r.State, r.Epoch, r.AssignmentEpoch)
		for _, sub := range r.Topology.Subtopologies {
			for _, t := range sub.StateChangelogTopics {
				s += fmt.Sprintf(" changelog %s:%d", t.Topic, t.NumPartitions)
			}
		}
		for _, m := range r.Members {
			has := m.Assignment
			target := m.TargetAssignment
			s += fmt.Sprintf("\n  %s epoch %d %s target %s, %d offsets", m.MemberID, m.MemberEpoch,
				formatTasks(has.ActiveTasks, has.StandbyTasks),
				formatTasks(target.ActiveTasks, target.StandbyTasks), len(m.TaskOffsets))
		}
	}
	return s
}
