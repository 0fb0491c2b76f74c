package survey

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A GroupType is the protocol between a group's members and its coordinator.
type GroupType string

// The types of groups.
const (
	ClassicGroup  GroupType = "classic"
	ConsumerGroup GroupType = "consumer" // KIP-848
	ShareGroup    GroupType = "share"    // KIP-932
	StreamsGroup  GroupType = "streams"  // KIP-1071
)

// A Group is a group of any type.
type Group struct {
	ID           string    `json:"id"`
	Type         GroupType `json:"type"`
	State        string    `json:"state"`
	ProtocolType string    `json:"protocolType,omitempty"` // of a classic group, such as "connect"
	Coordinator  int32     `json:"coordinator"`
	Assignor     string    `json:"assignor,omitempty"`
	Epoch        int32     `json:"epoch,omitempty"` // 0 for a classic group
	TargetEpoch  int32     `json:"-"`               // of the target assignment
	Members      []Member  `json:"members"`
	// Partitions are sorted. DescribeGroup includes those that are subscribed but have no offset.
	Partitions []GroupPartition `json:"partitions"`
	Lag        Count            `json:"lag"`             // the sum over the partitions
	Error      string           `json:"error,omitempty"` // why members or offsets are missing

	Progress *Progress `json:"progress,omitempty"` // set by AssessGroups

	err, unanswered error
}

// A Member is a member of a group. A classic member has topics only while its group is stable.
type Member struct {
	ID         string           `json:"id"`
	InstanceID string           `json:"instanceId,omitempty"`
	ClientID   string           `json:"clientId"`
	Host       string           `json:"host"`
	Epoch      int32            `json:"epoch,omitempty"`
	Topics     []string         `json:"topics"` // its subscription
	Pattern    string           `json:"pattern,omitempty"`
	Assigned   []TopicPartition `json:"assigned"`
	Target     []TopicPartition `json:"target"` // differs from Assigned during a rebalance
	Protocol   GroupType        `json:"-"`      // only in a consumer group: classic or consumer
}

// A GroupPartition is a group's position in a partition. An unknown offset is -1.
type GroupPartition struct {
	TopicPartition
	Offset     int64    `json:"offset"` // committed, or a share group's start offset
	Start      int64    `json:"startOffset"`
	LastStable int64    `json:"lastStableOffset"`
	End        int64    `json:"endOffset"`         // the high watermark
	Lag        Count    `json:"lag"`               // zero unless HasLag
	Members    []string `json:"members,omitempty"` // the IDs of its owners
	Error      string   `json:"error,omitempty"`   // why the partition's offsets are unknown
	// AgeMillis is the age of the first record that waits, by its timestamp, or 0 if none does.
	// Only AssessGroups sets it.
	AgeMillis *int64 `json:"ageMillis,omitempty"`

	LeaderEpoch int32    `json:"-"` // the epoch that was stored with Offset, or -1
	TopicID     [16]byte `json:"-"` // only in a share group

	err        error // of the coordinator, for this partition
	unfinished int64 // the offsets that a share group has not finished, or -1
}

// HasLag reports whether the lag is known.
func (p GroupPartition) HasLag() bool { return p.Offset >= 0 && p.Error == "" }

// Topics returns the topics of the group's partitions, sorted.
func (g Group) Topics() (topics []string) {
	for _, p := range g.Partitions {
		topics = append(topics, p.Topic)
	}
	slices.Sort(topics)
	return slices.Compact(topics)
}

// LagKnown reports whether the group has a lag in any partition, and whether nothing is missing.
func (g Group) LagKnown() (some, all bool) {
	all = g.Error == ""
	for _, p := range g.Partitions {
		some = some || p.HasLag()
		all = all && p.Error == ""
	}
	return some, all
}

// Unanswered returns the error of a request about the group that got no response, if there was one.
func (g Group) Unanswered() error { return g.unanswered }

func (g *Group) fail(err error) {
	if g.err == nil && err != nil {
		g.err = err
		g.Error = err.Error()
	}
}

// ListGroups returns the groups, sorted by ID. They have no members, partitions or lag yet.
func ListGroups(ctx context.Context, c Cluster) ([]Group, []Silence, error) {
	lists, silent, err := EachNode(ctx, c, func(ctx context.Context, node int32) ([]Group, error) {
		return GroupsAt(ctx, c, node)
	})
	groups := slices.Concat(slices.Collect(maps.Values(lists))...)
	slices.SortFunc(groups, func(a, b Group) int { return cmp.Compare(a.ID, b.ID) })
	return slices.CompactFunc(groups, func(a, b Group) bool { return a.ID == b.ID }), silent, err
}

// GroupsAt is like [ListGroups] for those of one coordinator, in any order. It may return some
// groups with an error.
func GroupsAt(ctx context.Context, c Cluster, node int32) ([]Group, error) {
	resp, err := (&kmsg.ListGroupsRequest{Version: 5}).RequestWith(ctx, At(c, node))
	if err != nil {
		return nil, err
	}
	groups := make([]Group, len(resp.Groups))
	for i, row := range resp.Groups {
		g := &groups[i]
		g.ID = row.Group
		g.State = row.GroupState
		g.Coordinator = node
		g.Type = cmp.Or(GroupType(strings.ToLower(row.GroupType)), ClassicGroup)
		if g.Type == ClassicGroup {
			g.ProtocolType = row.ProtocolType
		}
	}
	return groups, CodeError(resp.ErrorCode, nil)
}

// DescribeGroups adds members, partitions and lag to listed groups. A failure for one group is
// stored in its Error.
func DescribeGroups(ctx context.Context, c Cluster, groups []Group, counter *Counter) error {
	atCoordinators(ctx, c, groups, describeMembers, fetchOffsets)
	x, err := addRanges(ctx, c, groups)
	if err == nil {
		addLag(ctx, c, groups, x, counter)
	}
	return err
}

// EstimateLag adds partitions and lag to listed groups without reading a record. It is cheap enough
// to rank thousands of groups.
func EstimateLag(ctx context.Context, c Cluster, groups []Group) error {
	atCoordinators(ctx, c, groups, fetchOffsets)
	_, err := addRanges(ctx, c, groups)
	return err
}

// DescribeGroup returns a group of any type. The error wraps kerr.GroupIDNotFound if there is none.
func DescribeGroup(ctx context.Context, c Cluster, id string, counter *Counter) (Group, error) {
	g, err := GroupOffsets(ctx, c, id)
	if err != nil {
		return g, err
	}
	groups := []Group{g}
	var subscribed []string
	for _, m := range g.Members {
		subscribed = append(subscribed, m.Topics...)
	}
	x, err := addRanges(ctx, c, groups, subscribed...)
	if err == nil {
		addLag(ctx, c, groups, x, counter)
	}
	return groups[0], err
}

// GroupOffsets is like [DescribeGroup], but queries only the coordinator. The partitions are
// unsorted, and have only the group's offset.
func GroupOffsets(ctx context.Context, c Cluster, id string) (Group, error) {
	g, err := findGroup(ctx, c, id)
	if err != nil {
		return g, err
	}
	groups := []Group{g}
	atCoordinators(ctx, c, groups, fetchOffsets)
	return groups[0], groups[0].err
}

// findGroup returns a group with its members. No API describes all types, so it tries each.
func findGroup(ctx context.Context, c Cluster, id string) (Group, error) {
	ctx, cancel := context.WithTimeout(ctx, NodeTimeout)
	defer cancel()
	node, err := CoordinatorOf(ctx, c, GroupCoordinator, id)
	if err != nil {
		return Group{}, err
	}
	for _, kind := range []GroupType{ConsumerGroup, ClassicGroup, ShareGroup, StreamsGroup} {
		if g, err := DescribeMembers(ctx, At(c, node), kind, id); !isOtherType(err) {
			g.Coordinator = node
			return g, err
		}
	}
	return Group{}, refuse(kerr.GroupIDNotFound, "there is no group %q", id)
}

// DescribeMembers returns the state and the members of a group of one type, from its coordinator.
func DescribeMembers(
	ctx context.Context, coordinator kmsg.Requestor, kind GroupType, id string,
) (Group, error) {
	g := Group{ID: id, Type: kind}
	err := describeMembers(ctx, coordinator, kind, map[string]*Group{id: &g})
	return g, cmp.Or(err, g.err)
}

// FetchOffsets returns the offsets of a group from its coordinator, unsorted.
func FetchOffsets(
	ctx context.Context, coordinator kmsg.Requestor, kind GroupType, id string,
) ([]GroupPartition, error) {
	var g Group
	err := fetchOffsets(ctx, coordinator, kind, map[string]*Group{id: &g})
	for _, p := range g.Partitions {
		err = cmp.Or(err, p.err)
	}
	return g.Partitions, cmp.Or(err, g.err)
}

// refuse returns an error that wraps code, and reads as the message alone.
func refuse(code *kerr.Error, format string, args ...any) error {
	return refusal{code, fmt.Sprintf(format, args...)}
}

type refusal struct {
	code    *kerr.Error
	message string
}

func (r refusal) Error() string { return r.message }
func (r refusal) Unwrap() error { return r.code }

// A groupStep sends a coordinator one request about groups of one type, keyed by ID.
type groupStep func(context.Context, kmsg.Requestor, GroupType, map[string]*Group) error

// groupsPerRequest bounds the size of a response about groups.
const groupsPerRequest = 250

// atCoordinators runs steps for the groups of each coordinator.
func atCoordinators(ctx context.Context, c Cluster, groups []Group, steps ...groupStep) {
	work := map[int32]map[GroupType][]*Group{}
	for i := range groups {
		g := &groups[i]
		if work[g.Coordinator] == nil {
			work[g.Coordinator] = map[GroupType][]*Group{}
		}
		work[g.Coordinator][g.Type] = append(work[g.Coordinator][g.Type], g)
	}
	Each(ctx, work, func(ctx context.Context, node int32, own map[GroupType][]*Group) (any, error) {
		// Share groups come last, because their offsets may wait for other nodes.
		for _, kind := range []GroupType{ClassicGroup, ConsumerGroup, StreamsGroup, ShareGroup} {
			for some := range slices.Chunk(own[kind], groupsPerRequest) {
				byID := make(map[string]*Group, len(some))
				for _, g := range some {
					byID[g.ID] = g
				}
				for _, step := range steps {
					err := step(ctx, At(c, node), kind, byID)
					for _, g := range some {
						g.fail(err)
						g.unanswered = cmp.Or(g.unanswered, err)
					}
				}
			}
		}
		return nil, nil
	})
}
