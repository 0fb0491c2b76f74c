package tools

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/internal/kclient"
	"oncelog/survey"
)

const reassignHelp = `Usage: kafka-reassign-partitions --bootstrap-server HOST:PORT ACTION [OPTION]...

Actions:
  --generate                     propose a reassignment, but do not start it
  --execute                      start a reassignment
  --verify                       print its state; remove throttles when done
  --cancel                       cancel it, and remove throttles
  --list                         print the reassignments in progress

Options of --generate:
  --topics-to-move-json-file FILE
                                 {"topics":[{"topic":"t"}]}
  --broker-list LIST             the ids of the brokers to use, as in 1,2,3
  --disable-rack-aware           ignore the brokers' racks

Options of --execute, --verify and --cancel:
  --reassignment-json-file FILE  {"partitions":[{"topic":"t","partition":0,
                                 "replicas":[1,2],"log_dirs":["any","/d2"]}]}
                                 with or without log_dirs
  --additional                   execute beside other reassignments, or change
                                 the throttle of this one
  --throttle LONG                execute at this many bytes a second
  --replica-alter-log-dirs-throttle LONG
                                 the same for moves between log directories
  --disallow-replication-factor-change
                                 refuse to change the number of replicas
  --timeout MS                   how long a move between log directories may
                                 take to start (default 10000)
  --preserve-throttles           verify or cancel without removing throttles
` + commonHelp

// A reassigner is one run of kafka-reassign-partitions.
type reassigner struct {
	*command
	cluster *kclient.Cluster
	target  assignment // of --reassignment-json-file
}

// A refusal is printed without "Error: ", as by Kafka's tool. It has one entry for each line.
type refusal []string

func (r refusal) Error() string { return strings.Join(r, " ") }

func runReassign(ctx context.Context, c *command) (err error) {
	actions := c.among("verify generate execute cancel list")
	if len(actions) != 1 {
		return usagef("Command must include exactly one action: --verify, --generate, " +
			"--execute, --cancel, --list")
	}
	const file = "reassignment-json-file"
	r := &reassigner{command: c}
	run := r.list
	wait := kclient.QueryTimeout
	required := ""
	allowed := ""
	switch actions[0] {
	case "generate":
		run = r.generate
		required = "topics-to-move-json-file broker-list"
		allowed = "disable-rack-aware"
	case "execute":
		run = r.execute
		wait = kclient.ChangeTimeout
		required = file
		allowed = "additional throttle replica-alter-log-dirs-throttle timeout " +
			"disallow-replication-factor-change"
	case "verify":
		run = r.verify
		required = file
		allowed = "preserve-throttles"
	case "cancel":
		run = r.cancel
		wait = kclient.ChangeTimeout
		required = file
		allowed = "preserve-throttles timeout"
	}
	if err := c.allowOnly(actions[0], required+" "+allowed); err != nil {
		return kclient.UsageError(strings.Replace(err.Error(), "with option", "with action", 1))
	}
	if err := cmp.Or(c.require(required), c.connect(wait)); err != nil {
		return err
	}
	// An earlier version of the request would ignore the option.
	negotiate := !c.has("disallow-replication-factor-change")
	r.cluster = &kclient.Cluster{Settings: c.Fork(), AnyVersion: negotiate}
	defer r.cluster.Close()
	if c.has(file) {
		r.target, err = readAssignment(c.value(file))
	}
	if err == nil {
		err = run(ctx)
	}
	return r.report(ctx, err)
}

// report prints an error to standard output, as Kafka's tool does. Unless that is a terminal, it
// also goes to standard error.
func (r *reassigner) report(ctx context.Context, err error) error {
	if err == nil || kclient.IsUsage(err) || ctx.Err() != nil {
		return err
	}
	lines, ok := errors.AsType[refusal](err)
	err = kclient.PlainError(err)
	if !ok {
		lines = refusal{"Error: " + withException(err)}
	}
	for _, line := range lines {
		r.printf("%s\n", line)
	}
	if r.terminal {
		return errReported
	}
	return err
}

func plural(n int) string {
	if n == 1 {
		return ""
	}
	return "s"
}

func joinPartitions(partitions []partition) string {
	return strings.Join(mapSlice(partitions, partition.String), ",")
}

func refusalOf(title string, refused map[partition]error) refusal {
	lines := refusal{title}
	for _, p := range kclient.SortedPartitions(refused) {
		lines = append(lines, fmt.Sprintf("%s: %v", p, kclient.PlainError(refused[p])))
	}
	return lines
}

func (r *reassigner) list(ctx context.Context) error {
	moves, err := survey.ListMoves(ctx, r.cluster)
	if err != nil {
		return err
	}
	if len(moves) == 0 {
		r.printf("No partition reassignments found.\n")
		return nil
	}
	r.printf("Current partition reassignments:\n")
	for _, p := range kclient.SortedPartitions(moves) {
		m := moves[p]
		r.printf("%s: replicas: %s.", p, joinIDs(m.Replicas))
		if len(m.Adding) > 0 {
			r.printf(" adding: %s.", joinIDs(m.Adding))
		}
		if len(m.Removing) > 0 {
			r.printf(" removing: %s.", joinIDs(m.Removing))
		}
		r.printf("\n")
	}
	return nil
}

// current returns the replicas of topics that must exist.
func (r *reassigner) current(ctx context.Context, topics []string) (assignment, error) {
	replicas, err := survey.Assignments(ctx, r.cluster, topics)
	for _, topic := range topics {
		if err == nil && replicas[kclient.PartitionOf(topic, 0)] == nil {
			err = kclient.Coded("Topic "+topic+" not found.", kerr.UnknownTopicOrPartition)
		}
	}
	return assignment{replicas: replicas}, err
}

func (r *reassigner) generate(ctx context.Context) error {
	o := survey.PlanOptions{
		Rebalance: true, IgnoreRacks: r.has("disable-rack-aware"), WarnOfBudget: true,
	}
	var err error
	o.Nodes, err = parseIDs(r.value("broker-list"), ",")
	if err != nil {
		return err
	}
	if twice := duplicates(o.Nodes); twice != nil {
		return failf("Broker list contains duplicate entries: [%s]", joinIDs(twice))
	}
	o.Topics, err = readTopicsToMove(r.value("topics-to-move-json-file"))
	if err != nil {
		return err
	}
	current, err := r.current(ctx, o.Topics)
	if err != nil {
		return err
	}
	plan, err := r.plan(ctx, o)
	moves, listErr := survey.ListMoves(ctx, r.cluster)
	err = cmp.Or(err, listErr)
	if err != nil {
		return err
	}
	proposed := assignment{replicas: maps.Clone(current.replicas)}
	for p, m := range moves {
		if proposed.replicas[p] != nil {
			proposed.replicas[p] = m.To()
		}
	}
	for _, change := range plan.Changes {
		proposed.replicas[change.TopicPartition] = change.To
	}
	for _, note := range plan.Notes {
		r.notef("Warning: %s", note)
	}
	if plan.Skipped != nil {
		r.notef("Warning: these partitions have no leader, and stay where they are: %s",
			joinPartitions(plan.Skipped))
	}
	r.printf("Current partition replica assignment\n%s\n\n"+
		"Proposed partition reassignment configuration\n%s\n", r.withDirs(ctx, current), proposed)
	return nil
}

// plan follows Kafka's tool: it ignores unknown brokers, and its errors have that tool's wording.
func (r *reassigner) plan(ctx context.Context, o survey.PlanOptions) (*survey.ReplicaPlan, error) {
	nodes, err := survey.Nodes(ctx, r.cluster)
	if err != nil {
		return nil, err
	}
	hasRack := map[bool]bool{}
	o.Nodes = slices.DeleteFunc(o.Nodes, func(id int32) bool {
		i := slices.IndexFunc(nodes, func(n survey.Node) bool { return n.ID == id })
		if i < 0 {
			r.notef("Warning: the cluster has no broker %d.", id)
		} else {
			hasRack[nodes[i].Rack != ""] = true
		}
		return i < 0
	})
	if len(hasRack) > 1 && !o.IgnoreRacks {
		return nil,
			failf("Not all brokers have rack information. Add --disable-rack-aware in " +
				"command line to make replica assignment without rack information.")
	}
	plan, err := survey.PlanReplicas(ctx, r.cluster, o)
	if few, ok := errors.AsType[survey.TooFewNodesError](err); ok && few.Usable == 0 {
		err = failf("All brokers are currently fenced, or have all their log directories cordoned.")
	} else if ok {
		err = failf("The target replication factor of %d cannot be reached because only %d "+
			"broker(s) are registered or some brokers have all their log directories cordoned.",
			few.Factor, few.Usable)
	}
	return plan, err
}

func (r *reassigner) execute(ctx context.Context) error {
	if _, err := r.Metadata(ctx, kclient.NamedTopics()); err != nil {
		return err
	}
	moves, err := survey.ListMoves(ctx, r.cluster)
	if err != nil {
		return err
	}
	if len(moves) > 0 && !r.has("additional") {
		return refusal{"Cannot execute because there is an existing partition assignment.  Use " +
			"--additional to override this and create a new partition assignment in addition to " +
			"the existing one. The --additional flag can also be used to change the throttle by " +
			"resubmitting the current reassignment."}
	}
	partitions := kclient.SortedPartitions(r.target.replicas)
	for _, p := range partitions {
		for _, id := range r.target.replicas[p] {
			if r.Brokers[id] == "" {
				return failf("Unknown broker id %d", id)
			}
		}
	}
	current, err := r.current(ctx, r.target.topics())
	if err != nil {
		return err
	}
	rollback := assignment{replicas: map[partition][]int32{}}
	for _, p := range partitions {
		from := current.replicas[p]
		if m, moving := moves[p]; moving {
			from = m.From()
		} else if from == nil {
			return kclient.Coded("Unable to find partition: "+p.String(),
				kerr.UnknownTopicOrPartition)
		}
		rollback.replicas[p] = from
		moves[p] = survey.NewReassignment(p, from, r.target.replicas[p])
	}
	r.printf("Current partition replica assignment\n\n%s\n\nSave this to use as the "+
		"--reassignment-json-file option during rollback\n", r.withDirs(ctx, rollback))
	if err := r.throttle(ctx, moves); err != nil {
		return err
	}
	refused, err := survey.Reassign(ctx, r.cluster, r.target.replicas,
		survey.ReassignOptions{KeepFactor: r.has("disallow-replication-factor-change")})
	if err != nil {
		return err
	}
	if len(refused) > 0 {
		return refusalOf("Error reassigning partition(s):", refused)
	}
	r.printf("Successfully started partition reassignment%s for %s\n",
		plural(len(partitions)), joinPartitions(partitions))
	return r.moveDirs(ctx, r.target.dirs)
}

func (r *reassigner) throttle(ctx context.Context, moves map[partition]survey.Reassignment) error {
	rate := r.number("throttle", -1)
	dirRate := r.number("replica-alter-log-dirs-throttle", -1)
	if rate >= 0 || dirRate >= 0 {
		r.printf("Warning: You must run --verify periodically, until the reassignment " +
			"completes, to ensure the throttle is removed.\n")
	}
	if rate >= 0 {
		if err := r.warnOfAway(survey.ThrottleMoves(ctx, r.cluster, moves, rate)); err != nil {
			return err
		}
		r.printf("The inter-broker throttle limit was set to %d B/s\n", rate)
	}
	if dirRate >= 0 {
		away, err := survey.ThrottleLogDirs(ctx, r.cluster, r.target.dirs.brokers(), dirRate)
		if r.warnOfAway(away, err) != nil {
			return err
		}
		r.printf("The replica-alter-dir throttle limit was set to %d B/s\n", dirRate)
	}
	return nil
}

func (r *reassigner) warnOfAway(away []survey.Silence, err error) error {
	for _, s := range away {
		r.notef("Warning: the throttle of broker %d is unchanged: %s", s.Node, s.Reason)
	}
	return err
}

func (r *reassigner) verify(ctx context.Context) error {
	moves, err := survey.ListMoves(ctx, r.cluster)
	if err != nil {
		return err
	}
	current, err := survey.Assignments(ctx, r.cluster, r.target.topics())
	if err != nil {
		return err
	}
	r.printf("Status of partition reassignment:\n")
	for _, p := range kclient.SortedPartitions(r.target.replicas) {
		switch _, moving := moves[p]; {
		case moving:
			r.printf("Reassignment of partition %s is still in progress.\n", p)
		case slices.Equal(current[p], r.target.replicas[p]):
			r.printf("Reassignment of partition %s is completed.\n", p)
		default:
			r.printf("There is no active reassignment of partition %s, but replica set is %s "+
				"rather than %s.\n", p, joinIDs(current[p]), joinIDs(r.target.replicas[p]))
		}
	}
	if done, err := r.verifyDirs(ctx); err != nil || !done || len(moves) > 0 {
		return err
	}
	return r.clearThrottles(ctx)
}

func (r *reassigner) cancel(ctx context.Context) error {
	moves, err := survey.ListMoves(ctx, r.cluster)
	if err != nil {
		return err
	}
	active := map[partition][]int32{}
	for p := range moves {
		if r.target.replicas[p] != nil {
			active[p] = nil
		}
	}
	refused, err := survey.Reassign(ctx, r.cluster, active, survey.ReassignOptions{})
	switch {
	case err != nil:
		return err
	case len(refused) > 0:
		return refusalOf("Error cancelling partition reassignment"+plural(len(refused))+" for:",
			refused)
	case len(active) == 0:
		r.printf("None of the specified partition reassignments are active.\n")
	default:
		r.printf("Successfully cancelled partition reassignment%s for: %s\n",
			plural(len(active)), joinPartitions(kclient.SortedPartitions(active)))
	}
	if err := r.cancelDirs(ctx); err != nil {
		return err
	}
	return r.clearThrottles(ctx)
}

// clearThrottles removes the rates of all brokers, and the lists of the file's topics.
func (r *reassigner) clearThrottles(ctx context.Context) error {
	if r.has("preserve-throttles") {
		return nil
	}
	nodes, err := survey.Nodes(ctx, r.cluster)
	if err != nil {
		return err
	}
	t := survey.Throttles{
		Topics: r.target.topics(), LogDirs: true,
		Nodes: mapSlice(nodes, func(n survey.Node) int32 { return n.ID }),
	}
	r.printf("Clearing broker-level throttles on broker%s %s\n",
		plural(len(t.Nodes)), joinIDs(t.Nodes))
	r.printf("Clearing topic-level throttles on topic%s %s\n",
		plural(len(t.Topics)), strings.Join(t.Topics, ","))
	return r.warnOfAway(t.Remove(ctx, r.cluster))
}
