package server

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/protocol"
	"oncelog/replication"
)

// A scriptedFollower is broker 2, played by the test. It follows all partitions of topic t in one
// session. The ISR is fixed.
type scriptedFollower struct {
	*client
	s              *Server
	topic          *cluster.Topic
	session, epoch int32
}

func followScripted(t testing.TB, s *Server, partitions int32) *scriptedFollower {
	controller := s.node.Metadata.Load()
	if _, err := controller.Register(t.Context(), cluster.Registration{
		BrokerID: 2, ClusterID: s.node.Image().ClusterID, Incarnation: [16]byte{2},
	}); err != nil {
		t.Fatal(err)
	}
	f := &scriptedFollower{client: dial(t, s), s: s}
	topic := kmsg.CreateTopicsRequestTopic{Topic: "t", NumPartitions: -1, ReplicationFactor: -1}
	var all []int32
	for i := range partitions {
		all = append(all, i)
		topic.ReplicaAssignment = append(topic.ReplicaAssignment,
			kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: i, Replicas: []int32{1, 2}})
	}
	do(f.client, &kmsg.CreateTopicsRequest{
		Version: 7, TimeoutMillis: 60_000, Topics: []kmsg.CreateTopicsRequestTopic{topic},
	})
	f.topic = s.node.Image().Topic("t")
	leaders := replication.NewLeaders(replication.LeaderOptions{
		NodeID: 1, BrokerEpoch: func() int64 { return 0 },
		Config: s.node.Config, Image: s.node.Image,
		AlterPartition: func(
			context.Context, *kmsg.AlterPartitionRequest,
		) (*kmsg.AlterPartitionResponse, error) {
			return nil, kerr.NotController
		},
	})
	s.node.Leaders = leaders
	t.Cleanup(leaders.Close)
	f.session = do(f.client, f.request(0, 0, all...)).SessionID
	do(f.client, f.request(0, 0))
	return f
}

// request returns the session's next request, which moves some partitions to an offset.
func (f *scriptedFollower) request(
	wait time.Duration, offset int64, partitions ...int32,
) *kmsg.FetchRequest {
	req := fetchRequest(17, "t", offset, partitions...)
	req.ReplicaState.ID = 2
	req.ReplicaState.Epoch = f.s.node.Image().Broker(2).Epoch
	req.MinBytes = 1
	req.MaxWaitMillis = int32(wait.Milliseconds())
	req.SessionID = f.session
	req.SessionEpoch = f.epoch
	for i := range partitions {
		req.Topics[0].TopicID = f.topic.ID
		req.Topics[0].Partitions[i].CurrentLeaderEpoch = f.topic.Partitions[0].LeaderEpoch
	}
	f.epoch++
	return req
}

// poll starts a long poll. The function that it returns awaits the response, and describes it and
// how long that took.
func (f *scriptedFollower) poll(offset int64, partitions ...int32) func() string {
	req := f.request(time.Second, offset, partitions...)
	id := f.send(req)
	synctest.Wait()
	return func() string {
		began := time.Now()
		var rows []string
		for _, t := range f.receive(req, id).(*kmsg.FetchResponse).Topics {
			for _, p := range t.Partitions {
				rows = append(rows, fmt.Sprintf("%d: error=%v hw=%d records=%t",
					p.Partition, codeName(p.ErrorCode), p.HighWatermark, len(p.RecordBatches) > 0))
			}
		}
		slices.Sort(rows)
		return strings.Join(append(rows, time.Since(began).String()), ", ")
	}
}

func withScriptedFollower(t *testing.T, test func(*testing.T, *scriptedFollower, *client)) {
	synctest.Test(t, func(t *testing.T) {
		s := startInMemory(t)
		f := followScripted(t, s, 3)
		test(t, f, dial(t, s))
	})
}

func (c *client) produceToLeader(partition int32) {
	do(c, produceRequest(9, "t", partition, 1, batch(c.t, 1, 10)))
}

func TestFollowerLearnsOfRecordsAtOnceAndOfCommitsSoon(t *testing.T) {
	withScriptedFollower(t, func(t *testing.T, f *scriptedFollower, producer *client) {
		equal(t, "idle", f.poll(0)(), "1s")
		response := f.poll(0)
		producer.produceToLeader(1)
		equal(t, "an append", response(), "1: error=0 hw=0 records=true, 0s")
		equal(t, "not acknowledged", f.poll(0)(), "1: error=0 hw=0 records=true, 0s")
		equal(t, "a commit", f.poll(1, 1)(), "1: error=0 hw=1 records=false, 3ms")
		equal(t, "idle again", f.poll(0)(), "1s")

		producer.produceToLeader(0) // between two fetches
		equal(t, "an earlier append", f.poll(0)(), "0: error=0 hw=0 records=true, 0s")
		for hw := int64(1); hw < 10; hw++ {
			response = f.poll(hw, 0)
			time.Sleep(2 * time.Millisecond)
			producer.produceToLeader(0)
			equal(t, "under load", response(), fmt.Sprintf("0: error=0 hw=%d records=true, 0s", hw))
		}
	})
}

func TestLaterFetchOfAFollowerEndsItsLongPoll(t *testing.T) {
	withScriptedFollower(t, func(t *testing.T, f *scriptedFollower, producer *client) {
		first := f.poll(0)
		second := f.poll(0)
		equal(t, "the first", first(), "0s")
		producer.produceToLeader(2)
		equal(t, "the second", second(), "2: error=0 hw=0 records=true, 0s")
	})
}

func TestLongPollsEndWhenLeadershipMoves(t *testing.T) {
	withScriptedFollower(t, func(t *testing.T, f *scriptedFollower, consumer *client) {
		req := fetchRequest(12, "t", 0, 1)
		req.MinBytes = 1
		req.MaxWaitMillis = 1000
		id := consumer.send(req)
		response := f.poll(0)
		began := time.Now()
		if err := f.s.replicas.Get("t", 1).Follow(5); err != nil {
			t.Fatal(err)
		}
		equal(t, "the follower", response(), "1: error=FENCED_LEADER_EPOCH hw=-1 records=false, 0s")
		consumer.receive(req, id)
		equal(t, "the consumer", time.Since(began).String(), "0s")
	})
}

func TestOnlyAValidFetchAcknowledges(t *testing.T) {
	withScriptedFollower(t, func(t *testing.T, f *scriptedFollower, producer *client) {
		producer.produceToLeader(0)
		for name, invalidate := range map[string]func(*kmsg.FetchRequest){
			"broker epoch": func(r *kmsg.FetchRequest) { r.ReplicaState.Epoch-- },
			"leader epoch": func(r *kmsg.FetchRequest) {
				r.Topics[0].Partitions[0].CurrentLeaderEpoch++
			},
			"offset": func(r *kmsg.FetchRequest) { r.Topics[0].Partitions[0].FetchOffset++ },
			"divergence": func(r *kmsg.FetchRequest) {
				p := &r.Topics[0].Partitions[0]
				p.FetchOffset = 2
				p.LastFetchedEpoch = p.CurrentLeaderEpoch
			},
		} {
			req := f.request(0, 1, 0)
			invalidate(req)
			do(f.client, req)
			if hw := f.s.replicas.Get("t", 0).Offsets().HW; hw != 0 {
				t.Fatalf("%s: high watermark %d", name, hw)
			}
		}
	})
}

func TestDuplicateIsAcknowledgedOnlyOnceReplicated(t *testing.T) {
	withScriptedFollower(t, func(t *testing.T, f *scriptedFollower, producer *client) {
		req := produceRequest(9, "t", 0, -1, batchOf(t, protocol.BatchSpec{ProducerID: 7}, 1, 10))
		code := func() string {
			return codeNames(do(producer, req).Topics[0].Partitions[0].ErrorCode)
		}
		equal(t, "the original", code(), "REQUEST_TIMED_OUT")
		equal(t, "the duplicate", code(), "REQUEST_TIMED_OUT")
		do(f.client, f.request(0, 1, 0))
		equal(t, "after the fetch", code(), "0")
	})
}

// BenchmarkReplicatedProduce appends with acks=-1 to one partition of a follower's session. The
// cost must not depend on the idle ones.
func BenchmarkReplicatedProduce(b *testing.B) {
	for _, partitions := range []int32{1, 3000} {
		b.Run(fmt.Sprint("partitions=", partitions), func(b *testing.B) {
			s := startInMemory(b)
			f := followScripted(b, s, partitions)
			producer := dial(b, s)
			req := produceRequest(9, "t", 0, -1, batch(b, 1, 100))
			f.send(f.request(time.Minute, 0))
			b.ReportAllocs()
			for offset := int64(1); b.Loop(); offset++ {
				producer.send(req)
				for _, body := f.frame(); len(body) < 100; _, body = f.frame() {
					f.send(f.request(time.Minute, 0)) // it had only a high watermark
				}
				f.send(f.request(time.Minute, offset, 0))
				producer.frame()
			}
		})
	}
}
