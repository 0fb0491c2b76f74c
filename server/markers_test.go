package server

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/txncoordinator"
)

// completionWait is how long EndTxn waits for its markers.
const completionWait = time.Second

// The marker for a leaderless partition is retried until it is written. Meanwhile the outcome is
// final, and requests wait only for a bounded time.
func TestStuckMarker(t *testing.T) { synctest.Test(t, testStuckMarker) }

func testStuckMarker(t *testing.T) {
	s, c := prepareTxns(t, startInMemory(t))
	p := c.mustInit("a")
	c.write(12, "a", p, 0, 0)
	c.write(12, "a", p, 1, 0)
	part := s.replicas.Get("t", 1)
	epoch := s.node.Image().Topic("t").Partitions[1].LeaderEpoch
	part.Resign(epoch + 1)
	start := time.Now()
	if code, next := c.end(5, "a", p, true); code != 0 || next.Epoch != 1 {
		t.Error(code, next)
	}
	if took := time.Since(start); took < completionWait || took > 10*completionWait {
		t.Errorf("EndTxn took %v", took)
	}
	if got, want := c.describe("a"), fmt.Sprintf("0 PrepareCommit %d/1 t[1]", p.ID); got != want {
		t.Error(got)
	}
	if code, _ := c.end(5, "a", p, true); code != kerr.ConcurrentTransactions.Code {
		t.Error(code)
	}
	p.Epoch++
	start = time.Now()
	if got := c.write(12, "a", p, 0, 0); got != "t-0 CONCURRENT_TRANSACTIONS@-1" {
		t.Error(got)
	}
	if took := time.Since(start); took != 10*time.Second {
		t.Errorf("Produce took %v, and not its timeout", took)
	}
	equal(t, "response", c.write(11, "a", p, 0, 0),
		"t-0 NOT_ENOUGH_REPLICAS@-1 Unable to verify the partition "+
			"has been added to the transaction. Underlying error: CONCURRENT_TRANSACTIONS")
	if err := part.Lead(epoch+2, []int32{1}, []int32{1}); err != nil {
		t.Fatal(err)
	}
	time.Sleep(10 * time.Second)
	if got := c.describe("a"); !strings.Contains(got, "CompleteCommit") {
		t.Fatal(got)
	}
	if o := part.Offsets(); o.LSO != 2 || o.End != 2 {
		t.Errorf("%+v", o)
	}
}

// Markers that wait for an fsync succeed and are written once.
func TestMarkersWaitForTheDisk(t *testing.T) {
	s, c := startTxns(t, "log.flush.interval.messages=1")
	p := c.mustInit("a")
	for sequence := range int32(5) {
		for partition := range int32(3) {
			c.write(12, "a", p, partition, 0)
		}
		code, next := c.end(5, "a", p, sequence%2 == 0)
		if code != 0 {
			t.Fatal(code)
		}
		p = next
	}
	waitFor(t, "the completion", func() bool {
		return strings.Contains(c.describe("a"), "CompleteCommit")
	})
	for partition := range int32(3) {
		if end := s.replicas.Get("t", partition).Offsets().End; end != 10 {
			t.Errorf("partition %d ends at %d, want 5 records and 5 markers", partition, end)
		}
	}
	req := kmsg.NewPtrWriteTxnMarkersRequest()
	req.Version = 1
	req.Markers = []kmsg.WriteTxnMarkersRequestMarker{{
		ProducerID: p.ID, ProducerEpoch: p.Epoch, Topics: []kmsg.WriteTxnMarkersRequestMarkerTopic{
			{Topic: "t", Partitions: []int32{0, 1}},
			{Topic: "__consumer_offsets", Partitions: []int32{0}},
		},
	}}
	for _, topic := range do(c.client, req).Markers[0].Topics {
		for _, p := range topic.Partitions {
			if p.ErrorCode != 0 {
				t.Errorf("%s-%d: %d", topic.Topic, p.Partition, p.ErrorCode)
			}
		}
	}
}

// Results are grouped by producer. Internal partitions are written through their coordinators.
func TestWriteTxnMarkersCodes(t *testing.T) {
	s, c := startTxns(t)
	p := c.mustInit("a")
	s.replicas.Get("t", 2).Resign(s.node.Image().Topic("t").Partitions[2].LeaderEpoch + 1)
	request := func(version int16, markers ...kmsg.WriteTxnMarkersRequestMarker) string {
		t.Helper()
		req := kmsg.NewPtrWriteTxnMarkersRequest()
		req.Version = version
		req.Markers = markers
		var rows []string
		for _, m := range do(c.client, req).Markers {
			for _, topic := range m.Topics {
				for _, p := range topic.Partitions {
					rows = append(rows,
						fmt.Sprintf("%s-%d=%v", topic.Topic, p.Partition, codeName(p.ErrorCode)))
				}
			}
			rows = append(rows, ".")
		}
		return strings.Join(rows, " ")
	}
	marker := func(
		p txncoordinator.Producer, coordinatorEpoch int32, version int8, topic string,
		partitions ...int32,
	) kmsg.WriteTxnMarkersRequestMarker {
		return kmsg.WriteTxnMarkersRequestMarker{
			ProducerID: p.ID, ProducerEpoch: p.Epoch, CoordinatorEpoch: coordinatorEpoch,
			TransactionVersion: version,
			Topics: []kmsg.WriteTxnMarkersRequestMarkerTopic{
				{Topic: topic, Partitions: partitions},
			},
		}
	}
	raised := txncoordinator.Producer{ID: p.ID, Epoch: 5}
	for _, row := range []struct{ got, want string }{
		{request(1), ""},
		{request(1, marker(p, 0, 0, "t")), ""},
		{request(1, marker(p, 0, 0, "t", 0, 2, 9), marker(p, 0, 0, "nope", 0)),
			"t-0=0 t-2=NOT_LEADER_FOR_PARTITION t-9=UNKNOWN_TOPIC_OR_PARTITION " +
				"nope-0=UNKNOWN_TOPIC_OR_PARTITION ."},
		{request(2, marker(raised, 3, 0, "t", 1)), "t-1=0 ."},
		{request(2, marker(p, 3, 0, "t", 1)), "t-1=INVALID_PRODUCER_EPOCH ."},
		{request(2, marker(raised, 2, 0, "t", 1)), "t-1=TRANSACTION_COORDINATOR_FENCED ."},
		{request(2, marker(raised, 3, 2, "t", 1)), "t-1=0 ."},
		{request(2, marker(raised, 3, -1, "t", 1)), "t-1=UNKNOWN_SERVER_ERROR ."},
		{request(1, marker(txncoordinator.NoProducer, 3, 0, "t", 1)), "t-1=UNKNOWN_SERVER_ERROR ."},
		{request(1, marker(raised, 3, 0, "__consumer_offsets", 0, 1, 9)),
			"__consumer_offsets-0=0 __consumer_offsets-1=0 " +
				"__consumer_offsets-9=UNKNOWN_TOPIC_OR_PARTITION ."},
		{request(1, marker(p, 3, 0, "__consumer_offsets", 0)),
			"__consumer_offsets-0=INVALID_PRODUCER_EPOCH ."},
		{request(1, marker(raised, 2, 0, "__consumer_offsets", 0)),
			"__consumer_offsets-0=TRANSACTION_COORDINATOR_FENCED ."},
		{request(1, marker(raised, 3, 0, "__transaction_state", 0)), "__transaction_state-0=0 ."},
	} {
		if row.got != row.want {
			t.Errorf("%s, want %s", row.got, row.want)
		}
	}
}
