package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"

	"oncelog/internal/prose"
	"oncelog/internal/units"
	"oncelog/survey"
	"oncelog/tools"
)

func replicasCommand() command {
	return command{
		name:    "replicas",
		usage:   "TOPIC|--all [N] [flags]",
		summary: "change the replication factor, or move replicas between nodes",
		details: `Gives each partition N replicas, and follows the reassignments to their end.
Partitions keep as many of their replicas as they can. New replicas and the
preferred leaders are spread over racks and nodes. Fenced and cordoned nodes get
no new replicas. --rebalance plans as the balancer does.

Without N, --nodes or --rebalance, it follows the reassignments in progress.
Interrupting the command leaves them running. The run that sees them end removes
the throttle, and puts back the settings that it had replaced. The exit code is
1 if a partition was not moved as planned.

Examples:
    oncelog replicas orders 3 --throttle 50MB
    oncelog replicas --all 3 --dry-run      # after one node has become three
    oncelog replicas --all --rebalance      # after nodes were added
    oncelog replicas --all --nodes 1,2,3    # empties the other nodes
    oncelog replicas orders --cancel`,
		setup: setupReplicas,
	}
}

// throttleOff is the value of --throttle off.
const throttleOff = -1

// A replicasRun is one run of the command "replicas".
type replicasRun struct {
	*process
	target    target
	cluster   survey.Cluster
	temporary survey.TemporaryThrottle

	options                        survey.PlanOptions
	throttle                       int64 // bytes a second, or throttleOff; 0 changes nothing
	cancel, dryRun, noWait, asJSON bool

	out    io.Writer // for people; discarded with --json
	result replicasResult
}

type replicasResult struct {
	State string `json:"state"` // planned, moving, done or cancelled
	survey.ReplicaPlan
	Cancelled []survey.TopicPartition `json:"cancelled,omitempty"`
	Failed    []reassignmentFailure   `json:"failed,omitempty"`
	Moves     *survey.Moves           `json:"moves,omitempty"` // if they are in progress
}

type reassignmentFailure struct {
	survey.TopicPartition
	Error string `json:"error"`
}

type reassignments = map[survey.TopicPartition]survey.Reassignment

func setupReplicas(p *process, fs *flag.FlagSet) func([]string) int {
	r := &replicasRun{process: p, out: p.stdout}
	r.target.defineDestructive(fs)
	all := fs.Bool("all", false, "all topics, including the internal ones")
	fs.Func("nodes", "keep the replicas only on these `IDS`, as in 1,2,3", r.setNodes)
	fs.BoolVar(&r.options.Rebalance, "rebalance", false,
		"also reassign replicas to balance racks, nodes and disks")
	fs.BoolVar(&r.options.ExceedBudget, "exceed-budget", false,
		"also make changes after which a node's disk budget deletes records")
	fs.Func("throttle", "each node copies at most this `SIZE` a second, such as 50MB, or off",
		r.setThrottle)
	fs.BoolVar(&r.dryRun, "dry-run", false, "print the plan, and change nothing")
	fs.BoolVar(&r.noWait, "no-wait", false, "return while the reassignments are in progress")
	fs.BoolVar(&r.cancel, "cancel", false, "return moving partitions to their old replicas")
	fs.BoolVar(&r.asJSON, "json", false, "print the result as one JSON object")
	return func(args []string) int {
		if !*all && len(args) > 0 {
			r.options.Topics = args[:1]
			args = args[1:]
		} else if !*all {
			return p.usageError("expected a topic or --all, and the number of replicas")
		}
		if len(args) > 0 {
			n, _ := strconv.ParseUint(args[0], 10, 16)
			r.options.Factor = int(n)
			if n == 0 || n >= 1<<15 || len(args) > 1 {
				return p.usageError("%.100q is not a number of replicas", strings.Join(args, " "))
			}
		}
		switch {
		case r.cancel && (r.plans() || r.throttle != 0 || r.dryRun):
			return p.usageError("--cancel takes only a topic or --all")
		case r.dryRun && !r.plans():
			return p.usageError("--dry-run needs a number of replicas, --nodes or --rebalance")
		case r.asJSON:
			r.out = io.Discard
		}
		r.target.changes = !r.dryRun
		return p.untilSignal(&r.target, r.run)
	}
}

func (r *replicasRun) setNodes(list string) error {
	for text := range strings.SplitSeq(list, ",") {
		id, err := strconv.ParseUint(strings.TrimSpace(text), 10, 31)
		if err != nil {
			return errors.New("expected node ids such as 1,2,3")
		}
		r.options.Nodes = append(r.options.Nodes, int32(id))
	}
	return nil
}

func (r *replicasRun) setThrottle(text string) error {
	rate, err := units.ParseSize(strings.TrimSuffix(text, "/s"))
	r.throttle = rate
	if text == "off" {
		r.throttle = throttleOff
	} else if err != nil || rate < 1000 { // a bare 50 is not meant as bytes
		return errors.New("expected a size of at least 1kB, such as 50MB, or off")
	}
	return nil
}

func (r *replicasRun) plans() bool {
	return r.options.Factor > 0 || r.options.Nodes != nil || r.options.Rebalance
}

func (r *replicasRun) selects(topic string) bool {
	return r.options.Topics == nil || r.options.Topics[0] == topic
}

// again returns the command that follows the same topics, in quotes.
func (r *replicasRun) again() string {
	topic := cmp.Or(strings.Join(r.options.Topics, ""), "--all")
	return fmt.Sprintf(`"oncelog replicas %s"`, topic)
}

func (r *replicasRun) run(ctx context.Context, admin tools.Admin) (err error) {
	r.cluster = admin.Cluster()
	r.result.Changes = []survey.ReplicaChange{}
	for _, name := range r.options.Topics {
		if _, err := survey.FindTopic(ctx, r.cluster, name); err != nil {
			return err
		}
	}
	if r.plans() {
		if err := r.plan(ctx); err != nil {
			return err
		}
	}
	r.result.State = "planned"
	if !r.dryRun {
		err = r.change(ctx)
	}
	if err != nil && r.throttle > 0 {
		r.abandonThrottle(ctx)
	}
	if ctx.Err() != nil {
		return fmt.Errorf("interrupted, but the reassignments go on: follow them with %s, or "+
			"add --cancel",
			r.again())
	}
	if err == nil && r.asJSON {
		err = r.printJSON(r.result)
	}
	r.printFailures()
	if n := len(r.result.Failed) + len(r.result.Skipped); err == nil && n > 0 {
		err = fmt.Errorf("%s did not change as requested", prose.Count(n, "partition"))
	}
	return err
}

func (r *replicasRun) plan(ctx context.Context) error {
	plan, err := survey.PlanReplicas(ctx, r.cluster, r.options)
	if err != nil {
		return err
	}
	r.result.ReplicaPlan = *plan
	if !r.asJSON {
		_ = r.show(false, nil, r.printPlan)
	}
	fewer := 0
	for _, c := range plan.Changes {
		if len(c.To) < len(c.From) {
			fewer++
		}
	}
	if fewer == 0 || r.dryRun {
		return nil
	}
	return r.target.confirm(r.process, "This deletes replicas of %s. Continue?",
		prose.Count(fewer, "partition"))
}

func (r *replicasRun) printPlan(w io.Writer) {
	plan := r.result.ReplicaPlan
	if r.dryRun && len(plan.Changes) > 0 {
		printRow(w, "PARTITION", "FROM", "TO", "COPY")
		for _, c := range plan.Changes {
			printRow(w, c.String(), nodesCell(c.From), nodesCell(c.To), prose.Bytes(c.Bytes))
		}
		fmt.Fprintln(w)
	}
	if len(plan.Changes) > 0 {
		printLine(w, "The plan changes %s, and copies %s.",
			prose.Count(len(plan.Changes), "partition"), prose.Bytes(plan.Bytes))
	} else if plan.Skipped == nil {
		printLine(w, "No partition needs other replicas.")
	}
	if plan.Skipped != nil {
		printLine(w, "Left out, because they have no leader: %s.", abridgePartitions(plan.Skipped))
	}
	for _, note := range plan.Notes {
		fmt.Fprintln(w, prose.Wrap("Note: ", note))
	}
}

func abridgePartitions(partitions []survey.TopicPartition) string {
	var names []string
	for _, p := range partitions {
		names = append(names, p.String())
	}
	return prose.Abridge(names)
}

// change starts or cancels the reassignments, and follows them.
func (r *replicasRun) change(ctx context.Context) error {
	moves, err := survey.ListMoves(ctx, r.cluster)
	if err != nil {
		return err
	}
	others := maps.Clone(moves)
	targets := map[survey.TopicPartition][]int32{}
	for p := range others {
		if !r.selects(p.Topic) {
			delete(moves, p)
		} else {
			delete(others, p)
			if r.cancel {
				targets[p] = nil
			}
		}
	}
	for _, c := range r.result.Changes {
		targets[c.TopicPartition] = c.To
		moves[c.TopicPartition] = survey.NewReassignment(c.TopicPartition, c.From, c.To)
	}
	if err := r.applyThrottle(ctx, moves, others); err != nil {
		return err
	}
	refused, err := survey.Reassign(ctx, r.cluster, targets, survey.ReassignOptions{})
	if err != nil {
		return err
	}
	for _, p := range slices.SortedFunc(maps.Keys(targets), survey.TopicPartition.Compare) {
		if refused[p] != nil {
			r.result.Failed = append(r.result.Failed, reassignmentFailure{p, refused[p].Error()})
			delete(moves, p)
		} else if r.cancel {
			r.result.Cancelled = append(r.result.Cancelled, p)
		}
	}
	if r.cancel {
		r.result.State = "cancelled"
		printLine(r.out, "Cancelled the reassignments of %s.", prose.Count(len(moves), "partition"))
	} else if err := r.follow(ctx, moves); err != nil || r.result.Moves != nil {
		return err
	}
	return r.endThrottle(ctx)
}

// printFailures prints the first few. The JSON has all.
func (r *replicasRun) printFailures() {
	const shown = 10
	for _, f := range r.result.Failed[:min(len(r.result.Failed), shown)] {
		printLine(r.out, "%s: %s", f.String(), f.Error)
	}
	if more := len(r.result.Failed) - shown; more > 0 {
		printLine(r.out, "and %d more", more)
	}
}
