package health

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"

	"oncelog/protocol/report"
	"oncelog/survey"
)

// Status is the health of a cluster. Its JSON form is the output of "cluster --json".
type Status struct {
	ClusterID  string            `json:"clusterId"`
	Healthy    bool              `json:"healthy"`
	Controller int32             `json:"controller"` // -1 if there is none
	Topics     int               `json:"topics"`
	Internal   int               `json:"internalTopics"` // among Topics
	Partitions int               `json:"partitions"`
	Nodes      []NodeStatus      `json:"nodes"`
	Problems   []string          `json:"problems"` // of the quorum and of nodes
	Troubled   []PartitionStatus `json:"troubledPartitions"`
	Warnings   []Warning         `json:"warnings"`

	InternalPartitions int `json:"internalPartitions"` // among Partitions
	// Disputes are also among the Problems, or among the Warnings once they are settled.
	Disputes []report.Dispute `json:"disputes,omitempty"`

	Moves *survey.Moves `json:"moves,omitempty"` // nil if there are none
	// Balancer is nil unless the cluster is managed, or a node has an Intention.
	Balancer *report.Management `json:"balancer,omitempty"`
}

// NodeStatus describes a broker or a controller.
type NodeStatus struct {
	ID          int32  `json:"id"`
	Address     string `json:"address"` // a broker's is for clients; "" if unknown
	Rack        string `json:"rack"`
	State       string `json:"state"`       // up, fenced, unreachable, unregistered or down
	MetadataLag int64  `json:"metadataLag"` // entries behind the controller; -1 if unknown
	Leaders     int    `json:"leaders"`
	Preferred   int    `json:"preferred"` // partitions whose first replica it is
	Replicas    int    `json:"replicas"`
	// Suspicion is why the other nodes have taken over its partitions, or "".
	Suspicion string `json:"suspicion,omitempty"`

	Roles  string `json:"roles"`  // as in process.roles
	Quorum string `json:"quorum"` // voter or observer; "" if unknown

	Intention string `json:"intention,omitempty"` // cordoned, draining or removing
	Bytes     int64  `json:"bytes,omitempty"`     // of its replicas, if there is a Balancer
}

// IsBroker reports whether the node is meant to hold replicas and serve clients.
func (n NodeStatus) IsBroker() bool { return strings.HasPrefix(n.Roles, roleBroker) }

// PartitionStatus describes a partition that lacks a leader or an in-sync replica.
type PartitionStatus struct {
	Topic     string  `json:"topic"`
	Partition int32   `json:"partition"`
	State     string  `json:"state"`  // offline, under-min-isr or under-replicated
	Leader    int32   `json:"leader"` // -1 if there is none
	Replicas  []int32 `json:"replicas"`
	ISR       []int32 `json:"isr"`
	MinISR    int     `json:"minIsr"` // 0 if the user may not read it
	Eligible  []int32 `json:"eligibleLeaders"`
	LastKnown []int32 `json:"lastKnownEligibleLeaders"`
	Causes    []Cause `json:"causes"`
	// Awaited are the nodes that an offline partition waits for.
	Awaited []int32 `json:"awaitedNodes,omitempty"`
}

// A Cause explains why a replica is not in sync.
type Cause struct {
	Node int32 `json:"node"`
	// Reason is the node's state unless it is up, or else storage-failed, no-leader, suspect or
	// catching-up.
	Reason string `json:"reason"`
	Behind int64  `json:"behind"` // offsets behind the leader; -1 if unknown
}

// The states of a node and the further reasons of a Cause.
const (
	Up           = "up"
	Fenced       = "fenced"
	Unreachable  = "unreachable"
	Unregistered = "unregistered"
	down         = "down" // only a controller, and the active one does not hear from it

	reasonStorage    = "storage-failed"
	reasonCatchingUp = "catching-up"
	reasonNoLeader   = "no-leader"
	reasonSuspect    = "suspect"
)

const (
	roleBroker     = "broker"
	roleController = "controller"
	voter          = "voter"
	observer       = "observer"
)

// The states of a degraded partition.
const (
	Offline         = "offline"
	UnderMinISR     = "under-min-isr"
	UnderReplicated = "under-replicated"
)

const noController = "there is no controller, which needs a majority of the voters; this view " +
	"may be old"

func (p PartitionStatus) name() string { return fmt.Sprint(p.Topic, "-", p.Partition) }

func (s *responses) diagnose() *Status {
	status := &Status{
		ClusterID: s.clusterID, Controller: -1, Topics: s.topics, Partitions: len(s.partitions),
		Internal: s.internal, Problems: []string{}, Troubled: []PartitionStatus{},
		InternalPartitions: s.internalPartitions,
	}
	if s.quorumErr == nil {
		status.Controller = s.quorum.Leader
	} else {
		status.Problems = append(status.Problems, noController)
	}
	nodes := s.nodes()
	for _, p := range slices.SortedFunc(maps.Keys(s.partitions), survey.TopicPartition.Compare) {
		state := s.partitions[p]
		for i, id := range state.Replicas {
			n := nodes.get(id)
			n.Replicas++
			if i == 0 {
				n.Preferred++
			}
			if id == state.LeaderID {
				n.Leaders++
			}
		}
		if state.LeaderID < 0 || len(state.ISR) < s.factor(p) {
			status.Troubled = append(status.Troubled, s.explain(p, nodes))
		}
	}
	status.Warnings = append(s.warnings(len(nodes)), s.voterWarnings()...)
	s.addQuorum(nodes)
	if len(s.moves.Partitions) > 0 {
		status.Moves = &s.moves
	}
	s.addManagement(status, nodes)
	for _, n := range nodes {
		status.Nodes = append(status.Nodes, *n)
	}
	slices.SortFunc(status.Nodes, func(a, b NodeStatus) int { return cmp.Compare(a.ID, b.ID) })
	for _, n := range status.Nodes {
		status.Problems = append(status.Problems, s.problemsOf(n)...)
	}
	status.addDisputes(s.disputes)
	status.Healthy = len(status.Problems)+len(status.Troubled) == 0
	return status
}

func (s *Status) addDisputes(disputes []report.Dispute) {
	s.Disputes = disputes
	for _, d := range disputes {
		if d.Settled {
			s.Warnings = append(s.Warnings, Warning{d.Kind, d.Text, d.Remedy, []string{}})
		} else {
			s.Problems = append(s.Problems, d.Text+". "+strings.TrimSuffix(d.Remedy, "."))
		}
	}
}

// addManagement adds what the controller does by itself. It drops the warnings that the balancer is
// about to end, or that would only be met by fighting it.
func (s *responses) addManagement(status *Status, nodes nodeSet) {
	m := &s.management
	if !m.Managed && !slices.ContainsFunc(m.Nodes,
		func(n report.ManagedNode) bool { return n.State != "" }) {
		return
	}
	status.Balancer = m
	for _, managed := range m.Nodes {
		if n := nodes[managed.ID]; n != nil {
			n.Intention = managed.State
			n.Bytes = managed.Bytes
		} else if managed.State == report.NodeJoining {
			status.Warnings = append(status.Warnings, Warning{
				"balancer", fmt.Sprintf("node %d has joined, but has not started", managed.ID),
				fmt.Sprintf(`Start it, or run "oncelog node remove %d".`, managed.ID), []string{},
			})
		}
	}
	status.Warnings = slices.DeleteFunc(status.Warnings, func(w Warning) bool {
		return m.Managed && (w.Reason == "voters" ||
			w.Reason == "single-replica" && m.Planned+m.Moving > 0)
	})
	for _, w := range m.Waits {
		if w.Remedy != "" {
			status.Warnings = append(status.Warnings,
				Warning{"balancer", strings.TrimSuffix(w.Text, "."), w.Remedy, []string{}})
		}
	}
}

type nodeSet map[int32]*NodeStatus

// get adds a broker that only a replica list names.
func (nodes nodeSet) get(id int32) *NodeStatus {
	if nodes[id] == nil {
		nodes[id] = &NodeStatus{ID: id, State: Unregistered, MetadataLag: -1, Roles: roleBroker}
	}
	return nodes[id]
}

func (s *responses) nodes() nodeSet {
	nodes := nodeSet{}
	for _, b := range s.brokers {
		n := nodes.get(b.NodeID)
		n.Address = net.JoinHostPort(b.Host, fmt.Sprint(b.Port))
		n.Suspicion = s.suspects[b.NodeID]
		if b.Rack != nil {
			n.Rack = *b.Rack
		}
		switch {
		case b.IsFenced:
			n.State = Fenced
		case s.probes[b.NodeID].err != nil:
			n.State = Unreachable
		default:
			n.State = Up
		}
	}
	return nodes
}

// addQuorum completes the brokers, and adds the other controllers. A client cannot tell those from
// brokers that are not registered and have no replica.
func (s *responses) addQuorum(nodes nodeSet) {
	for _, m := range s.quorum.Members {
		n := nodes[m.ID]
		isController := m.Voter || len(m.Listeners) > 0
		if n == nil && !isController {
			continue
		}
		if n == nil {
			n = &NodeStatus{ID: m.ID, State: Up}
			nodes[m.ID] = n
			if m.Silent {
				n.State = down
			}
			for _, l := range m.Listeners[:min(len(m.Listeners), 1)] {
				n.Address = net.JoinHostPort(l.Host, fmt.Sprint(l.Port))
			}
			n.Suspicion = s.suspects[m.ID]
		}
		n.MetadataLag = m.Lag
		n.Quorum = observer
		if m.Voter {
			n.Quorum = voter
		}
		if isController {
			n.Roles = strings.TrimPrefix(n.Roles+","+roleController, ",")
		}
	}
}

func (s *responses) problemsOf(n NodeStatus) (problems []string) {
	add := func(format string, args ...any) {
		problems = append(problems, fmt.Sprint("node ", n.ID, " ")+fmt.Sprintf(format, args...))
	}
	if n.Suspicion != "" {
		add("is suspect: %s", n.Suspicion)
	}
	switch p := s.probes[n.ID]; {
	case n.State == Fenced && n.Replicas == 0 && n.Quorum == observer:
		add(`is fenced, and has no replicas: start it, or run "oncelog node remove %d"`, n.ID)
	case n.State == Fenced:
		add("is fenced: it is stopped, starting, or cut off from the controller")
	case n.State == Unregistered:
		add("is not registered: start it")
	case n.State == down && n.Quorum == voter:
		add("is a voter, and the controller does not hear from it: start it")
	case n.State == down:
		add(`is a controller, and is down: start it, or run "oncelog kafka-cluster `+
			`unregister-controller --id %d"`, n.ID)
	case p == nil: // only a controller
	case errors.Is(p.err, context.DeadlineExceeded):
		add("does not answer at %s within %v", n.Address, timeout)
	case p.err != nil:
		add("cannot be reached from here: %v", p.err)
	default:
		for _, dir := range p.failedDirs {
			add("has a failed log directory: %s", dir)
		}
	}
	return problems
}

func (s *responses) explain(p survey.TopicPartition, nodes nodeSet) PartitionStatus {
	state := s.partitions[p]
	list := func(ids []int32) []int32 { return append([]int32{}, ids...) } // never null in JSON
	status := PartitionStatus{
		Topic: p.Topic, Partition: p.Partition, State: UnderReplicated, Leader: state.LeaderID,
		Replicas: list(state.Replicas), ISR: list(state.ISR), Causes: []Cause{},
		MinISR:   min(s.minISR[p.Topic], s.factor(p)),
		Eligible: list(state.EligibleLeaderReplicas), LastKnown: list(state.LastKnownELR),
	}
	if state.LeaderID < 0 {
		status.State = Offline
		status.Awaited = slices.DeleteFunc(survey.Awaited(&state),
			func(id int32) bool { return nodes[id].State == Unregistered })
	} else if len(state.ISR) < status.MinISR {
		status.State = UnderMinISR
	}
	for _, id := range slices.Sorted(slices.Values(state.Replicas)) {
		if state.LeaderID >= 0 && slices.Contains(state.ISR, id) {
			continue
		}
		cause := Cause{Node: id, Reason: nodes[id].State, Behind: -1}
		end, known := s.end(id, p)
		switch {
		case cause.Reason != Up:
		case end == storageFailed || slices.Contains(state.OfflineReplicas, id):
			cause.Reason = reasonStorage
		case state.LeaderID < 0:
			cause.Reason = reasonNoLeader
		case nodes[id].Suspicion != "":
			cause.Reason = reasonSuspect
		default:
			cause.Reason = reasonCatchingUp
			if leaderEnd, ok := s.end(state.LeaderID, p); known && ok && leaderEnd >= 0 {
				cause.Behind = max(leaderEnd-end, 0)
			}
		}
		status.Causes = append(status.Causes, cause)
	}
	if status.hasRunningReplica() && len(status.Eligible) == 0 {
		status.Awaited = append(status.Awaited, status.unreadableSources()...)
		slices.Sort(status.Awaited)
		status.Awaited = slices.Compact(status.Awaited)
	}
	return status
}

// end returns the log end that a node reported for p.
func (s *responses) end(node int32, p survey.TopicPartition) (end int64, known bool) {
	if probe := s.probes[node]; probe != nil {
		end, known = probe.ends[p]
	}
	return end, known
}
