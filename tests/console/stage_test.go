package console

import (
	"context"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/tests/brokertest"
)

func TestMain(m *testing.M) { os.Exit(brokertest.Main(m.Run)) }

// hostile breaks a page that takes it for anything but text.
const hostile = `"><script>alert(1)</script><img src=x id=injected>../&a=%zz` + "\n\x00\xff\u202e"

// A stage is a broker with something to see on every page.
type stage struct {
	*brokertest.Broker
	t     testing.TB
	admin *kadm.Client
}

func newStage(t testing.TB, settings ...string) *stage {
	s := &stage{t: t, Broker: brokertest.StartIn(t, t.TempDir(), append(settings,
		"test.faults.enable=true", "log.disk.budget=10GB", "group.initial.rebalance.delay.ms=0",
		"group.streams.session.timeout.ms=900000", "group.streams.max.session.timeout.ms=900000",
	)...)}
	s.admin = kadm.NewClient(s.client("admin"))
	longest := strings.Repeat("Long.name_", 25)[:249]
	s.createTopics(3, "orders", "payments", "empty", "..-", longest)
	producer := s.client("checkout")
	for i := range 120 {
		s.check(producer.ProduceSync(t.Context(), order(i)).FirstErr())
	}
	for _, topic := range []string{"payments", longest} {
		for _, value := range [][]byte{
			[]byte(hostile), []byte("<script>alert(1)</script>"), nil, {0, 0, 0, 0, 1, 0xfe},
			[]byte(strings.Repeat("wide", 5000)),
		} {
			s.check(producer.ProduceSync(t.Context(), &kgo.Record{
				Topic: topic, Key: []byte(hostile), Value: value,
				Headers: []kgo.RecordHeader{{Key: hostile, Value: value}},
			}).FirstErr())
		}
	}
	for _, group := range []string{"archive", hostile, strings.Repeat("é", 16000)} {
		s.commit(group, "orders")
	}
	for _, id := range []string{"payments-1", hostile} {
		open := s.client(id, kgo.TransactionalID(id), kgo.TransactionTimeout(15*time.Minute))
		s.check(open.BeginTransaction())
		s.check(open.ProduceSync(t.Context(), &kgo.Record{Topic: "payments"}).FirstErr())
	}
	s.joinStreams("enrichment")
	s.runTraffic(producer,
		s.client("billing-1", kgo.ConsumeTopics("orders", "payments"), kgo.ConsumerGroup("billing"),
			kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.AutoCommitInterval(time.Second)),
		s.client(hostile, kgo.ConsumeTopics("orders"), kgo.ConsumerGroup("shipping"),
			kgo.ServerSideBalancer(), kgo.AutoCommitInterval(time.Second)),
		s.client("worker-1", kgo.ConsumeTopics("orders"), kgo.ShareGroup("workers")))
	return s
}

func order(i int) *kgo.Record {
	return &kgo.Record{
		Topic: "orders", Key: fmt.Append(nil, "customer-", i%17),
		Value:   fmt.Appendf(nil, `{"order":%d,"items":["tea","cup"],"total":%d.5}`, i, i%90),
		Headers: []kgo.RecordHeader{{Key: "source", Value: []byte("web")}},
	}
}

func (s *stage) check(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *stage) client(id string, options ...kgo.Opt) *kgo.Client {
	c, err := kgo.NewClient(append(options, kgo.SeedBrokers(s.Addr()), kgo.ClientID(id),
		kgo.ProducerLinger(0), kgo.WithContext(s.t.Context()))...)
	s.check(err)
	s.t.Cleanup(c.Close)
	return c
}

func (s *stage) createTopics(partitions int32, names ...string) {
	created, err := s.admin.CreateTopics(s.t.Context(), partitions, 1, nil, names...)
	s.check(err)
	s.check(created.Error())
}

func (s *stage) commit(group, topic string) {
	var offsets kadm.Offsets
	offsets.AddOffset(topic, 0, 0, -1)
	if err := s.admin.CommitAllOffsets(s.t.Context(), group, offsets); err != nil {
		s.t.Error(err)
	}
}

func (s *stage) joinStreams(group string) {
	req := kmsg.NewPtrStreamsGroupHeartbeatRequest()
	none := []kmsg.TaskIDs{}
	req.Group = group
	req.MemberID = "member-1"
	req.ProcessID = new("process-1")
	req.RebalanceTimeoutMillis = 60_000
	req.ActiveTasks = none
	req.StandbyTasks = none
	req.WarmupTasks = none
	req.Topology = &kmsg.StreamsGroupHeartbeatRequestTopology{
		Subtopologies: []kmsg.StreamsGroupHeartbeatRequestTopologySubtopology{
			{SubtopologyID: "0", SourceTopics: []string{"orders"}},
		},
	}
	node := s.client("streams-1", kgo.MaxVersions(nil)).SeedBrokers()[0]
	resp, err := req.RequestWith(s.t.Context(), node)
	s.check(err)
	s.check(kerr.ErrorForCode(resp.ErrorCode))
}

// runTraffic produces and consumes until the test ends. It returns once each consumer has records.
func (s *stage) runTraffic(producer *kgo.Client, consumers ...*kgo.Client) {
	ctx := s.t.Context()
	var running sync.WaitGroup
	s.t.Cleanup(running.Wait)
	running.Go(func() {
		tick := time.Tick(200 * time.Millisecond)
		for i := 0; ctx.Err() == nil; i++ {
			<-tick
			for j := range 1 + i%23 {
				producer.TryProduce(ctx, order(i+j), nil)
			}
		}
	})
	for _, c := range consumers {
		first, cancel := context.WithTimeout(ctx, time.Minute)
		s.check(c.PollFetches(first).Err())
		cancel()
		running.Go(func() {
			for ctx.Err() == nil {
				c.PollFetches(ctx)
			}
		})
	}
}
