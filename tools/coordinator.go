package tools

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/survey"
)

// group sends the requests about one group to its coordinator.
type group struct {
	client  *client
	id      string
	address string // of the coordinator; "" until it is found
	node    int32
}

func (c *client) group(id string) *group { return &group{client: c, id: id} }

// do runs op against the coordinator, which it looks up again after each transient error.
func (g *group) do(ctx context.Context, op func(coordinator endpoint) error) error {
	return g.client.retry(ctx, func() (err error) {
		if g.address == "" {
			err = g.find(ctx)
		}
		if err == nil {
			err = op(g.client.at(g.address))
		}
		if isTransient(err) {
			g.address = ""
			g.client.brokers = map[int32]string{} // nil means never reached
		}
		return plainError(err)
	})
}

func (g *group) find(ctx context.Context) (err error) {
	c := g.client
	g.node, err = survey.CoordinatorOf(ctx, c.nodes(), survey.GroupCoordinator, g.id)
	if err == nil && c.brokers[g.node] == "" {
		_, err = c.metadata(ctx, namedTopics())
	}
	if err != nil {
		return err
	}
	g.address = c.brokers[g.node]
	if g.address == "" {
		return kerr.CoordinatorNotAvailable
	}
	return nil
}

// describe returns the state and the members of a group of one type.
func (g *group) describe(ctx context.Context, kind survey.GroupType) (d survey.Group, err error) {
	err = g.do(ctx, func(to endpoint) (err error) {
		d, err = survey.DescribeMembers(ctx, to, kind, g.id)
		return err
	})
	return d, err
}

// offsets returns the committed offsets, or the start offsets of a share group.
func (g *group) offsets(
	ctx context.Context, kind survey.GroupType,
) (map[partition]survey.GroupPartition, error) {
	offsets := map[partition]survey.GroupPartition{}
	return offsets, g.do(ctx, func(to endpoint) error {
		list, err := survey.FetchOffsets(ctx, to, kind, g.id)
		for _, p := range list {
			offsets[p.TopicPartition] = p
		}
		return err
	})
}

// currentPlan returns the plan of a reset that changes nothing.
func (g *group) currentPlan(ctx context.Context, kind survey.GroupType) (resetPlan, error) {
	offsets, err := g.offsets(ctx, kind)
	plan := resetPlan{}
	for p, at := range offsets {
		plan[p] = at.Offset
	}
	return plan, err
}

// setOffsets changes the offsets of a group without members.
func (g *group) setOffsets(ctx context.Context, kind survey.GroupType, plan resetPlan) error {
	if len(plan) == 0 {
		return nil
	}
	return g.do(ctx, func(to endpoint) error {
		return survey.SetOffsets(ctx, to, kind, g.id, plan)
	})
}
