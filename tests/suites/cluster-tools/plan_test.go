//go:build interop

package clustertools

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
)

// A plan is the file that kafka-reassign-partitions executes.
type plan struct {
	Version    int          `json:"version"`
	Partitions []assignment `json:"partitions"`
}

type assignment struct {
	Topic     string  `json:"topic"`
	Partition int32   `json:"partition"`
	Replicas  []int32 `json:"replicas"`
}

func (c *cluster) topics() kadm.TopicDetails {
	c.t.Helper()
	resp, err := c.admin.ListTopicsWithInternal(c.ctx)
	c.must(err)
	return resp
}

// plan returns the replicas that change chooses for each partition of the topics. Without topics,
// it covers all, including the internal ones.
func (c *cluster) plan(change func(replicas []int32) []int32, topics ...string) plan {
	p := plan{Version: 1}
	c.topics().EachPartition(func(d kadm.PartitionDetail) {
		if len(topics) == 0 || slices.Contains(topics, d.Topic) {
			p.Partitions = append(p.Partitions,
				assignment{d.Topic, d.Partition, change(slices.Clone(d.Replicas))})
		}
	})
	return p
}

// generate returns the tool's plan that moves all topics to a list of brokers, such as "2,3".
func (c *cluster) generate(brokers string) (p plan) {
	c.t.Helper()
	var topics []map[string]string
	for name := range c.topics() {
		topics = append(topics, map[string]string{"topic": name})
	}
	out := c.kafka("reassign-partitions", "--generate", "--broker-list", brokers,
		"--topics-to-move-json-file", c.jsonFile(map[string]any{"version": 1, "topics": topics}))
	_, proposed, _ := strings.Cut(out, "Proposed partition reassignment configuration\n")
	if err := json.Unmarshal([]byte(proposed), &p); err != nil {
		c.t.Fatalf("%v:\n%s", err, out)
	}
	return p
}

func (c *cluster) jsonFile(v any) string {
	c.t.Helper()
	data, err := json.Marshal(v)
	c.must(err)
	name := filepath.Join(c.t.TempDir(), "file.json")
	c.must(os.WriteFile(name, data, 0o600))
	return name
}

// reassign runs kafka-reassign-partitions on a plan.
func (c *cluster) reassign(p plan, args ...string) string {
	c.t.Helper()
	args = append(args, "--reassignment-json-file", c.jsonFile(p))
	return c.kafka("reassign-partitions", args...)
}

// move executes a plan and blocks until it is complete.
func (c *cluster) move(p plan, args ...string) {
	c.t.Helper()
	c.wantLines(c.reassign(p, append(args, "--execute")...), "Successfully started")
	c.awaitPlan(p)
}

// awaitPlan blocks until the partitions have the plan's replicas, all in sync, and no other node
// has a copy on its disk.
func (c *cluster) awaitPlan(p plan) {
	c.t.Helper()
	c.await(func() error {
		topics := c.topics()
		for _, a := range p.Partitions {
			name := fmt.Sprint(a.Topic, "-", a.Partition)
			d := topics[a.Topic].Partitions[a.Partition]
			if !slices.Equal(d.Replicas, a.Replicas) || len(d.ISR) != len(a.Replicas) {
				return fmt.Errorf("%s is on %v, in sync on %v, want %v",
					name, d.Replicas, d.ISR, a.Replicas)
			}
			for _, n := range c.Nodes {
				_, err := os.Stat(filepath.Join(n.Dir(), name))
				if n.Running() && (err == nil) != slices.Contains(a.Replicas, n.ID()) {
					return fmt.Errorf("%s is on %v; on node %d: %v", name, a.Replicas, n.ID(), err)
				}
			}
		}
		return nil
	})
}

// verify fails the test unless the tool reports a plan as complete. That removes its throttles.
func (c *cluster) verify(p plan) {
	c.t.Helper()
	out := c.reassign(p, "--verify")
	for _, a := range p.Partitions {
		c.wantLines(out,
			fmt.Sprintf("Reassignment of partition %s-%d is completed", a.Topic, a.Partition))
	}
}
