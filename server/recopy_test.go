package server

import (
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"oncelog/cluster"
	"oncelog/internal/testenv"
	"oncelog/internal/vfs"
	"oncelog/partition"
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

func TestRestartedReplicaDropsADeletedKey(t *testing.T) {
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

// A faultyCluster is a cluster in which operations on the files of t-0 can fail with EIO.
type faultyCluster struct {
	*testCluster
	failing [4]atomic.Pointer[func(vfs.Op) bool] // by node
}

func withFaultyCluster(t *testing.T, test func(*testing.T, *faultyCluster)) {
	synctest.Test(t, func(t *testing.T) {
		c := &faultyCluster{testCluster: newCluster(t, 3, "log.cleaner.backoff.ms=200")}
		for id, n := range c.nodes {
			n.inject = func(op vfs.Op) error {
				f := c.failing[id].Load()
				if f != nil && strings.Contains(op.Name, "/t-0") && (*f)(op) {
					return syscall.EIO
				}
				return nil
			}
		}
		c.start(1, 2, 3)
		test(t, c)
	})
}

func (c *faultyCluster) fail(id int32, match func(vfs.Op) bool) { c.failing[id].Store(&match) }
func (c *faultyCluster) restore(id int32)                       { c.failing[id].Store(nil) }

func anyOp(vfs.Op) bool     { return true }
func readOp(op vfs.Op) bool { return op.Kind == vfs.OpRead }

// fill creates t-0 on the given nodes and writes three records through the first.
func (c *faultyCluster) fill(replicas ...int32) {
	c.createTopic("t", [][]int32{replicas}, "min.insync.replicas=2")
	time.Sleep(time.Second)
	for range 3 {
		c.client(replicas[0]).produceAtOnce(-1, 0)
	}
}

// flipLastByte damages the payload of the last batch in the first segment of a node's t-0.
func (c *faultyCluster) flipLastByte(id int32) {
	f, err := c.nodes[id].fs.OpenFile("/data/t-0/00000000000000000000.log", os.O_RDWR, 0)
	if err != nil {
		c.t.Fatal(err)
	}
	defer f.Close()
	st, _ := f.Stat()
	if _, err := f.WriteAt([]byte{0xff}, st.Size()-1); err != nil {
		c.t.Fatal(err)
	}
}

// awaitRepair waits until a node has discarded t-0 and is back in the ISR with intact records.
func (c *faultyCluster) awaitRepair(id int32) {
	c.t.Helper()
	c.await("a new copy", func() bool {
		return strings.Contains(c.nodes[id].log.String(), "discarded the replica")
	})
	c.awaitFullISR("t")
	for b, err := range c.replica(id).Batches(0) {
		if err != nil || b.CheckCRC() != nil {
			c.t.Fatalf("node %d still has damage: %v", id, err)
		}
	}
	leader := c.partition("t", 0).Leader
	if got, want := c.replica(id).Offsets().End, c.replica(leader).Offsets().End; got != want {
		c.t.Errorf("node %d ends at %d, the leader at %d", id, got, want)
	}
}

func (c *faultyCluster) strays(id int32) (n int) {
	entries, _ := c.nodes[id].fs.ReadDir("/data")
	for _, e := range entries {
		if strings.HasSuffix(e.Name(), "-stray") {
			n++
		}
	}
	return n
}

// With two replicas, the failed one is eligible to lead and its files are kept.
func TestFailedReplicaIsCopiedAgain(t *testing.T) {
	for strays, replicas := range [][]int32{{1, 2, 3}, {1, 2}} {
		for _, id := range []int32{1, 2} {
			withFaultyCluster(t, func(t *testing.T, c *faultyCluster) {
				c.fill(replicas...)
				c.fail(id, anyOp) // the directory cannot be renamed either
				c.client(1).timedProduce(1)
				time.Sleep(testenv.Size(15*time.Second, time.Minute))
				c.restore(id)
				c.awaitRepair(id)
				if got := c.offsetsOn(id); len(got) < 3 || c.strays(id) != strays {
					t.Errorf("node %d has %v and %d strays", id, got, c.strays(id))
				}
			})
		}
	}
}

func TestReplicaThatFailedAtItsCreationIsCopied(t *testing.T) {
	for _, restart := range []bool{false, true} {
		withFaultyCluster(t, func(t *testing.T, c *faultyCluster) {
			c.fail(2, anyOp)
			c.fill(1, 2, 3)
			if p := c.partition("t", 0); len(p.ISR) != 2 {
				t.Fatalf("%+v", p)
			}
			if restart {
				c.stop(2)
			}
			c.restore(2)
			if restart {
				c.start(2)
			}
			c.awaitFullISR("t")
			if len(c.offsetsOn(2)) != 3 {
				t.Errorf("node 2 has %v", c.offsetsOn(2))
			}
		})
	}
}

func TestRepairBacksOffWhileNewCopiesFail(t *testing.T) {
	withFaultyCluster(t, func(t *testing.T, c *faultyCluster) {
		c.fill(1, 2, 3)
		c.fail(2, func(op vfs.Op) bool { return op.Kind == vfs.OpWrite })
		c.client(1).timedProduce(-1)
		time.Sleep(4 * time.Minute)
		if n := strings.Count(c.nodes[2].log.String(), "discarded the replica"); n < 4 || n > 7 {
			t.Errorf("%d copies", n)
		}
	})
}

func TestFailedLeaderAloneInItsISRYieldsToAnEligibleReplica(t *testing.T) {
	withFaultyCluster(t, func(t *testing.T, c *faultyCluster) {
		c.fill(1, 2)
		c.fail(1, anyOp)
		c.stop(2)
		c.client(1).timedProduce(1)
		time.Sleep(testenv.Size(time.Minute, 5*time.Minute))
		c.restore(1)
		if strings.Contains(c.nodes[1].log.String(), "discarded") {
			t.Fatal("the last available copy was discarded")
		}
		c.start(2)
		took := c.await("a new leader", func() bool { return c.partition("t", 0).Leader == 2 })
		if took > 3*time.Second {
			t.Errorf("node 2 leads after %v", took)
		}
		c.awaitRepair(1)
	})
}

func TestLeaderThatCannotReadYields(t *testing.T) {
	withFaultyCluster(t, func(t *testing.T, c *faultyCluster) {
		c.fill(1, 2, 3)
		old := c.replica(1)
		c.fail(1, readOp)
		c.client(1).timedProduce(1)
		time.Sleep(time.Second)
		if p := c.partition("t", 0); !slices.Equal(p.ISR, []int32{2, 3}) {
			t.Fatalf("%+v", p)
		}
		c.restore(1)
		c.awaitRepair(1)
		if c.replica(1) == old {
			t.Error("the replica was not copied again")
		}
	})
}

// A fetch does not check CRCs, so the follower is the first to notice.
func TestDamageThatStopsAFollowerIsRepaired(t *testing.T) {
	withFaultyCluster(t, func(t *testing.T, c *faultyCluster) {
		c.fill(1, 2, 3)
		c.stop(3)
		c.client(1).produceAtOnce(-1, 0)
		c.flipLastByte(1)
		c.start(3)
		c.awaitRepair(1)
	})
}

func TestDamageThatCompactionFindsIsRepaired(t *testing.T) {
	withFaultyCluster(t, func(t *testing.T, c *faultyCluster) {
		c.createTopic("t", allReplicas[:1], "cleanup.policy=compact", "segment.ms=500")
		c.client(1).timedProduce(-1)
		c.flipLastByte(2)
		time.Sleep(time.Second)
		c.client(1).timedProduce(-1)
		c.awaitRepair(2)
	})
}

// The request may be old when the controller gets it, and a single copy could lose power.
func TestIntactReplicaIsDiscardedOnlyIfTwoOthersAreInSync(t *testing.T) {
	withFaultyCluster(t, func(t *testing.T, c *faultyCluster) {
		c.fill(1, 2, 3)
		discard := func(id int32) (replaced bool) {
			old := c.replica(id)
			ctrl := c.nodes[c.controller()].controller
			err := ctrl.AssignDirectories(t.Context(), id, []cluster.Placement{
				{TopicID: old.TopicID(), Directory: cluster.DiscardedDirectory},
			})
			if err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Minute)
			return c.replica(id) != old
		}
		if !discard(1) || len(c.partition("t", 0).ISR) != 3 || len(c.offsetsOn(1)) != 3 {
			t.Errorf("the leader was not copied again: %+v", c.partition("t", 0))
		}
		c.stop(1)
		if discard(2) || len(c.partition("t", 0).ISR) != 2 {
			t.Errorf("one of two copies was discarded: %+v", c.partition("t", 0))
		}
	})
}

// The old copy and the new one have the same broker epoch, so only the leader epoch tells their
// fetches apart.
func TestLateFetchOfADiscardedReplicaIsFenced(t *testing.T) {
	withFaultyCluster(t, func(t *testing.T, c *faultyCluster) {
		c.fill(1, 2, 3)
		old := c.replica(2)
		before := c.partition("t", 0)
		late := partition.Progress{
			Replica: 2, BrokerEpoch: -1, LeaderEpoch: before.LeaderEpoch, Offset: old.Offsets().End,
		}
		err := c.nodes[c.controller()].controller.AssignDirectories(t.Context(), 2,
			[]cluster.Placement{{TopicID: old.TopicID(), Directory: cluster.DiscardedDirectory}})
		time.Sleep(time.Minute)
		if err != nil || c.replica(2) == old {
			t.Fatalf("the replica was not replaced: %v", err)
		}
		if _, err := c.replica(before.Leader).Leader().Fetched(late); err == nil {
			t.Error("the leader has counted a fetch of the old copy")
		}
	})
}

func TestStopDoesNotWaitForAReportOfAFaultyReplica(t *testing.T) {
	withFaultyCluster(t, func(t *testing.T, c *faultyCluster) {
		c.fill(1, 2, 3)
		leader := c.client(1)
		c.isolate(1)
		c.fail(1, anyOp)
		leader.timedProduce(1)
		synctest.Wait()
		began := time.Now()
		c.stop(1)
		if time.Since(began) > 20*time.Second {
			t.Errorf("the stop took %v", time.Since(began))
		}
	})
}
