package doctor

import (
	"oncelog/protocol/report"
	"oncelog/survey"
)

func judgeSettings(r *Result, s *report.Settings) {
	if s.Nodes == nil {
		return
	}
	v := r.on("settings", AllNodes)
	differences := survey.Differences(s)
	for _, d := range differences {
		v.add(Warning, d.String()+".", "Unless that is intended, run oncelog config set "+d.Key+
			"=VALUE, or correct the file or the command line of those nodes.")
	}
	pending := survey.PendingRestarts(s)
	for _, line := range pending {
		v.add(Warning, line, "Run oncelog cluster restart --needed.")
	}
	isFine := len(differences)+len(pending) == 0
	for _, n := range s.Nodes {
		if n.Problem != "" {
			isFine = false
			r.on("settings", n.Node).add(Failure, "The node would not start again: "+n.Problem+".",
				"Correct its settings before it stops.")
		}
	}
	if isFine {
		v.ok("The nodes have the same settings, and none needs a restart.")
	}
}
