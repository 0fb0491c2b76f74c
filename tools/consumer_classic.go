package tools

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// classicMember uses the classic protocol and the range assignor.
type classicMember struct {
	*member
	session time.Duration

	generation    int32
	allTopics     []string    // leader only: the subscriptions of all members
	allPartitions []partition // leader only: the partitions that it assigned
}

func mustRejoin(err error) bool {
	return isAny(err, kerr.RebalanceInProgress, kerr.IllegalGeneration, kerr.UnknownMemberID,
		kerr.MemberIDRequired)
}

// subscribe sets the topics, and marks the assignment as stale if they or their partitions changed.
func (m *classicMember) subscribe(ctx context.Context, topics []string) error {
	if err := m.member.subscribe(ctx, topics); err != nil || m.allTopics == nil {
		return err
	}
	meta, err := m.client.metadata(ctx, namedTopics(m.allTopics...))
	if err == nil && !slices.Equal(partitionsOf(meta.Topics...), m.allPartitions) {
		m.current.Store(false)
	}
	return err
}

func (m *classicMember) join(
	ctx context.Context, positions map[partition]position,
) ([]partition, error) {
	clear(positions)
	m.stopHeartbeats()
	for {
		var assignment []byte
		err := m.do(ctx, func(to endpoint) (err error) {
			assignment, err = m.joinAndSync(ctx, to)
			return err
		})
		switch {
		case err == nil:
			m.startHeartbeats(ctx, m.beat)
			return parseAssignment(assignment)
		case errors.Is(err, kerr.UnknownMemberID):
			m.memberID = ""
		case !mustRejoin(err):
			return nil, err
		}
	}
}

func (m *classicMember) joinAndSync(ctx context.Context, to endpoint) ([]byte, error) {
	subscription := kmsg.ConsumerMemberMetadata{Topics: m.topics}
	join := kmsg.JoinGroupRequest{
		Group: m.id, MemberID: m.memberID, ProtocolType: "consumer",
		SessionTimeoutMillis: millis(m.session), RebalanceTimeoutMillis: millis(m.rebalance),
		Protocols: []kmsg.JoinGroupRequestProtocol{
			{Name: "range", Metadata: subscription.AppendTo(nil)},
		},
	}
	joined, err := join.RequestWith(ctx, to)
	if err != nil {
		return nil, err
	}
	m.memberID = cmp.Or(joined.MemberID, m.memberID)
	if err := codeError(joined.ErrorCode, nil); err != nil {
		return nil, err
	}
	m.generation, m.allTopics = joined.Generation, nil
	req := kmsg.SyncGroupRequest{
		Group: m.id, MemberID: m.memberID, Generation: m.generation,
		ProtocolType: joined.ProtocolType, Protocol: joined.Protocol,
	}
	if joined.LeaderID == m.memberID {
		if req.GroupAssignment, err = m.assign(ctx, joined.Members); err != nil {
			return nil, err
		}
	}
	synced, err := req.RequestWith(ctx, to)
	if err != nil {
		return nil, err
	}
	return synced.MemberAssignment, codeError(synced.ErrorCode, nil)
}

// assign divides each topic into consecutive ranges, one for each of its subscribers.
func (m *classicMember) assign(
	ctx context.Context, members []kmsg.JoinGroupResponseMember,
) ([]kmsg.SyncGroupRequestGroupAssignment, error) {
	subscribers := map[string][]string{}
	for _, other := range members {
		var subscription kmsg.ConsumerMemberMetadata
		if err := subscription.ReadFrom(other.ProtocolMetadata); err != nil {
			return nil, fmt.Errorf("malformed subscription of %s: %w", other.MemberID, err)
		}
		for _, topic := range subscription.Topics {
			subscribers[topic] = append(subscribers[topic], other.MemberID)
		}
	}
	m.allTopics = sortedKeys(subscribers)
	meta, err := m.client.metadata(ctx, namedTopics(m.allTopics...))
	if err != nil {
		return nil, err
	}
	m.allPartitions = partitionsOf(meta.Topics...)
	shares := map[string][]kmsg.ConsumerMemberAssignmentTopic{}
	for topic, rest := range byTopic(m.allPartitions) {
		ids := subscribers[topic]
		slices.Sort(ids)
		for ; len(ids) > 0 && len(rest) > 0; ids = ids[1:] {
			n := (len(rest) + len(ids) - 1) / len(ids)
			shares[ids[0]] = append(shares[ids[0]], kmsg.ConsumerMemberAssignmentTopic{
				Topic: topic, Partitions: rest[:n],
			})
			rest = rest[n:]
		}
	}
	return mapSlice(members,
		func(other kmsg.JoinGroupResponseMember) kmsg.SyncGroupRequestGroupAssignment {
			share := kmsg.ConsumerMemberAssignment{Topics: shares[other.MemberID]}
			return kmsg.SyncGroupRequestGroupAssignment{
				MemberID: other.MemberID, MemberAssignment: share.AppendTo(nil),
			}
		}), nil
}

func (m *classicMember) beat(ctx context.Context, g *group) (current bool) {
	req := kmsg.HeartbeatRequest{Group: m.id, MemberID: m.memberID, Generation: m.generation}
	return g.do(ctx, func(to endpoint) error {
		resp, err := req.RequestWith(ctx, to)
		if err != nil {
			return err
		}
		return codeError(resp.ErrorCode, nil)
	}) == nil
}

func (m *classicMember) save(ctx context.Context, positions map[partition]position) error {
	return m.commit(ctx, m.memberID, m.generation, positions)
}

func (m *classicMember) leave(ctx context.Context) {
	m.stopHeartbeats()
	if m.memberID == "" {
		return
	}
	req := kmsg.LeaveGroupRequest{
		Group: m.id, Members: []kmsg.LeaveGroupRequestMember{{MemberID: m.memberID}},
	}
	_ = m.do(ctx, func(to endpoint) error {
		_, err := req.RequestWith(ctx, to)
		return err
	})
}
