package mirror

import (
	"context"
	"reflect"
	"slices"
	"time"

	"oncelog/cluster"
)

// Most problems show only while the source answers. A forced promotion comes later, and perhaps
// under another director, so the metadata has those of the last pass.

// maxRemembered bounds the notes about topics in each list of the metadata.
const maxRemembered = 20

// rememberProblems follows a pass that the source has answered. polled has preceded that pass.
func (d *director) rememberProblems(ctx context.Context, polled *nodeStates) {
	change := cluster.MirrorChange{Next: d.link.node.Image().Mirror()}
	old := d.link.memoryOf(change.Next)
	next := *old
	if d.settingsErr == nil {
		next.Problems = bounded(slices.Concat(d.inventory.problems, polled.lastingProblems()))
		next.NotCopied = bounded(d.inventory.notCopied)
	} else {
		problems := notes{{Text: d.settingsErr.Error()}}
		next.Problems = bounded(slices.Concat(problems, old.Problems))
	}
	if change.Next.Phase == cluster.Copying && !reflect.DeepEqual(&next, old) {
		change.Next.Plan = next.encode()
		_, _ = d.link.change(ctx, change) // The next pass repeats it.
	}
}

// lastNotCopied returns what the last pass has left out, even if another director has made it.
// The mirror may have left brokers since that pass.
func (d *director) lastNotCopied(m *memory) notes {
	if d.inventory.time.IsZero() {
		return d.withLeft(m.NotCopied)
	}
	return d.withLeft(bounded(d.inventory.notCopied))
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

// bounded returns the notes to remember, without their partitions.
func bounded(all notes) (list notes) {
	for i, note := range all {
		if note.Topic == "" || i < maxRemembered {
			list.add(note.Topic, -1, note.Text)
		} else {
			list.add("", -1, moreNotes)
		}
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

// copiedUntil returns the time to which a forced promotion would return, or zero.
func (l *ledger) copiedUntil() time.Time {
	switch {
	case l.Cut != nil:
		return l.Cut.Time
	case l.Sample != nil:
		return l.Sample.Time
	}
	return time.Time{}
}

// offsetsCopiedUntil is like copiedUntil for the offsets of groups. A source that hides their topic
// is asked for them only with its settings.
func (l *ledger) offsetsCopiedUntil() time.Time {
	until := l.copiedUntil()
	if l.OffsetsRead.Before(until) {
		return l.OffsetsRead
	}
	return until
}
