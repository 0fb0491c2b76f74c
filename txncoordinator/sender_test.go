package txncoordinator

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/coordinator"
	"oncelog/coordinator/coordinatortest"
	"oncelog/protocol"
)

// fakeBrokers simulates the partition leaders. Broker 1 is local, and all others are remote.
type fakeBrokers struct {
	mu       sync.Mutex
	leaders  map[string]int32 // by partition; deleted partitions are absent
	fails    map[string]*kerr.Error
	down     map[int32]bool
	written  []string // successful writes
	requests int
	changed  chan struct{}
	block    chan struct{} // if not nil, responses block until it is closed
	paused   int32         // a broker that never responds
	stalled  string        // a topic whose markers do not commit
	stamps   []protocol.MarkerStamp
	barrier  func() error
}

func newFakeBrokers() *fakeBrokers {
	return &fakeBrokers{
		leaders: map[string]int32{}, fails: map[string]*kerr.Error{}, down: map[int32]bool{},
		changed: make(chan struct{}), barrier: func() error { return nil },
	}
}

func (b *fakeBrokers) leader(topic string, partition int32) (int32, bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	l, ok := b.leaders[fmt.Sprintf("%s-%d", topic, partition)]
	return l, ok
}

// setLeader sets the leader of partitions. A leader below -1 deletes them.
func (b *fakeBrokers) setLeader(leader int32, partitions ...string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, p := range partitions {
		b.leaders[p] = leader
		if leader < -1 {
			delete(b.leaders, p)
		}
	}
	close(b.changed)
	b.changed = make(chan struct{})
}

func (b *fakeBrokers) fail(err *kerr.Error, partition string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.fails[partition] = err
	if err == nil {
		delete(b.fails, partition)
	}
}

func (b *fakeBrokers) changes() <-chan struct{} {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.changed
}

func (b *fakeBrokers) write(
	broker int32, req *kmsg.WriteTxnMarkersRequest,
) *kmsg.WriteTxnMarkersResponse {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.requests++
	resp := kmsg.NewPtrWriteTxnMarkersResponse()
	for _, m := range req.Markers {
		row := kmsg.NewWriteTxnMarkersResponseMarker()
		row.ProducerID = m.ProducerID
		for _, t := range m.Topics {
			topic := kmsg.NewWriteTxnMarkersResponseMarkerTopic()
			topic.Topic = t.Topic
			for _, p := range t.Partitions {
				name := fmt.Sprintf("%s-%d", t.Topic, p)
				code := int16(0)
				if err := b.fails[name]; err != nil {
					code = err.Code
				} else {
					b.written = append(b.written, fmt.Sprintf("%s@%d", name, broker))
				}
				topic.Partitions = append(topic.Partitions,
					kmsg.WriteTxnMarkersResponseMarkerTopicPartition{Partition: p, ErrorCode: code})
			}
			row.Topics = append(row.Topics, topic)
		}
		resp.Markers = append(resp.Markers, row)
	}
	return resp
}

func (b *fakeBrokers) local(
	req *kmsg.WriteTxnMarkersRequest,
) (*kmsg.WriteTxnMarkersResponse, func(context.Context) *kmsg.WriteTxnMarkersResponse) {
	if b.block == nil {
		return b.write(1, req), nil
	}
	return nil, func(ctx context.Context) *kmsg.WriteTxnMarkersResponse {
		select {
		case <-b.block:
			return b.write(1, req)
		case <-ctx.Done():
			return nil
		}
	}
}

func (b *fakeBrokers) remote(
	ctx context.Context, broker int32, req *kmsg.WriteTxnMarkersRequest,
) (*kmsg.WriteTxnMarkersResponse, error) {
	if b.block != nil {
		select {
		case <-b.block:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	b.mu.Lock()
	down := b.down[broker]
	paused := b.paused == broker
	stalled := b.stalled
	stamp, _ := protocol.MarkerStampOf(req)
	b.stamps = append(b.stamps, stamp)
	b.mu.Unlock()
	if paused {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	if slices.ContainsFunc(req.Markers, func(m kmsg.WriteTxnMarkersRequestMarker) bool {
		return m.Topics[0].Topic == stalled
	}) {
		select {
		case <-time.After(stamp.Wait):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	if down {
		return nil, errors.New("connection refused")
	}
	return b.write(broker, req), nil
}

// takeWritten returns the markers written since the last call.
func (b *fakeBrokers) takeWritten() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	slices.Sort(b.written)
	text := strings.Join(b.written, " ")
	b.written = nil
	return text
}

// senderHarness is a harness whose markers go through a Sender to fake brokers.
type senderHarness struct {
	*harness
	*fakeBrokers
	sender *Sender
	logged strings.Builder
}

func newSenderHarness(t *testing.T) *senderHarness {
	s := &senderHarness{fakeBrokers: newFakeBrokers()}
	s.sender = NewSender(SenderOptions{
		NodeID: 1, Leader: s.leader, Local: s.local, Remote: s.remote, Changed: s.changes,
		Logger:      slog.New(slog.NewTextHandler(&s.logged, nil)),
		Barrier:     func(context.Context) error { return s.barrier() },
		BrokerEpoch: func() int64 { return 7 },
		LeaderEpoch: func(string, int32) int32 { return 0 },
		TopicID:     func(string) [16]byte { return [16]byte{1} },
	})
	h := &harness{
		t: t, settings: Settings{
			TransactionVersion: 2, TimeoutInterval: time.Hour, Expiration: time.Hour * 1000,
			ExpirationInterval: time.Hour,
		},
	}
	h.host = coordinator.NewHost(coordinator.Options[*Machine]{
		Topic: "__transaction_state",
		New: func(_, epoch int32) *Machine {
			return New(Options{
				CoordinatorEpoch: epoch,
				NextProducerID:   h.producerID,
				Settings:         func() Settings { return h.settings },
			})
		},
		Effects: s.sender.Send,
		Logger:  slog.New(slog.DiscardHandler),
	})
	h.log = &coordinatortest.Log{}
	h.host.Load(0, 0, h.log)
	s.harness = h
	synctest.Wait()
	return s
}

func (s *senderHarness) close() {
	s.host.Close()
	s.sender.Close()
}

// commit runs a transaction up to its PrepareCommit record.
func (s *senderHarness) commit(id string, partitions ...string) {
	var set Partitions
	for _, p := range partitions {
		set = set.with(parsePartition(p))
	}
	p := mustInit(s.t, s.shard(), id)
	mustAdd(s.t, s.shard(), id, p, set)
	end := EndTxn{TransactionalID: id, Producer: p, Commit: true, ClientVersion: 2}
	mustAwait(s.t, SubmitEndTxn(s.shard(), end))
	synctest.Wait()
}

func (s *senderHarness) state(id string) string {
	synctest.Wait()
	row := mustAwait(s.t, SubmitDescribe(s.shard(), id))
	var p Partitions
	for _, t := range row.Topics {
		p = append(p, Topic{t.Topic, t.Partitions})
	}
	return row.State + " " + partitionsText(p)
}

func (s *senderHarness) expect(id, state, written string) {
	s.t.Helper()
	if got := s.state(id); got != state {
		s.t.Errorf("%s is %s, want %s", id, got, state)
	}
	if got := s.takeWritten(); got != written {
		s.t.Errorf("written %q, want %q", got, written)
	}
}

func runSenderTest(t *testing.T, f func(t *testing.T, s *senderHarness)) {
	synctest.Test(t, func(t *testing.T) {
		s := newSenderHarness(t)
		defer s.close()
		f(t, s)
	})
}

// Each leader receives one request.
func TestMarkersGoToLeaders(t *testing.T) {
	runSenderTest(t, func(t *testing.T, s *senderHarness) {
		s.setLeader(1, "t-0", "u-0")
		s.setLeader(2, "t-1", "u-1")
		s.setLeader(3, "t-2")
		s.commit("a", "t-0", "t-1", "t-2", "u-0", "u-1")
		s.expect("a", "CompleteCommit []", "t-0@1 t-1@2 t-2@3 u-0@1 u-1@2")
		if s.requests != 3 {
			t.Errorf("%d requests", s.requests)
		}
		s.commit("b", "t-0")
		s.expect("b", "CompleteCommit []", "t-0@1")
	})
}

// A marker waits indefinitely for a partition without a leader, but not for a deleted partition.
func TestMarkerWaitsForLeader(t *testing.T) {
	runSenderTest(t, func(t *testing.T, s *senderHarness) {
		s.setLeader(1, "t-0")
		s.setLeader(-1, "t-1")
		s.commit("a", "t-0", "t-1", "gone-0")
		s.expect("a", "PrepareCommit [t-1]", "t-0@1")
		time.Sleep(time.Hour)
		s.expect("a", "PrepareCommit [t-1]", "")
		s.setLeader(1, "t-1")
		s.expect("a", "CompleteCommit []", "t-1@1")
		s.setLeader(-1, "t-1")
		s.commit("b", "t-1")
		s.setLeader(-2, "t-1") // deleted
		s.expect("b", "CompleteCommit []", "")
	})
}

// Partition errors and unreachable brokers are retried with backoff.
func TestMarkerIsRetried(t *testing.T) {
	for _, err := range []*kerr.Error{
		kerr.UnknownTopicOrPartition, kerr.NotLeaderForPartition, kerr.RequestTimedOut,
		kerr.NotEnoughReplicas, kerr.NotEnoughReplicasAfterAppend, kerr.KafkaStorageError,
		kerr.UnknownServerError, kerr.CorruptMessage,
	} {
		t.Run(err.Message, func(t *testing.T) {
			runSenderTest(t, func(t *testing.T, s *senderHarness) {
				s.setLeader(1, "t-0")
				s.setLeader(2, "t-1")
				s.fail(err, "t-0")
				s.down[2] = true
				s.commit("a", "t-0", "t-1")
				time.Sleep(time.Minute)
				s.expect("a", "PrepareCommit [t-0 t-1]", "")
				if s.requests < 10 || s.requests > 60 {
					t.Errorf("%d tries in a minute", s.requests)
				}
				s.setLeader(3, "t-1")
				s.expect("a", "PrepareCommit [t-0]", "t-1@3")
				s.fail(nil, "t-0")
				time.Sleep(maxRetryBackoff)
				s.expect("a", "CompleteCommit []", "t-0@1")
			})
		})
	}
}

// A partition that fences the coordinator or is unavailable delays only its own marker. A partition
// that does not support markers is skipped.
func TestRejectedMarkerStaysPending(t *testing.T) {
	runSenderTest(t, func(t *testing.T, s *senderHarness) {
		s.setLeader(1, "t-0", "t-1")
		s.fail(kerr.UnsupportedForMessageFormat, "t-0")
		s.commit("a", "t-0", "t-1")
		s.expect("a", "CompleteCommit []", "t-1@1")
		for id, err := range map[string]*kerr.Error{
			"b": kerr.TransactionCoordinatorFenced, "c": kerr.NotEnoughReplicas,
		} {
			s.fail(err, "t-0")
			s.commit(id, "t-0", "t-1")
			time.Sleep(time.Hour)
			s.expect(id, "PrepareCommit [t-0]", "t-1@1")
			s.fail(nil, "t-0")
			time.Sleep(maxRetryBackoff)
			s.expect(id, "CompleteCommit []", "t-0@1")
		}
		if log := s.logged.String(); strings.Count(log, "level=WARN") != 1 {
			t.Errorf("want one warning, for the fenced coordinator:\n%s", log)
		}
	})
}

// A partition that has seen a later epoch does not keep the transaction from completing. It gets an
// abort at the highest epoch, which is retried like any other marker.
func TestPartitionAheadOfTheCoordinator(t *testing.T) {
	runSenderTest(t, func(t *testing.T, s *senderHarness) {
		s.setLeader(1, "t-0", "t-1")
		s.fail(kerr.InvalidProducerEpoch, "t-0")
		s.commit("a", "t-0", "t-1")
		s.expect("a", "PrepareAbort [t-0]", "t-1@1 t-1@1")
		s.fail(nil, "t-0")
		time.Sleep(maxRetryBackoff)
		s.expect("a", "CompleteAbort []", "t-0@1")
	})
}

// The markers of a stopped shard are dropped, and the next coordinator resends them.
func TestMarkersOfLostShard(t *testing.T) {
	runSenderTest(t, func(t *testing.T, s *senderHarness) {
		s.setLeader(-1, "t-0")
		s.commit("a", "t-0")
		log := s.log
		s.host.Unload(0, 0)
		s.setLeader(2, "t-0")
		time.Sleep(time.Hour)
		if got := s.takeWritten(); got != "" {
			t.Errorf("written %q", got)
		}
		s.host.Load(0, 1, log.Next(true))
		s.expect("a", "CompleteCommit []", "t-0@2")
	})
}

// Markers that arrive while maxInFlight requests are in flight are batched into the next request.
func TestMarkersQueuePerBroker(t *testing.T) {
	runSenderTest(t, func(t *testing.T, s *senderHarness) {
		s.block = make(chan struct{})
		s.setLeader(1, "t-0")
		s.setLeader(2, "t-1")
		for i := range 9 {
			s.commit(fmt.Sprint("a", i), "t-0", "t-1")
		}
		if got := s.takeWritten(); got != "" {
			t.Fatalf("written %q", got)
		}
		close(s.block)
		for i := range 9 {
			if got := s.state(fmt.Sprint("a", i)); got != "CompleteCommit []" {
				t.Error(i, got)
			}
		}
		if s.requests != 9+maxInFlight+1 {
			t.Errorf("%d requests", s.requests)
		}
	})
}

// The transaction has more than maxInlinePartitions local partitions.
func TestManyPartitions(t *testing.T) {
	runSenderTest(t, func(t *testing.T, s *senderHarness) {
		var names []string
		for i := range 1000 {
			names = append(names, fmt.Sprintf("t-%d", i))
			s.leaders[names[i]] = int32(1 + i%2)
		}
		s.commit("a", names...)
		if got := s.state("a"); got != "CompleteCommit []" {
			t.Error(got)
		}
		if len(s.written) != 1000 {
			t.Errorf("%d written", len(s.written))
		}
	})
}

// Close returns although markers are in flight and parked.
func TestSenderCloses(t *testing.T) {
	runSenderTest(t, func(t *testing.T, s *senderHarness) {
		s.block = make(chan struct{})
		s.setLeader(1, "t-0")
		s.setLeader(2, "t-1")
		s.setLeader(-1, "t-2")
		s.commit("a", "t-0", "t-1", "t-2")
		s.sender.Close()
		s.setLeader(1, "t-2")
		s.sender.Send(s.shard(), []any{&Markers{Partitions: Partitions{{"t", []int32{0, 1, 2}}}}})
	})
}
