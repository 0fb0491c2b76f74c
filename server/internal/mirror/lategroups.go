package mirror

import (
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"oncelog/cluster"
	"oncelog/internal/prose"
	"oncelog/protocol"
)

// A group whose first commit follows the consistent point has no offset afterwards. No offset can
// be given to it: it may have begun anywhere, and its results after the point are removed.

const maySkip = "may skip records: set its offsets before it starts"

// uncopiedCommits names the logs of the groups' positions that have stopped, or have heard from the
// source much earlier than others. The mirror cannot know the groups that began since.
func uncopiedCommits(copies []copyState) (list notes) {
	latest := time.Duration(math.MaxInt64)
	for _, c := range copies {
		if c.state != nil && c.Silence > 0 {
			latest = min(latest, c.Silence)
		}
	}
	for _, c := range copies {
		if hasPositions(c.topic) && c.state != nil &&
			(c.Stopped || c.Silence-maxPointLag > latest) {
			list.add(c.topic, c.key.Index,
				"its copy has stopped, so a group that began since then "+maySkip)
		}
	}
	return list
}

// lateGroups names those groups. ends has the logs after the promotion.
func (d *director) lateGroups(
	ctx context.Context, copies []copyState, ends map[string][]cluster.MirrorCut,
) (list notes) {
	commits := rewind{}
	for _, c := range copies {
		if hasPositions(c.topic) {
			commits[c.topic] = append(commits[c.topic],
				logBounds{End: c.end(), Sampled: ends[c.topic][c.key.Index].End})
		}
	}
	all := d.link.collect(ctx, call{Rewind: commits, Late: true}, scanTimeout+pollTimeout)
	var names []string
	for _, a := range all.nodes {
		names = append(names, groupsOf(a.Lowered)...)
	}
	slices.Sort(names)
	names = slices.Compact(names)
	if names != nil {
		list.add("", -1, fmt.Sprintf("After that point, %s (%.500s) began to read a partition or "+
			"moved back. Each %s", prose.Count(len(names), "group"), prose.Abridge(names), maySkip))
	}
	if slices.ContainsFunc(all.copies(), func(c copyState) bool {
		return hasPositions(c.topic) && (c.state == nil || c.Problem != "")
	}) {
		list.add("", -1, "Not all groups were checked. One that began after that point "+maySkip)
	}
	return list
}

// lateOffsets returns an offset of each group that has begun or moved back after the sample.
func (t *offsetTable) lateOffsets() (late []groupOffset) {
	groups := map[string]bool{}
	for k, o := range t.committed {
		// A source keeps the offsets of a deleted topic under a name that no topic can have.
		if (!o.isSampled || o.offset < o.sampled) && protocol.CheckTopicName(k.topic) == nil {
			groups[k.group] = true
		}
	}
	if t.shares != nil {
		for _, k := range t.shares.Untrusted() {
			groups[k.Group] = true
		}
	}
	for name := range groups {
		late = append(late, groupOffset{Group: []byte(name)})
	}
	return late
}
