package survey

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/protocol/report"
)

// maxUnread bounds the groups that are named for one segment.
const maxUnread = 20

// Disks is the use of all disks, and what their budgets delete next.
type Disks struct {
	Nodes  []NodeDisks `json:"nodes"` // sorted
	Silent []Silence   `json:"silent,omitempty"`
	// GroupsError is why the segments' lists of groups may be incomplete.
	GroupsError string `json:"groupsError,omitempty"`
}

// NodeDisks is the report of one node.
type NodeDisks struct {
	Node int32 `json:"node"`
	report.DiskUsage
}

// DescribeDisks returns the disks of all nodes. If preview is not empty, it stands in for their
// log.disk.budget. Each segment names up to 20 of the groups that have not read it.
func DescribeDisks(ctx context.Context, c Cluster, preview string) (Disks, error) {
	reports, silent, err := Reports[report.DiskUsage](ctx, c, report.KindDisk, preview)
	for _, s := range silent {
		if errors.Is(s.Err, kerr.InvalidConfig) || err == nil && len(reports) == 0 {
			err = s.Err
		}
	}
	if err != nil {
		return Disks{}, err
	}
	d := Disks{Silent: silent}
	next := map[TopicPartition][]*report.DiskSegment{}
	for _, node := range slices.Sorted(maps.Keys(reports)) {
		d.Nodes = append(d.Nodes, NodeDisks{node, reports[node]})
		for _, disk := range reports[node].Disks {
			for i, s := range disk.Next {
				p := TopicPartition{s.Topic, s.Partition}
				next[p] = append(next[p], &disk.Next[i])
			}
		}
	}
	if len(next) > 0 {
		if err := addUnread(ctx, c, next); err != nil {
			d.GroupsError = err.Error()
		}
	}
	return d, nil
}

// addUnread adds to each segment the groups that have an offset in its partition, but not past it.
func addUnread(
	ctx context.Context, c Cluster, next map[TopicPartition][]*report.DiskSegment,
) error {
	groups, silent, err := ListGroups(ctx, c)
	if err == nil && len(silent) > 0 {
		err = silent[0].Err
	}
	atCoordinators(ctx, c, groups, fetchOffsets)
	for _, g := range groups {
		if err == nil {
			err = g.err
		}
		for _, p := range g.Partitions {
			for _, s := range next[p.TopicPartition] {
				if p.Offset >= 0 && p.Offset <= s.LastOffset && len(s.Unread) < maxUnread {
					s.Unread = append(s.Unread, g.ID)
				}
			}
		}
	}
	return err
}
