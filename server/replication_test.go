package server

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/testenv"
	"oncelog/partition"
)

// withReplicatedTopic runs a test on partition 0 of topic t, which node 1 leads.
func withReplicatedTopic(
	t *testing.T, test func(*testing.T, *testCluster, *client), settings ...string,
) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, settings...)
		for id, n := range c.nodes {
			n.settings = []string{fmt.Sprint("broker.rack=r", id)}
		}
		c.start(1, 2, 3)
		c.createTopic("t", allReplicas[:1], "min.insync.replicas=2")
		time.Sleep(time.Second)
		test(t, c, c.client(1))
	})
}

func (c *testCluster) replica(id int32) *partition.Partition {
	return c.nodes[id].replicas.Get("t", 0)
}

// timedProduce appends a record, and returns the error code and how long the response took.
func (c *client) timedProduce(acks int16) (int16, time.Duration) {
	req := produceRequest(9, "t", 0, acks, batch(c.t, 1, 10))
	began := time.Now()
	req.TimeoutMillis = 60_000
	return do(c, req).Topics[0].Partitions[0].ErrorCode, time.Since(began)
}

func (c *client) produceAtOnce(acks, wantCode int16) {
	c.t.Helper()
	if code, took := c.timedProduce(acks); code != wantCode || took > 0 {
		c.t.Fatalf("acks=%d: error %d after %v, want %d at once", acks, code, took, wantCode)
	}
}

func TestAcknowledgedRecordsAreOnEveryReplica(t *testing.T) {
	maxLag := testenv.Size(3*time.Second, 30*time.Second)
	withReplicatedTopic(t, func(t *testing.T, c *testCluster, leader *client) {
		for end := int64(1); end <= 3; end++ {
			leader.produceAtOnce(-1, 0)
			a := c.replica(2).Offsets()
			b := c.replica(3).Offsets()
			if a.End != end || b.End != end {
				t.Fatalf("acknowledged with followers at %+v and %+v", a, b)
			}
			time.Sleep(6 * maxLag) // idle for several lag scans
		}
		if p := c.partition("t", 0); p.PartitionEpoch != 0 {
			t.Errorf("the ISR of an idle partition has changed: %+v", p)
		}
	}, fmt.Sprint("replica.lag.time.max.ms=", maxLag.Milliseconds()))
}

func TestStuckFollowerDelaysOnlyUntilItLeavesTheISR(t *testing.T) {
	withReplicatedTopic(t, func(t *testing.T, c *testCluster, leader *client) {
		c.stall(3)
		code, took := leader.timedProduce(-1)
		if isr := c.partition("t", 0).ISR; code != 0 || slices.Contains(isr, 3) ||
			took < 10*time.Second || took > 15*time.Second {
			t.Fatalf("error %d after %v with ISR %v", code, took, isr)
		}
		for range 100 {
			leader.produceAtOnce(-1, 0)
		}
		if o := c.replica(3).Offsets(); o.End != 0 {
			t.Fatalf("the follower is not stuck: %+v", o)
		}
		c.heal(3)
		c.awaitFullISR("t")
		leader.produceAtOnce(-1, 0)
		if o := c.replica(3).Offsets(); o.End != 102 {
			t.Errorf("back in the ISR with %+v", o)
		}
	}, "replica.lag.time.max.ms=10000", "broker.suspicion.timeout.ms=0")
}

func TestNothingCommitsBelowTheMinimumISR(t *testing.T) {
	withReplicatedTopic(t, func(t *testing.T, c *testCluster, leader *client) {
		c.stall(2)
		c.stall(3)
		if code, _ := leader.timedProduce(-1); code != kerr.RequestTimedOut.Code {
			t.Errorf("error %d while the ISR shrinks", code)
		}
		leader.produceAtOnce(-1, kerr.NotEnoughReplicas.Code)
		leader.produceAtOnce(1, 0)
		equal(t, "a consumer", formatFetch(do(leader, fetchRequest(12, "t", 0, 0))), "t-0 0:0")
		c.heal(2)
		c.await("the commit", func() bool { return c.replica(1).Offsets().HW == 2 })
	}, "broker.suspicion.timeout.ms=0")
}

// Node 1 is cut off with a record that only it has. The new leader commits another at that offset.
func TestDeposedLeaderDoesNotAcknowledge(t *testing.T) {
	withReplicatedTopic(t, func(t *testing.T, c *testCluster, leader *client) {
		c.isolate(1)
		req := produceRequest(10, "t", 0, -1, batch(t, 1, 10))
		req.TimeoutMillis = 100_000
		id := leader.send(req)
		c.await("a new leader", func() bool { return c.partition("t", 0).Leader == 2 })
		if code, _ := c.client(2).timedProduce(-1); code != 0 {
			t.Fatalf("error %d at the new leader", code)
		}
		c.heal(1)
		resp := leader.receive(req, id).(*kmsg.ProduceResponse)
		if p := resp.Topics[0].Partitions[0]; p.ErrorCode != kerr.NotLeaderForPartition.Code ||
			p.CurrentLeader.LeaderID != 2 {
			t.Errorf("%+v", p)
		}
	})
}

func TestFollowerNamesTheLeader(t *testing.T) {
	withReplicatedTopic(t, func(t *testing.T, c *testCluster, _ *client) {
		c.stop(1)
		synctest.Wait()
		follower := c.client(3)
		produced := do(follower, produceRequest(10, "t", 0, -1, batch(t, 1, 10)))
		p := produced.Topics[0].Partitions[0]
		b := produced.Brokers[0]
		equal(t, "Produce", fmt.Sprintln(codeName(p.ErrorCode), p.CurrentLeader.LeaderID,
			p.CurrentLeader.LeaderEpoch, b.NodeID, b.Host, b.Port),
			"NOT_LEADER_FOR_PARTITION 2 1 2 127.0.0.2 9092\n")
		req := fetchRequest(16, "t", 0, 0)
		req.Topics[0].TopicID = c.image().Topic("t").ID
		req.Topics[0].Partitions[0].CurrentLeaderEpoch = 0
		fetched := do(follower, req)
		f := fetched.Topics[0].Partitions[0]
		n := fetched.Brokers[0]
		equal(t, "Fetch", fmt.Sprintln(codeName(f.ErrorCode), f.CurrentLeader.LeaderID,
			f.CurrentLeader.LeaderEpoch, n.NodeID, n.Host, n.Port),
			"FENCED_LEADER_EPOCH 2 1 2 127.0.0.2 9092\n")
	})
}

func TestConsumerReadsFromTheFollowerInItsRack(t *testing.T) {
	withReplicatedTopic(t, func(t *testing.T, c *testCluster, leader *client) {
		req := fetchRequest(11, "t", 0, 0)
		req.Rack = "r3"
		req.MinBytes = 1
		req.MaxWaitMillis = 10_000
		began := time.Now()
		if id := do(leader, req).Topics[0].Partitions[0].PreferredReadReplica; id != 3 {
			t.Fatalf("referred to %d", id)
		}
		follower := c.client(3)
		id := follower.send(req)
		synctest.Wait()
		leader.produceAtOnce(-1, 0)
		p := follower.receive(req, id).(*kmsg.FetchResponse).Topics[0].Partitions[0]
		if took := time.Since(began); len(p.RecordBatches) == 0 || p.PreferredReadReplica != -1 ||
			took > 6*time.Millisecond {
			t.Errorf("after %v: %+v", took, p)
		}
		p = do(leader, req).Topics[0].Partitions[0]
		if p.PreferredReadReplica != 3 || len(p.RecordBatches) > 0 || p.HighWatermark != 1 {
			t.Errorf("the referral: %+v", p)
		}
		req.Topics[0].Partitions[0].FetchOffset = 5
		p = do(follower, req).Topics[0].Partitions[0]
		if p.ErrorCode != 0 || p.PreferredReadReplica != c.partition("t", 0).Leader {
			t.Errorf("outside the follower's log: %+v", p)
		}
		equal(t, "before version 11",
			formatFetch(do(follower, fetchRequest(10, "t", 0, 0))),
			"t-0 NOT_LEADER_FOR_PARTITION:0")
	}, "replica.selector.class=org.apache.kafka.common.replica.RackAwareReplicaSelector")
}

func TestRepeatedFetchOfAnErrorIsSlowedDown(t *testing.T) {
	withReplicatedTopic(t, func(t *testing.T, _ *testCluster, leader *client) {
		req := fetchRequest(12, "t", 0, 0)
		session := int32(0)
		req.Topics[0].Partitions[0].CurrentLeaderEpoch = 99
		req.MinBytes = 1
		req.MaxWaitMillis = 500
		for epoch, want := range []string{"0s", "20ms"} {
			began := time.Now()
			resp := sessionStep(leader, session, int32(epoch), req)
			equal(t, "response", formatFetch(resp), "t-0 UNKNOWN_LEADER_EPOCH:0")
			equal(t, "delay", time.Since(began).Truncate(10*time.Millisecond).String(), want)
			session = resp.SessionID
			req.Topics = nil
		}
	})
}

func TestFollowerListsOffsetsOnlyForDebugging(t *testing.T) {
	withReplicatedTopic(t, func(t *testing.T, c *testCluster, leader *client) {
		leader.produceAtOnce(-1, 0)
		for replica, want := range map[int32]string{consumerID: "NOT_LEADER_FOR_PARTITION -1",
			debuggingID: "0 1"} {
			p := do(c.client(2), &kmsg.ListOffsetsRequest{
				Version: 2, ReplicaID: replica, Topics: []kmsg.ListOffsetsRequestTopic{{
					Topic:      "t",
					Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Timestamp: -1}},
				}},
			}).Topics[0].Partitions[0]
			equal(t, fmt.Sprint("replica ", replica), fmt.Sprint(codeName(p.ErrorCode), p.Offset),
				want)
		}
	})
}

func TestDeleteRecordsWaitsForLiveReplicas(t *testing.T) {
	withReplicatedTopic(t, func(t *testing.T, c *testCluster, leader *client) {
		deleteRecords := func(offset int64) string {
			p := do(leader, &kmsg.DeleteRecordsRequest{
				TimeoutMillis: 1000, Topics: []kmsg.DeleteRecordsRequestTopic{{
					Topic:      "t",
					Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: offset}},
				}},
			}).Topics[0].Partitions[0]
			return fmt.Sprint(codeName(p.ErrorCode), p.LowWatermark, c.replica(2).Offsets().Start)
		}
		for range 3 {
			leader.produceAtOnce(-1, 0)
		}
		equal(t, "all replicas", deleteRecords(1), "0 1 1")
		c.stall(3)
		equal(t, "a stuck replica", deleteRecords(2), "REQUEST_TIMED_OUT -1 2")
		c.kill(3)
		equal(t, "a dead replica", deleteRecords(-1), "0 3 3")
	})
}

// The bubble's clock advances only when every goroutine waits, so a lost wake-up shows as a delay.
// The small responses leave partitions with records unread.
func TestConcurrentAppendsNeverWaitForAPoll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, "replica.fetch.response.max.bytes=200")
		c.createTopic("t", slices.Repeat(allReplicas[:1], 8))
		time.Sleep(time.Second)
		var producers sync.WaitGroup
		for i := range 6 {
			producer := c.client(1)
			producers.Go(func() {
				for n := range 100 {
					began := time.Now()
					producer.produce("t", int32(i*n%8), batch(t, 1, 100))
					if took := time.Since(began); took > 0 {
						t.Errorf("an append took %v", took)
					}
					time.Sleep(time.Duration(n%5) * time.Millisecond)
				}
			})
		}
		producers.Wait()
	})
}
