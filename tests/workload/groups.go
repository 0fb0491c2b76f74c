package workload

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol"
)

// The ids of the groups that Groups runs.
const (
	consumerGroup = "consumers"
	streamsGroup  = "streams"
	shareGroup    = "queue"
)

// GroupSettings returns the broker settings that Groups needs.
func GroupSettings() []string {
	settings := []string{
		"group.streams.initial.rebalance.delay.ms=500", "group.streams.num.standby.replicas=1",
		"group.share.min.record.lock.duration.ms=1000", "group.share.record.lock.duration.ms=1500",
		"group.share.max.delivery.count.limit=25",
	}
	for _, kind := range []string{"group.consumer.", "group.share.", "group.streams."} {
		settings = append(settings, kind+"assignment.interval.ms=200",
			kind+"min.heartbeat.interval.ms=500", kind+"heartbeat.interval.ms=500",
			kind+"min.session.timeout.ms=3000", kind+"session.timeout.ms=3000")
	}
	return settings
}

// GroupOptions configures StartGroups.
type GroupOptions struct {
	Brokers  Brokers
	Topic    string // must exist
	Replicas int16  // of the changelog topic
	Seed     uint64
	Pause    time.Duration // the longest between two steps of a member
	// Dialer returns the way in which a client connects.
	Dialer func(client string) DialFunc
	// Fail reports a violation. It is called concurrently.
	Fail func(format string, args ...any)
}

// Groups runs a consumer, a streams and a share group on one topic. Their members speak the
// protocols directly, and join, leave and vanish at random.
type Groups struct {
	GroupOptions
	hurry    atomic.Bool // a fetch reads one segment, so paced members hardly outrun the writers
	ctx      context.Context
	stop     context.CancelFunc
	running  sync.WaitGroup
	assigned map[string]*assignedGroup // immutable

	mu       sync.Mutex
	clock    int64                // orders the events of the history
	progress map[string]time.Time // when a group's latest successful operation began
	queue    map[position]*delivery
}

// StartGroups starts the members. They run until ctx is done or Close is called.
func StartGroups(ctx context.Context, o GroupOptions) *Groups {
	g := &Groups{
		GroupOptions: o, progress: map[string]time.Time{}, queue: map[position]*delivery{},
		assigned: map[string]*assignedGroup{
			consumerGroup: newAssignedGroup(), streamsGroup: newAssignedGroup(),
		},
	}
	g.ctx, g.stop = context.WithCancel(ctx)
	groups := []string{consumerGroup, streamsGroup, shareGroup}
	for i := range 2 * len(groups) {
		group := groups[i/2]
		name := fmt.Sprint(group, "-", i%2)
		c := &client{
			Groups: g, group: group, random: rand.New(rand.NewPCG(o.Seed, uint64(1000+i))),
			router: &router{
				ctx: g.ctx, name: name, dial: o.Dialer(name), seeds: o.Brokers, turn: i,
				conns:  map[string]*protocol.Client{},
				misses: map[string]int{},
			},
		}
		g.running.Go(c.run)
	}
	return g
}

// Close stops the members and waits for them.
func (g *Groups) Close() {
	g.stop()
	g.running.Wait()
}

// Stalled returns the groups that have not committed or acknowledged anything that began after
// since.
func (g *Groups) Stalled(since time.Time) (groups []string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, group := range []string{consumerGroup, streamsGroup, shareGroup} {
		if g.progress[group].Before(since) {
			groups = append(groups, group)
		}
	}
	return groups
}

// Observe must see each request that a broker handles, if the network can duplicate requests.
func (g *Groups) Observe(req kmsg.Request) {
	g.mu.Lock()
	defer g.mu.Unlock()
	switch req := req.(type) {
	case *kmsg.OffsetCommitRequest:
		if group := g.assigned[req.Group]; group != nil {
			group.commits[req.Topics[0].Partitions[0].Offset].handled++
		}
	case *kmsg.ConsumerGroupHeartbeatRequest:
		g.assigned[req.Group].members[req.MemberID].observe(&req.UnknownTags)
	case *kmsg.StreamsGroupHeartbeatRequest:
		g.assigned[req.Group].members[req.MemberID].observe(&req.UnknownTags)
	}
}

// locked calls f with the history locked, and the time of the event on its clock.
func (g *Groups) locked(f func(now int64)) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.clock++
	f(g.clock)
}

// A client runs one member of a group after the other.
type client struct {
	*Groups
	group  string
	router *router
	random *rand.Rand
}

// A member is one life of a client in its group.
type member interface {
	// heartbeat joins, renews the session or leaves. It takes over what the response assigns.
	heartbeat(leave bool) error
	work()
}

func (c *client) run() {
	defer c.router.close()
	for c.group == shareGroup && c.ctx.Err() == nil && c.configureQueue() != nil {
		c.pause()
	}
	for n := 0; c.ctx.Err() == nil; n++ {
		id := fmt.Sprint(c.router.name, "-", n)
		if c.group == shareGroup {
			c.live(&shareMember{client: c, id: id, sessions: map[string]int32{}})
		} else {
			c.live(c.newAssignedMember(id))
		}
	}
}

func (c *client) live(m member) {
	for steps := 5 + c.random.IntN(30); steps > 0 && c.ctx.Err() == nil; steps-- {
		c.pause()
		err := m.heartbeat(false)
		if isEvicted(err) {
			return
		}
		c.tolerate("heartbeat", err)
		m.work()
	}
	if c.random.IntN(4) > 0 || c.hurry.Load() { // a silent member stalls its partitions
		if err := m.heartbeat(true); !isEvicted(err) {
			c.tolerate("leaving", err)
		}
	}
}

func (c *client) pause() {
	d := time.Duration(c.random.Int64N(int64(c.Pause)))
	if c.hurry.Load() {
		d /= 4
	}
	Wait(c.ctx, d)
}

// isEvicted reports whether err means that the sender is not, or no longer, the member it names.
func isEvicted(err error) bool {
	return err == kerr.UnknownMemberID || err == kerr.FencedMemberEpoch ||
		err == kerr.StaleMemberEpoch || err == kerr.GroupIDNotFound
}

// tolerate reports a violation if a broker has returned an error that is not retriable.
func (c *client) tolerate(what string, err error) {
	if code, ok := errors.AsType[*kerr.Error](err); ok && !code.Retriable {
		c.Fail("%s: %s has a fatal error: %v", c.router.name, what, err)
	}
}
