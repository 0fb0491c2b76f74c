package groupcoordinator

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/coordinator"
	"oncelog/groupcoordinator/assignor"
	"oncelog/internal/testenv"
)

// direct runs operations like the harness, but without its transcript and checks.
type direct struct {
	*harness
	keepLog      bool
	largestBatch int
	failAfter    int // if positive, counts down to an append that fails
}

func newDirect(tb testing.TB, topics args) *direct {
	d := &direct{harness: newHarness(tb)}
	commands["topics"](d.harness, topics)
	return d
}

// run returns the value of the last reply, or nil.
func (d *direct) run(out coordinator.Output) (reply any) {
	if len(out.Batch.Records) > 0 {
		d.failAfter--
		if d.failAfter == 0 {
			return nil
		}
	}
	d.largestBatch = max(d.largestBatch, sizeOf(out.Batch.Records))
	for _, kv := range out.Batch.Records {
		r := coordinator.Record{Key: kv.Key, Value: kv.Value}
		if err := d.m.Replay(d.end, r); err != nil {
			d.tb.Fatal(err)
		}
		d.end++
		if d.keepLog {
			d.log = append(d.log, logEntry{d.end, r})
		}
	}
	for _, r := range out.Replies {
		reply = r.Value
	}
	for _, next := range out.Next {
		reply = d.run(next(d.now))
	}
	return reply
}

// modelConsumer is a client that follows the protocol.
type modelConsumer struct {
	id     string
	topics []string
	epoch  int32
	owned  assignor.Assignment
	resend bool // the next request has all fields
}

// beat sends a heartbeat, and applies the response unless it is lost.
func (c *modelConsumer) beat(d *direct, lost bool) {
	r := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	r.Version = 1
	r.Group = "g"
	r.MemberID = c.id
	r.MemberEpoch = c.epoch
	r.Topics = ownedPartitions{}
	if c.epoch == joinEpoch || c.resend {
		r.RebalanceTimeoutMillis = 60000
		r.SubscribedTopicNames = c.topics
	}
	for id, partitions := range c.owned {
		r.Topics = append(r.Topics,
			kmsg.ConsumerGroupHeartbeatRequestTopic{TopicID: id, Partitions: partitions})
	}
	h := ConsumerHeartbeat{ConsumerGroupHeartbeatRequest: r}
	reply := d.run(d.m.ConsumerGroupHeartbeat(d.now, coordinator.Token{}, h))
	resp, _ := reply.(*kmsg.ConsumerGroupHeartbeatResponse)
	c.resend = lost || resp == nil
	switch {
	case c.resend:
	case resp.ErrorCode != 0 || resp.MemberEpoch < 0:
		c.epoch = joinEpoch
		c.owned = nil
	default:
		c.epoch = resp.MemberEpoch
		if resp.Assignment != nil {
			c.owned = assignor.Assignment{}
			for _, t := range resp.Assignment.Topics {
				c.owned[t.TopicID] = t.Partitions
			}
		}
	}
}

// settle sends rounds of heartbeats until the group is stable, and returns their number.
func (d *direct) settle(clients []*modelConsumer) (rounds int) {
	for rounds = 1; rounds < 10; rounds++ {
		d.now = d.now.Add(time.Second)
		for _, c := range clients {
			c.beat(d, false)
		}
		if d.m.groups["g"].stateName() == "Stable" {
			return rounds
		}
	}
	d.tb.Fatalf("the group does not settle:\n%s", d.hardState(d.m))
	return 0
}

// owners returns the number of owned partitions. It fails the test if one has two owners.
func owners(tb testing.TB, clients []*modelConsumer) int {
	owner := map[partitionID]string{}
	for _, c := range clients {
		for id, partitions := range c.owned {
			for _, p := range partitions {
				if other, ok := owner[partitionID{id, p}]; ok {
					tb.Fatalf("%s and %s own %s%d", other, c.id, topicLabel(id), p)
				}
				owner[partitionID{id, p}] = c.id
			}
		}
	}
	return len(owner)
}

// compactAndLoad replaces the machine by one that has replayed the log without some of its
// superseded records. The state must not change.
func (d *direct) compactAndLoad(random *rand.Rand) {
	last := map[string]int64{}
	for _, l := range d.log {
		last[string(l.record.Key)] = l.offset
	}
	d.log = slices.DeleteFunc(d.log, func(l logEntry) bool {
		return l.offset < last[string(l.record.Key)] && random.IntN(4) > 0
	})
	old := d.m
	d.restart()
	if got, want := d.hardState(d.m), d.hardState(old); got != want {
		d.tb.Fatalf("after compaction:\n%s\nbefore:\n%s", got, want)
	}
	before, _ := findModern[*consumerGroup](old.groups, "g")
	g, ok := findModern[*consumerGroup](d.m.groups, "g")
	if ok && !maps.Equal(g.holders, before.holders) {
		d.tb.Fatalf("holders %v became %v", before.holders, g.holders)
	}
}

// Members join, leave and resubscribe at random, while responses are lost, appends fail in the
// middle of a heartbeat, and the log is compacted and loaded.
func TestNoPartitionEverHasTwoOwners(t *testing.T) {
	subscriptions := [][]string{{"t"}, {"u"}, {"t", "u"}}
	for seed := range testenv.Size[uint64](10, 40) {
		random := rand.New(rand.NewPCG(seed, 0))
		d := newDirect(t, args{"t": "5", "u": "3"})
		d.keepLog = true
		var clients []*modelConsumer
		for i := range 5 {
			clients = append(clients, &modelConsumer{id: strconv.Itoa(i), topics: subscriptions[2]})
		}
		for range 300 {
			d.now = d.now.Add(time.Duration(random.IntN(400)) * time.Millisecond)
			c := clients[random.IntN(len(clients))]
			switch random.IntN(30) {
			case 0, 1:
				c.epoch = leaveEpoch
				c.owned = nil
			case 2, 3, 4:
				c.topics = subscriptions[random.IntN(3)]
				c.resend = true
			case 5, 6, 7:
				d.failAfter = 1 + random.IntN(3)
			case 8:
				d.compactAndLoad(random)
			case 9:
				commands["topics"](d.harness,
					args{"u": fmt.Sprint(d.view.topics["u"].Partitions + 1)})
			}
			c.beat(d, random.IntN(8) == 0)
			owners(t, clients)
		}
		d.failAfter = 0
		for _, c := range clients {
			c.topics = subscriptions[2]
			c.resend = true
			c.beat(d, false)
		}
		d.settle(clients)
		if got, want := owners(t, clients), 5+int(d.view.topics["u"].Partitions); got != want {
			t.Fatalf("seed %d: %d of %d partitions are owned", seed, got, want)
		}
	}
}

func modelConsumers(n int, idFormat string) []*modelConsumer {
	clients := make([]*modelConsumer, n)
	for i := range clients {
		clients[i] = &modelConsumer{id: fmt.Sprintf(idFormat, i), topics: []string{"t"}}
	}
	return clients
}

// The long member ids make the target several times as large as a batch. Its second batch fails.
func TestLargeTargetIsWrittenInBatches(t *testing.T) {
	d := newDirect(t, args{"t": "2000"})
	clients := modelConsumers(1000, "%02000d")
	for _, c := range clients {
		c.beat(d, false)
	}
	d.now = d.now.Add(time.Second)
	d.failAfter = 2
	clients[0].beat(d, false)
	if state := d.m.groups["g"].stateName(); state != "Assigning" {
		t.Errorf("the group is %s with a part of its target", state)
	}
	if rounds := d.settle(clients); rounds > 3 || d.largestBatch > maxBatchBytes {
		t.Errorf("%d rounds, and a batch of %d bytes", rounds, d.largestBatch)
	}
	for _, c := range clients {
		if n := len(c.owned[fakeTopicID("t")]); n != 2 || owners(t, clients[:2]) != 4 {
			t.Fatalf("a member owns %d partitions", n)
		}
	}
}

func TestHeartbeatCostsTheSameInAnyGroup(t *testing.T) {
	allocations := func(members int) float64 {
		d := newDirect(t, args{"t": "1000"})
		clients := modelConsumers(members, "%d")
		d.settle(clients)
		return testing.AllocsPerRun(100, func() { clients[0].beat(d, false) })
	}
	if small, large := allocations(2), allocations(1000); large > small {
		t.Errorf("%v allocations with 2 members, %v with 1,000", small, large)
	}
}

func BenchmarkConsumerHeartbeat(b *testing.B) {
	for _, members := range []int{10, 1000, 10000} {
		b.Run(fmt.Sprint("members=", members), func(b *testing.B) {
			d := newDirect(b, args{"t": strconv.Itoa(2 * members)})
			clients := modelConsumers(members, "%d")
			d.settle(clients)
			for i := 0; b.Loop(); i++ {
				clients[i%members].beat(d, false)
			}
		})
	}
}

// Each iteration forms a stable group from nothing.
func BenchmarkConsumerRebalance(b *testing.B) {
	for _, members := range []int{100, 1000, 10000} {
		b.Run(fmt.Sprint("members=", members), func(b *testing.B) {
			d := newDirect(b, args{"t": strconv.Itoa(2 * members)})
			for b.Loop() {
				d.restart()
				d.settle(modelConsumers(members, "%d"))
			}
		})
	}
}

// Kafka 4.4 wrote these segments while it ran the consumer scripts of tests/differential. Loading
// checks that each record is encoded to the same bytes again.
func TestKafkasConsumerRecordsRoundTrip(t *testing.T) {
	for name, want := range map[string]string{
		"migration": "classic Empty", "regex": "consumer Stable", "static": "consumer Empty",
	} {
		h := newHarness(t)
		h.m = h.machine()
		loadSegment(t, h, "testdata/consumer/"+name+".segment")
		h.m.Recover(h.now)
		h.check()
		g := h.m.groups[sortedKeys(h.m.groups)[0]]
		if got := fmt.Sprint(g.kind, " ", g.stateName()); got != want {
			t.Errorf("%s: the group is %s, want %s", name, got, want)
		}
	}
}

// Before KIP-1251, Kafka stored no assignment epochs. It writes partitions in any order.
func TestOldAssignmentsHaveTheMembersEpoch(t *testing.T) {
	value := unhex("00000007 00000006 00 02 00000000000000000000000000000074" +
		"03 00000001 00000000 00 01 00")
	got := describeConsumerRecord(consumerTypes.current, "a", value)
	if want := "epoch 7 after 6 stable {t0@7 t1@7}"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
