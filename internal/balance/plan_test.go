package balance

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"
)

const gib = 1 << 30

// fields are the words of a line in a script: flags, and key=value.
type fields []string

func (f fields) has(flag string) bool { return slices.Contains(f, flag) }

func (f fields) text(key string) string {
	for _, word := range f {
		if value, ok := strings.CutPrefix(word, key+"="); ok {
			return value
		}
	}
	return ""
}

func (f fields) number(key string, fallback int64) int64 {
	if n, err := strconv.ParseInt(f.text(key), 10, 64); err == nil {
		return n
	}
	return fallback
}

func ids(list string) (all []int32) {
	for text := range strings.SplitSeq(list, ",") {
		if id, err := strconv.Atoi(text); err == nil {
			all = append(all, int32(id))
		}
	}
	return all
}

// TestScripts runs testdata. Sizes are in GiB. Use -rewrite to update the output, and review it.
func TestScripts(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		datadriven.RunTest(t, path, func(t *testing.T, td *datadriven.TestData) string {
			if td.Cmd == "votes" {
				return runVotes(t, td)
			}
			c := Cluster{Balance: !td.HasArg("hold"), BalancingDisks: td.HasArg("leveling")}
			c.Now = td.HasArg("now")
			for line := range strings.Lines(td.Input) {
				c.parse(strings.Fields(line))
			}
			var out strings.Builder
			moves, waits := Plan(c)
			for _, m := range moves {
				fmt.Fprintf(&out, "%d: %v -> %v %s", m.Partition,
					c.Partitions[m.Partition].Replicas,
					m.Target, m.Reason)
				if m.Recopy != nil {
					fmt.Fprint(&out, ", again on ", m.Recopy)
				}
				fmt.Fprintln(&out)
			}
			for _, w := range waits {
				fmt.Fprintf(&out, "%d: %s of node %d waits: %s\n", w.Partition, w.Reason, w.Node,
					w.Cause)
			}
			return out.String()
		})
	})
}

// parse adds "node IDS ..." or "on IDS ...".
func (c *Cluster) parse(f fields) {
	if f[0] == "node" {
		for _, id := range ids(f[1]) {
			c.Nodes = append(c.Nodes, Node{
				ID: id, Rack: f.text("rack"), Away: f.has("away") || f.has("lost"),
				Lost:     f.has("lost"),
				Cordoned: f.has("cordoned"), Draining: f.has("draining"),
				Capacity: f.number("capacity", 1000) * gib, Room: f.number("room", 1000) * gib,
				Unmeasured: f.has("unmeasured"), TakesUnmeasured: f.has("takes-unmeasured"),
				AtBudget: f.has("at-budget"), Headroom: f.number("headroom", 0) * gib,
			})
		}
		return
	}
	leader := int32(f.number("leader", int64(ids(f[1])[0])))
	if f.has("leaderless") {
		leader = -1
	}
	for range f.number("times", 1) {
		c.Partitions = append(c.Partitions, Partition{
			Topic: int32(f.number("topic", 0)), Replicas: ids(f[1]), Failed: ids(f.text("failed")),
			Faulty: ids(f.text("faulty")),
			Factor: int(f.number("factor", 1)), Bytes: f.number("size", 0) * gib,
			Rate: f.number("rate", 0), Leader: leader, Moving: f.has("moving"),
			Internal: f.has("internal"),
			Pinned:   f.has("pinned"), ISR: ids(f.text("isr")), ELR: ids(f.text("elr")),
			Unmeasured: f.has("unmeasured"), Trimmed: ids(f.text("trimmed")), Kept: f.has("kept"),
		})
	}
}

// runVotes prints the changes until the voters are at rest. The first voter leads.
func runVotes(t *testing.T, td *datadriven.TestData) (out string) {
	var all []Controller
	for line := range strings.Lines(td.Input) {
		f := fields(strings.Fields(line))
		for _, id := range ids(f[0]) {
			all = append(all, Controller{
				ID: id, Rack: f.text("rack"), Dedicated: f.has("dedicated"), Voter: f.has("voter"),
				Leader: len(all) == 0, Ready: !f.has("silent") && !f.has("down"),
				Silent: f.has("silent"), Leaving: f.has("drained") || f.has("removed"),
				Removed: f.has("removed"),
			})
		}
	}
	target := Voters(all)
	managed := !td.MaybeScanArgs(t, "target", new(int))
	td.MaybeScanArgs(t, "target", &target)
	for range 20 {
		c := NextVote(all, target, managed)
		if c == nil {
			return out
		}
		c.Voter = !c.Voter
		out += fmt.Sprintln(map[bool]string{true: "promote", false: "demote"}[c.Voter], c.ID)
	}
	return out + "and so on\n"
}

// randomCluster places topics of uneven sizes on the first used nodes, three replicas each.
func randomCluster(rng *rand.Rand, nodes, used, topics, partitions int) Cluster {
	c := Cluster{Balance: true}
	for id := range nodes {
		c.Nodes = append(c.Nodes, Node{ID: int32(id), Capacity: 1 << 50, Room: 1 << 50})
	}
	for topic := range topics {
		mean := math.Exp(rng.NormFloat64()) * gib
		for range 1 + rng.IntN(2*partitions-1) {
			first := rng.IntN(used)
			p := Partition{
				Topic: int32(topic), Bytes: int64(mean * (0.5 + rng.Float64())),
				Rate: rng.Int64N(1 << 20),
			}
			for i := range 3 {
				p.Replicas = append(p.Replicas, int32((first+i)%used))
			}
			p.Leader = p.Replicas[0]
			c.Partitions = append(c.Partitions, p)
		}
	}
	return c
}

// settle executes plans until there is no reassignment, and checks the package's invariants. It
// returns the bytes that were copied.
func settle(t *testing.T, c *Cluster) (copied int64) {
	t.Helper()
	c.Now = true
	for range 2000 {
		moves, _ := Plan(*c)
		if len(moves) == 0 {
			return copied
		}
		c.BalancingDisks = slices.ContainsFunc(moves, func(m Move) bool { return m.Reason == Fill })
		for _, m := range moves {
			p := &c.Partitions[m.Partition]
			if distinct := slices.Compact(slices.Sorted(slices.Values(m.Target))); p.Leader < 0 ||
				len(distinct) != len(m.Target) || len(m.Target) < len(p.Replicas) {
				t.Fatalf("%+v gets %+v", *p, m)
			}
			for i := range c.Nodes {
				n := &c.Nodes[i]
				had := slices.Contains(p.Replicas, n.ID)
				has := slices.Contains(m.Target, n.ID)
				switch {
				case had && !has:
					n.Room += p.Bytes
				case had == has:
				case n.Away || n.Cordoned || n.Draining || p.Bytes > max(n.Room, 0):
					t.Fatalf("%+v gets a replica of %+v", *n, *p)
				default:
					n.Room -= p.Bytes
					copied += p.Bytes
				}
			}
			p.Replicas = m.Target
			p.Leader = m.Target[0]
		}
	}
	t.Fatal("the plans do not end")
	return 0
}

func TestGrowthCopiesLittleMoreThanItMust(t *testing.T) {
	worst := 0.0
	for seed := range uint64(200) {
		c := randomCluster(rand.New(rand.NewPCG(seed, 0)), 6, 3, 10+int(seed%40), 8)
		copied := settle(t, &c)
		total := int64(0)
		held := make([]int64, 6)
		for _, p := range c.Partitions {
			for _, id := range p.Replicas {
				total += p.Bytes
				held[id] += p.Bytes
			}
		}
		// At least half of all bytes have to reach the new nodes.
		ratio := float64(copied) / float64(total/2)
		worst = max(worst, ratio)
		if ratio > 1.1 {
			t.Errorf("seed %d: copied %.2f times the minimum", seed, ratio)
		}
		if mean := total / 6; slices.Max(held) > mean+mean/10 || slices.Min(held) < mean-mean/10 {
			t.Errorf("seed %d: the nodes hold %v", seed, held)
		}
	}
	t.Logf("at most %.3f times the minimum", worst)
}

func TestPlansEnd(t *testing.T) {
	for seed := range uint64(500) {
		rng := rand.New(rand.NewPCG(seed, 1))
		nodes := 3 + rng.IntN(8)
		racks := 1 + rng.IntN(4)
		c := randomCluster(rng, nodes, 3+rng.IntN(nodes-2), 1+rng.IntN(8), 1+rng.IntN(6))
		for i := range c.Nodes {
			n := &c.Nodes[i]
			n.Rack = fmt.Sprint(rng.IntN(racks))
			n.Capacity = (1 + rng.Int64N(3)) * 100 * gib
			n.Cordoned = rng.IntN(10) == 0
			n.Draining = rng.IntN(10) == 0
			n.Lost = rng.IntN(15) == 0
			n.Away = n.Lost
			n.Room = rng.Int64N(n.Capacity) - 10*gib
		}
		for i := range c.Partitions {
			p := &c.Partitions[i]
			p.Replicas = p.Replicas[:1+rng.IntN(3)]
			p.Factor = rng.IntN(4)
			p.Pinned = rng.IntN(20) == 0
			if rng.IntN(20) == 0 {
				p.Leader = -1
			}
		}
		t.Run(fmt.Sprint(seed), func(t *testing.T) { settle(t, &c) })
	}
}

// BenchmarkPlan plans about 100,000 partitions on 100 nodes.
func BenchmarkPlan(b *testing.B) {
	for _, used := range []int{50, 100} {
		for _, perTopic := range []int{1, 100, 10_000} {
			c := randomCluster(rand.New(rand.NewPCG(1, 2)), 100, used, 100_000/perTopic, perTopic)
			for i := range c.Nodes {
				c.Nodes[i].Rack = fmt.Sprint(i % 3)
			}
			b.Run(fmt.Sprintf("used=%d/partitions=%d", used, perTopic), func(b *testing.B) {
				for b.Loop() {
					Plan(c)
				}
				b.ReportMetric(float64(len(c.Partitions)), "partitions")
			})
		}
	}
}
