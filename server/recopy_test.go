package server

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"oncelog/protocol"
)

// offsetsOn returns the base offsets of the batches in a node's replica of t-0.
func (c *testCluster) offsetsOn(id int32) (offsets []int64) {
	c.t.Helper()
	p := c.replica(id)
	for b, err := range p.Batches(p.Offsets().Start) {
		if err != nil {
			c.t.Fatal(err)
		}
		offsets = append(offsets, b.Header().BaseOffset)
	}
	return offsets
}

func TestReplicaThatWasAwayDropsADeletedKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, "log.cleaner.backoff.ms=200")
		c.createTopic("t", allReplicas[:1], "cleanup.policy=compact", "segment.ms=500",
			"delete.retention.ms=1000", "min.cleanable.dirty.ratio=0.001")
		leader := c.client(1)
		put := func(key string, value []byte) {
			time.Sleep(time.Second)
			b, _ := protocol.AppendBatch(nil, protocol.BatchSpec{
				BaseTimestamp: time.Now().UnixMilli(), ProducerID: -1, ProducerEpoch: -1,
			}, []protocol.Record{{Key: []byte(key), Value: value}})
			resp := do(leader, produceRequest(9, "t", 0, -1, b))
			if code := resp.Topics[0].Partitions[0].ErrorCode; code != 0 {
				t.Fatalf("error %d", code)
			}
		}
		put("kept", []byte("v"))
		put("deleted", []byte("v"))
		c.stop(3)
		put("deleted", nil)
		for range 6 {
			put("filler", []byte("v"))
		}
		c.start(3)
		c.awaitFullISR("t")
		for id := range c.nodes {
			if got := c.offsetsOn(id); got[0] != 0 || got[1] <= 2 || !slices.Contains(got, 8) {
				t.Errorf("node %d has the offsets %v", id, got)
			}
		}
	})
}
