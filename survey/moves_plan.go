package survey

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/balance"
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
}

// A ReplicaPlan is a set of reassignments that have not started yet.
type ReplicaPlan struct {
	Changes []ReplicaChange `json:"changes"` // sorted
	Bytes   int64           `json:"bytes"`   // to copy
	// Skipped lists the partitions that would have to change, but have no leader.
	Skipped []TopicPartition `json:"skipped,omitempty"`
	Notes   []string         `json:"notes,omitempty"` // what follows from the new factor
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
	led := map[int32][]TopicPartition{}
	for _, n := range nodes {
		if !n.Fenced {
			led[n.ID] = nil
		}
	}
	for _, p := range all {
		if _, up := led[p.leader]; up {
			led[p.leader] = append(led[p.leader], p.TopicPartition)
		}
	}
	dirs, silent := LogDirsOf(ctx, c, led)
	for _, s := range silent {
		if o.Nodes == nil || slices.Contains(o.Nodes, s.Node) {
			return nil, fmt.Errorf("node %d does not answer: %w", s.Node, s.Err)
		}
	}
	for i, p := range all {
		all[i].bytes = dirs[p.leader].Replicas[p.TopicPartition].Bytes
	}
	plan, err := o.plan(nodes, dirs, all, moves)
	if err == nil && o.Factor > 0 {
		plan.Notes = o.notes(ctx, c, plan, slices.Sorted(maps.Keys(dirs)))
	}
	return plan, err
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

// plan is the part of PlanReplicas that does no I/O.
func (o PlanOptions) plan(
	nodes []Node, dirs map[int32]LogDirs, all []placement, moves map[TopicPartition]Reassignment,
) (*ReplicaPlan, error) {
	if o.Rebalance { // Otherwise the selected topics would make up for the imbalance of the others.
		all = slices.DeleteFunc(slices.Clone(all), func(p placement) bool { return p.factor == 0 })
	}
	allowed, err := o.allowedNodes(nodes, dirs)
	if err != nil {
		return nil, err
	}
	plan := &ReplicaPlan{Changes: []ReplicaChange{}}
	input := balance.Cluster{Balance: o.Rebalance, Requested: true}
	input.Nodes = withDrainedNodes(allowed, all)
	topic := int32(0)
	for i, p := range all {
		if i > 0 && p.Topic != all[i-1].Topic {
			topic++
		}
		changes := o.mustChange(p, allowed)
		if changes && p.leader < 0 {
			plan.Skipped = append(plan.Skipped, p.TopicPartition)
			changes = false
		}
		if err := checkFactor(p, allowed); changes && err != nil {
			return nil, err
		}
		input.Partitions = append(input.Partitions, balance.Partition{
			Topic: topic, Replicas: p.replicas, ISR: p.isr, Leader: p.leader, Factor: p.factor,
			Bytes: p.bytes, Internal: strings.HasPrefix(p.Topic, "__"), Fixed: !changes,
		})
	}
	planned, _ := balance.Plan(input) // checkFactor has ruled out every wait.
	slices.SortFunc(planned, func(a, b balance.Move) int { return a.Partition - b.Partition })
	growth := map[int32]int64{}
	for _, move := range planned {
		p := all[move.Partition]
		to := move.Target
		change := ReplicaChange{TopicPartition: p.TopicPartition, From: p.replicas, To: to}
		if m, ok := moves[p.TopicPartition]; ok {
			change.From = m.From()
		}
		for _, id := range without(without(to, change.From), p.isr) {
			change.Bytes += p.bytes
			growth[id] += p.bytes
		}
		plan.Changes = append(plan.Changes, change)
		plan.Bytes += change.Bytes
	}
	for _, n := range nodes {
		if free := dirs[n.ID].FreeBytes; free >= 0 && growth[n.ID] > free {
			return nil, fmt.Errorf("node %d would get %s, but has only %s free", n.ID,
				prose.Bytes(growth[n.ID]), prose.Bytes(free))
		}
	}
	return plan, nil
}

// allowedNodes returns the nodes that may hold the replicas. Their disks count as equal unless all
// have reported their size.
func (o PlanOptions) allowedNodes(nodes []Node, dirs map[int32]LogDirs) ([]balance.Node, error) {
	var allowed []balance.Node
	sized := true
	for _, n := range nodes {
		if o.Nodes != nil && !slices.Contains(o.Nodes, n.ID) {
			continue
		}
		d := dirs[n.ID]
		node := balance.Node{
			ID: n.ID, Away: n.Fenced, Cordoned: d.Cordoned, Capacity: d.TotalBytes,
			Room: math.MaxInt64 / 2, // A plan that does not fit is refused as a whole.
		}
		if !o.IgnoreRacks {
			node.Rack = n.Rack
		}
		sized = sized && (d.TotalBytes > 0 || n.Fenced || d.Cordoned)
		allowed = append(allowed, node)
	}
	for i := range allowed {
		if !sized || allowed[i].Capacity == 0 {
			allowed[i].Capacity = 1
		}
	}
	for _, id := range o.Nodes {
		if !hasNode(allowed, id) {
			return nil, fmt.Errorf("the cluster has no broker %d", id)
		}
	}
	return allowed, nil
}

func hasNode(nodes []balance.Node, id int32) bool {
	return slices.ContainsFunc(nodes, func(n balance.Node) bool { return n.ID == id })
}

// withDrainedNodes adds each other node that has a replica, as a node to empty.
func withDrainedNodes(allowed []balance.Node, all []placement) []balance.Node {
	nodes := slices.Clone(allowed)
	for _, p := range all {
		for _, id := range p.replicas {
			if !hasNode(nodes, id) {
				rack := fmt.Sprint("none of ", id) // It must not keep replicas out of any rack.
				nodes = append(nodes, balance.Node{ID: id, Rack: rack, Draining: true, Capacity: 1})
			}
		}
	}
	return nodes
}

// mustChange reports whether the plan may have to reassign p.
func (o PlanOptions) mustChange(p placement, allowed []balance.Node) bool {
	return p.factor > 0 && (o.Rebalance || len(p.replicas) != p.factor ||
		slices.ContainsFunc(p.replicas, func(id int32) bool { return !hasNode(allowed, id) }))
}

// checkFactor returns an error if too few nodes can hold a replica of p. A fenced node keeps its
// replica, but gets no new one.
func checkFactor(p placement, allowed []balance.Node) error {
	var others []string
	for _, n := range allowed {
		if n.Cordoned {
			others = append(others, fmt.Sprintf("node %d is cordoned", n.ID))
		} else if n.Away && !slices.Contains(p.replicas, n.ID) {
			others = append(others, fmt.Sprintf("node %d is fenced", n.ID))
		}
	}
	usable := len(allowed) - len(others)
	if usable >= p.factor {
		return nil
	}
	return TooFewNodesError{p.factor, usable, p.Topic, others}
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
