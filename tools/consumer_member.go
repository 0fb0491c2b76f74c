package tools

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"oncelog/protocol"
)

// membership is the console consumer's side of a group protocol.
type membership interface {
	subscribe(ctx context.Context, topics []string) error
	// join takes part in a rebalance, starts the heartbeats and returns the assignment. It deletes
	// a partition from positions before another member can receive it.
	join(ctx context.Context, positions map[partition]position) ([]partition, error)
	// save commits the positions.
	save(ctx context.Context, positions map[partition]position) error
	// leave ends the membership. If the request fails, the session expires instead.
	leave(ctx context.Context)
}

// member holds what both protocols need. While the heartbeat goroutine runs, it owns interval, and
// memberID does not change.
type member struct {
	*group
	interval, rebalance time.Duration
	memberID            string
	topics              []string // the subscription

	current        atomic.Bool // false when the member must join again
	stopHeartbeats func()
}

// newMember returns a member without its group, and the protocol that the properties select.
func newMember(p *properties) (*member, membership) {
	p.reject("group.instance.id")
	m := &member{
		rebalance: p.duration("max.poll.interval.ms", 5*time.Minute), stopHeartbeats: func() {},
	}
	kind := p.choice("group.protocol", "classic", "consumer")
	for _, key := range map[string][]string{
		"classic": {"group.remote.assignor"},
		"consumer": {
			"partition.assignment.strategy", "heartbeat.interval.ms", "session.timeout.ms",
		},
	}[kind] {
		if p.values[key] != "" {
			p.failf("%s cannot be set when group.protocol=%s", key, kind)
		}
	}
	if kind == "classic" {
		p.choice("partition.assignment.strategy", "org.apache.kafka.clients.consumer.RangeAssignor")
		m.interval = p.duration("heartbeat.interval.ms", 3*time.Second)
		session := p.duration("session.timeout.ms", 45*time.Second)
		return m, &classicMember{member: m, session: session}
	}
	m.memberID = protocol.NewUUID().String()
	return m, &modernMember{member: m, assignor: p.text("group.remote.assignor", "")}
}

// subscribe sets the topics, and marks the assignment as stale if they changed.
func (m *member) subscribe(_ context.Context, topics []string) error {
	if !slices.Equal(topics, m.topics) {
		m.topics = topics
		m.current.Store(false)
	}
	return nil
}

// startHeartbeats keeps the session alive, also while the consumer is blocked on its output. beat
// reports whether the assignment is still current. The next join reports a persistent error.
func (m *member) startHeartbeats(ctx context.Context, beat func(context.Context, *group) bool) {
	m.current.Store(true)
	ctx, cancel := context.WithCancel(ctx)
	g := m.client.fork().group(m.id)
	var running sync.WaitGroup
	running.Go(func() {
		defer g.client.close()
		for pause(ctx, m.interval) == nil {
			if !beat(ctx, g) {
				m.current.Store(false)
			}
		}
	})
	m.stopHeartbeats = func() {
		cancel()
		running.Wait()
	}
}
