package doctor

import (
	"fmt"
	"slices"

	"oncelog/internal/prose"
	"oncelog/survey"
)

// judgeQuorum has no finding for a single node, or without a controller.
func judgeQuorum(r *Result, f Facts) {
	if len(f.Quorum.Members) < 2 {
		return
	}
	for _, m := range f.Quorum.Members {
		reported := slices.ContainsFunc(f.Silent,
			func(s survey.Silence) bool { return s.Node == m.ID })
		switch v := r.on("quorum", m.ID); {
		case !m.Silent || reported:
		case m.Voter:
			v.add(Failure, "The node is a voter, and the controller does not hear from it.",
				fmt.Sprintf("Start it, or run oncelog cluster remove-voter %d", m.ID))
		case len(m.Listeners) > 0:
			v.add(Warning, "The node is a controller without a vote, and does not respond.",
				fmt.Sprintf("Start it, or run oncelog kafka-cluster unregister-controller --id %d",
					m.ID))
		}
	}
	voters := f.Quorum.Voters()
	evidence := fmt.Sprintf("The quorum has %s %v and %s. %s",
		prose.Count(len(voters), "voter"), voters,
		prose.Count(len(f.Quorum.Members)-len(voters), "observer"), survey.Tolerance(len(voters)))
	if v := r.on("quorum", AllNodes); len(voters) < 3 || len(voters)%2 == 0 {
		v.add(Warning, evidence, "Have three or five voters. Run oncelog cluster add-voter ID "+
			"for a node with the role controller.")
	} else {
		v.ok(evidence)
	}
}

func judgeMoves(v reporter, f Facts) {
	evidence := "Moving: " + f.Moves.Summary() + "."
	for _, w := range f.Moves.Waits() {
		if w.Stalled {
			v.add(Warning, "Some moves are stalled. "+w.String(), w.Remedy)
		} else {
			evidence += " " + w.String()
		}
	}
	if len(f.Moves.Partitions) > 0 {
		v.ok(evidence)
	}
	if f.Throttled != nil {
		v.add(Warning, "A replication throttle is set without a move, so it slows replicas that "+
			"catch up after a restart: "+prose.Abridge(f.Throttled)+".",
			"Run oncelog replicas TOPIC --throttle off, or with --all for every topic.")
	}
}
