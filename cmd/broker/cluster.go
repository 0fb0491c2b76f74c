package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"slices"

	"oncelog/survey"
	"oncelog/tools"
)

func clusterCommands() []command {
	return []command{
		clusterCommand(),
		clusterStatusCommand(),
		clusterRestartCommand(),
		clusterReplaceCommand(),
		clusterElectCommand(),
		clusterVerifyCommand(),
		clusterAddVoterCommand(),
		clusterRemoveVoterCommand(),
		clusterBalanceCommand(),
		clusterScaleCommand(),
		clusterRecoverCommand(),
	}
}

func clusterCommand() command {
	return command{
		name:    "cluster",
		usage:   "[flags] [FILE]",
		summary: "show the nodes, reassignments and under-replicated partitions",
		details: `The exit code is 0 only if there is a controller, the nodes agree on the
metadata, every node is up and every replica is in sync, apart from those that a
reassignment adds. Pass --bootstrap-server, or on a node its FILE and settings.

    LEADERS      the partitions that the node leads
    PREFERRED    those that it would lead in a balanced cluster
    METADATA     how many entries of the metadata log the node lacks
    QUORUM       whether it is a voter or an observer

Examples:
    oncelog cluster --bootstrap-server kafka-1:9092,kafka-2:9092
    oncelog cluster server.properties --json    # lists every degraded partition`,
		setup: setupCluster,
	}
}

func clusterStatusCommand() command {
	c := clusterCommand()
	c.name = "cluster status"
	c.details = `See "oncelog help cluster".`
	return c
}

func setupCluster(p *process, fs *flag.FlagSet) func([]string) int {
	var t target
	t.define(fs)
	asJSON := fs.Bool("json", false, "print the result as one JSON object")
	return func(args []string) int {
		if !impliesServe(args) {
			return p.usageError("unexpected %q: use status, restart, replace, elect, verify, "+
				"add-voter, remove-voter, balance, scale, recover, or a FILE", args[0])
		}
		if err := t.takeFile(args); err != nil {
			return p.usageError("%v", err)
		}
		return p.exit(t.withAdmin(p, func(ctx context.Context, admin tools.Admin) error {
			status, err := admin.Status(ctx)
			if err != nil {
				return err
			}
			if *asJSON {
				err = p.printJSON(status)
			} else {
				status.Print(p.stdout)
			}
			if err == nil && !status.Healthy {
				err = errUnhealthy
			}
			return err
		}))
	}
}

var errUnhealthy = errors.New("the cluster is not healthy")

func clusterReplaceCommand() command {
	return command{
		name:    "cluster replace",
		usage:   "ID [flags]",
		summary: "let an empty node take the place of a dead one",
		details: `The cluster refuses a node that has lost its disk, because that node has
forgotten its votes and the records that it acknowledged. This command tells the
cluster that the disk is gone for good. Then start the node with the same
node.id and empty directories. It copies its partitions from the other nodes.

The node must be stopped, and a majority of the voters must be running. In a
dynamic quorum it is removed from the voters; "oncelog cluster add-voter" adds
it again.`,
		setup: setupClusterReplace,
	}
}

func setupClusterReplace(p *process, fs *flag.FlagSet) func([]string) int {
	var t target
	var o tools.ReplaceOptions
	t.defineDestructive(fs)
	fs.BoolVar(&o.Force, "force", false, "give up records that only this node has")
	return func(args []string) int {
		id, err := nodeArgument(args)
		if err != nil {
			return p.usageError("%v", err)
		}
		return p.exit(t.withAdmin(p, func(ctx context.Context, admin tools.Admin) error {
			if err := t.confirm(p, "Give up the disk of node %d for good?", id); err != nil {
				return err
			}
			limited, cancel := context.WithTimeout(ctx, survey.NodeTimeout)
			defer cancel()
			before, _ := survey.DescribeQuorum(limited, admin.Cluster()) // Replace reports errors
			registered, err := admin.Replace(ctx, id, o)
			if err != nil {
				return err
			}
			state := "is no longer registered"
			if !registered {
				state = "was not registered"
			}
			fmt.Fprintf(p.stdout,
				"Node %d %s. Start it with node.id=%[1]d and empty directories.\n", id, state)
			if before.Dynamic() && slices.Contains(before.Voters(), id) {
				printLine(p.stdout,
					`It is no longer a voter: then run "oncelog cluster add-voter %d".`,
					id)
			}
			return nil
		}))
	}
}
