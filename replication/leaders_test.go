package replication

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/config"
	"oncelog/internal/testenv/memraft"
	"oncelog/internal/vfs"
	"oncelog/partition"
	"oncelog/protocol"
)

// A leaderRig is broker 1 as the leader of topic t, with a real controller that knows brokers 1 to
// 3 in racks r1 to r3. The test plays the followers and the network, and applies no further image.
type leaderRig struct {
	*Leaders
	t          *testing.T
	controller *cluster.Controller
	registry   *prometheus.Registry
	replicas   []*partition.Partition
	requests   chan *kmsg.AlterPartitionRequest
	responses  chan *kmsg.AlterPartitionResponse // nil is a broken connection
	starts     atomic.Uint32
}

func (r *leaderRig) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func withLeaderRig(t *testing.T, partitions int32, test func(*leaderRig), settings ...string) {
	synctest.Test(t, func(t *testing.T) {
		r := &leaderRig{
			t: t, registry: prometheus.NewRegistry(),
			requests:  make(chan *kmsg.AlterPartitionRequest, 1),
			responses: make(chan *kmsg.AlterPartitionResponse),
		}
		cfg, _, err := config.Load(config.LoadOptions{Set: settings})
		r.must(err)
		topic := r.openController(cfg, partitions)
		defer r.controller.Close()
		dir, err := partition.OpenLogDir(
			partition.Options{FS: vfs.NewMem(), Dir: "/data", NodeID: 1, Config: cfg}, time.Now())
		r.must(err)
		defer dir.Abandon()
		r.Leaders = NewLeaders(LeaderOptions{
			NodeID: 1, BrokerEpoch: func() int64 { return r.epoch(1) },
			Config: func() *config.Broker { return cfg }, Image: r.controller.Image,
			AlterPartition: r.send, Registerer: r.registry,
		})
		defer r.Close()
		for i := range partitions {
			p, err := dir.Create("t", topic.ID, i, cfg.Topic(nil), time.Now())
			r.must(err)
			r.must(r.Lead(p, &topic.Partitions[i]))
			r.replicas = append(r.replicas, p)
		}
		test(r)
	})
}

func (r *leaderRig) openController(cfg *config.Broker, partitions int32) *cluster.Topic {
	var err error
	r.controller, err = cluster.Open(cluster.Options{
		NodeID: 1, Config: cfg, Logger: slog.New(slog.DiscardHandler),
		Stores: memraft.New(),
	})
	r.must(err)
	for id := range int32(3) {
		r.register(id + 1)
	}
	replicas := []int32{1, 2, 3}
	topic := kmsg.CreateTopicsRequestTopic{Topic: "t", NumPartitions: -1, ReplicationFactor: -1}
	for i := range partitions {
		a := kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: i, Replicas: replicas}
		topic.ReplicaAssignment = append(topic.ReplicaAssignment, a)
	}
	resp := r.controller.CreateTopics(r.t.Context(), &kmsg.CreateTopicsRequest{
		Version: 7, TimeoutMillis: 1000, Topics: []kmsg.CreateTopicsRequestTopic{topic},
	})
	r.must(kerr.ErrorForCode(resp.Topics[0].ErrorCode))
	return r.controller.Image().Topic("t")
}

func (r *leaderRig) register(id int32) {
	_, err := r.controller.Register(r.t.Context(), cluster.Registration{
		BrokerID: id, ClusterID: "cluster", Incarnation: [16]byte{byte(r.starts.Add(1))},
		Rack: new(fmt.Sprint("r", id)),
	})
	r.must(err)
}

func (r *leaderRig) epoch(id int32) int64 { return r.controller.Image().Broker(id).Epoch }

func (r *leaderRig) send(
	ctx context.Context, req *kmsg.AlterPartitionRequest,
) (*kmsg.AlterPartitionResponse, error) {
	select {
	case r.requests <- req:
	case <-ctx.Done():
	}
	select {
	case resp := <-r.responses:
		if resp != nil {
			return resp, nil
		}
	case <-ctx.Done():
	}
	return nil, errors.New("no response")
}

// expect waits for a request whose ISRs are want, such as "0:12 1:123".
func (r *leaderRig) expect(want string) *kmsg.AlterPartitionRequest {
	r.t.Helper()
	select {
	case req := <-r.requests:
		got := ""
		for _, p := range req.Topics[0].Partitions {
			got += fmt.Sprintf(" %d:", p.Partition)
			for _, m := range p.NewEpochISR {
				got += fmt.Sprint(m.BrokerID)
			}
		}
		if got[1:] != want {
			r.t.Fatalf("proposed %q, want %q", got[1:], want)
		}
		return req
	case <-time.After(time.Minute):
		if want != "" {
			r.t.Fatalf("no proposal, want %q", want)
		}
		return nil
	}
}

// answer lets the controller decide req, and delivers the response.
func (r *leaderRig) answer(req *kmsg.AlterPartitionRequest) {
	r.responses <- r.controller.AlterPartition(r.t.Context(), req)
	synctest.Wait()
}

func (r *leaderRig) reject(req *kmsg.AlterPartitionRequest, err *kerr.Error) {
	r.responses <- &kmsg.AlterPartitionResponse{Topics: []kmsg.AlterPartitionResponseTopic{{
		TopidID:    req.Topics[0].TopicID,
		Partitions: []kmsg.AlterPartitionResponseTopicPartition{{ErrorCode: err.Code}},
	}}}
	synctest.Wait()
}

func (r *leaderRig) produce(index int) {
	b, err := protocol.AppendBatch(nil, protocol.BatchSpec{
		BaseTimestamp: time.Now().UnixMilli(), MaxTimestamp: -1,
		ProducerID: -1, ProducerEpoch: -1, BaseSequence: -1,
	}, []protocol.Record{{}})
	r.must(err)
	_, err = r.replicas[index].Append(
		partition.AppendRequest{Batch: b, Acks: 1, ExpectEpoch: -1, Now: time.Now()})
	r.must(err)
}

// progress describes a follower that has the same log as the leader.
func (r *leaderRig) progress(index int, id int32) partition.Progress {
	o := r.replicas[index].Offsets()
	return partition.Progress{
		Replica: id, BrokerEpoch: r.epoch(id), LeaderEpoch: o.LeaderEpoch, Offset: o.End,
		LogStart: o.Start, Now: time.Now(),
	}
}

func (r *leaderRig) catchUp(index int, ids ...int32) {
	for _, id := range ids {
		_, err := r.Fetched(r.replicas[index], r.progress(index, id))
		r.must(err)
	}
}

// dropThird lets broker 3 lag on partition 0, which ends with one committed record.
func (r *leaderRig) dropThird() {
	r.produce(0)
	r.catchUp(0, 2)
	r.answer(r.expect("0:12"))
	r.wantHW(1)
}

func (r *leaderRig) wantHW(want int64) {
	r.t.Helper()
	if hw := r.replicas[0].Offsets().HW; hw != want {
		r.t.Fatalf("high watermark %d, want %d", hw, want)
	}
}

// wantMetrics compares the metrics that are not zero.
func (r *leaderRig) wantMetrics(want string) {
	r.t.Helper()
	families, err := r.registry.Gather()
	r.must(err)
	var got []string
	for _, f := range families {
		if v := f.Metric[0].GetGauge().GetValue() + f.Metric[0].GetCounter().GetValue(); v != 0 {
			name := strings.TrimPrefix(f.GetName(), "oncelog_replication_")
			got = append(got, fmt.Sprint(strings.TrimSuffix(name, "_partitions"), "=", v))
		}
	}
	if strings.Join(got, " ") != want {
		r.t.Errorf("metrics %v, want %s", got, want)
	}
}

func TestISRShrinksAndExpandsWithoutTheImage(t *testing.T) {
	withLeaderRig(t, 1, func(r *leaderRig) {
		began := time.Now()
		r.dropThird()
		if lag := time.Since(began); lag < 29*time.Second || lag > 45*time.Second {
			r.t.Errorf("removed after %v", lag)
		}
		r.wantMetrics("at_min_isr=1 isr_shrinks_total=1 leader=1 under_replicated=1")
		r.produce(0)
		r.answer(r.expect("0:1"))
		r.wantHW(1)
		r.wantMetrics("isr_shrinks_total=2 leader=1 under_min_isr=1 under_replicated=1")
		r.catchUp(0, 3, 2)
		r.answer(r.expect("0:13"))
		r.wantHW(2)
		r.catchUp(0, 2)
		r.answer(r.expect("0:123"))
		r.wantMetrics("isr_expands_total=2 isr_shrinks_total=2 leader=1")
		r.expect("")
		r.Resign(r.replicas[0])
		r.wantMetrics("isr_expands_total=2 isr_shrinks_total=2")
	}, "min.insync.replicas=2")
}

func TestChangesDuringARequestShareTheNext(t *testing.T) {
	withLeaderRig(t, 3, func(r *leaderRig) {
		r.responses <- r.controller.AlterPartition(r.t.Context(), <-r.requests) // nobody fetched
		synctest.Wait()
		r.catchUp(0, 2)
		first := r.expect("0:12")
		r.catchUp(1, 2)
		r.catchUp(2, 3)
		r.answer(first)
		r.answer(r.expect("1:12 2:13"))
	})
}

// The first request is delayed and its retry rejected. It could still add broker 3.
func TestUnknownOutcomeKeepsTheMaximalISRUntilItIsFenced(t *testing.T) {
	withLeaderRig(t, 1, func(r *leaderRig) {
		r.dropThird()
		r.catchUp(0, 3)
		delayed := r.expect("0:123")
		r.produce(0)
		r.catchUp(0, 2)
		r.responses <- nil
		r.expect("0:123") // it times out
		r.reject(r.expect("0:123"), kerr.NotController)
		r.reject(r.expect("0:123"), kerr.IneligibleReplica)
		fence := r.expect("0:12")
		r.wantHW(1)
		r.answer(fence)
		r.wantHW(2)
		resp := r.controller.AlterPartition(r.t.Context(), delayed)
		if code := resp.Topics[0].Partitions[0].ErrorCode; code != kerr.InvalidUpdateVersion.Code {
			r.t.Errorf("the delayed request got error %d", code)
		}
	})
}

func TestLostResponseIsResolvedByTheImage(t *testing.T) {
	withLeaderRig(t, 1, func(r *leaderRig) {
		r.produce(0)
		r.catchUp(0, 2)
		r.controller.AlterPartition(r.t.Context(), r.expect("0:12"))
		r.responses <- nil
		r.answer(r.expect("0:12")) // INVALID_UPDATE_VERSION
		r.expect("")
		r.wantHW(0)
		r.must(r.Lead(r.replicas[0], &r.controller.Image().Topic("t").Partitions[0]))
		r.wantHW(1)
	})
}

func TestOnlyTheRegisteredIncarnationJoins(t *testing.T) {
	withLeaderRig(t, 1, func(r *leaderRig) {
		r.dropThird()
		old := r.progress(0, 3)
		r.register(3)
		if _, err := r.Fetched(r.replicas[0], old); !errors.Is(err, kerr.NotLeaderForPartition) {
			r.t.Errorf("an earlier incarnation: %v", err)
		}
		next := r.progress(0, 3)
		next.BrokerEpoch++
		_, err := r.Fetched(r.replicas[0], next)
		r.must(err)
		r.expect("")
		r.register(3)
		r.catchUp(0, 3)
		req := r.expect("0:123")
		for _, m := range req.Topics[0].Partitions[0].NewEpochISR {
			if m.BrokerEpoch != r.epoch(m.BrokerID) {
				r.t.Errorf("broker %d has epoch %d", m.BrokerID, m.BrokerEpoch)
			}
		}
	})
}

func TestFollowerThatStopsWhileJoiningDelaysCommitsBriefly(t *testing.T) {
	withLeaderRig(t, 1, func(r *leaderRig) {
		r.dropThird()
		for range 2 { // one fetch behind
			behind := r.progress(0, 3)
			r.produce(0)
			r.catchUp(0, 2)
			_, err := r.Fetched(r.replicas[0], behind)
			r.must(err)
		}
		r.produce(0)
		r.catchUp(0, 2)
		r.wantHW(3)
		time.Sleep(partition.JoinTime)
		synctest.Wait()
		r.wantHW(4)
	})
}

func TestUncleanLeaderReportsItsRecovery(t *testing.T) {
	withLeaderRig(t, 1, func(r *leaderRig) {
		r.must(r.Lead(r.replicas[0], &cluster.Partition{
			Leader: 1, LeaderEpoch: 1, PartitionEpoch: 1, Recovering: true,
			Replicas: []int32{1, 2, 3}, ISR: []int32{1},
		}))
		if p := r.expect("0:1").Topics[0].Partitions[0]; p.LeaderRecoveryState != 0 {
			r.t.Errorf("recovery state %d", p.LeaderRecoveryState)
		}
	})
}

func TestLowWatermarkWaitsForLiveReplicas(t *testing.T) {
	withLeaderRig(t, 1, func(r *leaderRig) {
		p := r.replicas[0]
		r.dropThird()
		_, err := p.DeleteRecords(1)
		r.must(err)
		done := make(chan error, 1)
		go func() {
			_, err := r.AwaitLowWatermark(r.t.Context(), p, 1, r.controller.Changed)
			done <- err
		}()
		r.catchUp(0, 2)
		synctest.Wait()
		if len(done) > 0 {
			r.t.Fatal("it did not wait for a live replica outside the ISR")
		}
		r.catchUp(0, 3)
		r.must(<-done)
	})
}

func TestConsumerIsReferredToAnInSyncFollowerInItsRack(t *testing.T) {
	for class, want := range map[string]int32{rackAwareSelector: 2, leaderSelector: -1, "": -1} {
		withLeaderRig(t, 1, func(r *leaderRig) {
			r.dropThird()
			r.catchUp(0, 3)
			r.produce(0)
			for _, row := range []struct {
				rack   string
				offset int64
				want   int32
			}{{"r2", 1, want}, {"r2", 2, -1}, {"r1", 0, -1}, {"r3", 0, -1}, {"", 0, -1}} {
				if got := r.PreferredReplica(r.replicas[0], row.rack, row.offset); got != row.want {
					r.t.Errorf("%s, %+v: got %d", class, row, got)
				}
			}
		}, "replica.selector.class="+class)
	}
}
