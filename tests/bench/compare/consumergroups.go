package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A consumer is a member of a consumer group (KIP-848) that reads nothing.
type consumer struct {
	client           *client
	group, id, topic string
	epoch            int32
	interval         time.Duration // between heartbeats, as the broker specifies
	owned            []kmsg.ConsumerGroupHeartbeatRequestTopic
	unreported       bool // owned has not been sent yet
	failed           bool // a response may be lost, so the next request is a full one
}

// heartbeat sends only what has changed, as real clients do.
func (c *consumer) heartbeat() error {
	req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	req.Version = 1
	req.Group = c.group
	req.MemberID = c.id
	req.MemberEpoch = c.epoch
	if c.epoch == 0 || c.failed {
		req.RebalanceTimeoutMillis = 300_000
		req.SubscribedTopicNames = []string{c.topic}
	}
	if c.epoch == 0 || c.unreported {
		req.Topics = append([]kmsg.ConsumerGroupHeartbeatRequestTopic{}, c.owned...)
	}
	got, err := c.client.roundTrip(req)
	if err != nil {
		return err
	}
	resp := got.(*kmsg.ConsumerGroupHeartbeatResponse)
	if resp.ErrorCode == kerr.CoordinatorNotAvailable.Code { // the write has timed out
		c.unreported = true
		c.failed = true
		return nil
	}
	if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
		return fmt.Errorf("heartbeat of %s: %w", c.id, err)
	}
	c.epoch = resp.MemberEpoch
	c.unreported = resp.Assignment != nil
	c.failed = false
	c.interval = time.Duration(resp.HeartbeatIntervalMillis) * time.Millisecond
	if resp.Assignment != nil {
		c.owned = nil
		for _, t := range resp.Assignment.Topics {
			c.owned = append(c.owned, kmsg.ConsumerGroupHeartbeatRequestTopic{
				TopicID: t.TopicID, Partitions: t.Partitions})
		}
	}
	return nil
}

func (c *consumer) leave() error {
	c.epoch = -1
	c.owned = nil
	c.unreported = false
	return c.heartbeat()
}

func (c *consumer) partitions() []int32 {
	if len(c.owned) == 0 {
		return nil
	}
	return c.owned[0].Partitions
}

// rebalanceLoad times the rebalances of one large group on a topic with a partition per member.
type rebalanceLoad struct{ members int }

// A memberSet holds the running members of a rebalanceLoad.
type memberSet struct {
	owners  []atomic.Int32 // how many members use each partition
	shares  []atomic.Int32 // how many partitions each member has acknowledged
	running sync.WaitGroup
	fail    context.CancelCauseFunc
}

func (l rebalanceLoad) run(ctx context.Context, b *testbed) (result, error) {
	n := 2 * b.scaled(l.members/2)
	topic, err := b.createTopic(ctx, n)
	if err != nil {
		return result{}, err
	}
	clients := make([]*client, n)
	for i := range clients {
		clients[i], err = dial(ctx, b.address)
		if err != nil {
			return result{}, err
		}
		defer clients[i].close()
	}
	if err := clients[0].awaitCoordinator(ctx, topic); err != nil {
		return result{}, err
	}
	f, err := rebalances(ctx, b, topic, clients)
	return result{extra: f}, errors.Join(err, b.deleteTopic(ctx, topic))
}

// rebalances lets all members join, half of them leave, and as many new ones join.
func rebalances(ctx context.Context, b *testbed, topic string, clients []*client) (figures, error) {
	n := len(clients)
	ctx, fail := context.WithCancelCause(ctx)
	c := &memberSet{owners: make([]atomic.Int32, n), shares: make([]atomic.Int32, n), fail: fail}
	defer c.running.Wait()
	defer fail(nil)
	var joined int
	var firstHalf sync.WaitGroup
	start := func(ctx context.Context, group *sync.WaitGroup, from, to int) {
		for i := from; i < to; i++ {
			joined++
			m := &consumer{client: clients[i], group: topic, topic: topic,
				id: fmt.Sprint("member-", joined)}
			group.Go(func() { c.runMember(ctx, m, &c.shares[i]) })
		}
	}
	leaving, leave := context.WithCancel(ctx)
	defer firstHalf.Wait()
	defer leave()
	f := figures{}
	for _, phase := range []struct {
		name    string
		members int
		change  func()
	}{
		{"join", n, func() {
			start(ctx, &c.running, 0, n/2)
			start(leaving, &firstHalf, n/2, n)
		}},
		{"shrink", n / 2, func() {
			leave()
			firstHalf.Wait()
		}},
		{"grow", n, func() { start(ctx, &c.running, n/2, n) }},
	} {
		// After this pause the first change is assigned at once, and the others have to wait for
		// a whole assignment interval: the worst case.
		if err := errors.Join(pause(ctx, time.Second), b.begin()); err != nil {
			return nil, errors.Join(err, context.Cause(ctx))
		}
		phase.change()
		if err := errors.Join(c.await(ctx, phase.members), b.end()); err != nil {
			return nil, fmt.Errorf("%s: %w", phase.name, err)
		}
		f[phase.name+" s"] = b.after.at.Sub(b.before.at).Seconds()
		f["CPU s"] += (b.after.cpu - b.before.cpu).Seconds()
	}
	return f, nil
}

// runMember keeps m in its group until ctx ends. It acknowledges an assignment at once, and fails
// the load if it gets a partition that is still in use.
func (c *memberSet) runMember(ctx context.Context, m *consumer, share *atomic.Int32) {
	var using []int32
	use := func(partitions []int32) {
		for _, p := range using {
			c.owners[p].Add(-1)
		}
		for _, p := range partitions {
			if c.owners[p].Add(1) > 1 {
				c.fail(fmt.Errorf("partition %d has two owners", p))
			}
		}
		using = partitions
	}
	for ctx.Err() == nil {
		if err := m.heartbeat(); err != nil {
			c.fail(err)
			return
		}
		if m.unreported {
			use(m.partitions())
			continue
		}
		share.Store(int32(len(using)))
		pause(ctx, m.interval)
	}
	use(nil)
	share.Store(0)
	if err := m.leave(); err != nil {
		c.fail(err)
	}
}

// await blocks until the first members share all partitions evenly.
func (c *memberSet) await(ctx context.Context, members int) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	for i := 0; i < members; i++ {
		if int(c.shares[i].Load()) == len(c.owners)/members {
			continue
		}
		if pause(ctx, 2*time.Millisecond) != nil {
			return context.Cause(ctx)
		}
		i = -1
	}
	return nil
}

// idleGroupsLoad measures the CPU time of stable groups with one member each.
type idleGroupsLoad struct{ groups, connections int }

const (
	idleHeartbeatInterval = 5 * time.Second // the brokers' default
	idleWindow            = 2 * idleHeartbeatInterval
)

func (l idleGroupsLoad) run(ctx context.Context, b *testbed) (result, error) {
	topic, err := b.createTopic(ctx, 1)
	if err != nil {
		return result{}, err
	}
	members := make([][]*consumer, l.connections)
	for i := range members {
		cl, err := dial(ctx, b.address)
		if err != nil {
			return result{}, err
		}
		defer cl.close()
		for k := range b.scaled(l.groups / l.connections) {
			members[i] = append(members[i],
				&consumer{client: cl, group: fmt.Sprint("idle-", i, "-", k), id: "m", topic: topic})
		}
	}
	// each calls f for all members, spread evenly over a period.
	each := func(period time.Duration, f func(*consumer) error) error {
		errs := make([]error, len(members))
		start := time.Now()
		step := period / time.Duration(len(members)*len(members[0]))
		var all sync.WaitGroup
		for i, list := range members {
			all.Go(func() {
				for k := 0; k < len(list) && errs[i] == nil; k++ {
					due := start.Add(step * time.Duration(k*len(members)+i))
					errs[i] = errors.Join(pause(ctx, time.Until(due)), f(list[k]))
				}
			})
		}
		all.Wait()
		return errors.Join(errs...)
	}
	beat := func() error { return each(idleHeartbeatInterval, (*consumer).heartbeat) }
	err = each(0, func(c *consumer) error { return c.settle(ctx) })
	err = errors.Join(err, beat())
	if err != nil {
		return result{}, err
	}
	f := figures{}
	measure := func(name string, window func() error) error {
		err := errors.Join(b.begin(), window(), b.end())
		f[name] = 100 * (b.after.cpu - b.before.cpu).Seconds() /
			b.after.at.Sub(b.before.at).Seconds()
		return err
	}
	return result{extra: f}, errors.Join(
		measure("heartbeats %", func() error { return errors.Join(beat(), beat()) }),
		measure("silent %", func() error { return pause(ctx, idleWindow) }),
		each(0, (*consumer).leave), b.deleteTopic(ctx, topic))
}

// settle joins a group as its only member and acknowledges the assignment.
func (c *consumer) settle(ctx context.Context) error {
	err := c.client.awaitCoordinator(ctx, c.group)
	for err == nil && (c.unreported || len(c.partitions()) == 0) {
		err = c.heartbeat()
	}
	return err
}

func consumerGroupLoads() []load {
	quick := []string{
		"group.consumer.heartbeat.interval.ms=250", "group.consumer.min.heartbeat.interval.ms=250",
	}
	var inTime []goal
	for _, figure := range []string{"join s", "shrink s", "grow s"} {
		inTime = append(inTime, goal{figure: figure, max: 2, versus: absolute})
	}
	return []load{
		{
			name:     "consumers/rebalance",
			about:    "1,000 members of one group, heartbeats every 250 ms",
			settings: quick,
			run:      rebalanceLoad{members: 1000}.run,
			goals:    inTime,
		},
		{
			name:     "consumers/eager",
			about:    "the same with an assignment after every change",
			settings: slices.Concat(quick, []string{"group.consumer.assignment.interval.ms=0"}),
			run:      rebalanceLoad{members: 1000}.run,
		},
		{
			name:  "consumers/idle",
			about: "5,000 stable groups of one member, share of one core",
			// The first members must outlast the joins of the others.
			settings: []string{
				"group.consumer.session.timeout.ms=600000",
				"group.consumer.max.session.timeout.ms=600000",
			},
			run:   idleGroupsLoad{groups: 5000, connections: 50}.run,
			goals: []goal{{figure: "silent %", max: .1, versus: absolute}},
		},
	}
}
