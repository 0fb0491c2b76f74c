package server

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/internal/testenv"
	"oncelog/internal/vfs"
)

var allReplicas = [][]int32{{1, 2, 3}, {2, 3, 1}, {3, 1, 2}}

// others returns the nodes of three besides id.
func others(id int32) []int32 {
	return slices.DeleteFunc([]int32{1, 2, 3}, func(other int32) bool { return other == id })
}

func (c *testCluster) awaitFullISR(topic string) {
	c.t.Helper()
	c.await("whole ISRs", func() bool {
		for _, p := range c.image().Topic(topic).Partitions {
			if len(p.ISR) != len(p.Replicas) {
				return false
			}
		}
		return true
	})
}

func (c *testCluster) expectLog(id int32, text string) {
	c.t.Helper()
	synctest.Wait()
	if !strings.Contains(c.nodes[id].log.String(), text) {
		c.t.Errorf("node %d has not logged %q", id, text)
	}
}

func expectRefusal(t *testing.T, result <-chan error, text string) {
	t.Helper()
	if err := <-result; err == nil || !strings.Contains(err.Error(), text) ||
		strings.Contains(err.Error(), "\n") {
		t.Errorf("start: %v, want one line with %q", err, text)
	}
}

// A slowLog takes a while to append.
type slowLog struct {
	raft.LogStore
	delay time.Duration
}

func (l slowLog) StoreLog(entry *raft.Log) error { return l.StoreLogs([]*raft.Log{entry}) }

func (l slowLog) StoreLogs(entries []*raft.Log) error {
	time.Sleep(l.delay)
	return l.LogStore.StoreLogs(entries)
}

// While one voter syncs the first configuration, the others must not become candidates too.
func TestClusterFormsWithoutWaitingForTimeouts(t *testing.T) {
	for _, delay := range []time.Duration{0, 5 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, 3)
			began := time.Now()
			for _, n := range c.nodes {
				n.stores.Log = slowLog{n.stores.Log, delay}
			}
			c.start(1, 2, 3)
			took := time.Since(began)
			term := c.nodes[1].controller.Quorum().LeaderEpoch
			if took > 500*time.Millisecond || term != 2 {
				t.Errorf("with appends of %v, forming took %v and %d elections",
					delay, took, term-1)
			}
		})
	}
}

func TestClusterFormsAlthoughItsFirstVoterIsSlow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.nodes[1].stores.Log = slowLog{c.nodes[1].stores.Log, time.Second}
		first := c.launch(1)
		second := c.launch(2)
		third := c.launch(3)
		if err := errors.Join(<-first, <-second, <-third); err != nil {
			t.Fatal(err)
		}
		c.expectLog(2, "this node is the active controller")
	})
}

func TestNodesAgreeOnTheirCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		for id, n := range c.nodes {
			m := do(c.client(id), &kmsg.MetadataRequest{Version: 12})
			if len(m.Brokers) != 3 || m.ControllerID != c.controller() ||
				*m.ClusterID != n.replicas.ClusterID() || *m.ClusterID != c.image().ClusterID ||
				m.Brokers[id-1].Host != fmt.Sprint("127.0.0.", id) {
				t.Errorf("node %d: %+v", id, m)
			}
		}
	})
}

func TestFirstStartNeedsAllVotersAndLaterOnesAMajority(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.nodes[3].settings = []string{"cluster.id=7Hq2vXkTQ1eYb0sLr3mWdg"}
		first := c.launch(1)
		second := c.launch(2)
		time.Sleep(20 * time.Second)
		if len(first)+len(second) > 0 {
			t.Fatal("a node has started without the third")
		}
		c.expectLog(1, `"waiting for the other voters" voters=3@127.0.0.3:9093 needs="all voters`)
		c.start(3)
		if err1, err2 := <-first, <-second; err1 != nil || err2 != nil {
			t.Fatal(err1, err2)
		}
		if id := c.nodes[1].replicas.ClusterID(); id != "7Hq2vXkTQ1eYb0sLr3mWdg" {
			t.Errorf("cluster id %s is not the one that was set", id)
		}
		c.createTopic("t", allReplicas)
		for id := range int32(3) {
			c.stop(id + 1)
		}
		c.start(2, 3)
		c.await("leaders", func() bool { return c.partition("t", 0).Leader > 1 })
	})
}

func TestDeadProcessIsFencedAtOnce(t *testing.T) {
	for _, victim := range []string{"controller", "other"} {
		t.Run(victim, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := startCluster(t)
				c.createTopic("t", allReplicas)
				id := c.controller()
				if victim == "other" {
					id = others(id)[0]
				}
				began := time.Now()
				c.kill(id)
				c.await("fencing", func() bool { return c.image().Broker(id).Fenced })
				if p := c.partition("t", id-1); time.Since(began) > 300*time.Millisecond ||
					p.Leader != id%3+1 || slices.Contains(p.ISR, id) {
					t.Errorf("after %v: %+v", time.Since(began), p)
				}
				for _, live := range others(id) {
					c.client(live).createTopic(fmt.Sprint("at", live), 1)
				}
				c.start(id)
				c.awaitFullISR("t")
			})
		})
	}
}

func TestSilentBrokerIsFencedAfterItsSession(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		interval := testenv.Size(20*time.Second, 5*time.Minute)
		c := startCluster(t, "auto.leader.rebalance.enable=true",
			fmt.Sprint("leader.imbalance.check.interval.seconds=", interval.Seconds()))
		c.createTopic("t", allReplicas)
		id := others(c.controller())[0]
		c.isolate(id)
		took := c.await("fencing", func() bool { return c.image().Broker(id).Fenced })
		if took < 7*time.Second || took > 9100*time.Millisecond {
			t.Errorf("fenced after %v", took)
		}
		c.expectLog(id, `needs="a majority"`)
		c.heal(id)
		c.awaitFullISR("t")
		time.Sleep(interval)
		if p := c.partition("t", id-1); p.Leader != id {
			t.Errorf("the preferred leader is not back: %+v", p)
		}
	})
}

// A firewall can refuse new connections to a node while older ones work.
func TestBrokerThatOutlivesItsPortIsTrustedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		id := others(c.controller())[0]
		c.nodes[id].node.Listeners[1].Close()
		synctest.Wait()
		for _, watch := range c.watches[id] {
			watch.Close()
		}
		c.await("fencing", func() bool { return c.image().Broker(id).Fenced })
		c.await("unfencing", func() bool { return !c.image().Broker(id).Fenced })
	})
}

func TestControlledShutdownMovesLeadersFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		c.createTopic("t", allReplicas)
		for id := int32(1); id <= 3; id++ {
			began := time.Now()
			c.stop(id)
			b := c.image().Broker(id)
			took := time.Since(began)
			if took > time.Second || !b.Fenced || !b.InControlledShutdown {
				t.Errorf("after %v: %+v", took, b)
			}
			for _, p := range c.image().Topic("t").Partitions {
				if p.Leader < 0 || slices.Contains(p.ISR, id) {
					t.Errorf("after stopping %d: %+v", id, p)
				}
			}
			c.start(id)
			c.awaitFullISR("t")
		}
		for id, n := range c.nodes {
			if log := n.log.String(); strings.Contains(log, "level=WARN") ||
				strings.Contains(log, "level=ERROR") {
				t.Errorf("node %d complains of a rolling restart", id)
			}
		}
	})
}

func TestOnlyACleanStopKeepsABrokerEligible(t *testing.T) {
	for _, clean := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			c := startCluster(t)
			c.createTopic("t", [][]int32{{1, 2}}, "min.insync.replicas=2")
			if clean {
				c.stop(2)
			} else {
				c.kill(2)
			}
			c.await("an ELR", func() bool { return len(c.partition("t", 0).ELR) == 1 })
			c.kill(1)
			c.start(2)
			time.Sleep(time.Minute)
			if p := c.partition("t", 0); (p.Leader == 2) != clean {
				t.Errorf("clean stop %t: %+v", clean, p)
			}
		})
	}
}

func TestEmptiedNodeIsRefusedUntilItIsReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		c.createTopic("t", allReplicas)
		unregister := func() int16 {
			return do(c.client(1), &kmsg.UnregisterBrokerRequest{BrokerID: 3}).ErrorCode
		}
		if code := unregister(); code != kerr.InvalidRequest.Code {
			t.Errorf("unregistering a running node: code %d", code)
		}
		c.kill(3)
		c.await("fencing", func() bool { return c.image().Broker(3).Fenced })
		c.wipe(3)
		const line = "node 3 has lost the disk with which it joined"
		expectRefusal(t, c.launch(3), line)
		c.expectLog(1, line)
		if code := unregister(); code != 0 {
			t.Fatalf("unregistering: code %d", code)
		}
		c.start(3)
		c.awaitFullISR("t")
		c.kill(1) // the new node votes
		c.client(3).createTopic("u", 1)
	})
}

func TestForeignNodesAreRejected(t *testing.T) {
	for line, settings := range map[string][]string{
		"belongs to cluster 7Hq2vXkTQ1eYb0sLr3mWdg": {
			"node.id=3", "cluster.id=7Hq2vXkTQ1eYb0sLr3mWdg",
		},
		"node id 2 is used by a running node": {"node.id=2"},
		"list different voters": {
			"node.id=3", "controller.quorum.voters=1@127.0.0.1:9093,2@127.0.0.2:9093,3@127.0.0.3:9093," +
				"5@127.0.0.5:9093",
		},
	} {
		t.Run(line, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := startCluster(t)
				c.stop(3)
				c.nodes[4] = &testNode{id: 4, settings: settings}
				c.wipe(4)
				expectRefusal(t, c.launch(4), line)
				c.expectLog(2, line)
				c.client(1).createTopic("t", 1)
			})
		})
	}
}

func TestMetadataKeepsItsKindOfNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		c.stop(1)
		alone := []string{"controller.quorum.voters=1@127.0.0.1:9093"}
		c.nodes[1].settings = alone
		expectRefusal(t, c.launch(1), "its voters are [1 2 3], but controller.quorum.voters")
		c.nodes[1].settings = []string{"controller.quorum.voters=1@127.0.0.1:9093,2@127.0.0.2:9093"}
		expectRefusal(t, c.launch(1), `see "Change the voters"`)

		c.kill(2)
		c.kill(3)
		c.wipe(1)
		c.nodes[1].settings = nil
		expectRefusal(t, c.launch(1), "deadline exceeded") // it has only waited
		c.nodes[1].settings = alone
		c.start(1)
		c.stop(1)
		c.nodes[1].settings = nil
		expectRefusal(t, c.launch(1), "it belongs to a single node")
	})
}

func TestAnyBrokerForwardsAdminRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		id := others(c.controller())[0]
		other := others(c.controller())[1]
		at := c.client(id)
		at.createTopic("t", 1)
		if c.nodes[id].node.Image().Topic("t") == nil {
			t.Error("the response has overtaken the image")
		}
		alter := &kmsg.IncrementalAlterConfigsRequest{Version: 1}
		for _, broker := range []int32{other, id} {
			alter.Resources = append(alter.Resources, kmsg.IncrementalAlterConfigsRequestResource{
				ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: fmt.Sprint(broker),
				Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{
					{Name: "log.cleaner.backoff.ms", Value: new("77")},
				},
			})
		}
		results := do(at, alter).Resources
		if results[0].ErrorCode != kerr.InvalidRequest.Code || results[1].ErrorCode != 0 ||
			c.nodes[id].node.Config().Int("log.cleaner.backoff.ms") != 77 ||
			c.nodes[other].node.Config().Int("log.cleaner.backoff.ms") == 77 {
			t.Errorf("altering brokers %d and %d at the latter: %+v", other, id, results)
		}
		describe := &kmsg.DescribeQuorumRequest{Version: 2}
		describe.Topics = []kmsg.DescribeQuorumRequestTopic{
			{Topic: metadataTopic, Partitions: make([]kmsg.DescribeQuorumRequestTopicPartition, 1)},
		}
		synctest.Wait()
		q := do(at, describe).Topics[0].Partitions[0]
		if q.LeaderID != c.controller() || len(q.CurrentVoters) != 3 ||
			q.CurrentVoters[other-1].LogEndOffset != q.HighWatermark {
			t.Errorf("quorum: %+v", q)
		}

		c.isolate(id)
		create := &kmsg.CreateTopicsRequest{
			Version: 7, TimeoutMillis: 5000, Topics: []kmsg.CreateTopicsRequestTopic{{Topic: "u"}},
		}
		if code := do(at, create).Topics[0].ErrorCode; code != kerr.RequestTimedOut.Code {
			t.Errorf("without a controller: code %d", code)
		}
		if q := do(at, describe).Topics[0].Partitions[0]; q.ErrorCode == 0 {
			t.Errorf("quorum without a controller: %+v", q)
		}
	})
}

func TestInternalTopicsGetAReplicaOnAStoppedNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		c.stop(3)
		do(c.client(1), &kmsg.FindCoordinatorRequest{CoordinatorKey: "g"})
		if p := c.partition(offsetsTopic, 0); len(p.Replicas) != 3 || len(p.ISR) != 2 {
			t.Errorf("%+v", p)
		}
	})
}

func TestSeededUsersStartTheCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		user, err := cluster.NewScramUser("alice", "secret")
		if err != nil {
			t.Fatal(err)
		}
		seed := func(id int32) error {
			return cluster.Seed(cluster.Options{
				Stores: func(string, *slog.Logger) (cluster.Stores, error) {
					return c.nodes[id].stores, nil
				},
			}, cluster.Access{Users: []*cluster.ScramUser{user}})
		}
		if err := errors.Join(seed(1), seed(2), seed(3)); err != nil {
			t.Fatal(err)
		}
		c.start(1, 2, 3)
		c.stop(1)
		if c.image().ScramUser("alice") == nil || seed(1) == nil {
			t.Error("users must be seeded before the first start, and only then")
		}
	})
}

// The leader fails right after it has added a voter, and only that voter has the entry.
func TestVoterThatIsUnknownToAPeerCanBeElected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		leader := c.controller()
		stale := others(leader)[0]
		added := others(leader)[1]
		c.kill(added)
		c.await("fencing", func() bool { return c.image().Broker(added).Fenced })
		do(c.client(leader), &kmsg.UnregisterBrokerRequest{BrokerID: added})
		c.wipe(added)
		synctest.Wait()
		c.isolate(stale)
		c.start(added)
		c.kill(leader)
		c.heal(stale)
		c.await("a new controller", func() bool { return c.image().Broker(leader).Fenced })
		c.client(added).createTopic("t", 1)
	})
}

func TestClientsCannotCrowdOutTheQuorum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, "max.connections=2")
		former := c.controller()
		for _, id := range []int32{1, 1, 2, 2, 3, 3} {
			do(c.client(id), &kmsg.MetadataRequest{Version: 12})
		}
		c.kill(former)
		c.start(former)
	})
}

// Requests that wait for a stuck follower would otherwise keep the other's fetches from being read.
func TestWaitingProduceHoldsNoRequestMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		c.createTopic("t", allReplicas[:1])
		c.isolate(3)
		c.client(1).send(produceRequest(9, "t", 0, -1, batch(t, 1, 500_000)))
		synctest.Wait()
		leader := c.nodes[1]
		held := leader.network.Stats().RequestBytes
		o := leader.replicas.Get("t", 0).Offsets()
		if o.End != 1 || o.HW != 0 || held > 100_000 {
			t.Errorf("%d bytes are held at %+v", held, o)
		}
	})
}

// One file fails while the rest of its disk works.
func TestFailedReplicaLeavesTheISR(t *testing.T) {
	for _, id := range []int32{1, 2} { // the leader, then a follower
		synctest.Test(t, func(t *testing.T) {
			var failing atomic.Bool
			c := newCluster(t, 3)
			c.nodes[id].inject = func(op vfs.Op) error {
				if failing.Load() && strings.Contains(op.Name, "/t-0/") {
					return syscall.EIO
				}
				return nil
			}
			c.start(1, 2, 3)
			c.createTopic("t", allReplicas)
			time.Sleep(time.Second)
			c.client(1).produceAtOnce(-1, 0)
			failing.Store(true)
			c.client(1).timedProduce(1)
			time.Sleep(100 * time.Millisecond)
			p := c.partition("t", 0)
			if len(p.ISR) != 2 || slices.Contains(p.ISR, id) || len(c.partition("t", 1).ISR) != 3 {
				t.Fatalf("after node %d has failed: %+v", id, p)
			}
			c.client(p.Leader).produceAtOnce(-1, 0)
			failing.Store(false)
			c.kill(id)
			c.start(id)
			c.awaitFullISR("t")
		})
	}
}
