package mirror

import (
	"context"
	"fmt"
	"slices"

	"oncelog/cluster"
	"oncelog/internal/prose"
)

// A group whose first commit follows the consistent point has no offset afterwards. No offset can
// be given to it: it may have begun anywhere, and its results after the point are removed.

// lateGroups names those groups. ends has the logs after the promotion.
func (d *director) lateGroups(
	ctx context.Context, copies []copyState, ends map[string][]cluster.MirrorCut,
) (list notes) {
	var commits []logBounds
	for _, c := range copies {
		if c.topic == cluster.ConsumerOffsets {
			commits = append(commits,
				logBounds{End: c.end(), Sampled: ends[c.topic][c.key.Index].End})
		}
	}
	request := call{Rewind: rewind{cluster.ConsumerOffsets: commits}, Late: true}
	all := d.link.collect(ctx, request, scanTimeout+pollTimeout)
	var names []string
	for _, a := range all.nodes {
		names = append(names, groupsOf(a.Lowered)...)
	}
	slices.Sort(names)
	names = slices.Compact(names)
	const outcome = "where its auto.offset.reset says, and may skip records: set its offsets " +
		"before it starts"
	if names != nil {
		list.add("", -1, fmt.Sprintf("The first commit of %s (%.500s) in some partition follows "+
			"that point. Each begins %s", prose.Count(len(names), "group"), prose.Abridge(names),
			outcome))
	}
	if slices.ContainsFunc(all.copies(), func(c copyState) bool {
		return c.topic == cluster.ConsumerOffsets && (c.state == nil || c.Problem != "")
	}) {
		list.add("", -1, "Not all groups were checked. One that has first committed after that "+
			"point begins "+outcome)
	}
	return list
}

// lateOffsets returns an offset of each group that lacks some below the sample's end.
func (t *offsetTable) lateOffsets() (late []groupOffset) {
	seen := map[string]bool{}
	for k, o := range t.committed {
		if !o.isSampled && !seen[k.group] {
			seen[k.group] = true
			late = append(late, groupOffset{Group: []byte(k.group)})
		}
	}
	return late
}
