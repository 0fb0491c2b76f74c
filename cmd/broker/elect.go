package main

import (
	"context"
	"flag"
	"fmt"
	"io"

	"oncelog/internal/prose"
	"oncelog/tools"
)

func clusterElectCommand() command {
	return command{
		name:    "cluster elect",
		usage:   "[TOPIC...] [flags]",
		summary: "stop waiting for a node, and let the longest running log lead",
		details: `After a crash, a partition waits for each node that may have its newest records.
If such a node cannot come back soon, this gives each offline partition of the
TOPICs, or of all topics, to the running replica with the longest log.

Records that only the missing node has are lost. If it returns as a replica, it
keeps them in a -stray directory. Without a terminal, the command needs --yes.
The user needs ALTER on the cluster.`,
		setup: setupClusterElect,
	}
}

func setupClusterElect(p *process, fs *flag.FlagSet) func([]string) int {
	var t target
	t.defineDestructive(fs)
	dryRun := fs.Bool("dry-run", false, "print the partitions, and change nothing")
	asJSON := jsonFlag(fs)
	return func(topics []string) int {
		return p.exit(t.withAdmin(p, func(ctx context.Context, admin tools.Admin) error {
			status, err := admin.Status(ctx)
			if err != nil {
				return err
			}
			e, err := status.PlanElection(topics)
			if err != nil {
				return err
			}
			waiting := fmt.Sprintf("%s (%s), which wait for node %s",
				prose.Count(len(e.Partitions), "partition"), prose.Abridge(e.Names()),
				nodesCell(e.Awaited))
			switch {
			case *dryRun || len(e.Partitions) == 0:
			case !*t.yes && !p.interactive():
				return fmt.Errorf("%w: pass --yes to give up what only the missing nodes have of "+
					"%s", errDeclined, waiting)
			default:
				err = t.confirm(p, "Give up what only the missing nodes have of %s?", waiting)
				if err == nil {
					err = e.Run(ctx, admin.Cluster())
				}
			}
			if err != nil {
				return err
			}
			return p.show(*asJSON, e, func(w io.Writer) { printElection(w, e, waiting) })
		}))
	}
}

func printElection(w io.Writer, e *tools.Election, waiting string) {
	switch {
	case e.Done:
		printLine(w, "Elected the longest running log of %s.",
			prose.Count(len(e.Partitions), "partition"))
	case len(e.Partitions) > 0:
		printLine(w, "This would elect the longest running log of %s.", waiting)
	case len(e.Stranded) == 0:
		printLine(w, "No partition waits for a node.")
	}
	if len(e.Stranded) > 0 {
		printLine(w, "No replica is running of %s: %s.",
			prose.Count(len(e.Stranded), "partition"), prose.Abridge(e.Stranded))
	}
}
