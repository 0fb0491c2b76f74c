package tools

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const transactionCoordinator = 1

// group sends the requests about one group or transactional id to its coordinator.
type group struct {
	client  *client
	id      string
	kind    int8   // of the coordinator
	address string // of the coordinator; "" until it is found
	node    int32
}

func (c *client) group(id string) *group { return &group{client: c, id: id} }

// do runs op against the coordinator, which it looks up again after each transient error.
func (g *group) do(ctx context.Context, op func(coordinator endpoint) error) error {
	return g.client.retry(ctx, func() error {
		if g.address == "" {
			req := kmsg.FindCoordinatorRequest{CoordinatorKey: g.id, CoordinatorType: g.kind}
			resp, err := req.RequestWith(ctx, g.client)
			if err != nil {
				return err
			}
			if err := codeError(resp.ErrorCode, resp.ErrorMessage); err != nil {
				return err
			}
			g.address, g.node = hostPort(resp.Host, resp.Port), resp.NodeID
		}
		err := op(g.client.at(g.address))
		if isTransient(err) {
			g.address = ""
		}
		return err
	})
}

// position is the next offset to consume, and the leader epoch of the record before it or -1.
type position struct {
	offset int64
	epoch  int32
}

// committed returns the committed offsets that req selects.
func (g *group) committed(
	ctx context.Context, req kmsg.OffsetFetchRequest,
) (map[partition]position, error) {
	req.Group = g.id
	positions := map[partition]position{}
	return positions, g.do(ctx, func(to endpoint) error {
		resp, err := req.RequestWith(ctx, to)
		if err != nil {
			return err
		}
		code := resp.ErrorCode
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				code = cmp.Or(code, p.ErrorCode)
				if p.Offset >= 0 {
					positions[partition{t.Topic, p.Partition}] = position{p.Offset, p.LeaderEpoch}
				}
			}
		}
		return codeError(code, nil)
	})
}

// commit commits offsets as a member, or from outside the group with "" and generation -1.
func (g *group) commit(
	ctx context.Context, memberID string, generation int32, positions map[partition]position,
) error {
	if len(positions) == 0 {
		return nil
	}
	req := kmsg.OffsetCommitRequest{Group: g.id, MemberID: memberID, Generation: generation}
	for topic, indexes := range byTopic(sortedPartitions(positions)) {
		t := kmsg.OffsetCommitRequestTopic{Topic: topic}
		for _, i := range indexes {
			at := positions[partition{topic, i}]
			t.Partitions = append(t.Partitions,
				kmsg.OffsetCommitRequestTopicPartition{
					Partition: i, Offset: at.offset, LeaderEpoch: at.epoch,
				})
		}
		req.Topics = append(req.Topics, t)
	}
	return g.do(ctx, func(to endpoint) error {
		resp, err := req.RequestWith(ctx, to)
		if err != nil {
			return err
		}
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				err = cmp.Or(err, codeError(p.ErrorCode, nil))
			}
		}
		return err
	})
}

// parseAssignment decodes a member's assignment in the consumer protocol, and sorts it.
func parseAssignment(data []byte) (partitions []partition, err error) {
	if len(data) == 0 {
		return nil, nil
	}
	var a kmsg.ConsumerMemberAssignment
	if err := a.ReadFrom(data); err != nil {
		return nil, fmt.Errorf("malformed assignment: %w", err)
	}
	for _, t := range a.Topics {
		for _, i := range t.Partitions {
			partitions = append(partitions, partition{t.Topic, i})
		}
	}
	slices.SortFunc(partitions, partition.compare)
	return partitions, nil
}
