package doctor

import (
	"fmt"
	"slices"
	"strings"

	"oncelog/internal/prose"
	"oncelog/protocol/report"
	"oncelog/survey"
)

// judgeQuorum has no finding for a single node.
func judgeQuorum(r *Result, f Facts) {
	all := r.on("quorum", AllNodes)
	if f.NoController {
		all.add(Failure, "There is no controller, so leaders, topics and settings cannot change.",
			"Start a majority of the voters, or restore the network between them.")
	}
	for _, d := range f.Disputes {
		status := Failure
		if d.Settled {
			status = Warning
		}
		r.on("quorum", d.Node).add(status, "The nodes disagree: "+d.Text+".", d.Remedy)
	}
	if len(f.Quorum.Members) < 2 {
		return
	}
	voters := f.Quorum.Voters()
	whole := len(f.Disputes) == 0
	for _, m := range f.Quorum.Members {
		whole = whole && !(m.Voter && m.Silent)
		v := r.on("quorum", m.ID)
		switch {
		case !m.Silent || f.isSilentBroker(m.ID):
		case m.Voter:
			v.add(Failure, "The node is a voter, and the controller does not hear from it."+
				firstFailedLink(f.Nodes, m.ID),
				fmt.Sprintf("Start it, or run oncelog cluster remove-voter %d", m.ID))
		case len(m.Listeners) > 0:
			v.add(Warning, "The node is a controller outside the voters, and does not respond."+
				firstFailedLink(f.Nodes, m.ID),
				fmt.Sprintf("Start it, or run oncelog kafka-cluster unregister-controller --id %d",
					m.ID))
		}
	}
	evidence := fmt.Sprintf("The quorum has %s %v and %s. %s",
		prose.Count(len(voters), "voter"), voters,
		prose.Count(len(f.Quorum.Members)-len(voters), "observer"), survey.Tolerance(len(voters)))
	if advice := f.Quorum.Advice(len(f.Nodes) + len(f.Silent)); advice != "" &&
		!f.Management.Managed {
		all.add(Warning, evidence, advice)
	} else if whole {
		all.ok(evidence)
	}
}

func (f Facts) isSilentBroker(id int32) bool {
	return slices.ContainsFunc(f.Silent, func(s survey.Silence) bool { return s.Node == id })
}

// isDown reports whether a node has a finding because it does not respond.
func (f Facts) isDown(id int32) bool {
	m := f.Quorum.Member(id)
	return f.isSilentBroker(id) || m != nil && m.Silent && (m.Voter || len(m.Listeners) > 0)
}

func judgeMoves(v reporter, f Facts) {
	evidence := "Moving: " + f.Moves.Summary() + "."
	for _, w := range f.Moves.Waits() {
		if w.Stalled {
			v.add(Warning, "Some reassignments are stalled. "+w.String(), w.Remedy)
		} else {
			evidence += " " + w.String()
		}
	}
	if len(f.Moves.Partitions) > 0 {
		v.ok(evidence)
	}
}

func judgeBalancer(v reporter, m *report.Management) {
	blocked := false
	for _, w := range m.Waits {
		if w.Remedy != "" {
			blocked = true
			v.add(Warning, w.Text, w.Remedy)
		}
	}
	if m.Managed && !blocked {
		v.ok("The balancer is on: " + survey.Activity(m) + ".")
	}
}

// judgeMirror has no finding after a promotion that has left no problem.
func judgeMirror(v reporter, m *report.Mirror) {
	problems := survey.MirrorProblems(m)
	for _, text := range problems {
		v.add(Failure, "The mirror has a problem: "+text+".",
			"Run oncelog mirror, and see docs/migration.md#when-the-copy-stops")
	}
	if m.Phase != report.MirrorCopying {
		return
	}
	for _, note := range m.NotCopied {
		v.add(Warning, "Not copied: "+note.String()+".", "See docs/migration.md#start-a-mirror")
	}
	for _, note := range m.Weaker {
		v.add(Warning, note.String(), "See docs/migration.md#when-the-copy-stops")
	}
	for _, note := range m.Deleted {
		v.add(Warning, note.String()+".", "See docs/migration.md#deleted-topics")
	}
	if m.LostOffsets > 0 {
		v.add(Warning, survey.MirrorLoss(m), "Raise the source's retention.")
	}
	summary := survey.MirrorSummary(m)
	if problems == nil {
		v.ok(strings.Join(summary[:min(2, len(summary))], " "))
	}
}

// judgeBucket has no finding in a cluster without a bucket.
func judgeBucket(v reporter, b *report.BucketStatus) {
	problems := survey.BucketProblems(b)
	for _, text := range problems {
		v.add(Failure, "The bucket has a problem: "+text+".",
			"Run oncelog backup, and see docs/backup.md#when-the-bucket-fails")
	}
	if b.URL != "" && problems == nil {
		v.ok(strings.Join(survey.BucketSummary(b)[1:], " "))
	}
}
