package tools

import (
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/testenv"
)

// members are group members with fixed ids, for the transcripts. "join TYPE GROUP TOPIC" adds one
// and waits for its assignment, and "leave" removes all. The type "stateful" is a streams member
// with internal topics.
type members struct {
	t      *testing.T
	client *kgo.Client
	all    []*member
}

type member struct {
	kind, group, topic string
	epoch              int32
	assigned           bool
}

func newMembers(t *testing.T, address string) *members {
	client, err := kgo.NewClient(kgo.SeedBrokers(address), kgo.MaxVersions(nil))
	must(t, err)
	t.Cleanup(client.Close)
	return &members{t: t, client: client}
}

// run keeps the members alive, and reports whether script is a command for them.
func (ms *members) run(script string) bool {
	words := strings.Fields(script)
	for _, m := range ms.all {
		if words[0] == "leave" {
			m.epoch = -1
		}
		ms.heartbeat(m)
	}
	switch words[0] {
	case "leave":
		ms.all = nil
	case "join":
		m := &member{kind: words[1], group: words[2], topic: words[3]}
		ms.all = append(ms.all, m)
		testenv.WaitFor(ms.t, time.Minute, "an assignment", func() bool {
			ms.heartbeat(m)
			return m.assigned
		})
	default:
		return false
	}
	return true
}

func (ms *members) heartbeat(m *member) {
	resp, err := ms.client.SeedBrokers()[0].Request(ms.t.Context(), m.request())
	must(ms.t, err)
	var code int16
	switch r := resp.(type) {
	case *kmsg.ConsumerGroupHeartbeatResponse:
		code = r.ErrorCode
		m.epoch = r.MemberEpoch
		m.assigned = r.Assignment != nil && len(r.Assignment.Topics) > 0
	case *kmsg.ShareGroupHeartbeatResponse:
		code = r.ErrorCode
		m.epoch = r.MemberEpoch
		m.assigned = r.Assignment != nil && len(r.Assignment.TopicPartitions) > 0
	case *kmsg.StreamsGroupHeartbeatResponse:
		code = r.ErrorCode
		m.epoch = r.MemberEpoch
		m.assigned = len(r.ActiveTasks) > 0
	}
	if err := kerr.ErrorForCode(code); !kerr.IsRetriable(err) {
		must(ms.t, err)
	}
}

func (m *member) request() kmsg.Request {
	id := m.kind + "-member"
	joins := m.epoch == 0
	var topics []string
	if joins {
		topics = []string{m.topic}
	}
	switch m.kind {
	case "consumer":
		req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
		req.Group = m.group
		req.MemberID = id
		req.MemberEpoch = m.epoch
		req.SubscribedTopicNames = topics
		if joins {
			req.RebalanceTimeoutMillis = 60_000
			req.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
		}
		return req
	case "share":
		return &kmsg.ShareGroupHeartbeatRequest{
			GroupID: m.group, MemberID: id, MemberEpoch: m.epoch, SubscribedTopicNames: topics,
		}
	}
	req := kmsg.NewPtrStreamsGroupHeartbeatRequest()
	req.Group = m.group
	req.MemberID = id
	req.MemberEpoch = m.epoch
	none := []kmsg.TaskIDs{}
	if joins {
		req.RebalanceTimeoutMillis = 60_000
		req.ProcessID = new("process")
		req.ActiveTasks = none
		req.StandbyTasks = none
		req.WarmupTasks = none
		req.Topology = &kmsg.StreamsGroupHeartbeatRequestTopology{
			Subtopologies: []kmsg.StreamsGroupHeartbeatRequestTopologySubtopology{
				{SubtopologyID: "0", SourceTopics: topics},
				{SubtopologyID: "1", SourceTopics: topics},
			},
		}
		subs := req.Topology.Subtopologies
		if m.kind == "stateful" {
			repartition := m.group + "-key-repartition"
			subs[0].RepartitionSinkTopics = []string{repartition}
			subs[1].SourceTopics = nil
			subs[1].RepartitionSourceTopics = []kmsg.TopicInfo{{Topic: repartition}}
			subs[1].StateChangelogTopics = []kmsg.TopicInfo{
				{Topic: m.group + "-store-changelog"}, {Topic: m.topic + "-changelog"},
			}
		}
	}
	return req
}
