package balance

import (
	"cmp"
	"math"
	"slices"
)

// A Cluster is the input of [Plan].
type Cluster struct {
	Nodes      []Node      // including each one that has a replica
	Partitions []Partition // the partitions of a topic are adjacent

	// Balance enables goals 3 to 5. BalancingDisks means that the last plan had a reassignment for
	// Fill, so that this plan continues to the narrower tolerance.
	Balance, BalancingDisks bool
	// Now limits the plan to the reassignments that can start at once, within the Slots of each
	// node.
	Now bool
	// Requested means that an operator has asked for the plan; see requested.go.
	Requested bool
}

// Slots is what a node has for the reassignments in which it sends or receives.
const Slots = 32

// SlotsFor returns the slots that a reassignment takes: there are four at a time, or more small
// ones.
func SlotsFor(bytes int64) int {
	if bytes < 1<<20 {
		return 1
	}
	return Slots / 4
}

// A Node is a broker.
type Node struct {
	ID       int32
	Rack     string
	Away     bool
	Lost     bool // away for so long that its replicas are replaced
	Cordoned bool // the node keeps its replicas, and gets no more
	Draining bool
	Capacity int64 // of its disks; at least 1 if Balance is set
	Room     int64 // the bytes that it may still get, after the copies in progress
	Headroom int64 // the bytes beyond Room for a lost or missing replica, if no node has room
	Reserve  int64 // the free bytes beyond Room, which only an operator's plan may use
	Busy     int   // the slots that those take

	Unmeasured      bool // Room may be too large
	TakesUnmeasured bool // the node gets copies even if its Room or their size is unknown
	AtBudget        bool // its disk budget deletes records, or soon will
}

// A Partition is the state of one partition. During a reassignment, Replicas is the target.
type Partition struct {
	Topic    int32
	Replicas []int32
	Failed   []int32 // the replicas whose directory is lost
	Faulty   []int32 // the replicas of Failed that their node tries to repair by itself
	ISR, ELR []int32
	Factor   int // the minimum number of replicas, as far as there are nodes
	Bytes    int64
	Rate     int64 // bytes per second

	Unmeasured bool    // Bytes may be far too small
	Trimmed    []int32 // the replicas that start later than the leader
	Kept       bool    // no disk budget deletes its records

	Leader    int32 // -1 if there is none
	Moving    bool
	Internal  bool // a reassignment reloads its coordinator
	Fixed     bool // the partition only counts as load
	Pinned    bool // goals 3 to 5 skip it
	Cancelled bool // an operator has cancelled its last reassignment, so only goal 1 applies
}

// A Reason is the first goal that a reassignment serves.
type Reason string

// The reasons.
const (
	Rebuild Reason = "rebuild"
	Drain   Reason = "drain"
	Factor  Reason = "factor"
	Racks   Reason = "racks"
	Fill    Reason = "fill"
	Spread  Reason = "spread"
	Leaders Reason = "leaders"
)

// Reasons returns all reasons, the most urgent first.
func Reasons() []Reason { return []Reason{Rebuild, Drain, Factor, Racks, Fill, Spread, Leaders} }

// A Move gives the partition with an index in Cluster.Partitions other replicas.
type Move struct {
	Partition int
	Target    []int32
	Recopy    []int32 // the failed replicas that start over in another directory of their node
	Reason    Reason
}

// A Cause is why a reassignment of goal 1 or 2 is impossible.
type Cause string

// The causes.
const (
	NoLeader    Cause = "no-leader"
	NoNode      Cause = "no-node"
	NoRoom      Cause = "no-room"
	NoSize      Cause = "no-size"
	TooManyAway Cause = "too-many-away"
	Cancelled   Cause = "cancelled"
)

// A Wait is a replica that has to stay on Node for now, or is missing if that is -1.
type Wait struct {
	Partition int
	Node      int32
	Reason    Reason
	Cause     Cause
}

// A node is a Node as it is after the reassignments that are planned so far.
type node struct {
	Node
	rack            int
	bytes, replicas int64
	ofTopic         int64 // replicas of the topic that is being planned
	fill            gauge
	// takers caches the nodes to which a reassignment of that topic would be an improvement.
	takers    []*node
	takersFor takersKey
}

func (n *node) open() bool { return !n.Away && !n.Cordoned && !n.Draining }

// A placement is a Partition as it is after the reassignments that are planned so far.
type placement struct {
	*Partition
	index  int
	on     []*node
	recopy []int32
	reason Reason
	stays  bool // it has a cordoned replica for which no node has room
	urgent bool // its next copy may use the headroom
}

type planner struct {
	nodes, open []*node
	partitions  []placement
	topics      [][]placement
	byID        map[int32]*node
	now         bool
	requested   bool
	rounds      int  // the most that each of goals 4 and 5 may take
	changes     int  // so far
	deferred    bool // a reassignment waits for slots
	waits       []Wait
}

// Plan returns the reassignments that c needs, the most urgent first, and those that are
// impossible. A later reassignment may rely on an earlier one, so the caller starts all of them or
// none.
func Plan(c Cluster) ([]Move, []Wait) {
	pl := newPlanner(c)
	away := 0
	for _, n := range c.Nodes {
		if n.Away && !n.Draining {
			away++
		}
	}
	pl.eachTopic(func(ps []placement) {
		for i := range ps {
			if ps[i].Fixed {
				continue
			}
			if c.Requested {
				pl.prepare(&ps[i], c.Balance)
			}
			pl.repair(&ps[i], 3*away > len(c.Nodes))
		}
	})
	balances := c.Balance && len(pl.open) > 1
	if balances {
		pl.eachTopic(pl.spreadOverRacks)
		pl.balanceReplicas(c.BalancingDisks)
	}
	if c.Requested {
		pl.chooseLeaders(func(p *placement) bool { return p.reason != "" })
	}
	moving := slices.ContainsFunc(c.Partitions, func(p Partition) bool { return p.Moving })
	if balances && (c.Requested || pl.changes == 0 && !moving) {
		pl.balanceLeaders()
	}
	if balances && c.Requested {
		pl.spreadLeadersOfTopics()
	}
	return pl.moves(), pl.waits
}

func newPlanner(c Cluster) *planner {
	byID := map[int32]*node{}
	racks := map[string]int{}
	pl := &planner{partitions: make([]placement, len(c.Partitions)), byID: byID, now: c.Now}
	pl.rounds = maxRounds
	if c.Requested {
		pl.requested = true
		pl.rounds = math.MaxInt // No later plan continues this one.
	}
	for _, given := range c.Nodes {
		if _, ok := racks[given.Rack]; !ok {
			racks[given.Rack] = len(racks)
		}
		n := &node{Node: given, rack: racks[given.Rack]}
		pl.nodes = append(pl.nodes, n)
		byID[n.ID] = n
		if n.open() {
			pl.open = append(pl.open, n)
		}
	}
	first := 0
	for i := range c.Partitions {
		p := &c.Partitions[i]
		on := make([]*node, len(p.Replicas))
		for j, id := range p.Replicas {
			on[j] = byID[id]
			on[j].bytes += p.Bytes
			on[j].replicas++
		}
		pl.partitions[i] = placement{Partition: p, index: i, on: on}
		if i+1 == len(c.Partitions) || c.Partitions[i+1].Topic != p.Topic {
			pl.topics = append(pl.topics, pl.partitions[first:i+1])
			first = i + 1
		}
	}
	return pl
}

// eachTopic calls plan for each topic, while node.ofTopic counts its replicas.
func (pl *planner) eachTopic(plan func([]placement)) {
	for _, ps := range pl.topics {
		for i := range ps {
			for _, n := range ps[i].on {
				n.ofTopic++
			}
		}
		plan(ps)
		for _, n := range pl.nodes {
			n.ofTopic = 0
		}
	}
}

// reserve takes the slots for a copy of p, and reports whether they were free.
func (pl *planner) reserve(p *placement, to *node) bool {
	slots := SlotsFor(p.Bytes)
	leader := pl.byID[p.Leader]
	if pl.now && (to.Busy+slots > Slots || p.reason == "" && leader.Busy+slots > Slots) {
		pl.deferred = true
		return false
	}
	to.Busy += slots
	if p.reason == "" {
		leader.Busy += slots
	}
	pl.changes++
	return true
}

// put makes to the replica at position i of p, or an additional one, unless that has to wait.
func (pl *planner) put(p *placement, i int, to *node, why Reason) bool {
	if !pl.reserve(p, to) {
		return false
	}
	if i == len(p.on) {
		p.on = append(p.on, to)
	} else {
		from := p.on[i]
		from.bytes -= p.Bytes
		from.replicas--
		from.ofTopic--
		p.on[i] = to
		if !slices.Contains(p.Replicas, from.ID) {
			// The space of a present replica is free only after its reassignment.
			from.Room += p.Bytes
		}
	}
	to.bytes += p.Bytes
	to.replicas++
	to.ofTopic++
	if !slices.Contains(p.Replicas, to.ID) {
		to.Room -= p.Bytes
	}
	p.reason = cmp.Or(p.reason, why)
	return true
}

// fits reports whether n may get a copy of p.
func (p *placement) fits(n *node) bool {
	room := n.Room
	if p.urgent {
		room += n.Headroom
	}
	return p.measuredFor(n) && (p.Bytes == 0 || p.Bytes <= room)
}

// measuredFor reports whether enough is known to tell whether p fits on n.
func (p *placement) measuredFor(n *node) bool {
	return n.TakesUnmeasured || !p.Unmeasured && (p.Bytes == 0 || !n.Unmeasured)
}

// inRack returns the number of replicas in the rack of n, apart from the one at position i.
func (p *placement) inRack(n *node, i int) (count int) {
	for j, other := range p.on {
		if j != i && other.rack == n.rack {
			count++
		}
	}
	return count
}

// successor returns the best node for position i of p, or why there is none.
func (pl *planner) successor(p *placement, i int) (best *node, cause Cause) {
	if p.Leader < 0 {
		return nil, NoLeader
	}
	cause = NoNode
	for _, n := range pl.open {
		switch {
		case slices.Contains(p.on, n) || slices.Contains(p.Replicas, n.ID):
		case !p.measuredFor(n):
			cause = NoSize
		case !p.fits(n):
			if cause != NoSize {
				cause = NoRoom
			}
		case best == nil || cmp.Or(cmp.Compare(p.inRack(n, i), p.inRack(best, i)),
			cmp.Compare(n.ofTopic, best.ofTopic), cmp.Compare(n.fullness(), best.fullness()),
			cmp.Compare(n.replicas, best.replicas)) < 0:
			best = n
		}
	}
	return best, cause
}

func (n *node) fullness() float64 { return float64(n.bytes) / float64(max(n.Capacity, 1)) }

// repair pursues goals 1 and 2.
func (pl *planner) repair(p *placement, paused bool) {
	for i, n := range p.on {
		why, cause := pl.replace(p, i, paused)
		// A budget keeps a busy node just below its Room, so the rebuild would wait for ever.
		if (cause == NoRoom || cause == NoNode) && (n.Lost || slices.Contains(p.Failed, n.ID)) {
			p.urgent = true
			why, cause = pl.replace(p, i, paused)
			p.urgent = false
		}
		if cause != "" {
			pl.waits = append(pl.waits, Wait{p.index, n.ID, why, cause})
		}
	}
	for !p.Moving && !p.Cancelled && len(p.on) < p.Factor {
		to, cause := pl.necessarySuccessor(p, len(p.on))
		if to == nil && cause == NoRoom {
			p.urgent = true
			to, cause = pl.successor(p, len(p.on))
			p.urgent = false
		}
		if to == nil && cause == NoRoom {
			pl.waits = append(pl.waits, Wait{p.index, -1, Factor, cause})
		}
		if to == nil || !pl.put(p, len(p.on), to, Factor) {
			return
		}
	}
}

// replace rebuilds or moves the replica at position i of p if it needs that. It returns a cause if
// that is impossible.
func (pl *planner) replace(p *placement, i int, paused bool) (why Reason, _ Cause) {
	n := p.on[i]
	why = Rebuild
	failed := slices.Contains(p.Failed, n.ID)
	switch {
	case n.Draining && p.Cancelled && !n.Lost:
		return Drain, Cancelled
	case n.Draining:
		why = Drain
	case !n.Lost && !failed:
		return why, ""
	case paused:
		return why, TooManyAway
	case slices.Contains(p.Faulty, n.ID): // a restart would begin that repair anew
	case failed && n.open() && p.fits(n) && p.Leader >= 0 && !pl.protects(p, i):
		if pl.reserve(p, n) {
			p.recopy = append(p.recopy, n.ID)
			p.reason = why
			n.Room -= p.Bytes
		}
		return why, ""
	}
	to, cause := pl.necessarySuccessor(p, i)
	if to == nil {
		return why, cause
	}
	pl.put(p, i, to, why)
	return why, ""
}

// protects reports whether the failed replica at position i of p must not be overwritten. One in
// the ELR may still have every record, so it is given up only if no other can get in sync.
func (pl *planner) protects(p *placement, i int) bool {
	if !slices.Contains(p.ELR, p.on[i].ID) {
		return false
	}
	to, cause := pl.successor(p, i)
	return to != nil || cause == NoSize || slices.ContainsFunc(p.on, func(n *node) bool {
		stuck := n.Lost || slices.Contains(p.Failed, n.ID) && slices.Contains(p.ELR, n.ID)
		return !stuck && !slices.Contains(p.ISR, n.ID)
	})
}

func (p *placement) movable() bool {
	return !p.Fixed && !p.stays && !p.Pinned && !p.Cancelled && !p.Moving && p.Leader >= 0 &&
		len(p.Failed) == 0 && !p.Unmeasured
}

// spreadOverRacks pursues goal 3. It keeps the preferred leader if it can.
func (pl *planner) spreadOverRacks(ps []placement) {
	if !slices.ContainsFunc(pl.nodes, func(n *node) bool { return n.rack > 0 }) {
		return
	}
	for j := range ps {
		p := &ps[j]
		for i := len(p.on) - 1; i >= 0 && p.movable(); i-- {
			if crowd := p.inRack(p.on[i], i); crowd > 0 && !p.on[i].Cordoned {
				if to, _ := pl.successor(p, i); to != nil && p.inRack(to, i) < crowd {
					pl.put(p, i, to, Racks)
				}
			}
		}
	}
}

func (pl *planner) moves() (moves []Move) {
	for _, why := range Reasons() {
		for i := range pl.partitions {
			p := &pl.partitions[i]
			if p.reason != why {
				continue
			}
			p.preferComplete()
			target := make([]int32, len(p.on))
			for j, n := range p.on {
				target[j] = n.ID
			}
			if p.recopy != nil || !slices.Equal(target, p.Replicas) {
				moves = append(moves, Move{i, target, p.recopy, why})
			}
		}
	}
	return moves
}
