package server

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"oncelog/logdir"
)

// truncated returns a node's directories with committed records, and its two metrics for them.
func (c *testCluster) truncated(id int32) (dirs []string, metrics string) {
	n := c.nodes[id]
	entries, err := n.fs.ReadDir("/data")
	if err != nil {
		c.t.Fatal(err)
	}
	for _, e := range entries {
		if logdir.IsTruncatedName(e.Name()) {
			dirs = append(dirs, "/data/"+e.Name())
		}
	}
	return dirs, fmt.Sprint(n.metric("truncated_directories"),
		n.metric("truncated_committed_records_total"))
}

func (c *testCluster) wantTruncated(id int32, what, want string) (dirs []string) {
	c.t.Helper()
	dirs, metrics := c.truncated(id)
	equal(c.t, what, fmt.Sprint(len(dirs), " ", metrics), want)
	return dirs
}

// Node 2 misses two acknowledged records, and is elected while node 1 is down.
func TestUncleanElectionKeepsCommittedRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		c.createTopic("t", [][]int32{{1, 2}}, "unclean.leader.election.enable=true")
		c.client(1).produceAtOnce(-1, 0)
		c.stop(2)
		c.client(1).produceAtOnce(-1, 0)
		c.client(1).produceAtOnce(-1, 0)
		c.stall(2)
		c.start(2)
		time.Sleep(10 * time.Second) // The high watermark is checkpointed.
		c.killProcesses(1)
		c.await("the election", func() bool { return c.partition("t", 0).Leader == 2 })
		c.heal(1)
		c.heal(2)
		c.start(1)
		c.awaitFullISR("t")
		equal(t, "records", c.history(1, 0), "r")
		dirs := c.wantTruncated(1, "after the election", "1 1 2")
		c.wantTruncated(2, "the leader", "0 0 0")
		c.expectLog(1, "dir="+dirs[0]+" offset=1 end=3")

		c.stop(1)
		c.start(1)
		c.wantTruncated(1, "after a restart", "1 1 0")
		if err := c.nodes[1].fs.RemoveAll(dirs[0]); err != nil {
			t.Fatal(err)
		}
		c.wantTruncated(1, "after the removal", "0 0 0")
	})
}

// The leader is killed with a record that no follower has.
func TestFailoverRaisesNoAlarm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		c.createTopic("t", allReplicas[:1], "min.insync.replicas=2")
		c.client(1).produceAtOnce(-1, 0)
		c.stall(2)
		c.stall(3)
		c.client(1).produceAtOnce(1, 0)
		c.killProcesses(1)
		c.heal(2)
		c.heal(3)
		c.await("the election", func() bool { return c.partition("t", 0).Leader > 1 })
		c.heal(1)
		c.start(1)
		c.awaitFullISR("t")
		time.Sleep(time.Second)
		equal(t, "records", c.history(1, 0), "r")
		for id := range c.nodes {
			c.wantTruncated(id, fmt.Sprint("node ", id), "0 0 0")
		}
		c.expectLog(1, "dir=/data/"+logdir.TruncatedDir+"/t-0.")
	})
}
