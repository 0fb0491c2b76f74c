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
// nodes cost, and how long a killed node's partitions have no other leader.
func TestLargeClusterFailsOver(t *testing.T) {
	c := newCluster(t, 3)
	for len(c.Nodes) < *size {
		c.Add("broker")
	}
	began := time.Now()
	c.Start()
	t.Logf("%d nodes are ready after %.1f s", *size, time.Since(began).Seconds())
	admin := kadm.NewClient(workload.Brokers(c.Addrs()).NewClient())
	_, err := admin.CreateTopic(c.ctx, int32(4**size), 3, nil, "wide")
	c.must(err)
	admin.Close()
	c.awaitHealthy()
	c.logIdleCost(20*time.Second, map[string]*brokertest.Node{
		"the controller": c.leader(), "another voter": c.follower(), "an observer": c.Node(4),
	})

	c.startLoad()
	c.step("raise every factor to 3", func() {
		_, err := c.exec(brokertest.Binary(t), "replicas", "--all", "3", c.bootstrap())
		c.must(err)
	})
	times := map[string][]time.Duration{}
	for round := range int32(5) {
		for name, victim := range map[string]func() *brokertest.Node{
			"the controller": c.leader, "another voter": c.follower,
			"an observer": func() *brokertest.Node { return c.Node(4 + round) },
		} {
			c.step("kill "+name, func() {
				n := victim()
				times[name] = append(times[name], c.failOver(n).Round(time.Millisecond))
				n.Restart()
				c.awaitHealthy()
			})
		}
	}
	load, _ := os.ReadFile("/proc/loadavg")
	t.Logf("new leaders after %v, at a load average of %s", times, load)
	c.finish()
}

// follower returns a voter that is not the active controller.
func (c *cluster) follower() *brokertest.Node { return c.Node(c.leader().ID()%3 + 1) }

// failOver kills a node, and returns the time until the last node names other leaders for all its
// partitions.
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
	return time.Since(began)
}

func (c *cluster) logIdleCost(period time.Duration, nodes map[string]*brokertest.Node) {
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
	before := map[string]time.Duration{}
	for name, n := range nodes {
		before[name] = cpu(n)
	}
	workload.Wait(c.ctx, period)
	for name, n := range nodes {
		status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", n.PID()))
		c.t.Logf("idle, %s uses %.2f%% of a core and %s", name,
			100*(cpu(n)-before[name]).Seconds()/period.Seconds(),
			regexp.MustCompile(`VmRSS:.*`).Find(status))
	}
}
