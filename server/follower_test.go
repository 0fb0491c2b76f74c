package server

import (
	"bytes"
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// awaitCopy waits until a node's replica of t-0 has the offsets and batches of its leader's.
func (c *testCluster) awaitCopy(id int32) {
	c.t.Helper()
	state := func(id int32) (offsets any, batches []byte) {
		p := c.nodes[id].replicas.Get("t", 0)
		if p == nil || p.Err() != nil {
			return nil, nil
		}
		for b := range p.Batches(p.Offsets().Start) {
			batches = append(batches, b...)
		}
		return p.Offsets(), batches
	}
	c.await("an equal replica", func() bool {
		got, gotBatches := state(id)
		want, wantBatches := state(c.partition("t", 0).Leader)
		return got != nil && got == want && bytes.Equal(gotBatches, wantBatches)
	})
}

func TestDeposedLeaderDropsItsUnreplicatedRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		c.createTopic("t", allReplicas[:1])
		c.client(1).produce("t", 0, batch(t, 1, 10))
		c.isolate(1)
		do(c.client(1), produceRequest(11, "t", 0, 1, batch(t, 5, 10)))
		c.await("a new leader", func() bool { return c.partition("t", 0).Leader == 2 })
		c.client(2).produce("t", 0, batch(t, 2, 20))
		c.heal(1)
		c.awaitFullISR("t")
		c.awaitCopy(1)
	})
}

func TestFollowerRestartsAtTheLeadersLogStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		c.createTopic("t", allReplicas[:1])
		c.client(1).produce("t", 0, batch(t, 1, 10))
		c.stop(3)
		c.client(1).produce("t", 0, batch(t, 9, 10))
		do(c.client(1), &kmsg.DeleteRecordsRequest{
			Version: 2, TimeoutMillis: 1000, Topics: []kmsg.DeleteRecordsRequestTopic{{
				Topic: "t", Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: 5}},
			}},
		})
		c.start(3)
		c.awaitFullISR("t")
		c.awaitCopy(3)
		c.expectLog(3, "restarted the log")
	})
}

// A damaged replica is kept while it may be the only copy, and copied again once another one leads.
func TestDamagedReplicaIsCopiedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, "unclean.leader.election.enable=false")
		c.createTopic("t", [][]int32{{1, 2}}, "min.insync.replicas=2")
		c.client(1).produce("t", 0, batch(t, 3, 10))
		c.stop(1)
		c.stop(2)
		if err := c.nodes[2].fs.Remove("/data/t-0/00000000000000000000.log"); err != nil {
			t.Fatal(err)
		}
		c.start(2)
		p := c.partition("t", 0)
		if p.Leader != -1 || c.nodes[2].replicas.Get("t", 0).Err() == nil {
			t.Fatalf("the damaged replica is online, or the partition has a leader: %+v", p)
		}
		c.start(1)
		c.awaitFullISR("t")
		c.awaitCopy(2)
		if end := c.nodes[2].replicas.Get("t", 0).Offsets().End; end != 3 {
			t.Errorf("the log ends at %d", end)
		}
	})
}

func TestMovedFollowerKeepsFetching(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, "log.dirs=/data,/other")
		c.createTopic("t", allReplicas[:1], "min.insync.replicas=3")
		for _, dir := range []string{"/other", "/data"} {
			c.client(1).produce("t", 0, batch(t, 3, 10))
			c.client(2).moveTo(dir, "t", 0)
			c.await("the move", func() bool {
				_, err := c.nodes[2].fs.Stat(dir + "/t-0")
				return err == nil
			})
		}
		c.client(1).produce("t", 0, batch(t, 3, 10))
		c.awaitCopy(2)
	})
}
