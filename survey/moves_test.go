package survey

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/balance"
	"oncelog/protocol/report"
)

// racked returns nodes 1 to n with one letter of racks each. A space is no rack.
func racked(racks string) (nodes []Node) {
	for i, r := range racks {
		nodes = append(nodes, Node{ID: int32(i + 1), Rack: strings.TrimSpace(string(r))})
	}
	return nodes
}

// placed returns a topic whose partitions are in sync and led by their first replicas.
func placed(topic string, n, factor int, replicas ...int32) (all []placement) {
	for i := range int32(n) {
		at := int(i) % len(replicas)
		ids := slices.Concat(replicas[at:], replicas[:at])
		all = append(all, placement{TopicPartition{topic, i}, ids, ids, ids[0], 100, factor})
	}
	return all
}

// applied plans, and returns the partitions as they are afterwards.
func applied(
	t *testing.T, o PlanOptions, nodes []Node, dirs map[int32]LogDirs, all []placement,
) (*ReplicaPlan, []placement) {
	t.Helper()
	plan, err := o.plan(nodes, dirs, all, nil)
	if err != nil {
		t.Fatal(err)
	}
	all = slices.Clone(all)
	for _, c := range plan.Changes {
		p := &all[slices.IndexFunc(all,
			func(p placement) bool { return p.TopicPartition == c.TopicPartition })]
		p.replicas = c.To
		p.isr = c.To
		p.leader = c.To[0]
	}
	return plan, all
}

func loads(all []placement) string {
	replicas := map[int32]int{}
	leaders := map[int32]int{}
	for _, p := range all {
		leaders[p.replicas[0]]++
		for _, id := range p.replicas {
			replicas[id]++
		}
	}
	return strings.ReplaceAll(fmt.Sprint(replicas, leaders), "map", "")
}

func TestPlansAreEvenAndCopyLittle(t *testing.T) {
	var small []placement
	for _, name := range []string{"a", "b", "c"} {
		small = append(small, placed(name, 1, 2, 1)...)
	}
	for _, c := range []struct {
		name   string
		o      PlanOptions
		racks  string
		all    []placement
		copies int64
		want   string // replicas and leaders by node
	}{
		{"one node to three", PlanOptions{}, "   ", placed("t", 6, 3, 1), 12,
			"[1:6 2:6 3:6] [1:2 2:2 3:2]"},
		{"small topics", PlanOptions{}, "    ", small, 3, "[1:3 2:1 3:1 4:1] [1:1 2:1 3:1]"},
		{"lower", PlanOptions{}, "   ", placed("t", 6, 2, 1, 2, 3), 0,
			"[1:4 2:4 3:4] [1:2 2:2 3:2]"},
		{"racks first", PlanOptions{}, "aaab", placed("t", 4, 2, 1), 4, "[1:4 4:4] [1:2 4:2]"},
		{"no racks", PlanOptions{IgnoreRacks: true}, "aab", placed("t", 6, 2, 1), 6,
			"[1:6 2:3 3:3] [1:2 2:2 3:2]"},
		{"drain", PlanOptions{Nodes: []int32{2, 3, 4}}, "    ", placed("t", 3, 3, 1, 2, 3), 3,
			"[2:3 3:3 4:3] [2:1 3:1 4:1]"},
		{"three nodes to six", PlanOptions{Rebalance: true}, "abcabc", placed("t", 6, 3, 1, 2, 3),
			9, "[1:3 2:3 3:3 4:3 5:3 6:3] [1:1 2:1 3:1 4:1 5:1 6:1]"},
		{"even already", PlanOptions{Rebalance: true}, "   ", placed("t", 6, 3, 1, 2, 3), 0,
			"[1:6 2:6 3:6] [1:2 2:2 3:2]"},
	} {
		dirs := map[int32]LogDirs{}
		for _, n := range racked(c.racks) {
			dirs[n.ID] = LogDirs{FreeBytes: -1}
		}
		plan, after := applied(t, c.o, racked(c.racks), dirs, c.all)
		if got := loads(after); got != c.want || plan.Bytes != 100*c.copies {
			t.Errorf("%s: %s with %d bytes: %v", c.name, got, plan.Bytes, plan.Changes)
		}
		if again, _ := applied(t, c.o, racked(c.racks), dirs, after); len(again.Changes) > 0 {
			t.Errorf("%s: the second plan is %v", c.name, again.Changes)
		}
	}
}

// In random clusters, a plan reaches the factor, keeps the leader, and adds no replica to a node
// that is fenced or cordoned.
func TestPlansKeepTheirRules(t *testing.T) {
	for seed := range uint64(200) {
		rng := rand.New(rand.NewPCG(seed, 0))
		nodes := racked("aabbc c")
		dirs := map[int32]LogDirs{}
		fenced := rng.Int32N(7) + 1
		cordoned := rng.Int32N(7) + 1
		for i, n := range nodes {
			nodes[i].Fenced = n.ID == fenced
			dirs[n.ID] = LogDirs{FreeBytes: -1, Cordoned: n.ID == cordoned}
		}
		all := placed("t", 10, rng.IntN(5)+1, 1)
		for i := range all {
			p := &all[i]
			p.replicas = nil
			for _, id := range rng.Perm(7)[:rng.IntN(4)+2] {
				p.replicas = append(p.replicas, int32(id+1))
			}
			p.isr = without(p.replicas, []int32{fenced})
			p.leader = p.isr[0]
		}
		plan, after := applied(t, PlanOptions{}, nodes, dirs, all)
		for _, c := range plan.Changes {
			leader := all[c.Partition].leader
			if slices.Contains(c.To, cordoned) || slices.Contains(without(c.To, c.From), fenced) ||
				leader != cordoned && !slices.Contains(c.To, leader) {
				t.Fatalf("seed %d: %+v", seed, c)
			}
		}
		for _, p := range after {
			if len(slices.Compact(slices.Sorted(slices.Values(p.replicas)))) != p.factor {
				t.Fatalf("seed %d: %+v", seed, p)
			}
		}
	}
}

func TestPlansSayWhatIsMissing(t *testing.T) {
	nodes := racked("    ")
	nodes[3].Fenced = true
	dirs := map[int32]LogDirs{2: {FreeBytes: 150}, 3: {Cordoned: true}}
	for want, all := range map[string][]placement{
		"t needs 3 replicas, and only 2 nodes can hold one (node 3 is cordoned, " +
			"node 4 is fenced)": placed("t", 1, 3, 1),
		"node 2 would get 200 B, but has only 150 B free": placed("t", 2, 2, 1),
	} {
		if _, err := (PlanOptions{}).plan(nodes, dirs, all, nil); fmt.Sprint(err) != want {
			t.Errorf("got %v, want %s", err, want)
		}
	}
	down := placed("t", 1, 1, 3, 4) // Node 3 is cordoned, and only the fenced node 4 may stay.
	_, err := PlanOptions{Nodes: []int32{3, 4}}.plan(nodes, dirs, down, nil)
	const want = "t-0 would have replicas only on nodes that are down, [4]"
	if !strings.HasPrefix(fmt.Sprint(err), want) {
		t.Errorf("got %v, want %s", err, want)
	}
	offline := placed("t", 1, 2, 4)
	offline[0].leader = -1
	if plan, _ := applied(t, PlanOptions{}, nodes, dirs, offline); len(plan.Skipped) != 1 ||
		len(plan.Changes) > 0 {
		t.Errorf("%+v", plan)
	}
}

var movingZero = TopicPartition{"t", 0}

// sampleOf returns a reassignment from node 1 to node 2 at a second, with the sizes of their
// replicas.
func sampleOf(second int64, sizes ...int64) *reassignmentSample {
	s := &reassignmentSample{
		time: time.Unix(second, 0), nodes: map[int32]*movingNode{},
		moves: map[TopicPartition]Reassignment{
			movingZero: NewReassignment(movingZero, []int32{1}, []int32{2}),
		},
		rows: map[TopicPartition]kmsg.MetadataResponseTopicPartition{
			movingZero: {Leader: 1, ISR: []int32{1}},
		},
		lists: settings{"t": {leaderList: "0:1", followerList: "10:2, 0:2"}},
	}
	for i, size := range sizes {
		s.nodes[int32(i+1)] = &movingNode{rates: map[string]string{}, LogDirs: LogDirs{
			FreeBytes: 1 << 20,
			Replicas:  map[TopicPartition]StoredReplica{movingZero: {Bytes: size}},
		}}
	}
	return s
}

func TestAMoveSaysWhyItWaits(t *testing.T) {
	rate := func(node int32, key, value string) func(*reassignmentSample) {
		return func(s *reassignmentSample) { s.nodes[node].rates[key] = value }
	}
	for want, harm := range map[string]func(*reassignmentSample){
		"":                   func(*reassignmentSample) {},
		"Node 2 is down":     func(s *reassignmentSample) { delete(s.nodes, 2) },
		"The leader, node 1": func(s *reassignmentSample) { delete(s.nodes, 1) },
		"There is no leader": func(s *reassignmentSample) { clear(s.rows) },
		"The disk of node 2": func(s *reassignmentSample) { s.nodes[2].FreeBytes = 599 },
		"Node 2 has used up": func(s *reassignmentSample) { s.nodes[2].overBudget = true },
		"Node 2 copies nothing": func(s *reassignmentSample) {
			s.nodes[2] = sampleOf(0, 0,
				100).nodes[2]
		},
		"Throttled to 200 B/s":   rate(1, leaderRate, "200"),
		"Throttled to 300 B/s":   rate(2, followerRate, "300"),
		"Producers write faster": rate(2, followerRate, "40"),
		"Paused":                 rate(1, leaderRate, "0"),
	} {
		s := sampleOf(2, 1100, 500)
		harm(s)
		moves := s.progress(sampleOf(0, 1000, 100))
		waits := moves.Waits()
		stalled := want != "" && !strings.HasPrefix(want, "Throttled")
		if got := fmt.Sprint(waits); !strings.HasPrefix(got, "["+want) ||
			(want == "") != (waits == nil) || stalled != (moves.SecondsLeft < 0) ||
			waits != nil && (waits[0].Stalled != stalled || waits[0].Remedy == "") {
			t.Errorf("want %q, got %s and %s", want, got, moves.Summary())
		}
		const summary = "1 partition, 600 B to copy at 200 B/s, about 5s left"
		if !stalled && moves.Summary() != summary {
			t.Error(moves.Summary())
		}
	}
}

func TestThrottledMoveHasNoRateBetweenFetches(t *testing.T) {
	s := sampleOf(2, 1000, 100)
	s.nodes[1].rates[leaderRate] = "200"
	if got := s.progress(sampleOf(0, 1000, 100)).Summary(); got != "1 partition, 900 B to copy" {
		t.Error(got)
	}
}

// After an operator's rebalance, the controller's balancer finds nothing left to do.
func TestRebalanceAgreesWithTheBalancer(t *testing.T) {
	for seed := range uint64(200) {
		rng := rand.New(rand.NewPCG(seed, 1))
		nodes := racked([]string{"     ", "aabbcc", "abab"}[seed%3])
		dirs := map[int32]LogDirs{}
		input := balance.Cluster{Balance: true}
		for _, n := range nodes {
			size := (1 + rng.Int64N(2)) << 40
			dirs[n.ID] = LogDirs{FreeBytes: -1, TotalBytes: size}
			input.Nodes = append(input.Nodes,
				balance.Node{ID: n.ID, Rack: n.Rack, Capacity: size, Room: size})
		}
		var all []placement
		for _, name := range []string{"a", "b", "c"} {
			factor := 1 + rng.IntN(3)
			all = append(all, placed(name, 1+rng.IntN(20), factor, []int32{1, 2, 3}[:factor]...)...)
		}
		for i := range all {
			all[i].bytes = rng.Int64N(1 << 30)
		}
		_, after := applied(t, PlanOptions{Rebalance: true}, nodes, dirs, all)
		for _, p := range after {
			input.Partitions = append(input.Partitions, balance.Partition{
				Topic: int32(p.Topic[0]), Replicas: p.replicas, ISR: p.isr, Leader: p.leader,
				Factor: p.factor, Bytes: p.bytes,
			})
		}
		again, _ := applied(t, PlanOptions{Rebalance: true}, nodes, dirs, after)
		if len(again.Changes) > 0 {
			t.Errorf("seed %d: a second plan has %s", seed, targets(again))
		}
		if moves, _ := balance.Plan(input); len(moves) > 0 {
			t.Errorf("seed %d: the balancer goes on with %+v", seed, moves)
		}
	}
}

func targets(plan *ReplicaPlan) (text string) {
	for _, c := range plan.Changes {
		text += fmt.Sprint(c.TopicPartition, c.To, " ")
	}
	return strings.TrimSpace(text + strings.Join(plan.Notes, " "))
}

func TestPlansAvoidWhatTheBalancerAvoids(t *testing.T) {
	const gib = 1 << 30
	degraded := func(factor int) []placement {
		all := placed("t", 1, factor, 3, 1)
		all[0].isr = []int32{1}
		all[0].leader = 1
		return all
	}
	leaving := placed("t", 1, 2, 2) // A reassignment from node 1 is in progress.
	leaving[0].isr = []int32{1}
	leaving[0].leader = 1
	limited := PlanOptions{limits: map[int32]diskLimit{2: {percent: 85}}}
	rebalance := limited
	rebalance.Rebalance = true
	budgeted := PlanOptions{Rebalance: true, limits: map[int32]diskLimit{2: {budgeted: true}}}
	excluding := rebalance
	excluding.excluded = map[string]bool{"t": true}
	for _, c := range []struct {
		name   string
		o      PlanOptions
		fenced int32
		full   int32 // 90% of its disk
		all    []placement
		want   string
	}{
		{"a leader that leaves", PlanOptions{Nodes: []int32{2, 3}}, 0, 0, leaving, "t-0 [2 3]"},
		{"the only live replica", rebalance, 3, 0, degraded(2),
			"Not balanced, because a replica is out of sync: t-0"},
		{"a target that is down", PlanOptions{Nodes: []int32{2, 3}}, 3, 0, degraded(1), "t-0 [2]"},
		{"an excluded topic", excluding, 0, 0, placed("t", 3, 1, 1),
			"Not balanced, because of balancer.exclude: t."},
		{"a full budget", budgeted, 0, 0, placed("t", 3, 1, 1),
			"t-0 [3] Node 2 gets no more data, because of its log.disk.budget."},
		{"a full disk", rebalance, 0, 2, placed("t", 3, 1, 1),
			"t-0 [3] Node 2 gets no more data, because of balancer.max.disk.percent=85."},
		{"a full disk in the other rack", limited, 0, 2, placed("t", 1, 2, 1),
			"t-0 [1 2] Node 2 is filled"},
		{"a disk with room", PlanOptions{limits: limited.limits, IgnoreRacks: true}, 0, 2,
			placed("t", 1, 2, 1), "t-0 [1 3]"},
		{"no disk with room", limited, 0, 2, placed("t", 1, 3, 1),
			"t-0 [1 2 3] Node 2 is filled beyond balancer.max.disk.percent=85, because no other " +
				"node can take its new replicas"},
		{"one partition without room", limited, 0, 2,
			append(placed("a", 1, 3, 1), placed("b", 1, 2, 2)...),
			"a-0 [1 2 3] b-0 [2 1] Node 2 is filled"},
	} {
		nodes := racked("aba")
		dirs := map[int32]LogDirs{}
		for i, n := range nodes {
			nodes[i].Fenced = n.ID == c.fenced
			dirs[n.ID] = LogDirs{TotalBytes: 100 * gib, FreeBytes: 50 * gib}
		}
		dirs[c.full] = LogDirs{TotalBytes: 100 * gib, FreeBytes: 10 * gib}
		plan, _ := applied(t, c.o, nodes, dirs, c.all)
		if !strings.HasPrefix(targets(plan), c.want) {
			t.Errorf("%s: %s", c.name, targets(plan))
		}
	}
}

func TestPlanBeyondABudgetNeedsConsent(t *testing.T) {
	usage := report.DiskUsage{Disks: []report.Disk{{Stage: report.StageOK, TargetBytes: 10}}}
	o := PlanOptions{limits: map[int32]diskLimit{2: diskLimitOf(usage)}}
	dirs := map[int32]LogDirs{1: {FreeBytes: -1}, 2: {FreeBytes: -1}}
	_, err := o.plan(racked("aa"), dirs, placed("t", 1, 2, 1), nil)
	if !strings.Contains(fmt.Sprint(err), "deletes records after 10 B more") {
		t.Error(err)
	}
	o.ExceedBudget = true
	plan, err := o.plan(racked("aa"), dirs, placed("t", 1, 2, 1), nil)
	if err != nil || !strings.Contains(targets(plan), "filled beyond its log.disk.budget") {
		t.Errorf("%+v, %v", plan, err)
	}
}

func TestRebalanceSpreadsEachTopic(t *testing.T) {
	nodes := racked("   ")
	dirs := map[int32]LogDirs{1: {FreeBytes: -1}, 2: {FreeBytes: -1}, 3: {FreeBytes: -1}}
	var all []placement // Each node leads all partitions of one topic.
	for i, name := range []string{"a", "b", "c"} {
		for _, p := range placed(name, 3, 3, 1, 2, 3) {
			p.replicas = slices.Concat([]int32{1, 2, 3}[i:], []int32{1, 2, 3}[:i])
			p.leader = p.replicas[0]
			all = append(all, p)
		}
	}
	_, after := applied(t, PlanOptions{Rebalance: true}, nodes, dirs, all)
	for topic := range slices.Chunk(after, 3) {
		if got := loads(topic); got != "[1:3 2:3 3:3] [1:1 2:1 3:1]" {
			t.Errorf("%s has %s", topic[0].Topic, got)
		}
	}

	// Other topics fill most of the large disk of node 3.
	for id, size := range map[int32]int64{1: 1 << 40, 2: 1 << 40, 3: 4 << 40} {
		dirs[id] = LogDirs{TotalBytes: size, FreeBytes: 900 << 30}
	}
	even := placed("t", 30, 1, 1)
	for i := range even {
		id := []int32{int32(i%3 + 1)}
		even[i] = placement{even[i].TopicPartition, id, id, id[0], 10 << 30, 1}
	}
	plan, _ := applied(t, PlanOptions{Rebalance: true, Topics: []string{"t"}}, nodes, dirs, even)
	if len(plan.Changes) > 0 {
		t.Error(targets(plan))
	}
}
