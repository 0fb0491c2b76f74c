package kafka

import (
	"context"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// GroupOptions configure a [Group]. The callbacks are called one at a time.
type GroupOptions struct {
	Name, Instance string
	Topics         []string
	SessionTimeout time.Duration

	// Assigned receives the new partitions after each rebalance. Revoked receives partitions that
	// move, and Lost those of a membership that has failed.
	Assigned, Revoked, Lost func(map[string][]int32)
}

// A Group is a membership in a consumer group that assigns partitions and reads none of them.
type Group struct {
	client      *kgo.Client
	options     GroupOptions
	abort       context.CancelFunc
	allAssigned bool // EnsureAssigned has seen all topics assigned
}

// Join starts to join a group.
func (c Config) Join(o GroupOptions) (*Group, error) {
	type partitions = map[string][]int32
	adapt := func(f func(partitions)) func(context.Context, *kgo.Client, partitions) {
		return func(_ context.Context, _ *kgo.Client, p partitions) { f(p) }
	}
	ctx, abort := context.WithCancel(context.Background())
	options := []kgo.Opt{
		kgo.WithContext(ctx),
		kgo.ConsumerGroup(o.Name),
		kgo.ConsumeTopics(o.Topics...),
		kgo.Balancers(kgo.CooperativeStickyBalancer()),
		kgo.DisableAutoCommit(),
		kgo.SessionTimeout(o.SessionTimeout),
		kgo.HeartbeatInterval(min(o.SessionTimeout/12, time.Second)),
		kgo.OnPartitionsAssigned(adapt(o.Assigned)),
		kgo.OnPartitionsRevoked(adapt(o.Revoked)),
		kgo.OnPartitionsLost(adapt(o.Lost)),
	}
	if o.Instance != "" {
		options = append(options, kgo.InstanceID(o.Instance))
	}
	client, err := c.NewClient(options...)
	if err != nil {
		abort()
		return nil, err
	}
	client.PauseFetchTopics(o.Topics...)
	return &Group{client: client, options: o, abort: abort}, nil
}

// NextError blocks until the membership reports an error or ctx is done.
func (g *Group) NextError(ctx context.Context) error {
	for {
		if err := g.client.PollFetches(ctx).Err(); err != nil {
			return Classify(err)
		}
	}
}

// Confirm returns an error unless the coordinator still counts this process as a member. The error
// is never fatal, because the member id may be out of date while the client rejoins.
func (g *Group) Confirm(ctx context.Context) error {
	req := kmsg.NewPtrHeartbeatRequest()
	req.Group = g.options.Name
	req.InstanceID = g.instance()
	req.MemberID, req.Generation = g.client.GroupMetadata()
	resp, err := req.RequestWith(ctx, g.client)
	if err == nil && resp.ErrorCode != kerr.RebalanceInProgress.Code {
		err = kerr.ErrorForCode(resp.ErrorCode)
	}
	return err
}

// EnsureAssigned starts a rebalance if one of the topics is assigned to no member. That happens
// when a static member restarts with a new topic: the coordinator returns its old assignment
// (KIP-345). One goroutine calls EnsureAssigned periodically, so it ignores errors.
func (g *Group) EnsureAssigned(ctx context.Context) {
	if g.allAssigned || g.options.Instance == "" {
		return
	}
	req := kmsg.NewPtrDescribeGroupsRequest()
	req.Groups = []string{g.options.Name}
	resp, err := req.RequestWith(ctx, g.client)
	if err != nil || len(resp.Groups) != 1 || resp.Groups[0].State != "Stable" {
		return
	}
	missing := slices.Clone(g.options.Topics)
	for _, member := range resp.Groups[0].Members {
		var assignment kmsg.ConsumerMemberAssignment
		assignment.ReadFrom(member.MemberAssignment) // fails for an empty assignment
		for _, t := range assignment.Topics {
			missing = slices.DeleteFunc(missing, func(name string) bool { return name == t.Topic })
		}
	}
	g.allAssigned = len(missing) == 0
	if !g.allAssigned {
		g.client.ForceRebalance()
	}
}

func (g *Group) instance() *string {
	if g.options.Instance == "" {
		return nil
	}
	return &g.options.Instance
}

// PublishOffsets commits offsets for monitoring tools. Nothing reads them back, so it ignores
// errors.
func (g *Group) PublishOffsets(ctx context.Context, offsets map[string]map[int32]kgo.EpochOffset) {
	g.client.CommitOffsetsSync(ctx, offsets,
		func(*kgo.Client, *kmsg.OffsetCommitRequest, *kmsg.OffsetCommitResponse, error) {})
}

// Refresh makes the group notice new partitions.
func (g *Group) Refresh() { g.client.ForceMetadataRefresh() }

// Close leaves the group, unless the member is static. It gives up when ctx is done.
func (g *Group) Close(ctx context.Context) {
	g.client.LeaveGroupContext(ctx)
	g.abort()
	g.client.Close()
}
