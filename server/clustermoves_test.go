package server

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/vfs"
	"oncelog/sharecoordinator"
)

// reassign starts to move every partition of a topic through node 2, and returns the last result.
func (c *testCluster) reassign(topic string, replicas ...int32) (err error) {
	t := kmsg.AlterPartitionAssignmentsRequestTopic{Topic: topic}
	for i := range c.image().Topic(topic).Partitions {
		t.Partitions = append(t.Partitions, kmsg.AlterPartitionAssignmentsRequestTopicPartition{
			Partition: int32(i), Replicas: replicas,
		})
	}
	req := kmsg.NewPtrAlterPartitionAssignmentsRequest()
	req.Topics = append(req.Topics, t)
	for _, p := range do(c.client(2), req).Topics[0].Partitions {
		err = kerr.ErrorForCode(p.ErrorCode)
	}
	return err
}

// moveAll moves every partition of the cluster, and waits until the running nodes have applied it.
func (c *testCluster) moveAll(replicas ...int32) {
	c.t.Helper()
	for t := range c.image().Topics() {
		wantError(c.t, t.Name, c.reassign(t.Name, replicas...), nil)
		c.awaitFullISR(t.Name)
	}
	time.Sleep(100 * time.Millisecond)
	synctest.Wait()
}

// copies returns the names of a node's partition directories, except the deleted ones.
func (c *testCluster) copies(id int32) (names []string) {
	entries, _ := c.nodes[id].fs.ReadDir("/data")
	for _, e := range entries {
		if e.IsDir() && !strings.HasSuffix(e.Name(), "-delete") {
			names = append(names, e.Name())
		}
	}
	return names
}

// The partition and both coordinators leave node 1 in the middle of a transaction. Node 1 is then
// stopped, so every answer comes from the new copies.
func TestTransactionsMoveWithTheirPartitions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startTxnCluster(t, 2)
		c.moveAll(1)
		p := c.init()
		old := txnClient{c.client(1)}
		c.commit(&p, 5, true)
		equal(t, "aborted write", old.write(12, routedID, p, 0, 0), "t-0 0@2")
		_, p = old.end(5, routedID, p, false)
		equal(t, "open write", old.write(12, routedID, p, 0, 0), "t-0 0@4")
		pending := do(old.client, &kmsg.TxnOffsetCommitRequest{
			Version: 5, TransactionalID: routedID, Group: routedID, Generation: -1,
			ProducerID: p.ID, ProducerEpoch: p.Epoch,
			Topics: []kmsg.TxnOffsetCommitRequestTopic{{
				Topic: "t", Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Offset: 9}},
			}},
		})
		wantError(t, "offset", kerr.ErrorForCode(pending.Topics[0].Partitions[0].ErrorCode), nil)
		state := old.describe(routedID)

		c.moveAll(3, 2)
		equal(t, "left on node 1", fmt.Sprint(c.copies(1)), "[]")
		equal(t, "old leader", old.write(12, routedID, p, 0, 1), "t-0 NOT_LEADER_FOR_PARTITION@-1")
		code, _ := old.end(5, routedID, p, true)
		wantError(t, "old coordinator", kerr.ErrorForCode(code), kerr.NotCoordinator)
		c.stop(1)

		moved := txnClient{c.client(3)}
		equal(t, "state", moved.describe(routedID), state)
		equal(t, "retried write", moved.write(12, routedID, p, 0, 0), "t-0 0@4")
		req := kmsg.NewPtrFetchRequest()
		req.Version = 11
		req.IsolationLevel = 1
		req.Topics = []kmsg.FetchRequestTopic{{Topic: "t"}}
		req.Topics[0].Partitions = []kmsg.FetchRequestTopicPartition{
			{CurrentLeaderEpoch: -1, PartitionMaxBytes: 1 << 20},
		}
		got := do(moved.client, req).Topics[0].Partitions[0]
		if a := got.AbortedTransactions; got.LastStableOffset != 4 || len(a) != 1 ||
			a[0].FirstOffset != 2 {
			t.Errorf("stable up to %d, aborted %+v", got.LastStableOffset, a)
		}
		code, _ = moved.end(5, routedID, p, true)
		wantError(t, "commit", kerr.ErrorForCode(code), nil)
		equal(t, "offset", fmt.Sprint(c.stableOffset()), "9")
		c.await("the marker", func() bool { return c.history(2, 0) == "rcrarc" })
	})
}

func TestShareGroupMovesWithItsPartitions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, fewShareShards...)
		k := sharecoordinator.Key{Group: "g", TopicID: c.createTopic("t", [][]int32{{1}})}
		c.client(1).produce("t", 0, batch(t, 5, 10))
		c.client(1).findCoordinator()
		var epoch int32
		c.await("the assignment", func() bool {
			resp := c.client(c.shareGroupNode()).shareHeartbeat(epoch)
			epoch = resp.MemberEpoch
			return resp.Assignment != nil && len(resp.Assignment.TopicPartitions) > 0
		})
		c.moveAll(1)
		s := sharecoordinator.State{StateEpoch: epoch, StartOffset: 2, CompleteCount: 1}
		wantError(t, "write", c.nodes[1].coordinators.persister.Write(t.Context(), k, s), nil)
		c.moveAll(2)
		c.stop(1)
		equal(t, "offsets", c.client(2).shareOffsets(), "t/0=2+2")
		resp := c.client(2).shareHeartbeat(epoch)
		if resp.ErrorCode != 0 || resp.MemberEpoch != epoch {
			t.Errorf("heartbeat at epoch %d: %+v", epoch, resp)
		}
	})
}

// The throttle keeps the added replicas empty. The minimum of 2 applies once they are in sync.
func TestRaisedFactorStopsNoWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startTxnCluster(t, 2)
		c.moveAll(1)
		p := c.init()
		c.commit(&p, 0, true)
		for topic := range c.image().Topics() {
			throttledTopic{testCluster: c.testCluster, name: topic.Name}.throttle(0, "*", "leader")
			wantError(t, topic.Name, c.reassign(topic.Name, 1, 2, 3), nil)
		}
		c.commit(&p, 1, true)
		c.client(1).produceAtOnce(-1, 0)
		equal(t, "ISR", fmt.Sprint(c.partition(transactionsTopic, 0).ISR), "[1]")

		c.client(1).alter(brokerResource, "", "!leader.replication.throttled.rate")
		c.awaitFullISR("t")
		c.stall(2)
		c.stall(3)
		c.client(1).timedProduce(1)
		c.await("a lone leader", func() bool { return len(c.partition("t", 0).ISR) == 1 })
		c.client(1).produceAtOnce(-1, kerr.NotEnoughReplicas.Code)
	})
}

func TestAllLogsAreWrittenBackAroundPacedMoves(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, "balancer.enable=true", "message.max.bytes=8000000")
		var written atomic.Bool
		c.nodes[3].inject = func(op vfs.Op) error {
			written.CompareAndSwap(false, op.Kind == vfs.OpWriteOut)
			return nil
		}
		c.start(1, 2, 3)
		c.createTopic("t", [][]int32{{1}}, "balancer.exclude=true")
		c.createTopic("other", [][]int32{{3}}, "balancer.exclude=true")
		check := func(when string, after time.Duration, want bool) {
			time.Sleep(after)
			c.client(3).produce("other", 0, batch(t, 1, 3<<20))
			synctest.Wait()
			if written.Swap(false) != want {
				t.Errorf("%s: written back: %t", when, !want)
			}
		}
		check("before a move", time.Second, false)
		c.client(1).produceAtOnce(-1, 0)
		throttledTopic{testCluster: c, name: "t"}.throttle(0, "*", "leader")
		wantError(t, "move", c.reassign("t", 2), nil)
		check("during it", time.Second, true)
		wantError(t, "cancellation", c.reassign("t"), nil)
		check("soon after it", 5*time.Second, true)
		check("later", 30*time.Second, false)
	})
}

func TestReplicaMovesWhileItsNodeIsDown(t *testing.T) {
	for _, back := range []bool{false, true} {
		withReplicatedTopic(t, func(t *testing.T, c *testCluster, leader *client) {
			leader.produceAtOnce(-1, 0)
			c.kill(3)
			c.controller()
			c.moveAll(1, 2)
			leader.produceAtOnce(-1, 0)
			want := "[]"
			if back {
				wantError(t, "move", c.reassign("t", 3, 2), nil)
				equal(t, "blocked", fmt.Sprint(c.nodes[2].metric("controller_blocked_moves")), "1")
				want = "[t-0]"
			}
			c.start(3)
			c.awaitFullISR("t")
			equal(t, "copies", fmt.Sprint(c.copies(3)), want)
			equal(t, "blocked", fmt.Sprint(c.nodes[2].metric("controller_blocked_moves")), "0")
			if back {
				equal(t, "offsets", fmt.Sprint(c.offsetsOn(3)), "[0 1]")
			}
		})
	}
}

// A copy that cannot be renamed is deleted later, or replaced if the replica returns first.
func TestFailedDeletionOfAMovedReplicaIsRetried(t *testing.T) {
	for _, back := range []bool{false, true} {
		withFaultyCluster(t, func(t *testing.T, c *faultyCluster) {
			c.fill(1, 2, 3)
			c.fail(3, func(op vfs.Op) bool { return op.Kind == vfs.OpRename })
			c.moveAll(1, 2)
			equal(t, "copies", fmt.Sprint(c.copies(3)), "[t-0]")
			if back {
				wantError(t, "move", c.reassign("t", 1, 2, 3), nil)
			}
			c.restore(3)
			if back {
				c.awaitRepair(3)
			} else {
				c.await("the deletion", func() bool { return len(c.copies(3)) == 0 })
			}
		})
	}
}

// cordons returns the flag of each log directory.
func (c *client) cordons() (flags []bool) {
	for _, d := range do(c, &kmsg.DescribeLogDirsRequest{Version: 5}).Dirs {
		flags = append(flags, d.IsCordoned)
	}
	return flags
}

// Node 3 starts cordoned. A dynamic config overrides that, also during a restart.
func TestCordonedBrokerGetsNoReplicas(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.nodes[3].settings = []string{"cordoned.log.dirs=*"}
		c.start(1, 2, 3)
		c.client(1).createTopic("t", 6)
		for _, p := range c.image().Topic("t").Partitions {
			if slices.Contains(p.Replicas, 3) {
				t.Errorf("replicas %v", p.Replicas)
			}
		}
		wantError(t, "static", c.reassign("t", 3), kerr.InvalidReplicaAssignment)
		equal(t, "flags", fmt.Sprint(c.client(2).cordons(), c.client(3).cordons()),
			"[false] [true]")
		equal(t, "metric", fmt.Sprint(c.nodes[1].metric("controller_cordoned_brokers")), "1")

		equal(t, "other path", c.client(3).alter(brokerResource, "3", "cordoned.log.dirs=/nowhere"),
			"INVALID_REQUEST requirement failed: All entries in cordoned.log.dirs must be "+
				"present in log.dirs or log.dir. Missing entries : /nowhere")
		equal(t, "lift", c.client(3).alter(brokerResource, "3", "cordoned.log.dirs="), "0 null")
		equal(t, "set", c.client(1).alter(brokerResource, "1", "cordoned.log.dirs=/data"), "0 null")
		for _, id := range []int32{1, 3} {
			time.Sleep(10 * time.Millisecond)
			wantError(t, "dynamic", c.reassign("t", 1), kerr.InvalidReplicaAssignment)
			c.moveAll(3)
			c.stop(id)
			c.start(id)
		}
	})
}
