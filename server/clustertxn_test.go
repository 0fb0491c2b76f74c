package server

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/controlmarkers"
	"oncelog/internal/testenv"
	"oncelog/protocol"
	"oncelog/txncoordinator"
)

// A routingClient sends each request to the leader that one node names, and retries as clients do.
// An error that is not retriable fails the test.
type routingClient struct {
	*testCluster
	bootstrap *Server
}

// retry sends req to the leader of a partition until code returns 0 for the response.
func retry[R kmsg.Response](
	c routingClient, topic string, index int32, req typedRequest[R], code func(R) int16,
) R {
	c.t.Helper()
	var err error
	for began := time.Now(); time.Since(began) < 30*time.Second; time.Sleep(20 * time.Millisecond) {
		var resp kmsg.Response
		resp, err = c.attempt(topic, index, req)
		if err != nil {
			continue
		}
		err = kerr.ErrorForCode(code(resp.(R)))
		if err == nil {
			return resp.(R)
		}
		if !kerr.IsRetriable(err) && err != kerr.ConcurrentTransactions {
			break
		}
	}
	c.t.Fatalf("%s: %v", kmsg.NameForKey(req.Key()), err)
	panic("unreachable")
}

func (c routingClient) attempt(topic string, index int32, req kmsg.Request) (kmsg.Response, error) {
	leader, _ := c.bootstrap.node.LeaderOf(topic, index)
	if leader < 0 {
		return nil, kerr.LeaderNotAvailable
	}
	ctx, cancel := context.WithTimeout(c.t.Context(), 3*time.Second)
	defer cancel()
	conn, err := c.dialer(0)(ctx, "tcp", fmt.Sprintf("127.0.0.%d:9092", leader))
	if err != nil {
		return nil, err
	}
	client := protocol.NewClient(conn, "test")
	defer client.Close()
	return client.Request(ctx, req)
}

// The id x hashes to partition 0 of both internal topics.
const routedID = "x"

func (c routingClient) init() txncoordinator.Producer {
	req := kmsg.NewPtrInitProducerIDRequest()
	req.Version = 5
	req.TransactionalID = new(routedID)
	req.TransactionTimeoutMillis = 120_000
	resp := retry(c, transactionsTopic, 0, req,
		func(r *kmsg.InitProducerIDResponse) int16 { return r.ErrorCode })
	return txncoordinator.Producer{ID: resp.ProducerID, Epoch: resp.ProducerEpoch}
}

// commit runs the n'th transaction of p. It writes one record to each partition of t, and the
// offset n for t-0. implicit selects transaction version 2.
func (c routingClient) commit(p *txncoordinator.Producer, n int32, implicit bool) {
	produce := int16(12)
	offsets := int16(5)
	end := int16(5)
	sequence := int32(0)
	if !implicit {
		produce = 11
		offsets = 4
		end = 4
		sequence = n
		retry(c, transactionsTopic, 0, &kmsg.AddPartitionsToTxnRequest{
			Version: 3, TransactionalID: routedID, ProducerID: p.ID, ProducerEpoch: p.Epoch,
			Topics: []kmsg.AddPartitionsToTxnRequestTopic{
				{Topic: "t", Partitions: []int32{0, 1, 2}},
			},
		}, func(r *kmsg.AddPartitionsToTxnResponse) int16 {
			return r.Topics[0].Partitions[0].ErrorCode
		})
		retry(c, transactionsTopic, 0, &kmsg.AddOffsetsToTxnRequest{
			Version: 3, TransactionalID: routedID, ProducerID: p.ID, ProducerEpoch: p.Epoch,
			Group: routedID,
		}, func(r *kmsg.AddOffsetsToTxnResponse) int16 { return r.ErrorCode })
	}
	for index := range int32(3) {
		req := txnClient{&client{t: c.t}}.txnProduce(produce, routedID, *p, index, sequence)
		retry(c, "t", index, req,
			func(r *kmsg.ProduceResponse) int16 { return r.Topics[0].Partitions[0].ErrorCode })
	}
	retry(c, offsetsTopic, 0, &kmsg.TxnOffsetCommitRequest{
		Version: offsets, TransactionalID: routedID, Group: routedID, Generation: -1,
		ProducerID: p.ID, ProducerEpoch: p.Epoch,
		Topics: []kmsg.TxnOffsetCommitRequestTopic{{
			Topic: "t", Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Offset: int64(n)}},
		}},
	}, func(r *kmsg.TxnOffsetCommitResponse) int16 { return r.Topics[0].Partitions[0].ErrorCode })
	resp := retry(c, transactionsTopic, 0, endRequest(end, routedID, *p, true),
		func(r *kmsg.EndTxnResponse) int16 { return r.ErrorCode })
	if implicit {
		p.Epoch = resp.ProducerEpoch
	}
}

// stableOffset returns the group's offset for t-0.
func (c routingClient) stableOffset() int64 {
	return retry(c, offsetsTopic, 0, offsetFetchRequest(7, routedID, "t"),
		func(r *kmsg.OffsetFetchResponse) int16 {
			if r.ErrorCode != 0 {
				return r.ErrorCode
			}
			return r.Topics[0].Partitions[0].ErrorCode
		}).Topics[0].Partitions[0].Offset
}

// history returns a replica of t with r for a record, c for a commit and a for an abort. It omits
// markers that end nothing.
func (c *testCluster) history(id, index int32) (text string) {
	for b, err := range c.nodes[id].replicas.Get("t", index).Batches(0) {
		if err != nil {
			c.t.Fatal(err)
		}
		marker, isMarker, _ := controlmarkers.Decode(b)
		switch {
		case !isMarker:
			text += "r"
		case !strings.HasSuffix(text, "r"):
		case marker.Commit:
			text += "c"
		default:
			text += "a"
		}
	}
	return text
}

func startTxnCluster(t *testing.T, bootstrap int32) routingClient {
	c := startCluster(t, "min.insync.replicas=2")
	c.createTopic("t", allReplicas)
	c.client(bootstrap).findCoordinator()
	return routingClient{c, c.nodes[bootstrap].Server}
}

// Every request between nodes or from the client takes one step of time. A node is lost after each
// number of steps that a transaction takes, and returns after the producer's next transaction.
func TestTransactionSurvivesLossOfAnyNodeAtAnyStep(t *testing.T) {
	stride := testenv.Size(36, 1)
	for run := range 12 {
		victim := int32(1 + run%3)
		isolate := run/3%2 == 0
		implicit := run/6 == 0
		for step, during := 3*run%stride, true; during && !t.Failed(); step += stride {
			name := fmt.Sprintf("node=%d,isolate=%t,v2=%t,step=%d", victim, isolate, implicit, step)
			during = false
			t.Run(name, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					during = loseNodeAtStep(t, victim, step, isolate, implicit)
				})
			})
		}
	}
}

// loseNodeAtStep reports whether the step was within the first transaction.
func loseNodeAtStep(t *testing.T, victim int32, step int, isolate, implicit bool) (during bool) {
	c := startTxnCluster(t, others(victim)[0])
	c.latency.Store(int64(time.Millisecond))
	lost := make(chan struct{})
	began := time.Now()
	at := time.Duration(step)*time.Millisecond + time.Millisecond/2
	time.AfterFunc(at, func() {
		defer close(lost)
		if isolate {
			c.isolate(victim)
		} else {
			c.kill(victim)
		}
	})
	t.Cleanup(func() { <-lost })
	p := c.init()
	for n := range int32(2) {
		c.commit(&p, n, implicit)
		during = during || n == 0 && time.Since(began) > at
		if got := c.stableOffset(); got != int64(n) {
			t.Errorf("offset %d after transaction %d", got, n)
		}
	}
	<-lost
	c.heal(victim)
	if !isolate {
		c.start(victim)
	}
	c.awaitFullISR("t")
	for id, n := range c.nodes {
		for index := range int32(3) {
			c.await("a stable replica", func() bool {
				leader := c.nodes[c.partition("t", index).Leader].replicas.Get("t", index)
				return n.replicas.Get("t", index).Offsets().LSO == leader.Offsets().End
			})
			equal(t, fmt.Sprintf("t-%d on node %d", index, id), c.history(id, index), "rcrc")
		}
	}
	return during
}

// An isolated coordinator still acts as the coordinator after its successor has served the
// producer.
func TestDeposedCoordinatorReturnsNoStaleState(t *testing.T) {
	for _, topic := range []string{transactionsTopic, offsetsTopic} {
		synctest.Test(t, func(t *testing.T) {
			c := startTxnCluster(t, 1)
			deposed := c.partition(topic, 0).Leader
			c.bootstrap = c.nodes[others(deposed)[0]].Server
			p := c.init()
			c.commit(&p, 0, true)
			c.isolate(deposed)
			c.commit(&p, 1, true)
			at := txnClient{c.client(deposed)}
			code, _ := at.end(5, routedID, p, false)
			if topic == offsetsTopic {
				code = do(at.client, offsetFetchRequest(7, routedID, "t")).ErrorCode
			}
			if code != kerr.CoordinatorNotAvailable.Code {
				t.Errorf("%s: code %d", topic, code)
			}
		})
	}
}

// A request that its sender has repeated arrives during the producer's next transaction.
func TestLateMarkerDoesNotEndNextTransaction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startTxnCluster(t, 1)
		p := c.init()
		leader := txnClient{c.client(1)}
		coordinator := txnClient{c.client(c.partition(transactionsTopic, 0).Leader)}
		mark := func(generation int64) int16 {
			req := &kmsg.WriteTxnMarkersRequest{Version: 2}
			req.Markers = []kmsg.WriteTxnMarkersRequestMarker{{
				ProducerID: p.ID, ProducerEpoch: p.Epoch, Committed: true,
				Topics: []kmsg.WriteTxnMarkersRequestMarkerTopic{
					{Topic: "t", Partitions: []int32{0}},
				},
			}}
			protocol.MarkerStamp{
				Node: 2, BrokerEpoch: c.image().Broker(2).Epoch, Generation: generation,
				Wait: time.Second,
			}.Put(req)
			return do(leader.client, req).Markers[0].Topics[0].Partitions[0].ErrorCode
		}
		equal(t, "add", coordinator.add(3, routedID, p, "t-0"), "t-0=0")
		leader.write(11, routedID, p, 0, 0)
		repeated := mark(1)
		leader.write(11, routedID, p, 0, 1)
		if late := mark(0); repeated != 0 || late != kerr.NotLeaderForPartition.Code {
			t.Errorf("repeated request: %d, late one: %d", repeated, late)
		}
		equal(t, "log", c.history(1, 0), "rcr")
	})
}

func TestPeersMarkersAreNotAudited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := routingClient{testCluster: startCluster(t, withAuthorizer, asSuperUser)}
		c.bootstrap = c.nodes[1].Server
		c.createTopic("t", allReplicas)
		c.client(1).findCoordinator()
		p := c.init()
		c.commit(&p, 0, true)
		do(c.client(1), &kmsg.WriteTxnMarkersRequest{
			Version: 1, Markers: []kmsg.WriteTxnMarkersRequestMarker{{
				Topics: []kmsg.WriteTxnMarkersRequestMarkerTopic{
					{Topic: "t", Partitions: []int32{0}},
				},
			}},
		})
		for id, want := range map[int32]int{1: 1, 2: 0, 3: 0} {
			if got := strings.Count(c.nodes[id].log.String(), "api=WriteTxnMarkers"); got != want {
				t.Errorf("node %d has %d audit lines, want %d", id, got, want)
			}
		}
	})
}
