package server

import (
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/vfs"
	"oncelog/txncoordinator"
)

// A heldLog is a voter's raft log whose writes can be held up.
type heldLog struct {
	raft.LogStore
	held atomic.Pointer[chan struct{}]
}

func (l *heldLog) StoreLogs(entries []*raft.Log) error {
	if held := l.held.Load(); held != nil {
		<-*held
	}
	return l.LogStore.StoreLogs(entries)
}

// A laggingCluster has nodes whose images can fall behind while they serve clients and replicate.
type laggingCluster struct {
	routingClient
	logs        map[int32]*heldLog
	coordinator int32   // of routedID
	rest        []int32 // the other nodes
}

func startLaggingCluster(t *testing.T, n int32) *laggingCluster {
	c := &laggingCluster{logs: map[int32]*heldLog{}}
	c.testCluster = newCluster(t, n)
	var ids []int32
	for id := int32(1); id <= n; id++ {
		c.logs[id] = &heldLog{LogStore: c.nodes[id].stores.Log}
		c.nodes[id].stores.Log = c.logs[id]
		ids = append(ids, id)
	}
	c.start(ids...)
	c.client(1).findCoordinator()
	synctest.Wait()
	c.coordinator = c.partition(transactionsTopic, 0).Leader
	for _, id := range ids {
		if id != c.coordinator {
			c.rest = append(c.rest, id)
		}
	}
	return c
}

// lag freezes a node's image until catchUp is called or the test ends. The bootstrap node becomes
// the controller first.
func (c *laggingCluster) lag(id int32) (catchUp func()) {
	c.await("the bootstrap node to be the controller", func() bool {
		active := c.nodes[c.controller()]
		if active.Server == c.bootstrap {
			return true
		}
		r := active.controller.Member().Raft()
		for _, s := range r.GetConfiguration().Configuration().Servers {
			if string(s.ID) == fmt.Sprint(c.bootstrap.node.NodeID) {
				r.LeadershipTransferToServer(s.ID, s.Address).Error() // a failure is repeated
			}
		}
		return false
	})
	synctest.Wait()
	held := make(chan struct{})
	c.logs[id].held.Store(&held)
	catchUp = sync.OnceFunc(func() { close(held) })
	c.t.Cleanup(catchUp)
	return catchUp
}

// recreate replaces the topic t by one with other replicas.
func (c *laggingCluster) recreate(replicas ...[]int32) {
	admin := c.client(c.bootstrap.node.NodeID)
	deleted := do(admin, &kmsg.DeleteTopicsRequest{
		Version: 5, TimeoutMillis: 10000, TopicNames: []string{"t"},
	}).Topics[0]
	topic := kmsg.CreateTopicsRequestTopic{Topic: "t", NumPartitions: -1, ReplicationFactor: -1}
	for i, ids := range replicas {
		topic.ReplicaAssignment = append(topic.ReplicaAssignment,
			kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: int32(i), Replicas: ids})
	}
	created := do(admin, &kmsg.CreateTopicsRequest{
		Version: 7, TimeoutMillis: 10000, Topics: []kmsg.CreateTopicsRequestTopic{topic},
	}).Topics[0]
	if deleted.ErrorCode != 0 || created.ErrorCode != 0 {
		c.t.Fatalf("deleting t: code %d, creating it: %d", deleted.ErrorCode, created.ErrorCode)
	}
}

// write adds a record for t-index to p's transaction. implicit selects transaction version 2.
func (c *laggingCluster) write(p txncoordinator.Producer, index int32, implicit bool) {
	version := int16(12)
	if !implicit {
		version = 11
		retry(c.routingClient, transactionsTopic, 0, &kmsg.AddPartitionsToTxnRequest{
			Version: 3, TransactionalID: routedID, ProducerID: p.ID, ProducerEpoch: p.Epoch,
			Topics: []kmsg.AddPartitionsToTxnRequestTopic{{Topic: "t", Partitions: []int32{index}}},
		}, func(r *kmsg.AddPartitionsToTxnResponse) int16 {
			return r.Topics[0].Partitions[0].ErrorCode
		})
	}
	req := txnClient{&client{t: c.t}}.txnProduce(version, routedID, p, index, 0)
	retry(c.routingClient, "t", index, req,
		func(r *kmsg.ProduceResponse) int16 { return r.Topics[0].Partitions[0].ErrorCode })
}

func (c *laggingCluster) end(p txncoordinator.Producer, implicit bool) {
	version := int16(4)
	if implicit {
		version = 5
	}
	retry(c.routingClient, transactionsTopic, 0, endRequest(version, routedID, p, true),
		func(r *kmsg.EndTxnResponse) int16 { return r.ErrorCode })
}

// expectCommitted waits for the transaction to complete, and checks each partition of t.
func (c *laggingCluster) expectCommitted() {
	c.t.Helper()
	c.await("a complete transaction", func() bool {
		resp := retry(c.routingClient, transactionsTopic, 0,
			&kmsg.DescribeTransactionsRequest{TransactionalIDs: []string{routedID}},
			func(r *kmsg.DescribeTransactionsResponse) int16 {
				return r.TransactionStates[0].ErrorCode
			})
		return resp.TransactionStates[0].State == "CompleteCommit"
	})
	for i, p := range c.image().Topic("t").Partitions {
		equal(c.t, fmt.Sprint("t-", i), c.history(p.Leader, int32(i)), "rc")
		if o := c.nodes[p.Leader].replicas.Get("t", int32(i)).Offsets(); o.LSO != o.End {
			c.t.Errorf("t-%d is stable up to %d of %d", i, o.LSO, o.End)
		}
	}
}

// A transaction writes to a topic before and after it is recreated. Meanwhile the image of one node
// lags. That node coordinates or not, and has each role in the old topic.
func TestTransactionSpansRecreatedTopic(t *testing.T) {
	for run := range 16 {
		implicit := run&1 != 0
		coordinates := run&2 != 0
		leads := run&4 != 0
		alone := run&8 != 0
		name := fmt.Sprintf("v2=%t,coordinates=%t,leads=%t,alone=%t",
			implicit, coordinates, leads, alone)
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := startLaggingCluster(t, 3)
				lagging := c.rest[0]
				if coordinates {
					lagging = c.coordinator
				}
				a := others(lagging)[0]
				b := others(lagging)[1]
				old := []int32{a, b, lagging}
				if leads {
					old = []int32{lagging, a, b}
				}
				if alone {
					old = old[:1]
				}
				c.bootstrap = c.nodes[a].Server
				c.createTopic("t", [][]int32{old, old, old})
				p := c.init()
				c.write(p, 0, implicit)
				c.write(p, 2, implicit)
				time.AfterFunc(3*time.Second, c.lag(lagging))
				c.recreate([]int32{a, b}, []int32{b, a})
				c.write(p, 0, implicit)
				c.write(p, 1, implicit)
				c.end(p, implicit)
				c.expectCommitted()
			})
		})
	}
}

// The coordinator's image names a leader that has been replaced. That leader's own image is older
// still, and shows it as the leader of a deleted topic of the same name at the same epoch.
func TestDeletedTopicTakesNoMarkerOfItsSuccessor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startLaggingCluster(t, 5)
		stale := c.rest[0]
		next := c.rest[1]
		c.bootstrap = c.nodes[next].Server
		c.createTopic("t", [][]int32{{stale}})
		p := c.init()
		staleCatchUp := c.lag(stale)
		c.recreate([]int32{stale, next})
		catchUp := c.lag(c.coordinator)
		c.isolate(stale)
		c.await("another leader", func() bool { return c.partition("t", 0).Leader == next })
		c.heal(stale)
		c.write(p, 0, true)
		c.end(p, true)
		catchUp()
		staleCatchUp()
		c.expectCommitted()
	})
}

// The group coordinator's disk is slow to delete the old topic. Meanwhile a transaction commits an
// offset for the new one.
func TestOffsetOfRecreatedTopicSurvives(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &laggingCluster{routingClient: routingClient{testCluster: newCluster(t, 3)}}
		var slow atomic.Int32
		resume := make(chan struct{})
		for id, n := range c.nodes {
			n.inject = func(op vfs.Op) error {
				if slow.Load() == id && strings.Contains(op.Name, "/t-") {
					<-resume
				}
				return nil
			}
		}
		c.start(1, 2, 3)
		c.createTopic("t", allReplicas)
		c.client(1).findCoordinator()
		synctest.Wait()
		coordinator := c.partition(offsetsTopic, 0).Leader
		rest := others(coordinator)
		c.bootstrap = c.nodes[rest[0]].Server
		p := c.init()
		slow.Store(coordinator)
		func() {
			defer close(resume)
			c.recreate(rest, rest, rest)
			// A commit by name belongs to the topic in the coordinator's image.
			c.await("the new topic at the coordinator", func() bool {
				return c.nodes[coordinator].node.TopicID("t") == c.bootstrap.node.TopicID("t")
			})
			c.commit(&p, 7, true)
		}()
		synctest.Wait()
		if got := c.stableOffset(); got != 7 {
			t.Errorf("offset %d", got)
		}
	})
}

// The topic is recreated while the coordinator's image lags, or while no coordinator is loaded.
func TestOffsetBelongsToItsTopicID(t *testing.T) {
	for _, lags := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			c := startLaggingCluster(t, 3)
			c.createTopic("t", allReplicas)
			c.bootstrap = c.nodes[1].Server
			p := c.init()
			c.commit(&p, 7, true)
			equal(t, "before", fmt.Sprint(c.stableOffset()), "7")
			group := *c.partition(offsetsTopic, 0)
			c.bootstrap = c.nodes[others(group.Leader)[0]].Server
			if lags {
				time.AfterFunc(time.Second, c.lag(group.Leader))
				c.recreate(others(group.Leader))
			} else {
				c.nodes[group.Leader].coordinators.Unload(offsetsTopic, 0, group.LeaderEpoch)
				c.recreate(others(group.Leader))
				c.stop(group.Leader)
			}
			equal(t, "after", fmt.Sprint(c.stableOffset()), "-1")
			all := &kmsg.OffsetFetchRequest{Version: 7, Group: routedID}
			if got := do(c.client(c.partition(offsetsTopic, 0).Leader), all); len(got.Topics) > 0 {
				t.Errorf("all offsets: %+v", got)
			}
		})
	}
}
