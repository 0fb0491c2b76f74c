package assignors

import (
	"bytes"
	"context"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/groupcoordinator/assignor"
	"oncelog/tests/brokertest"
)

// Oncelog's targets must be those of package assignor for the input that the corpus assumes. With
// -libs, the broker's targets must be the recorder's instead: with Apache Kafka in BOOTSTRAP, that
// checks the recorder.
func TestBrokerAssignsAsRecorded(t *testing.T) {
	// In groups 1, 13 and 37, ties are broken by the history of the members. In 24, the order in
	// the records of the targets matters.
	r := startRecorder(t)
	seeds := []int{0, 1, 8, 13, 24, 37}
	coordinators := []coordinator{startBroker(t)}
	if r != nil {
		coordinators = append(coordinators, r)
		for seed := range 55 {
			seeds = append(seeds, 100+seed)
		}
		r.reset()
	}
	for _, seed := range seeds {
		g, clients := watchedGroup(t, seed, coordinators...)
		for step, in := range g.history() {
			want := g.assign(in)
			if r != nil {
				want = clients[1].targets()
			}
			if got := clients[0].targets(); !bytes.Equal(g.owners(got), g.owners(want)) {
				t.Fatalf("seed %d, step %d:\n got %v\nwant %v", seed, step, got, want)
			}
			g.adopt(want)
		}
	}
}

type broker struct {
	t      *testing.T
	client *kgo.Client
	exists map[string]bool
}

func startBroker(t *testing.T) *broker {
	b := brokertest.Start(t, "group.consumer.assignment.interval.ms=0",
		"offsets.topic.num.partitions=1")
	cl, err := kgo.NewClient(kgo.SeedBrokers(b.Addr()))
	must(t, err)
	t.Cleanup(cl.Close)
	return &broker{t, cl, map[string]bool{}}
}

// setTopic replaces a new topic's ID with the broker's, and waits until a group of the same
// coordinator has seen the change.
func (b *broker) setTopic(t *topic) {
	ctx, cancel := context.WithTimeout(b.t.Context(), time.Minute)
	defer cancel()
	admin := kadm.NewClient(b.client)
	switch {
	case t.Partitions == 0:
		_, err := admin.DeleteTopic(ctx, t.Name)
		must(b.t, err)
	case b.exists[t.Name]:
		grown, err := admin.UpdatePartitions(ctx, int(t.Partitions), t.Name)
		must(b.t, err)
		must(b.t, grown.Error())
	default:
		created, err := admin.CreateTopic(ctx, t.Partitions, 1, nil, t.Name)
		must(b.t, err)
		t.ID = created.ID
	}
	b.exists[t.Name] = t.Partitions > 0
	m := &member{Member: assignor.Member{ID: "probe"}, topics: []*topic{t}}
	probe := &client{b, b.t, &group{id: "probe", assignor: "range", members: []*member{m}},
		map[*member]int32{}}
	for probe.heartbeat(m); ; probe.heartbeat(m) {
		if len(probe.targets()[0].Assignment[t.ID]) == int(t.Partitions) {
			return
		}
		must(b.t, ctx.Err())
	}
}

// request repeats a heartbeat while the coordinator loads.
func (b *broker) request(req kmsg.Request) kmsg.Response {
	ctx, cancel := context.WithTimeout(b.t.Context(), time.Minute)
	defer cancel()
	for {
		resp, err := b.client.Request(ctx, req)
		if kerr.IsRetriable(err) {
			continue
		}
		must(b.t, err)
		beat, ok := resp.(*kmsg.ConsumerGroupHeartbeatResponse)
		if !ok || !kerr.IsRetriable(kerr.ErrorForCode(beat.ErrorCode)) {
			return resp
		}
	}
}
