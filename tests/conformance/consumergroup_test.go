package conformance

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/testenv"
	"oncelog/tests/brokertest"
)

var quickHeartbeats = slices.Concat(settings, []string{
	"group.consumer.min.heartbeat.interval.ms=50", "group.consumer.heartbeat.interval.ms=50",
	"group.consumer.assignment.interval.ms=0",
})

const groupPartitions = 6

// A testGroup is a group of franz-go consumers that commit what they read. It fails the test if a
// partition has two owners or is lost, or if a record is read twice.
type testGroup struct {
	t            *testing.T
	ctx          context.Context
	broker       *brokertest.Broker
	admin        *kgo.Client
	options      []kgo.Opt
	topic, group string
	produced     int

	mu     sync.Mutex
	owners map[int32]string
	read   map[string]bool
}

func newTestGroup(t *testing.T, b *brokertest.Broker, topic string, options ...kgo.Opt) *testGroup {
	return &testGroup{
		t: t, ctx: within(t, 60*time.Second), broker: b, admin: newClient(t, b, options...),
		options: options, topic: topic, group: uniqueName(t, "group"),
		owners: map[int32]string{}, read: map[string]bool{},
	}
}

// start adds a member, and returns the function that makes it leave.
func (c *testGroup) start(name string, options ...kgo.Opt) (stop func()) {
	ctx, cancel := context.WithCancel(c.ctx)
	own := func(from, to string) func(context.Context, *kgo.Client, map[string][]int32) {
		return func(_ context.Context, _ *kgo.Client, moved map[string][]int32) {
			c.mu.Lock()
			defer c.mu.Unlock()
			for _, p := range moved[c.topic] {
				// When franz-go leaves, it also revokes what it was about to report as assigned.
				unannounced := ctx.Err() != nil && from == name && c.owners[p] == ""
				if c.owners[p] != from && !unannounced {
					c.t.Errorf("partition %d of %q goes from %q to %q", p, c.owners[p], from, to)
				}
				c.owners[p] = to
			}
		}
	}
	cl := newClient(c.t, c.broker, slices.Concat(c.options, []kgo.Opt{
		kgo.ConsumerGroup(c.group), kgo.ConsumeTopics(c.topic), kgo.DisableAutoCommit(),
		kgo.BlockRebalanceOnPoll(), kgo.HeartbeatInterval(50 * time.Millisecond),
		kgo.FetchMaxWait(50 * time.Millisecond),
		kgo.OnPartitionsAssigned(own("", name)), kgo.OnPartitionsRevoked(own(name, "")),
		kgo.OnPartitionsLost(own("nobody, as none may be lost", "")),
	}, options)...)
	var polling sync.WaitGroup
	polling.Go(func() {
		for ctx.Err() == nil {
			c.consume(cl, cl.PollFetches(ctx).Records())
			cl.AllowRebalance()
		}
	})
	stop = func() {
		cancel()
		polling.Wait()
		cl.Close()
	}
	c.t.Cleanup(stop)
	return stop
}

func (c *testGroup) consume(cl *kgo.Client, records []*kgo.Record) {
	if err := cl.CommitRecords(c.ctx, records...); err != nil {
		c.t.Errorf("commit: %v", err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, r := range records {
		if c.read[string(r.Value)] {
			c.t.Errorf("record %s is read again", r.Value)
		}
		c.read[string(r.Value)] = true
	}
}

// await waits until the group is stable with this type, and the named members own equal shares. It
// then has them read one new record of each partition.
func (c *testGroup) await(groupType string, members ...string) {
	c.t.Helper()
	var want []string
	for _, name := range members {
		want = append(want, slices.Repeat([]string{name}, groupPartitions/len(members))...)
	}
	c.until(fmt.Sprint(groupType, " Stable ", want), func() string {
		listed, _ := kadm.NewClient(c.admin).ListGroupsByType(c.ctx, []string{groupType})
		c.mu.Lock()
		defer c.mu.Unlock()
		var got []string
		for _, name := range c.owners {
			got = append(got, name)
		}
		slices.Sort(got)
		return fmt.Sprint(groupType, " ", listed[c.group].State, " ", got)
	})
	for p := range int32(groupPartitions) {
		c.produced++
		mustProduce(c.t, c.ctx, c.admin, record(c.topic, p, strconv.Itoa(c.produced)))
	}
	c.until(strconv.Itoa(c.produced), func() string {
		c.mu.Lock()
		defer c.mu.Unlock()
		return strconv.Itoa(len(c.read))
	})
}

func (c *testGroup) until(want string, observe func() string) {
	c.t.Helper()
	deadline, _ := c.ctx.Deadline()
	var got string
	if !testenv.Poll(time.Until(deadline), func() bool {
		got = observe()
		return got == want
	}) {
		c.t.Fatalf("got %s, want %s", got, want)
	}
}

func TestConsumerGroupSharesPartitions(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t, quickHeartbeats...)
	c := newTestGroup(t, b, newTopic(t, b, groupPartitions, nil))
	stop := c.start("a", kgo.ServerSideBalancer())
	c.await("consumer", "a")
	c.start("b", kgo.ServerSideBalancer())
	c.start("c", kgo.ServerSideBalancer(), kgo.ConsumeRegex())
	c.await("consumer", "a", "b", "c")
	stop()
	c.await("consumer", "b", "c")
}

// The members restart one by one with the consumer protocol, and then with the classic one.
func TestLiveGroupChangesItsProtocol(t *testing.T) {
	t.Parallel()
	for name, balancer := range map[string]kgo.GroupBalancer{
		"cooperative": kgo.CooperativeStickyBalancer(), "eager": kgo.RangeBalancer(),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := brokertest.Start(t, quickHeartbeats...)
			c := newTestGroup(t, b, newTopic(t, b, groupPartitions, nil))
			names := []string{"a", "b", "c"}
			stops := map[string]func(){}
			for _, name := range names {
				stops[name] = c.start(name, kgo.Balancers(balancer))
			}
			c.await("classic", names...)
			for i, name := range names {
				stops[name]()
				if i == 0 {
					// Converting the group fails pending joins with REBALANCE_IN_PROGRESS, and
					// franz-go then reports its partitions as lost. So let the rebalance end.
					c.await("classic", names[1:]...)
				}
				stops[name] = c.start(name, kgo.ServerSideBalancer())
				c.await("consumer", names...)
			}
			for i, groupType := range []string{"consumer", "consumer", "classic"} {
				stops[names[i]]()
				c.start(names[i], kgo.Balancers(balancer))
				c.await(groupType, names...)
			}
		})
	}
}

// The members keep their partitions and offsets, and the new coordinator admits another one.
func TestConsumerGroupOutlivesItsCoordinator(t *testing.T) {
	t.Parallel()
	brokertest.NeedOwn(t)
	nodes := brokertest.StartCluster(t, 3, quickHeartbeats...)
	c := newTestGroup(t, &nodes.Node(1).Broker, "t", kgo.SeedBrokers(nodes.Addrs()...))
	_, err := kadm.NewClient(c.admin).CreateTopic(c.ctx, groupPartitions, 3, nil, c.topic)
	if err != nil {
		t.Fatal(err)
	}
	c.start("a", kgo.ServerSideBalancer())
	c.start("b", kgo.ServerSideBalancer())
	c.await("consumer", "a", "b")
	describe := func() (coordinator int32, epochs string) {
		// franz-go does not forget a dead coordinator after this request.
		cl := newClient(t, c.broker, c.options...)
		defer cl.Close()
		groups, err := kadm.NewClient(cl).DescribeConsumerGroups(c.ctx, c.group)
		g := groups[c.group]
		epochs = fmt.Sprint(err, g.Err)
		for _, m := range g.Members {
			epochs += fmt.Sprint(m.MemberID, m.MemberEpoch, m.Assignment.Sorted())
		}
		return g.Coordinator.NodeID, epochs
	}
	coordinator, before := describe()
	nodes.Node(coordinator).Kill()
	c.until(before, func() string {
		_, after := describe()
		return after
	})
	c.start("c", kgo.ServerSideBalancer())
	c.await("consumer", "a", "b", "c")
}

// Every member sends a heartbeat in each round. The first round joins, and the others move the
// partitions from the first member to all.
func TestThousandConsumersSettleInFourRounds(t *testing.T) {
	const (
		members    = 1000
		partitions = 100
	)
	b := brokertest.Start(t, settings...)
	topic := newTopic(t, b, partitions, nil)
	group := uniqueName(t, "group")
	cl := newClient(t, b)
	ctx := within(t, 60*time.Second)
	requests := make([]*kmsg.ConsumerGroupHeartbeatRequest, members)
	for i := range requests {
		requests[i] = &kmsg.ConsumerGroupHeartbeatRequest{
			Group: group, MemberID: strconv.Itoa(i), RebalanceTimeoutMillis: 60000,
			SubscribedTopicNames: []string{topic},
			Topics:               []kmsg.ConsumerGroupHeartbeatRequestTopic{},
		}
	}
	round := func() (owned int) {
		for _, req := range requests {
			resp, err := req.RequestWith(ctx, cl)
			if err != nil || resp.ErrorCode != 0 {
				t.Fatal(err, kerr.ErrorForCode(resp.ErrorCode))
			}
			req.MemberEpoch = resp.MemberEpoch
			req.Topics = req.Topics[:0]
			for _, a := range resp.Assignment.Topics {
				req.Topics = append(req.Topics, kmsg.ConsumerGroupHeartbeatRequestTopic(a))
				owned += len(a.Partitions)
			}
		}
		return owned
	}
	start := time.Now()
	round()
	interval := kmsg.IncrementalAlterConfigsRequest{
		Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
			ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: group,
			Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{
				{Name: "consumer.assignment.interval.ms", Value: new("0")},
			},
		}},
	}
	if _, err := interval.RequestWith(ctx, cl); err != nil {
		t.Fatal(err)
	}
	round()
	round()
	owned := round()
	t.Logf("four rounds took %v", time.Since(start))
	groups, err := kadm.NewClient(cl).DescribeConsumerGroups(ctx, group)
	if g := groups[group]; err != nil || g.State != "Stable" ||
		len(g.Members) != members || owned != partitions {
		t.Errorf("%s with %d members that own %d partitions: %v",
			g.State, len(g.Members), owned, err)
	}
}
