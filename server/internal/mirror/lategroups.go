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
	const outcome = "where its auto.offset.reset says, and may skip records: set its offsets " +
		"before it starts"
	if names != nil {
		list.add("", -1, fmt.Sprintf("The first commit of %s (%.500s) in some partition follows "+
			"that point. Each begins %s", prose.Count(len(names), "group"), prose.Abridge(names),
			outcome))
	}
	if slices.ContainsFunc(all.copies(), func(c copyState) bool {
		return hasPositions(c.topic) && (c.state == nil || c.Problem != "")
	}) {
		list.add("", -1, "Not all groups were checked. One that has first committed after that "+
			"point begins "+outcome)
	}
	return list
}

// lateOffsets returns an offset of each group that lacks some below the sample's end.
func (t *offsetTable) lateOffsets() (late []groupOffset) {
	groups := map[string]bool{}
	for k, o := range t.committed {
		if !o.isSampled {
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
