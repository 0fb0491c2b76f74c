package cluster

import (
	"fmt"
	"net"
	"slices"
	"strconv"
	"time"

	"oncelog/internal/balance"
	"oncelog/internal/prose"
	"oncelog/protocol/report"
)

// maxListedReassignments bounds the reassignments in a report.
const maxListedReassignments = 1000

// A cachedPlan is the whole plan for one image, as a report. It is immutable.
type cachedPlan struct {
	report.Management
	index   int64
	expires time.Time
}

// describe returns report.KindManagement. With preview, it plans as if the cluster were managed.
func (m *manager) describe(preview bool) report.Management {
	im := m.c.Image()
	cfg := m.config(im)
	managed := cfg.Bool(balancerEnable)
	m.mu.Lock()
	defer m.mu.Unlock()
	o := m.cachedPlan
	if o == nil || preview || o.index != im.Index || time.Now().After(o.expires) {
		began := time.Now()
		o = &cachedPlan{m.reportLocked(m.surveyLocked(im, cfg, managed || preview)), im.Index,
			began}
		o.expires = began.Add(50 * time.Since(began))
		if !preview {
			m.cachedPlan = o
		}
		if !managed && !preview {
			o.Waits = slices.DeleteFunc(o.Waits, func(w report.Wait) bool { return w.Node < 0 })
		}
	}
	r := o.Management
	r.Managed = managed
	r.Nodes = m.describeNodesLocked(im)
	r.Waits = slices.Concat(m.absenceWaits(), r.Waits, *m.waits.Load())
	if holding := m.holding.Load(); holding != nil && im.intentions.pending() {
		r.Waits = append(r.Waits, *holding...)
	}
	for _, inv := range im.intentions.Invitations {
		inv.Verifier = nil
		r.Invitations = append(r.Invitations, inv)
	}
	return r
}

func (m *manager) describeNodesLocked(im *Image) (nodes []report.ManagedNode) {
	d := decider{im: im, members: m.c.member.Nodes}
	index := map[int32]int{}
	for i, id := range d.nodeIDs() {
		member, _ := d.member(id)
		n := report.ManagedNode{
			ID: id, State: im.intentions.node(id).State, Voter: member.Voter,
			Address: member.Address, Holding: im.intentions.node(id).Holding,
			Up: m.c.member.Peer(id).Reachable, Suspect: m.c.member.IsSuspect(id),
		}
		if b := im.Broker(id); b != nil {
			n.Broker = true
			n.Up = n.Up && b.active()
			if n.Address == "" && len(b.Endpoints) > 0 {
				n.Address = net.JoinHostPort(b.Endpoints[0].Host,
					strconv.Itoa(int(b.Endpoints[0].Port)))
			}
		} else if !m.c.member.Peer(id).ControllerOnly {
			n.Up = false
		}
		if l := m.loads[id]; l != nil {
			n.Capacity = l.Capacity
			n.Pace = l.Pace
		}
		nodes = append(nodes, n)
		index[id] = i
	}
	fallback := m.config(im).Int(balancerFactor)
	settings := elector{im: *im, defaults: m.config(im)}
	for t := range im.Topics() {
		wanted := min(im.minFactor(t.Name, fallback), len(im.Brokers()))
		for i := range t.Partitions {
			p := &t.Partitions[i]
			if len(p.ISR) < max(wanted, len(p.Replicas)) &&
				len(p.ISR) <= p.minISR(settings.config(t)) {
				for _, id := range p.ISR {
					nodes[index[id]].Sole++
				}
			}
			for _, id := range p.Replicas {
				n := &nodes[index[id]]
				n.Replicas++
				n.Bytes += m.sizes[partitionID{t.ID, int32(i)}].Bytes
				if p.lags(id) {
					n.Lagging++
				}
			}
		}
	}
	return nodes
}

// lags reports whether a broker has a replica that should be in sync, and could, but is not.
func (p *Partition) lags(id int32) bool {
	return p.Leader != noLeader && !slices.Contains(p.ISR, id) && slices.Contains(p.Replicas, id) &&
		!slices.Contains(p.Adding, id)
}

// Lagging returns the number of a broker's replicas that follow a leader and are not in sync, apart
// from those that a reassignment adds.
func (im *Image) Lagging(id int32) (n int) {
	for t := range im.Topics() {
		for i := range t.Partitions {
			if t.Partitions[i].lags(id) {
				n++
			}
		}
	}
	return n
}

// reassignmentIsStalled is the cause of a wait that the planner does not know.
const reassignmentIsStalled balance.Cause = "stalled"

func (m *manager) reportLocked(s *survey) report.Management {
	r := report.Management{Clustered: true}
	list := func(i int, to []int32, why balance.Reason, started bool) int64 {
		t, p := s.partition(i)
		bytes := s.Partitions[i].Bytes * int64(len(except(to, p.ISR)))
		if len(r.Moves) < maxListedReassignments {
			r.Moves = append(r.Moves, report.PlannedMove{
				Topic: t.Name, Partition: s.ids[i].index, From: p.original(), To: to, Bytes: bytes,
				Reason: string(why), Started: started,
			})
		}
		return bytes
	}
	moves, waits := balance.Plan(s.Cluster)
	for i, id := range s.ids {
		_, p := s.partition(i)
		if !p.Moving() {
			continue
		}
		r.Moving++
		if m.started[id].reason != "" {
			list(i, p.target(), m.started[id].reason, true)
		}
		for _, node := range p.Removing {
			if s.im.intentions.node(node).leaves() && s.im.obstacle(p) != "" {
				waits = append(waits,
					balance.Wait{Partition: i, Node: node, Cause: reassignmentIsStalled})
			}
		}
	}
	for _, move := range moves {
		r.Planned++
		r.PlannedBytes += list(move.Partition, move.Target, move.Reason, false)
	}
	r.Waits = explain(waits)
	if left := time.Until(m.pausedUntil); s.hold == "" && left > 0 && r.Planned > 0 {
		s.hold = fmt.Sprintf("for %v after its last round", left.Round(time.Second))
	}
	if s.hold != "" {
		r.Waits = append(r.Waits, report.Wait{Node: -1, Text: "Balancing waits " + s.hold + "."})
	}
	return r
}

// explain returns one wait for each node and cause. It names no topic, since the reader may not be
// allowed to see it.
func explain(waits []balance.Wait) (all []report.Wait) {
	var keys []balance.Wait
	counts := map[balance.Wait]int{}
	for _, w := range waits {
		key := balance.Wait{Node: w.Node, Cause: w.Cause}
		counts[key]++
		if counts[key] == 1 {
			keys = append(keys, key)
		}
	}
	for _, key := range keys {
		text := fmt.Sprintf("Node %d keeps %s", key.Node, prose.Count(counts[key], "replica"))
		if key.Node < 0 {
			text = "A replica is missing for " + prose.Count(counts[key], "partition")
		}
		why, remedy := explainCause(key.Cause, key.Node)
		text += ", because " + why + "."
		all = append(all, report.Wait{Node: key.Node, Text: text, Remedy: remedy})
	}
	return all
}

func explainCause(cause balance.Cause, node int32) (why, remedy string) {
	switch cause {
	case balance.NoLeader:
		return "there is no leader to copy from", fmt.Sprintf("Start the nodes that are down. If "+
			`the last copy is gone, delete the topic, or replace node %d with an empty one.`, node)
	case balance.NoNode:
		return "every other node has one already, is away or is cordoned",
			`Add a node with "oncelog invite", or start or uncordon one.`
	case balance.NoRoom:
		return "no other node has room within balancer.max.disk.percent and log.disk.budget",
			"Add a node, raise a budget, cordon the directories of a full disk, or delete data. " +
				`To let a budget delete old records for the copies, make them with "oncelog ` +
				`replicas TOPIC FACTOR --nodes IDS --exceed-budget" and the nodes that stay.`
	case balance.NoSize:
		return "the nodes have not yet reported the sizes that a copy depends on", ""
	case balance.TooManyAway:
		return "more than a third of the nodes are away",
			fmt.Sprintf(`Start them, or run "oncelog node remove %d".`, node)
	case balance.Cancelled:
		return "an operator has cancelled the reassignment", fmt.Sprintf(
			`Run "oncelog node drain %d" to plan it again.`, node)
	}
	return "the reassignment needs a node that is away",
		`Run "oncelog cluster" to see which, and start it.`
}
