package kclient

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/survey"
)

// Group sends the requests about one group to its coordinator.
type Group struct {
	Client  *Client
	ID      string
	Address string // of the coordinator; "" until it is found
	Node    int32
}

// Group returns the group with an ID, whether or not it exists.
func (c *Client) Group(id string) *Group { return &Group{Client: c, ID: id} }

// Do runs op against the coordinator, which it looks up again after each transient error.
func (g *Group) Do(ctx context.Context, op func(coordinator Endpoint) error) error {
	return g.Client.Retry(ctx, func() (err error) {
		if g.Address == "" {
			err = g.find(ctx)
		}
		if err == nil {
			err = op(g.Client.At(g.Address))
		}
		if IsTransient(err) {
			g.Address = ""
			g.Client.Brokers = map[int32]string{} // nil means never reached
		}
		return PlainError(err)
	})
}

func (g *Group) find(ctx context.Context) (err error) {
	c := g.Client
	g.Node, err = survey.CoordinatorOf(ctx, c.Nodes(), survey.GroupCoordinator, g.ID)
	if err == nil && c.Brokers[g.Node] == "" {
		_, err = c.Metadata(ctx, NamedTopics())
	}
	if err != nil {
		return err
	}
	g.Address = c.Brokers[g.Node]
	if g.Address == "" {
		return kerr.CoordinatorNotAvailable
	}
	return nil
}

// Describe returns the state and the members of a group of one type.
func (g *Group) Describe(ctx context.Context, kind survey.GroupType) (d survey.Group, err error) {
	err = g.Do(ctx, func(to Endpoint) (err error) {
		d, err = survey.DescribeMembers(ctx, to, kind, g.ID)
		return err
	})
	return d, err
}

// Offsets returns the committed offsets, or the start offsets of a share group.
func (g *Group) Offsets(
	ctx context.Context, kind survey.GroupType,
) (map[survey.TopicPartition]survey.GroupPartition, error) {
	offsets := map[survey.TopicPartition]survey.GroupPartition{}
	return offsets, g.Do(ctx, func(to Endpoint) error {
		list, err := survey.FetchOffsets(ctx, to, kind, g.ID)
		for _, p := range list {
			offsets[p.TopicPartition] = p
		}
		return err
	})
}

// CurrentPlan returns the plan of a reset that changes nothing.
func (g *Group) CurrentPlan(
	ctx context.Context, kind survey.GroupType,
) (map[survey.TopicPartition]int64, error) {
	offsets, err := g.Offsets(ctx, kind)
	plan := map[survey.TopicPartition]int64{}
	for p, at := range offsets {
		plan[p] = at.Offset
	}
	return plan, err
}

// SetOffsets changes the offsets of a group without members.
func (g *Group) SetOffsets(
	ctx context.Context, kind survey.GroupType, plan map[survey.TopicPartition]int64,
) error {
	if len(plan) == 0 {
		return nil
	}
	return g.Do(ctx, func(to Endpoint) error {
		return survey.SetOffsets(ctx, to, kind, g.ID, plan)
	})
}

// CommitError returns err, or else the first error in the response.
func CommitError(resp *kmsg.OffsetCommitResponse, err error) error {
	for i := 0; err == nil && i < len(resp.Topics); i++ {
		for _, p := range resp.Topics[i].Partitions {
			err = cmp.Or(err, CodeError(p.ErrorCode, nil))
		}
	}
	return err
}

// ListGroups returns the groups that have one of the types and one of the states, sorted.
// An empty list selects all.
func (c *Client) ListGroups(
	ctx context.Context, types, states []string,
) (groups []survey.Group, err error) {
	err = c.Retry(ctx, func() error {
		groups = nil
		if _, err := c.Metadata(ctx, NamedTopics()); err != nil {
			return err
		}
		for node := range c.Brokers {
			listed, err := survey.GroupsAt(ctx, c.Nodes(), node)
			if err != nil {
				return PlainError(err)
			}
			groups = append(groups, listed...)
		}
		return nil
	})
	groups = slices.DeleteFunc(groups, func(g survey.Group) bool {
		return len(types) > 0 && !ContainsFold(types, string(g.Type)) ||
			len(states) > 0 && !ContainsFold(states, g.State)
	})
	slices.SortFunc(groups, func(a, b survey.Group) int { return cmp.Compare(a.ID, b.ID) })
	// While a group moves, both its old and its new coordinator may list it.
	return slices.CompactFunc(groups, func(a, b survey.Group) bool { return a.ID == b.ID }), err
}

// ContainsFold reports whether list has s, ignoring case.
func ContainsFold(list []string, s string) bool {
	return slices.ContainsFunc(list, func(item string) bool { return strings.EqualFold(item, s) })
}
