package tools

import (
	"context"
	"errors"
	"maps"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// modernMember uses the consumer protocol (KIP-848). Only join changes what the member owns, so the
// heartbeat goroutine never acknowledges a revocation before the positions are committed.
type modernMember struct {
	*member
	assignor string // "" for the broker's default
	epoch    atomic.Int32

	// These change only while the heartbeats are stopped.
	subscribed []string
	names      map[[16]byte]string // of the subscribed topics
	owned      assignment
}

// An assignment has the topic id of each partition, which tells a recreated topic from the old one.
type assignment = map[partition][16]byte

// isFenced reports whether the coordinator no longer knows a member that had joined.
func isFenced(err error) bool {
	return isAny(err, kerr.FencedMemberEpoch, kerr.UnknownMemberID, kerr.GroupIDNotFound)
}

func (m *modernMember) join(
	ctx context.Context, positions map[partition]position,
) ([]partition, error) {
	m.stopHeartbeats()
	meta, err := m.client.metadata(ctx, namedTopics(m.topics...))
	if err != nil {
		return nil, err
	}
	m.subscribed, m.names = append([]string{}, m.topics...), map[[16]byte]string{}
	for _, t := range meta.Topics {
		m.names[t.TopicID] = *t.Topic
	}
	for {
		target, err := m.heartbeat(ctx, m.group)
		if isFenced(err) && m.epoch.Load() > 0 {
			m.epoch.Store(0)
		} else if err != nil {
			return nil, err
		}
		// A topic that the metadata lacks makes the next heartbeat mark the assignment as stale.
		maps.DeleteFunc(target, func(p partition, _ [16]byte) bool { return p.topic == "" })
		if err == nil && maps.Equal(target, m.owned) {
			m.startHeartbeats(ctx, m.beat)
			return sortedPartitions(target), nil
		}
		maps.DeleteFunc(positions, func(p partition, _ position) bool {
			return target[p] != m.owned[p]
		})
		m.owned = target
	}
}

func (m *modernMember) beat(ctx context.Context, g *group) (current bool) {
	target, err := m.heartbeat(ctx, g)
	return err == nil && maps.Equal(target, m.owned)
}

// heartbeat returns the partitions that the member may own. The request has all fields, so the
// response has the assignment even if an earlier one was lost.
func (m *modernMember) heartbeat(ctx context.Context, g *group) (target assignment, err error) {
	req := kmsg.ConsumerGroupHeartbeatRequest{
		Group: m.id, MemberID: m.memberID, MemberEpoch: m.epoch.Load(),
		RebalanceTimeoutMillis: millis(m.rebalance), SubscribedTopicNames: m.subscribed,
		Topics: []kmsg.ConsumerGroupHeartbeatRequestTopic{},
	}
	if m.assignor != "" {
		req.ServerAssignor = &m.assignor
	}
	for topic, indexes := range byTopic(sortedPartitions(m.owned)) {
		req.Topics = append(req.Topics, kmsg.ConsumerGroupHeartbeatRequestTopic{
			TopicID: m.owned[partition{topic, indexes[0]}], Partitions: indexes,
		})
	}
	var resp *kmsg.ConsumerGroupHeartbeatResponse
	err = g.do(ctx, func(to endpoint) (err error) {
		if resp, err = req.RequestWith(ctx, to); err != nil {
			return err
		}
		return codeError(resp.ErrorCode, resp.ErrorMessage)
	})
	if err != nil {
		return nil, err
	}
	m.epoch.Store(resp.MemberEpoch)
	m.interval = max(g.client.backoff, time.Duration(resp.HeartbeatIntervalMillis)*time.Millisecond)
	if resp.Assignment == nil {
		return maps.Clone(m.owned), nil
	}
	target = assignment{}
	for _, t := range resp.Assignment.Topics {
		for _, p := range partitionsIn(m.names[t.TopicID], t.Partitions) {
			target[p] = t.TopicID
		}
	}
	return target, nil
}

func (m *modernMember) save(ctx context.Context, positions map[partition]position) error {
	err := m.commit(ctx, m.memberID, m.epoch.Load(), positions)
	if !errors.Is(err, kerr.StaleMemberEpoch) {
		return err
	}
	// A heartbeat has raised the epoch, and its response is late or lost.
	m.stopHeartbeats()
	m.current.Store(false)
	if _, err := m.heartbeat(ctx, m.group); err != nil {
		return err
	}
	return m.commit(ctx, m.memberID, m.epoch.Load(), positions)
}

func (m *modernMember) leave(ctx context.Context) {
	if m.stopHeartbeats(); m.names != nil {
		m.epoch.Store(-1)
		_, _ = m.heartbeat(ctx, m.group)
	}
}
