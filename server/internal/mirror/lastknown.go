package mirror

import (
	"context"
	"reflect"
	"slices"

	"oncelog/cluster"
)

// Most problems show only while the source answers. A forced promotion comes later, and perhaps
// under another director, so the metadata has those of the last pass.

// maxRemembered bounds each list of notes in the metadata.
const maxRemembered = 20

// rememberProblems follows a pass that has succeeded. polled has preceded that pass.
func (d *director) rememberProblems(ctx context.Context, polled *nodeStates) {
	change := cluster.MirrorChange{Next: d.link.node.Image().Mirror()}
	old := d.link.memoryOf(change.Next)
	next := *old
	next.Problems = bounded(slices.Concat(d.inventory.problems, polled.lastingProblems()))
	next.NotCopied = bounded(d.inventory.notCopied)
	if change.Next.Phase == cluster.Copying && !reflect.DeepEqual(&next, old) {
		change.Next.Plan = next.encode()
		_, _ = d.link.change(ctx, change) // The next pass repeats it.
	}
}

// lastingProblems leaves out what a copy that has heard from the source a moment ago may overcome.
func (c *nodeStates) lastingProblems() (list notes) {
	for _, each := range c.copies() {
		if each.state != nil && each.Problem != "" &&
			(each.Stopped || each.lacksStart() || each.Silence > graceTime) {
			list.add(each.topic, each.key.Index, each.Problem)
		}
	}
	return list
}

// bounded returns the first notes, without their partitions.
func bounded(all notes) (list notes) {
	for _, note := range all[:min(len(all), maxRemembered)] {
		list.add(note.Topic, -1, note.Text)
	}
	if len(all) > maxRemembered {
		list.add("", -1, "it has had more notes than these")
	}
	return list
}

// lastProblems returns the problems of the last pass, apart from those that denials has.
func (m *memory) lastProblems() (list notes) {
	for _, note := range m.Problems {
		if !slices.Contains(m.Denied, note.Topic) {
			list.add(note.Topic, -1, "when the source last answered: "+note.Text)
		}
	}
	return list
}
