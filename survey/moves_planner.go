package survey

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"oncelog/internal/balance"
	"oncelog/internal/prose"
)

const maxDiskSetting = "balancer.max.disk.percent"

// unlimited is room that no plan fills.
const unlimited = math.MaxInt64 / 2

// plan is the part of PlanReplicas that does no I/O.
func (o PlanOptions) plan(
	nodes []Node, dirs map[int32]LogDirs, all []placement, moves map[TopicPartition]Reassignment,
) (*ReplicaPlan, error) {
	o.limits, dirs = o.afterCopies(dirs, all)
	if o.Rebalance { // Otherwise the selected topics would make up for the imbalance of the others.
		all = slices.DeleteFunc(slices.Clone(all), func(p placement) bool { return p.factor == 0 })
	}
	plan := &ReplicaPlan{Changes: []ReplicaChange{}}
	input, err := o.plannerInput(nodes, dirs, all, plan)
	if err != nil {
		return nil, err
	}
	planned, _ := balance.Plan(input) // checkFactor has ruled out every wait.
	slices.SortFunc(planned, func(a, b balance.Move) int { return a.Partition - b.Partition })
	growth := map[int32]int64{}
	var hazards []hazard
	for _, move := range planned {
		p := all[move.Partition]
		to := move.Target
		if err := checkLive(p, to, input.Nodes); err != nil {
			return nil, err
		}
		change := ReplicaChange{TopicPartition: p.TopicPartition, From: p.replicas, To: to}
		if m, ok := moves[p.TopicPartition]; ok {
			change.From = m.From()
		}
		change.Bytes = p.bytes * int64(len(without(without(to, change.From), p.isr)))
		for _, id := range without(without(to, p.replicas), p.isr) {
			growth[id] += p.bytes
		}
		hazards = append(hazards, o.hazardsOf(p, to)...)
		plan.Changes = append(plan.Changes, change)
		plan.Bytes += change.Bytes
	}
	for _, n := range nodes {
		if free := dirs[n.ID].FreeBytes; free >= 0 && growth[n.ID] > free {
			return nil, fmt.Errorf("node %d would get %s, but has only %s free", n.ID,
				prose.Bytes(growth[n.ID]), prose.Bytes(free))
		}
		hazards = append(hazards, o.overflow(n.ID, growth[n.ID], plan.Changes)...)
	}
	if hazards != nil && !o.ExceedBudget && !o.WarnOfBudget {
		return nil, hazards[0]
	}
	plan.Notes = slices.Concat(o.diskNotes(input.Nodes, dirs, growth), o.leaderNotes(input.Nodes),
		o.pinnedNotes(all), hazardNotes(hazards))
	return plan, nil
}

// checkLive returns an error if all nodes of a target are down, because that reassignment could
// not end.
func checkLive(p placement, target []int32, nodes []balance.Node) error {
	for _, n := range nodes {
		if !n.Away && slices.Contains(target, n.ID) {
			return nil
		}
	}
	return fmt.Errorf("%s would have replicas only on nodes that are down, %v: start one of them, "+
		"or allow another node", p.TopicPartition, target)
}

// diskNotes names the nodes that the plan fills beyond their limit, or that a rebalance skips.
func (o PlanOptions) diskNotes(
	nodes []balance.Node, dirs map[int32]LogDirs, growth map[int32]int64,
) (notes []string) {
	for _, n := range nodes {
		l := o.limits[n.ID]
		limit := fmt.Sprintf("%s=%d", maxDiskSetting, cmp.Or(l.percent, 100))
		if l.failure != "" {
			limit = "the log.disk.budget that it may have (" + l.failure + ")"
		} else if l.budgeted && l.budgetRoom <= l.roomOnDisk(dirs[n.ID]) {
			limit = "its log.disk.budget"
		}
		switch grows := growth[n.ID] > 0; {
		case grows && growth[n.ID] > n.Room:
			notes = append(notes, fmt.Sprintf("Node %d is filled beyond %s, because no other node "+
				"can take its new replicas, or none in a suitable rack.", n.ID, limit))
		case !grows && n.Room <= 0 && !n.Draining && o.Rebalance:
			notes = append(notes,
				fmt.Sprintf("Node %d gets no more data, because of %s.", n.ID, limit))
		}
	}
	return notes
}

// leaderNotes names the nodes to which a rebalance gives fewer leaderships than to the others.
func (o PlanOptions) leaderNotes(nodes []balance.Node) (notes []string) {
	for _, n := range nodes {
		if o.Rebalance && n.AtBudget && o.limits[n.ID].failure == "" {
			notes = append(notes, fmt.Sprintf("Node %d is at its log.disk.budget, so it becomes "+
				"the leader of no partition from which that budget deletes.", n.ID))
		}
	}
	return notes
}

// pinnedNotes names what a rebalance leaves out.
func (o PlanOptions) pinnedNotes(all []placement) (notes []string) {
	if !o.Rebalance {
		return nil
	}
	var excluded, lagging []string
	for _, p := range all {
		if o.excluded[p.Topic] {
			excluded = append(excluded, p.Topic)
		} else if p.leader >= 0 && len(without(p.replicas, p.isr)) > 0 {
			lagging = append(lagging, p.TopicPartition.String())
		}
	}
	if excluded != nil {
		notes = append(notes, "Not balanced, because of balancer.exclude: "+
			prose.Abridge(slices.Compact(excluded))+".")
	}
	if lagging != nil {
		notes = append(notes, "Not balanced, because a replica is out of sync: "+
			prose.Abridge(lagging)+".")
	}
	return notes
}

// roomOnDisk returns the bytes that a node can take within its percentage.
func (l diskLimit) roomOnDisk(d LogDirs) int64 {
	if d.TotalBytes <= 0 || d.FreeBytes < 0 {
		return unlimited
	}
	return d.FreeBytes - d.TotalBytes/100*(100-cmp.Or(l.percent, 100))
}

// plannerInput returns the cluster for package balance, with the partitions in the order of all. It
// adds the partitions without a leader to plan.Skipped.
func (o PlanOptions) plannerInput(
	nodes []Node, dirs map[int32]LogDirs, all []placement, plan *ReplicaPlan,
) (balance.Cluster, error) {
	input := balance.Cluster{Balance: o.Rebalance, Requested: true}
	allowed, err := o.allowedNodes(nodes, dirs)
	if err != nil {
		return input, err
	}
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
			return input, err
		}
		in := balance.Partition{
			Topic: topic, Replicas: p.replicas, ISR: p.isr, Leader: p.leader, Factor: p.factor,
			Bytes: p.bytes, Internal: strings.HasPrefix(p.Topic, "__"), Fixed: !changes,
			// Balancing could take away the only replicas that are in sync.
			Pinned: o.excluded[p.Topic] || len(without(p.replicas, p.isr)) > 0,
		}
		if !o.ExceedBudget {
			in = o.withLosses(in, p)
		}
		input.Partitions = append(input.Partitions, in)
	}
	return input, nil
}

// allowedNodes returns the nodes that may hold the replicas. Their disks count as equal unless all
// have reported their size. They also count as equal for a selection of topics, because the other
// topics may fill a large disk.
func (o PlanOptions) allowedNodes(nodes []Node, dirs map[int32]LogDirs) ([]balance.Node, error) {
	var allowed []balance.Node
	sized := o.Topics == nil
	for _, n := range nodes {
		if o.Nodes != nil && !slices.Contains(o.Nodes, n.ID) {
			continue
		}
		d := dirs[n.ID]
		l := o.limits[n.ID]
		node := balance.Node{
			ID: n.ID, Away: n.Fenced, Cordoned: d.Cordoned, Capacity: d.TotalBytes,
			Room: l.roomOnDisk(d), AtBudget: l.atBudget && !o.ExceedBudget,
		}
		free := diskLimit{}.roomOnDisk(d)
		if l.budgeted {
			node.Room = min(node.Room, l.budgetRoom)
			free = min(free, l.budgetRoom)
		}
		node.Reserve = free - node.Room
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

// withDrainedNodes adds each other node that has a replica, as a node to empty. During a
// reassignment, the leader may be such a node.
func withDrainedNodes(allowed []balance.Node, all []placement) []balance.Node {
	nodes := slices.Clone(allowed)
	for _, p := range all {
		for _, id := range append(slices.Clip(p.replicas), p.leader) {
			if id >= 0 && !hasNode(nodes, id) {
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
