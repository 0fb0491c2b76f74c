package survey

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/prose"
	"oncelog/protocol/report"
)

// PlanOptions say what [PlanReplicas] should achieve.
type PlanOptions struct {
	Topics []string // sorted; nil for all, with the internal ones
	Factor int      // 0 keeps that of each partition
	Nodes  []int32  // the nodes that may hold the replicas; nil for all

	Rebalance   bool // also reassign replicas only to balance racks, nodes and disks
	IgnoreRacks bool
	// ExceedBudget allows changes after which a node's disk budget deletes records.
	ExceedBudget bool
	// WarnOfBudget plans as without ExceedBudget, but has a note for each such change instead of an
	// error. It suits a plan that is only printed.
	WarnOfBudget bool

	// PlanReplicas sets these from the cluster's settings. Apache Kafka has none of them.
	limits   map[int32]diskLimit
	excluded map[string]bool // the topics with balancer.exclude
	// unmeasured has the partitions whose leader has not told their size.
	unmeasured map[TopicPartition]bool
}

// A ReplicaPlan is a set of reassignments that have not started yet.
type ReplicaPlan struct {
	Changes []ReplicaChange `json:"changes"` // sorted
	Bytes   int64           `json:"bytes"`   // to copy
	// Skipped lists the partitions that would have to change, but have no leader.
	Skipped []TopicPartition `json:"skipped,omitempty"`
	Notes   []string         `json:"notes,omitempty"` // what the user should know about the plan
}

// A ReplicaChange is the plan for one partition.
type ReplicaChange struct {
	TopicPartition
	From  []int32 `json:"from"`
	To    []int32 `json:"to"`
	Bytes int64   `json:"bytes"` // to copy
}

// PlanReplicas returns the reassignments that give topics a factor, or take them off the other
// nodes. They copy as few bytes as possible. A partition that is moving counts as having its new
// replicas.
func PlanReplicas(ctx context.Context, c Cluster, o PlanOptions) (*ReplicaPlan, error) {
	nodes, err := Nodes(ctx, c)
	if err != nil {
		return nil, err
	}
	moves, err := ListMoves(ctx, c)
	if err != nil {
		return nil, err
	}
	topics, err := ListTopics(ctx, c)
	if err != nil {
		return nil, err
	}
	all := o.placements(topics, moves)
	measured := map[int32][]TopicPartition{}
	for _, n := range nodes {
		if !n.Fenced {
			measured[n.ID] = nil
		}
	}
	for _, p := range all {
		for _, id := range append(without(p.replicas, p.isr), p.leader) {
			if _, up := measured[id]; up {
				measured[id] = append(measured[id], p.TopicPartition)
			}
		}
	}
	dirs, silent := LogDirsOf(ctx, c, measured)
	for _, s := range silent {
		if o.Nodes == nil || slices.Contains(o.Nodes, s.Node) {
			return nil, fmt.Errorf("node %d does not answer: %w", s.Node, s.Err)
		}
	}
	o.unmeasured = map[TopicPartition]bool{}
	for i, p := range all {
		stored, ok := dirs[p.leader].Replicas[p.TopicPartition]
		all[i].bytes = stored.Bytes
		if !ok && p.leader >= 0 {
			o.unmeasured[p.TopicPartition] = true
		}
	}
	if err := o.readLimits(ctx, c); err != nil {
		return nil, err
	}
	up := slices.Sorted(maps.Keys(dirs))
	o.readBalancerSettings(ctx, c, topics)
	plan, err := o.plan(nodes, dirs, all, moves)
	if err == nil && o.Factor > 0 {
		plan.Notes = append(plan.Notes, o.notes(ctx, c, plan, up)...)
	}
	return plan, err
}

// readBalancerSettings ignores errors, because a user who may reassign need not be allowed to read
// settings. A topic that the user has named is never excluded.
func (o *PlanOptions) readBalancerSettings(ctx context.Context, c Cluster, topics []Topic) {
	if !o.Rebalance || o.Topics != nil {
		return
	}
	var names []string
	for _, t := range topics {
		names = append(names, t.Name)
	}
	const exclude = "balancer.exclude"
	values, _ := topicSettings(ctx, c, names, exclude)
	o.excluded = map[string]bool{}
	for name, v := range values {
		o.excluded[name] = strings.EqualFold(strings.TrimSpace(v[exclude]), "true")
	}
}

// A placement is a partition and its replicas.
type placement struct {
	TopicPartition
	replicas, isr []int32
	leader        int32
	bytes         int64
	factor        int // the wanted replication factor; 0 leaves the partition alone
}

// placements returns all partitions, sorted. Those of other topics only count as load.
func (o PlanOptions) placements(
	topics []Topic, moves map[TopicPartition]Reassignment,
) (all []placement) {
	for _, t := range topics {
		_, selected := slices.BinarySearch(o.Topics, t.Name)
		for _, row := range t.rows {
			p := placement{
				TopicPartition: TopicPartition{t.Name, row.Partition},
				replicas:       row.Replicas, isr: row.ISR, leader: row.Leader,
			}
			if m, ok := moves[p.TopicPartition]; ok {
				p.replicas = m.To()
			}
			if selected || o.Topics == nil {
				p.factor = cmp.Or(o.Factor, len(p.replicas))
			}
			all = append(all, p)
		}
	}
	slices.SortFunc(all, func(a, b placement) int { return a.Compare(b.TopicPartition) })
	return all
}

// A TooFewNodesError is a replication factor that the nodes cannot hold.
type TooFewNodesError struct {
	Factor, Usable int

	topic  string
	others []string // why the other nodes are not usable
}

func (e TooFewNodesError) Error() string {
	return fmt.Sprintf("%s needs %s, and only %s can hold one%s",
		e.topic, prose.Count(e.Factor, "replica"), prose.Count(e.Usable, "node"),
		strings.TrimSuffix(" ("+prose.Abridge(e.others)+")", " ()"))
}

// notes describes the settings that do not fit the new factor, as far as the user may read them.
func (o PlanOptions) notes(
	ctx context.Context, c Cluster, plan *ReplicaPlan, up []int32,
) (notes []string) {
	const (
		minISR        = "min.insync.replicas"
		defaultFactor = "default.replication.factor"
	)
	before := map[string]int{}
	for _, change := range plan.Changes {
		before[change.Topic] = len(change.From)
	}
	names := slices.Sorted(maps.Keys(before))
	values, _ := topicSettings(ctx, c, names, minISR)
	_, err := Report[[]report.Suspect](ctx, c, AnyNode, report.KindSuspects, "")
	kinds := make([][]string, 4)
	for _, name := range names {
		n, _ := strconv.Atoi(values[name][minISR])
		for i, applies := range []bool{
			errors.Is(err, report.ErrUnsupported) && min(n, o.Factor) > before[name],
			n >= o.Factor && o.Factor > 1, n > 1 && o.Factor == 1, n == 1 && o.Factor > 2,
		} {
			if applies {
				kinds[i] = append(kinds[i], name)
			}
		}
	}
	set := `"oncelog topic set TOPIC ` + minISR + `=%d"`
	for i, text := range []string{
		"is above the old factor, so Apache Kafka rejects writes with acks=all until the copy " +
			"is done.",
		fmt.Sprintf("is not below the factor, so writes with acks=all stop while one replica is "+
			"down. To avoid that, run "+set+".", o.Factor-1),
		"is above 1, but counts as 1 with one replica.",
		fmt.Sprintf("is 1, so a write is acknowledged even if only the leader is in sync. To "+
			"require a second copy, run "+set+" afterwards.", 2),
	} {
		if kinds[i] != nil {
			notes = append(notes, "For "+prose.Abridge(kinds[i])+", "+minISR+" "+text)
		}
	}
	if o.Topics == nil && len(up) > 0 {
		given := func(s kmsg.ConfigSource) bool { return s != kmsg.ConfigSourceDefaultConfig }
		n := nodeSettings(ctx, c, up[0], given, defaultFactor)[defaultFactor]
		if n != "" && n != fmt.Sprint(o.Factor) {
			notes = append(notes, "New topics still get "+defaultFactor+"="+n+".")
		}
	}
	return notes
}
