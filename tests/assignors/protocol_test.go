package assignors

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Members send random heartbeats, many with stale epochs or partitions, to Oncelog and to the
// recorder. The responses and the groups' descriptions must be equal.
func TestBrokerAnswersHeartbeatsAsTheRecorder(t *testing.T) {
	r := startRecorder(t)
	if r == nil {
		t.Skip("needs -libs")
	}
	b := startBroker(t)
	r.reset()
	topics := []*topic{{Name: "t", Partitions: 4}, {Name: "u", Partitions: 2}}
	for _, topic := range topics {
		b.setTopic(topic)
		r.setTopic(topic)
	}
	for seed := range uint64(200) {
		random := rand.New(rand.NewPCG(seed, 68))
		history := []string{}
		players := []*player{{id: "a"}, {id: "b"}, {id: "c", instance: new("i")},
			{id: "d", instance: new("i")}, {id: "e", instance: new("j")}}
		describe := &kmsg.ConsumerGroupDescribeRequest{Groups: []string{fmt.Sprint("g", seed)}}
		for range 40 {
			p := players[random.IntN(len(players))]
			req := p.heartbeat(random, describe.Groups[0])
			resp := r.request(req).(*kmsg.ConsumerGroupHeartbeatResponse)
			p.learn(resp)
			want := show(resp) + "\n" + show(r.request(describe))
			got := show(b.request(req)) + "\n" + show(b.request(describe))
			history = append(history, show(req)+" => "+show(resp))
			if got != want {
				t.Errorf("seed %d:\n%s\ngot  %s\nwant %s",
					seed, strings.Join(history, "\n"), got, want)
				break
			}
		}
	}
}

// A player is a member that remembers its last two epochs and assignments.
type player struct {
	id              string
	instance        *string
	epoch, previous int32
	owned, former   []kmsg.ConsumerGroupHeartbeatRequestTopic
}

func pick[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }

func (p *player) heartbeat(r *rand.Rand, group string) *kmsg.ConsumerGroupHeartbeatRequest {
	req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	req.Group = group
	req.MemberID = p.id
	req.InstanceID = p.instance
	req.MemberEpoch = max(p.epoch, 0)
	if r.IntN(3) == 0 {
		req.MemberEpoch = pick(r, 0, -1, -2, max(p.previous, 1), max(p.epoch, 0)+1)
	}
	// Oncelog differs on purpose if a static member joins twice.
	if req.MemberEpoch == -2 && p.instance == nil ||
		req.MemberEpoch == 0 && p.instance != nil && p.epoch > 0 {
		req.MemberEpoch = max(p.epoch, 1)
	}
	none := []kmsg.ConsumerGroupHeartbeatRequestTopic{}
	req.Topics = pick(r, nil, p.owned, p.owned, p.former, none)
	if req.MemberEpoch == 0 || r.IntN(5) == 0 {
		req.SubscribedTopicNames = pick(r, []string{"t"}, []string{"t"}, []string{"u", "t"},
			[]string{"u", "missing"}, []string{})
		req.RebalanceTimeoutMillis = pick[int32](r, 300_000, 400_000)
		req.RackID = pick(r, nil, new("r1"), new("r2"))
		req.ServerAssignor = pick(r, nil, nil, nil, nil, new("range"))
	}
	if req.MemberEpoch == 0 {
		req.Topics = none
		if len(req.SubscribedTopicNames) == 0 { // Kafka may give it the others' topics
			req.SubscribedTopicNames = []string{"missing"}
		}
	}
	return req
}

func (p *player) learn(resp *kmsg.ConsumerGroupHeartbeatResponse) {
	if resp.ErrorCode == 0 && resp.MemberEpoch != p.epoch {
		p.epoch, p.previous = resp.MemberEpoch, p.epoch
	}
	if resp.Assignment != nil {
		p.owned, p.former = []kmsg.ConsumerGroupHeartbeatRequestTopic{}, p.owned
		for _, t := range resp.Assignment.Topics {
			p.owned = append(p.owned, kmsg.ConsumerGroupHeartbeatRequestTopic{
				TopicID: t.TopicID, Partitions: t.Partitions})
		}
	}
}

// show prints a message without the client's name and host, with all lists sorted.
func show(message any) string {
	text, _ := json.Marshal(message)
	var tree any
	json.Unmarshal(text, &tree)
	return showTree(tree)
}

func showTree(tree any) string {
	var parts []string
	switch tree := tree.(type) {
	case map[string]any:
		for name, v := range tree {
			if id, ok := v.([]any); ok && name == "TopicID" {
				v = fmt.Sprint(id[:2])
			}
			if v != nil && !strings.HasPrefix(name, "Client") && name != "UnknownTags" {
				parts = append(parts, name+"="+showTree(v))
			}
		}
	case []any:
		for _, v := range tree {
			parts = append(parts, showTree(v))
		}
	default:
		return fmt.Sprint(tree)
	}
	slices.Sort(parts)
	return "{" + strings.Join(parts, " ") + "}"
}
