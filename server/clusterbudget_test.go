package server

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/protocol/report"
)

// setBudget gives a running node a disk budget.
func (c *testCluster) setBudget(id int32, budget string) {
	c.t.Helper()
	c.client(id).alter(kmsg.ConfigResourceTypeBroker, fmt.Sprint(id), "log.disk.budget="+budget,
		"log.disk.budget.min.age.ms=0")
	c.await("the budget", func() bool {
		usage, _ := c.nodes[id].budget.Report("")
		return usage.Budget == budget
	})
}

// The next controller first hears from the partition's only node while that does not lead it.
func TestDrainAwaitsTheSizeAfterARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.start(1, 2, 3)
		source := c.controller()
		c.createTopic("t", [][]int32{{source}})
		c.client(source).fill("t", 18<<20)
		for _, id := range others(source) {
			c.setBudget(id, "16MiB")
		}
		if err := c.command(report.NodeDraining, source); err != nil {
			t.Fatal(err)
		}
		c.awaitWait("no other node has room")
		c.stop(source)
		time.Sleep(10 * time.Second)
		c.start(source)
		time.Sleep(2 * time.Minute)
		equal(t, "replicas", fmt.Sprint(c.partition("t", 0).Replicas), fmt.Sprint([]int32{source}))
		target := others(source)[0]
		c.setBudget(target, "1GiB")
		c.awaitReplicas("t", target)
	})
}

// The controller dies with the leadership of one partition and the only copy of another.
func TestRebuildOntoABudgetOutlivesTheController(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, append(slices.Clone(managed), "log.disk.budget=1GiB")...)
		c.start(1, 2, 3)
		lost := c.controller()
		left := others(lost)
		c.createTopic("t", [][]int32{{lost, left[0]}}, "balancer.exclude=true")
		c.createTopic("gone", [][]int32{{lost}}, "balancer.exclude=true")
		c.client(lost).fill("t", 1<<20)
		c.kill(lost)
		c.awaitReplicas("t", slices.Sorted(slices.Values(left))...)
	})
}

// The budgets keep both remaining nodes just below 90%.
func TestRebuildFitsOntoNodesThatAreAtTheirBudgets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, managed...)
		c.start(1, 2, 3)
		c.createTopic("logs", [][]int32{{1, 2}}, "balancer.exclude=true")
		c.createTopic("t", [][]int32{{1, 3}}, "balancer.exclude=true", "disk.budget.exempt=true")
		c.setBudget(1, "64MiB")
		c.setBudget(2, "64MiB")
		c.client(1).fill("t", 5<<20)
		c.client(1).fill("logs", 66<<20)
		c.kill(3)
		c.awaitReplicas("t", 1, 2)
	})
}

// The budget of node 3 trims its replica of t-0, and is raised before the balancer begins.
func TestBalancerLetsNoTrimmedReplicaLead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.start(1, 2, 3)
		c.setBudget(3, "16MiB")
		c.createTopic("t", [][]int32{{1, 3, 2}, {1, 3, 2}, {1, 3, 2}})
		c.client(1).fill("t", 18<<20)
		c.setBudget(3, "1GiB")
		for id, want := range map[int32]string{1: "map[]", 2: "map[]", 3: "map[t:[0]]"} {
			equal(t, "trimmed", fmt.Sprint(c.client(id).disk("").Trimmed), want)
		}
		c.client(1).alter(kmsg.ConfigResourceTypeBroker, "", "balancer.enable=true")
		c.await("node 3 to lead", func() bool {
			return slices.ContainsFunc(c.image().Topic("t").Partitions,
				func(p cluster.Partition) bool { return p.Leader == 3 })
		})
		time.Sleep(time.Minute)
		if p := c.partition("t", 0); p.Replicas[0] == 3 ||
			c.nodes[1].replicas.Get("t", 0).Offsets().Start != 0 {
			t.Errorf("%+v", p)
		}
	})
}

func TestTrimmedReplicaStaysSoWhateverTheSettings(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.start(1, 2, 3)
		c.setBudget(3, "16MiB")
		c.createTopic("t", [][]int32{{1, 3}})
		c.client(1).fill("t", 18<<20)
		c.setBudget(3, "")
		c.client(1).alter(kmsg.ConfigResourceTypeTopic, "t", "cleanup.policy=compact")
		c.stop(3)
		c.start(3)
		c.awaitFullISR("t")
		equal(t, "trimmed", fmt.Sprint(c.client(3).disk("").Trimmed), "map[t:[0]]")
	})
}

// A follower forgets its leader's start in a restart, and learns it again without a write.
func TestReplicaThatStartsWithItsLeaderIsNotTrimmed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.start(1, 2, 3)
		c.setBudget(1, "16MiB")
		c.createTopic("t", [][]int32{{1, 2, 3}})
		c.client(1).fill("t", 18<<20)
		for _, restarted := range []int32{3, 1} {
			c.stop(restarted)
			c.start(restarted)
			c.awaitFullISR("t")
			time.Sleep(5 * time.Second)
			for id, n := range c.nodes {
				if p := n.replicas.Get("t", 0); p.Offsets().Start == 0 || p.Space().Trimmed() {
					t.Errorf("node %d after the restart of %d: %+v", id, restarted, p.Offsets())
				}
			}
		}
	})
}
