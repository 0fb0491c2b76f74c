//go:build interop

package clustertools

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
)

// slowRate is a throttle far below the rate at which the workload writes "in".
const slowRate = 20_000

func TestReassignPartitions(t *testing.T) {
	c := newCluster(t, 3)
	c.Start()
	c.startLoad()
	c.step("empty node 1 with a generated plan", func() {
		p := c.generate("2,3")
		for _, topic := range []string{"__consumer_offsets", "__transaction_state", "in"} {
			moves := func(a assignment) bool { return a.Topic == topic && a.Replicas[0] != 1 }
			if !slices.ContainsFunc(p.Partitions, moves) {
				t.Fatalf("%s is not in %v", topic, p)
			}
		}
		c.move(p)
		c.verify(p)
	})

	before := c.plan(func(r []int32) []int32 { return r }, "in")
	slow := c.plan(onAllNodes, "in")
	began := time.Now()
	// The clients make progress, although one replica is fewer than min.insync.replicas.
	c.step("add replicas under a throttle", func() {
		c.wantLines(c.reassign(slow, "--execute", "--throttle", fmt.Sprint(slowRate)),
			"The inter-broker throttle limit was set to 20000 B/s", "Successfully started")
		c.wantLines(c.kafka("reassign-partitions", "--list"),
			`in-0: replicas: \d,1,\d\. adding: 1,\d\.$`, "in-3: ")
		c.wantLines(c.reassign(slow, "--verify"),
			"Reassignment of partition in-0 is still in progress")
	})
	c.step("cancel", func() {
		copied := c.logBytes(1, "in")
		allowed := slowRate * time.Since(began).Seconds()
		if copied == 0 || copied > allowed || len(c.throttles()) == 0 {
			t.Fatalf("node 1 has copied %.0f bytes of %.0f with %v", copied, allowed, c.throttles())
		}
		c.wantLines(c.reassign(slow, "--cancel"),
			"Successfully cancelled partition reassignments for: in-0,in-1,in-2,in-3")
		c.awaitPlan(before)
		c.awaitNoThrottles()
	})

	c.step("raise every factor to 3, and the throttle on the way", func() {
		p := c.plan(onAllNodes)
		c.reassign(p, "--execute", "--throttle", fmt.Sprint(slowRate))
		c.move(p, "--additional", "--throttle", "100000000")
		c.verify(p)
		c.awaitNoThrottles()
		c.wantLines(c.kafka("reassign-partitions", "--list"), "No partition reassignments found")
	})
	c.step("reorder, and elect the preferred leaders", func() {
		c.move(c.plan(func(r []int32) []int32 { return append(r[1:], r[0]) }))
		c.kafka("leader-election", "--election-type", "preferred", "--all-topic-partitions")
		c.await(func() (err error) {
			c.topics().EachPartition(func(d kadm.PartitionDetail) {
				if d.Leader != d.Replicas[0] {
					err = fmt.Errorf("the leader is not the preferred one: %+v", d)
				}
			})
			return err
		})
	})
	c.step("lower every factor to 2, without the leader", func() {
		p := c.plan(func(r []int32) []int32 { return r[1:] })
		out, _ := c.tryKafka("reassign-partitions", "--execute",
			"--disallow-replication-factor-change", "--reassignment-json-file", c.jsonFile(p))
		c.wantLines(out, "in-0: The replication factor is changed from 3 to 2")
		c.move(p)
	})
	c.finish()
}

// onAllNodes appends the missing ones of nodes 1 to 3.
func onAllNodes(replicas []int32) []int32 {
	for id := int32(1); id <= 3; id++ {
		if !slices.Contains(replicas, id) {
			replicas = append(replicas, id)
		}
	}
	return replicas
}

// logBytes returns the size of a topic's segments on a node.
func (c *cluster) logBytes(id int32, topic string) (bytes float64) {
	names, err := filepath.Glob(filepath.Join(c.Node(id).Dir(), topic+"-?", "*.log"))
	c.must(err)
	for _, name := range names {
		info, err := os.Stat(name)
		c.must(err)
		bytes += float64(info.Size())
	}
	return bytes
}

// throttles returns the replication throttles that are set on node 1 and on any topic.
func (c *cluster) throttles() (set []string) {
	brokers, err1 := c.admin.DescribeBrokerConfigs(c.ctx, 1)
	topics, err2 := c.admin.DescribeTopicConfigs(c.ctx, c.topics().Names()...)
	c.must(errors.Join(err1, err2))
	for _, r := range append(brokers, topics...) {
		c.must(r.Err)
		for _, s := range r.Configs {
			if strings.Contains(s.Key, ".replication.throttled.") && s.MaybeValue() != "" {
				set = append(set, r.Name+": "+s.Key)
			}
		}
	}
	return set
}

func (c *cluster) awaitNoThrottles() {
	c.t.Helper()
	c.await(func() error {
		if set := c.throttles(); len(set) > 0 {
			return fmt.Errorf("throttles remain: %q", set)
		}
		return nil
	})
}
