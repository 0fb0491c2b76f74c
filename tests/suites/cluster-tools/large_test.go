//go:build interop

package clustertools

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/tests/brokertest"
	"oncelog/tests/workload"
)

var size = flag.Int("nodes", 30, "the size of the cluster in TestLargeClusterFailsOver")

// Three voters and many observers each lead four partitions of one topic. The test logs what idle
// nodes cost, and how long a killed node's partitions have no other leader. The kills are
// then repeated under the workload.
func TestLargeClusterFailsOver(t *testing.T) {
	c := newCluster(t, 3)
	for len(c.Nodes) < *size {
		c.Add("broker")
	}
	began := time.Now()
	c.Start()
	t.Logf("%d nodes are ready after %.1f s", *size, time.Since(began).Seconds())
	c.connect()
	_, err := c.admin.CreateTopic(c.ctx, int32(4**size), 3, nil, "wide")
	c.must(err)
	c.awaitHealthy()
	kinds := map[string]func() *brokertest.Node{
		"the controller": c.leader, "another voter": c.follower,
		"an observer": func() *brokertest.Node { return c.Node(4) },
	}
	c.logIdleCost(10*time.Second, kinds)
	for kind, victim := range kinds {
		var times []time.Duration
		for range 5 {
			times = append(times, c.failOver(victim()).Round(time.Millisecond))
		}
		load, _ := os.ReadFile("/proc/loadavg")
		t.Logf("without %s, new leaders after %v; load average %.5s", kind, times, load)
	}

	c.startLoad()
	c.step("raise every factor to 3", func() {
		_, err := c.exec(brokertest.Binary(t), "replicas", "--all", "3", c.bootstrap())
		c.must(err)
	})
	for kind, victim := range kinds {
		c.step("kill "+kind, func() { c.failOver(victim()) })
	}
	c.finish()
}

// follower returns a voter that is not the active controller.
func (c *cluster) follower() *brokertest.Node { return c.Node(c.leader().ID()%3 + 1) }

// failOver kills a node, and returns the time until the last node names other leaders for all its
// partitions. It then starts the node again.
func (c *cluster) failOver(n *brokertest.Node) time.Duration {
	c.t.Helper()
	witness := workload.Brokers{c.Nodes[len(c.Nodes)-1].Addr()}.NewClient()
	defer witness.Close()
	leaders := func() (ids []int32) {
		resp, err := new(kmsg.MetadataRequest).RequestWith(c.ctx, witness.SeedBrokers()[0])
		c.must(err)
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				ids = append(ids, p.Leader)
			}
		}
		return ids
	}
	c.await(func() error {
		_, err := c.admin.ElectLeaders(c.ctx, kadm.ElectPreferredReplica, nil)
		if !slices.Contains(leaders(), n.ID()) {
			err = fmt.Errorf("node %d leads nothing", n.ID())
		}
		return err
	})
	began := time.Now()
	n.Kill()
	for slices.ContainsFunc(leaders(), func(id int32) bool { return id == n.ID() || id < 0 }) {
		workload.Wait(c.ctx, 5*time.Millisecond)
	}
	took := time.Since(began)
	n.Restart()
	c.awaitHealthy()
	return took
}

func (c *cluster) logIdleCost(period time.Duration, kinds map[string]func() *brokertest.Node) {
	cpu := func(n *brokertest.Node) (total time.Duration) {
		threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/schedstat", n.PID()))
		for _, name := range threads {
			var running time.Duration
			data, _ := os.ReadFile(name)
			fmt.Sscan(string(data), &running)
			total += running
		}
		return total
	}
	nodes := map[string]*brokertest.Node{}
	before := map[string]time.Duration{}
	for kind, node := range kinds {
		nodes[kind] = node()
	}
	for kind, n := range nodes {
		before[kind] = cpu(n)
	}
	workload.Wait(c.ctx, period)
	for kind, n := range nodes {
		status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", n.PID()))
		c.t.Logf("idle, %s uses %.2f%% of a core and %s", kind,
			100*(cpu(n)-before[kind]).Seconds()/period.Seconds(),
			regexp.MustCompile(`VmRSS:.*`).Find(status))
	}
}
