package cluster

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
)

// MoveLeader starts a new leader epoch of a partition, led by the next in-sync replica. Without
// another one, the leader succeeds itself.
func (c *Controller) MoveLeader(ctx context.Context, topic string, index int32) error {
	return c.proposeOrReject(ctx, func(d *decider) ([]record, error) {
		t := d.im.Topic(topic)
		if t == nil || index < 0 || int(index) >= len(t.Partitions) {
			return nil, kerr.UnknownTopicOrPartition
		}
		old := &t.Partitions[index]
		e := d.elector()
		next := e.next(t, index, changeRequest{election: nextLeader})
		if next.Leader == noLeader {
			return nil, kerr.LeaderNotAvailable
		}
		change, _ := difference(t.ID, index, old, &next)
		change.leader = next.Leader // raises the epoch
		return []record{change}, nil
	})
}

// successor returns the first member of the ISR that follows the leader in the list of replicas.
func successor(p *Partition) int32 {
	after := slices.Index(p.Replicas, p.Leader) + 1
	return firstOf(slices.Concat(p.Replicas[after:], p.Replicas[:after]),
		func(id int32) bool { return slices.Contains(p.ISR, id) })
}

// SweepTokens removes the expired delegation tokens, without waiting for the check interval.
func (c *Controller) SweepTokens(ctx context.Context) error {
	return c.propose(ctx, c.sweepTokens)
}

func (c *Controller) sweepTokens(d *decider) []record {
	return d.sweepTokens(c.options.Clock.Now().UnixMilli())
}
