package server

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol"
)

// A consumer that has read a later epoch resets its position if it is told that there is none.
func TestOnlyAConfirmedLeaderDeniesALaterEpoch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		id := others(c.controller())[0]
		c.createTopic("t", allReplicas)
		req := &kmsg.OffsetForLeaderEpochRequest{Version: 4, ReplicaID: -1}
		req.Topics = []kmsg.OffsetForLeaderEpochRequestTopic{{
			Topic: "t", Partitions: []kmsg.OffsetForLeaderEpochRequestTopicPartition{
				{Partition: id - 1, CurrentLeaderEpoch: -1, LeaderEpoch: 1},
			},
		}}
		synctest.Wait()
		p := do(c.client(id), req).Topics[0].Partitions[0]
		if p.ErrorCode != 0 || p.EndOffset >= 0 {
			t.Errorf("the leader answers %+v", p)
		}
		c.isolate(id)
		p = do(c.client(id), req).Topics[0].Partitions[0]
		if p.ErrorCode != kerr.UnknownLeaderEpoch.Code {
			t.Errorf("an isolated leader answers %+v", p)
		}
	})
}

// A producer that has written to the successor cannot recover from a sequence error.
func TestOnlyAConfirmedLeaderRejectsASequence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		id := others(c.controller())[0]
		c.createTopic("t", allReplicas)
		synctest.Wait()
		produce := func(sequence int32) error {
			b := batchOf(t, protocol.BatchSpec{ProducerID: 7, BaseSequence: sequence}, 1, 1)
			resp := do(c.client(id), produceRequest(11, "t", id-1, -1, b))
			return kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
		}
		if first, gap := produce(0), produce(5); first != nil ||
			gap != kerr.OutOfOrderSequenceNumber {
			t.Errorf("the leader answers %v, then %v", first, gap)
		}
		c.isolate(id)
		if err := produce(5); err != kerr.NotLeaderForPartition {
			t.Errorf("an isolated leader answers %v", err)
		}
	})
}

// The leader loses its role and regains it while the coordinator adds the partition.
func TestVerificationEndsWithItsLeaderEpoch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startTxnCluster(t, 1)
		p := c.init()
		rest := others(c.partition(transactionsTopic, 0).Leader)
		id := rest[0]
		slow := rest[1]
		c.stall(slow)
		time.AfterFunc(100*time.Millisecond, func() {
			replica := c.nodes[id].replicas.Get("t", id-1)
			err := errors.Join(replica.Follow(1), replica.Lead(2, []int32{id}, []int32{id}))
			if err != nil {
				t.Error(err)
			}
			c.heal(slow)
		})
		leader := txnClient{c.client(id)}
		resp := do(leader.client, leader.txnProduce(12, routedID, p, id-1, 0))
		if code := resp.Topics[0].Partitions[0].ErrorCode; code != kerr.NotLeaderForPartition.Code {
			t.Errorf("error %d", code)
		}
	})
}

// A successor may have records that an isolated leader or a follower lacks.
func TestOnlyAConfirmedLeaderMovesAConsumer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		id := others(c.controller())[0]
		c.createTopic("t", [][]int32{append([]int32{id}, others(id)...)})
		answers := func(node int32) string {
			at := c.client(node)
			diverging := fetchRequest(12, "t", 5, 0)
			diverging.Topics[0].Partitions[0].LastFetchedEpoch = 0
			codes := []int16{
				do(at, fetchRequest(12, "t", 5, 0)).Topics[0].Partitions[0].ErrorCode,
				do(at, diverging).Topics[0].Partitions[0].ErrorCode,
			}
			for _, timestamp := range []int64{-1, -3, math.MaxInt64, -2} {
				codes = append(codes, do(at, &kmsg.ListOffsetsRequest{
					Version: 7, ReplicaID: -1, Topics: []kmsg.ListOffsetsRequestTopic{{
						Topic: "t", Partitions: []kmsg.ListOffsetsRequestTopicPartition{
							{CurrentLeaderEpoch: -1, Timestamp: timestamp},
						},
					}},
				}).Topics[0].Partitions[0].ErrorCode)
			}
			return fmt.Sprint(append(codes, do(at, &kmsg.OffsetForLeaderEpochRequest{
				Version: 4, ReplicaID: -1, Topics: []kmsg.OffsetForLeaderEpochRequestTopic{{
					Topic: "t", Partitions: []kmsg.OffsetForLeaderEpochRequestTopicPartition{
						{CurrentLeaderEpoch: -1},
					},
				}},
			}).Topics[0].Partitions[0].ErrorCode, do(at, &kmsg.DeleteRecordsRequest{
				Topics: []kmsg.DeleteRecordsRequestTopic{{
					Topic: "t", Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: 5}},
				}},
			}).Topics[0].Partitions[0].ErrorCode))
		}
		if code, _ := c.client(id).timedProduce(-1); code != 0 {
			t.Fatalf("error %d", code)
		}
		want := func(codes ...int16) string { return fmt.Sprint(codes) }
		outside := kerr.OffsetOutOfRange.Code
		retry := kerr.NotLeaderForPartition.Code
		equal(t, "leader", answers(id), want(outside, 0, 0, 0, 0, 0, 0, outside))
		equal(t, "follower", answers(others(id)[0]), want(slices.Repeat([]int16{retry}, 8)...))
		c.isolate(id)
		c.await("a successor", func() bool { return c.partition("t", 0).Leader != id })
		equal(t, "deposed", answers(id), want(retry, retry, retry, retry, retry, 0, retry, retry))
		p := do(c.client(id), fetchRequest(12, "t", 0, 0)).Topics[0].Partitions[0]
		if len(p.RecordBatches) == 0 {
			t.Errorf("committed records are not served: %+v", p)
		}
	})
}

// The successor has ended the transaction, so an append that passed would open one forever.
func TestDeposedCoordinatorVerifiesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startLaggingCluster(t, 3)
		c.bootstrap = c.nodes[c.rest[0]].Server
		c.createTopic("t", [][]int32{c.rest})
		p := c.init()
		c.write(p, 0, false)
		synctest.Wait()
		c.isolate(c.coordinator)
		c.await("a successor", func() bool {
			return c.bootstrap.coordinators.Loaded(transactionsTopic, 0) ||
				c.nodes[c.rest[1]].coordinators.Loaded(transactionsTopic, 0)
		})
		c.end(p, false)
		for _, verifyOnly := range []bool{true, false} {
			resp := do(c.client(c.coordinator), &kmsg.AddPartitionsToTxnRequest{
				Version: 5, Transactions: []kmsg.AddPartitionsToTxnRequestTransaction{{
					TransactionalID: routedID, ProducerID: p.ID, ProducerEpoch: p.Epoch,
					VerifyOnly: verifyOnly,
					Topics: []kmsg.AddPartitionsToTxnRequestTransactionTopic{
						{Topic: "t", Partitions: []int32{0}},
					},
				}},
			})
			code := resp.Transactions[0].Topics[0].Partitions[0].ErrorCode
			if code != kerr.CoordinatorNotAvailable.Code {
				t.Errorf("verify only %t: error %d", verifyOnly, code)
			}
		}
	})
}

// The leader's image lacks the new minimum while it removes a follower from the ISR.
func TestRaisedMinimumBindsALeaderWithAnOldImage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startLaggingCluster(t, 3)
		c.bootstrap = c.nodes[3].Server
		c.createTopic("t", [][]int32{{1, 2}}, "min.insync.replicas=1")
		c.lag(1)
		altered := do(c.client(3), &kmsg.IncrementalAlterConfigsRequest{
			Version: 1, Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
				ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "t",
				Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{
					{Name: "min.insync.replicas", Value: new("2")},
				},
			}},
		})
		if code := altered.Resources[0].ErrorCode; code != 0 {
			t.Fatalf("raising the minimum: error %d", code)
		}
		c.stall(2)
		c.client(1).timedProduce(1)
		time.Sleep(time.Minute)
		committed := c.replica(1).Offsets().HW
		has := c.replica(2).Offsets().End
		if committed > has {
			t.Errorf("committed up to %d, node 2 has %d: %+v", committed, has, c.partition("t", 0))
		}
	})
}
