package main

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"strings"
	"time"

	"oncelog/internal/admin/rolling"
	"oncelog/internal/prose"
	"oncelog/survey"
	"oncelog/tools"
)

const restartTimeout = 30 * time.Minute

func clusterRestartCommand() command {
	return command{
		name:    "cluster restart",
		usage:   "[ID...] [flags]",
		summary: "restart the nodes one at a time, with their installed program",
		details: `Each node first checks that it would start. A node stops only while all nodes
are up and all replicas are in sync. The command refuses while a node is down.
Clients go on, but a partition with one replica is offline during its restart.

The nodes read their settings again, and run the program that is installed now.
So this completes "oncelog config set", and an upgrade of the package. If it is
interrupted, run it again with --needed. The user needs ALTER and
DESCRIBE_CONFIGS on the cluster.

Examples:
    oncelog cluster restart
    oncelog cluster restart --needed --dry-run
    oncelog cluster restart 2`,
		setup: setupClusterRestart,
	}
}

func setupClusterRestart(p *process, fs *flag.FlagSet) func([]string) int {
	var t target
	var o rolling.Options
	t.define(fs)
	fs.BoolVar(&o.Needed, "needed", false, "only the nodes with a newer program or newer settings")
	fs.BoolVar(&o.DryRun, "dry-run", false, "only check, and print the order")
	durationVar(fs, &o.Timeout, "timeout", restartTimeout,
		"give up if a node is not in sync after this `DURATION` (default 30m)")
	asJSON := jsonFlag(fs)
	return func(args []string) int {
		for _, arg := range args {
			id, err := nodeArgument([]string{arg})
			if err != nil {
				return p.usageError("%v", err)
			}
			o.Nodes = append(o.Nodes, id)
		}
		if o.Timeout <= 0 {
			return p.usageError("--timeout must be positive")
		}
		t.changes = !o.DryRun
		return p.untilSignal(&t, func(ctx context.Context, admin tools.Admin) error {
			steps, err := p.restartNodes(ctx, admin.Cluster(), o, *asJSON)
			switch {
			case *asJSON && (err == nil || len(steps) > 0):
				return cmp.Or(err, p.printJSON(map[string]any{"restarted": steps}))
			case err != nil:
			case len(steps) == 0:
				printLine(p.stdout, "No node needs a restart.")
			case !o.DryRun:
				printLine(p.stdout, "Restarted %s. Every replica is in sync.",
					prose.Count(len(steps), "node"))
			}
			return err
		})
	}
}

// restartNodes prints a line for each node, which goes to standard error beside JSON.
func (p *process) restartNodes(
	ctx context.Context, c survey.Cluster, o rolling.Options, asJSON bool,
) ([]rolling.Step, error) {
	bar := newProgress(p.stderr, "waiting")
	defer bar.clear()
	w := p.stdout
	if asJSON {
		w = p.stderr
	}
	o.Cluster = c
	o.Waiting = bar.status
	o.Done = func(s rolling.Step) {
		bar.clear()
		with := cmp.Or(s.Version, "its installed release")
		if s.Applied != nil {
			with += " and a new " + strings.Join(s.Applied, ", ")
		}
		if o.DryRun {
			printLine(w, "Node %d would restart with %s.", s.Node, with)
			return
		}
		printLine(w, "Node %d is back after %s, with %s.", s.Node,
			fmt.Sprintf("%.1f s", float64(s.Millis)/1000), with)
	}
	return rolling.Run(ctx, o)
}
