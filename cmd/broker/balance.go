package main

import (
	"context"
	"flag"
	"fmt"
	"io"

	"oncelog/internal/prose"
	"oncelog/protocol/report"
	"oncelog/survey"
	"oncelog/tools"
)

func clusterBalanceCommand() command {
	return command{
		name:    "cluster balance",
		usage:   "[on|off] [flags]",
		summary: "show the balancer's plan, or turn it on or off",
		details: `With the balancer on, the cluster is managed. It rebuilds the replicas of a node
that stays away, spreads replicas over racks and disks, balances the leaders,
and keeps 3 or 5 voters. That makes a static quorum dynamic. With the balancer
off, no replica is reassigned unless somebody asks.

Examples:
    oncelog cluster balance --dry-run    # what it would do if it were on
    oncelog cluster balance on
    oncelog cluster balance              # what it does, and what it waits for`,
		setup: setupClusterBalance,
	}
}

func setupClusterBalance(p *process, fs *flag.FlagSet) func([]string) int {
	var t target
	t.define(fs)
	dryRun := fs.Bool("dry-run", false, "print what the balancer would do if it were on")
	asJSON := jsonFlag(fs)
	return func(args []string) int {
		t.changes = len(args) > 0 && !*dryRun
		if len(args) > 1 || len(args) == 1 && args[0] != "on" && (args[0] != "off" || *dryRun) {
			return p.usageError("expected on, off, --dry-run or nothing")
		}
		return p.exit(t.withAdmin(p, func(ctx context.Context, admin tools.Admin) error {
			c := admin.Cluster()
			name := map[bool]string{true: report.Preview}[*dryRun]
			m, err := describeCluster(ctx, c, name)
			if err == nil && t.changes {
				err = survey.SetManaged(ctx, c, args[0] == "on")
				if err == nil {
					m, err = describeCluster(ctx, c, name)
				}
			}
			if err != nil {
				return err
			}
			return p.show(*asJSON, m, func(w io.Writer) { printBalance(w, &m, *dryRun) })
		}))
	}
}

func printBalance(w io.Writer, m *report.Management, preview bool) {
	const shown = 50
	if len(m.Moves) > 0 {
		printRow(w, "PARTITION", "FROM", "TO", "COPY", "REASON", "STATE")
		for _, move := range m.Moves[:min(len(m.Moves), shown)] {
			printRow(w, fmt.Sprint(move.Topic, "-", move.Partition), nodesCell(move.From),
				nodesCell(move.To), prose.Bytes(move.Bytes), move.Reason,
				map[bool]string{true: "moving", false: "planned"}[move.Started])
		}
		fmt.Fprintln(w)
	}
	switch {
	case m.Managed:
		printLine(w, "The balancer is on: %s.", survey.Activity(m))
	case preview:
		printLine(w, "The balancer is off. If it were on: %s.", survey.Activity(m))
	default:
		printLine(w, "The balancer is off, so nothing moves unless somebody asks.")
	}
	for _, wait := range m.Waits {
		printLine(w, "%s", wait.String())
	}
}
