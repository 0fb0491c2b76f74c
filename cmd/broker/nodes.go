package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/prose"
	"oncelog/internal/sleep"
	"oncelog/protocol/report"
	"oncelog/survey"
	"oncelog/tools"
)

const (
	followInterval = 250 * time.Millisecond
	// answerTimeout is how long a command that follows a change goes on without an answer.
	answerTimeout = time.Minute
)

func nodeCommands() []command {
	const follows = `

The cluster continues if the command is interrupted. Run it again to follow, or
with --cancel to stop. It is refused if too few nodes would remain for the
replicas of a partition. The user needs ALTER on the cluster.`
	return []command{{
		name: "node cordon", usage: "ID [flags]", summary: "keep new replicas off a node",
		details: `Its present replicas stay. "oncelog node uncordon" ends that.`,
		setup:   nodeChange{op: report.NodeCordoned}.setup,
	}, {
		name: "node uncordon", usage: "ID [flags]", summary: "let a node get replicas again",
		details: "It also ends a drain or a removal. Reassignments in progress complete.",
		setup:   nodeChange{op: report.OpUncordon}.setup,
	}, {
		name: "node drain", usage: "ID [flags]", summary: "move all replicas off a node",
		details: `The node stays a member, and gets no replicas until "oncelog node uncordon".` +
			follows,
		setup: nodeChange{op: report.NodeDraining}.setup,
	}, {
		name: "node remove", usage: "ID [flags]",
		summary: "drain a node, and take it out of the cluster",
		details: `The node may be down. If it is a voter, another controller replaces it, which
makes a static quorum dynamic. The node then stops with exit code 0, and its
directory cannot join again. The last copy of a partition is never given up.` + follows,
		setup: nodeChange{op: report.NodeRemoving}.setup,
	}}
}

func clusterScaleCommand() command {
	return command{
		name: "cluster scale", usage: "N [flags]",
		summary: "remove the nodes with the ids from N on",
		details: `It works like "oncelog node remove", for nodes that are numbered from 0, as the
pods of a StatefulSet are. Either all of them can be removed, or none is.`,
		setup: nodeChange{op: report.OpScale}.setup,
	}
}

// A nodeChange is one run of a command that changes the state of nodes.
type nodeChange struct {
	*process
	op             string
	id             int32
	target         *target
	cancel, noWait bool
}

func (c nodeChange) leaves() bool {
	return c.op != report.NodeCordoned && c.op != report.OpUncordon
}

func (c nodeChange) selects(id int32) bool {
	return id == c.id || c.op == report.OpScale && id > c.id
}

func (c nodeChange) setup(p *process, fs *flag.FlagSet) func([]string) int {
	c.process = p
	c.target = &target{changes: true}
	if c.op == report.NodeRemoving || c.op == report.OpScale {
		c.target.defineDestructive(fs)
	} else {
		c.target.define(fs)
	}
	if c.leaves() {
		fs.BoolVar(&c.noWait, "no-wait", false, "return once the cluster has accepted it")
	}
	if c.leaves() && c.op != report.OpScale {
		fs.BoolVar(&c.cancel, "cancel", false, "stop, and let the node get replicas again")
	}
	asJSON := jsonFlag(fs)
	return func(args []string) int {
		var err error
		c.id, err = nodeArgument(args)
		if c.op == report.OpScale && (err != nil || c.id == 0) {
			return p.usageError("expected the number of nodes that remain")
		}
		if err != nil {
			return p.usageError("%v", err)
		}
		if c.cancel {
			c.op = report.OpUncordon
		}
		return p.untilSignal(c.target, func(ctx context.Context, admin tools.Admin) error {
			before, after, err := c.run(ctx, admin.Cluster())
			if err != nil {
				return err
			}
			return p.show(*asJSON, after, func(w io.Writer) { c.print(w, &before, &after) })
		})
	}
}

var errSingle = errors.New(`this is a single node: add others with "oncelog invite"`)

// describeCluster is like survey.DescribeManagement, but fails for a single node.
func describeCluster(
	ctx context.Context, c survey.Cluster, name string,
) (report.Management, error) {
	limited, cancel := context.WithTimeout(ctx, 3*survey.NodeTimeout)
	defer cancel()
	m, err := survey.DescribeManagement(limited, c, name)
	if err == nil && !m.Clustered {
		err = errSingle
	} else if err != nil && ctx.Err() == nil && limited.Err() != nil {
		err = errors.New("no controller answers; a majority of the voters must be running")
	}
	return m, err
}

func (c nodeChange) run(
	ctx context.Context, cluster survey.Cluster,
) (before, after report.Management, err error) {
	before, err = describeCluster(ctx, cluster, "")
	if err != nil {
		return before, after, err
	}
	var ids []int32
	for _, n := range before.Nodes {
		if c.selects(n.ID) && n.State != report.NodeRemoving {
			ids = append(ids, n.ID)
		}
	}
	if c.target.yes != nil && !c.cancel && len(ids) > 0 {
		err = c.target.confirm(c.process, "Remove node %s from the cluster for good?",
			nodesCell(ids))
	}
	if err == nil {
		err = survey.Command(ctx, cluster, report.Command{Op: c.op, Node: c.id})
	}
	if err != nil {
		return before, after, err
	}
	after, err = c.follow(ctx, c.staying(ctx, cluster))
	if ctx.Err() != nil {
		err = errors.New("interrupted, but the cluster goes on: run the command again to follow")
	}
	return before, after, err
}

// staying returns a cluster whose AnyNode avoids the nodes that leave, as far as it can.
func (c nodeChange) staying(ctx context.Context, cluster survey.Cluster) survey.Cluster {
	nodes, _ := survey.Nodes(ctx, cluster)
	nodes = slices.DeleteFunc(nodes, func(n survey.Node) bool {
		return n.Fenced || c.selects(n.ID)
	})
	return survey.ClusterFunc(func(
		ctx context.Context, node int32, req kmsg.Request,
	) (kmsg.Response, error) {
		if node == survey.AnyNode && len(nodes) > 0 {
			if resp, err := cluster.Request(ctx, nodes[0].ID, req); err == nil {
				return resp, nil
			}
		}
		return cluster.Request(ctx, node, req)
	})
}

// follow reports the progress and each new wait, until the nodes are empty or gone.
func (c nodeChange) follow(
	ctx context.Context, cluster survey.Cluster,
) (m report.Management, err error) {
	bar := newProgress(c.stderr, "Moving")
	answered := time.Now()
	defer bar.clear()
	var watch survey.MoveWatch
	var sampled time.Time
	var rate int64
	told := map[string]bool{}
	for ; ctx.Err() == nil; sleep.For(ctx, followInterval) {
		m, err = describeCluster(ctx, cluster, "")
		if err != nil {
			if time.Since(answered) > answerTimeout {
				return m, err
			}
			continue
		}
		answered = time.Now()
		left, done := c.remaining(&m)
		if done || c.noWait || !c.leaves() {
			return m, nil
		}
		if left.State == "" {
			return m, fmt.Errorf("node %d stays, because somebody has uncordoned it", left.ID)
		}
		for _, w := range m.Waits {
			if key := strconv.Itoa(int(w.Node)) + w.Remedy; c.selects(w.Node) && !told[key] {
				told[key] = true
				printLine(bar, "Waiting: %s", w.String())
			}
		}
		if time.Since(sampled) >= time.Second {
			moves, _ := watch.Sample(ctx, cluster)
			sampled = time.Now()
			rate = moves.BytesPerSecond
		}
		text := fmt.Sprintf("%s (%s)", prose.Count(left.Replicas, "replica"),
			prose.Bytes(left.Bytes))
		if rate > 0 {
			text += fmt.Sprintf(" at %s/s%s; at most %v left", prose.Bytes(rate),
				survey.PaceLimit(&m),
				time.Duration(left.Bytes/rate+1)*time.Second)
		}
		bar.status(text)
	}
	return m, ctx.Err()
}

// remaining returns the sum of the selected nodes, with the state of one that does not leave.
func (c nodeChange) remaining(m *report.Management) (sum report.ManagedNode, done bool) {
	sum.State = c.op
	done = true
	for _, n := range m.Nodes {
		if !c.selects(n.ID) {
			continue
		}
		sum.Replicas += n.Replicas
		sum.Bytes += n.Bytes
		done = done && c.op == report.NodeDraining && n.Replicas == 0 && !n.Holding
		if n.State == "" {
			sum.ID = n.ID
			sum.State = ""
		}
	}
	return sum, done
}

func (c nodeChange) print(w io.Writer, before, after *report.Management) {
	var voters []int32
	for _, n := range after.Nodes {
		if n.Voter {
			voters = append(voters, n.ID)
		}
	}
	for _, was := range before.Nodes {
		switch n := after.Node(was.ID); {
		case !c.selects(was.ID):
		case n == nil:
			printLine(w, "Node %d has left the cluster.", was.ID)
		case n.State == "":
			printLine(w, "Node %d gets replicas again.", n.ID)
		case n.State == report.NodeDraining && n.Replicas == 0 && !n.Holding:
			printLine(w, "Node %d is empty, and gets no new replicas.", n.ID)
		default:
			printLine(w, "Node %d is %s, and has %s.", n.ID, n.State,
				prose.Count(n.Replicas, "replica"))
		}
	}
	if c.op == report.NodeRemoving || c.op == report.OpScale {
		printLine(w, "The cluster has %s. Voters: %s. %s", prose.Count(len(after.Nodes), "node"),
			nodesCell(voters), survey.Tolerance(len(voters)))
	}
}
