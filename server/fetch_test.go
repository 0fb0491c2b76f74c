package server

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/testenv"
	"oncelog/protocol"
)

// formatFetch formats each partition as "topic-index error:bytes".
func formatFetch(resp *kmsg.FetchResponse) string {
	var rows []string
	if resp.ErrorCode != 0 {
		rows = append(rows, fmt.Sprintf("error %v", codeName(resp.ErrorCode)))
	}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			rows = append(rows,
				fmt.Sprintf("%s-%d %v:%d", t.Topic, p.Partition, codeName(p.ErrorCode),
					len(p.RecordBatches)))
		}
	}
	return strings.Join(rows, ", ")
}

// Only the first partition with records may exceed the limits, by one batch (KIP-74).
func TestFetchKeepsItsByteBudget(t *testing.T) {
	s := startServer(t)
	c := dial(t, s)
	c.createTopic("t", 3)
	b := batch(t, 1, 500)
	for p := range int32(3) {
		c.produce("t", p, b)
		c.produce("t", p, b)
	}
	n := len(b)
	for _, row := range []struct {
		maxBytes, partitionMax int
		want                   [3]int
	}{
		{1, 1, [3]int{n, 0, 0}},
		{1 << 20, 1, [3]int{n, 0, 0}},
		{1 << 20, n, [3]int{n, n, n}},
		{2*n + 10, 1 << 20, [3]int{2 * n, 0, 0}},
		{3 * n, n, [3]int{n, n, n}},
		{2 * n, n + 10, [3]int{n + 10, 0, 0}},
		{2*n + 20, n + 10, [3]int{n + 10, n + 10, 0}},
		{1 << 20, 1 << 20, [3]int{2 * n, 2 * n, 2 * n}},
	} {
		req := fetchRequest(11, "t", 0, 0, 1, 2)
		req.MaxBytes = int32(row.maxBytes)
		for i := range req.Topics[0].Partitions {
			req.Topics[0].Partitions[i].PartitionMaxBytes = int32(row.partitionMax)
		}
		var got [3]int
		for i, p := range do(c, req).Topics[0].Partitions {
			got[i] = len(p.RecordBatches)
		}
		if got != row.want {
			t.Errorf("max %d, per partition %d: got %v, want %v",
				row.maxBytes, row.partitionMax, got, row.want)
		}
	}
}

// Large reads use sendfile and small ones are copied. One response can mix both.
func TestFetchReturnsLogBytes(t *testing.T) {
	s := startServer(t)
	c := dial(t, s)
	c.createTopic("t", 4)
	want := map[int32][]byte{}
	for i := range 12 {
		p := int32(i % 4)
		b := batch(t, 2, []int{10, 20_000, 100_000, 300_000}[p])
		c.produce("t", p, b)
		b.SetBase(int64(i/4)*2, 0)
		want[p] = append(want[p], b...)
	}
	req := fetchRequest(12, "t", 0, 0, 1, 2, 3)
	for i := range req.Topics[0].Partitions {
		req.Topics[0].Partitions[i].PartitionMaxBytes = 10 << 20
	}
	epoch := int32(-1)
	for range 3 {
		for _, p := range do(c, req).Topics[0].Partitions {
			for rest := p.RecordBatches; len(rest) > 0; {
				b, more, err := protocol.SplitBatch(rest)
				if err != nil {
					t.Fatal(err)
				}
				epoch = b.Header().LeaderEpoch
				b.SetBase(b.Header().BaseOffset, 0)
				rest = more
			}
			if !bytes.Equal(p.RecordBatches, want[p.Partition]) {
				t.Fatalf("partition %d: %d bytes, want %d",
					p.Partition, len(p.RecordBatches), len(want[p.Partition]))
			}
		}
	}
	if epoch < 0 {
		t.Errorf("leader epoch %d", epoch)
	}
	// An in-process request returns the same records.
	resp, err := s.Request(t.Context(), req)
	if err != nil {
		t.Fatal(err)
	}
	n := len(resp.(*kmsg.FetchResponse).Topics[0].Partitions[3].RecordBatches)
	if n != len(want[3]) {
		t.Errorf("in process: %d bytes, want %d", n, len(want[3]))
	}
}

func TestLongPollIsWokenByTheAppend(t *testing.T) {
	s := startServer(t)
	c := dial(t, s)
	producer := dial(t, s)
	c.createTopic("t", 3)
	poll := fetchRequest(12, "t", 0, 0, 1, 2)
	poll.MaxWaitMillis = 60_000
	worst := time.Duration(0)
	for i := range int64(20) {
		poll.Topics[0].Partitions[1].FetchOffset = i
		id := c.send(poll)
		waitFor(t, "the poll to park", func() bool { return s.network.Stats().Requests == 1 })
		producer.produce("t", 1, batch(t, 1, 10))
		begin := time.Now()
		resp := c.receive(poll, id).(*kmsg.FetchResponse)
		worst = max(worst, time.Since(begin))
		if len(resp.Topics[0].Partitions[1].RecordBatches) == 0 {
			t.Fatalf("poll %d returned no records", i)
		}
	}
	if worst > 2*time.Second {
		t.Errorf("woken after %v", worst)
	}
}

func TestLongPollConditions(t *testing.T) { synctest.Test(t, testLongPollConditions) }

func testLongPollConditions(t *testing.T) {
	s := startInMemory(t)
	c := dial(t, s)
	c.createTopic("t", 2)
	c.produce("t", 0, batch(t, 5, 100))
	const wait = 150
	for name, row := range map[string]struct {
		change func(*kmsg.FetchRequest)
		waits  bool
	}{
		"records": {func(*kmsg.FetchRequest) {}, false},
		"nothing new": {func(r *kmsg.FetchRequest) {
			r.Topics[0].Partitions[0].FetchOffset = 5
		}, true},
		"too little": {func(r *kmsg.FetchRequest) { r.MinBytes = 100_000 }, true},
		"no minimum": {func(r *kmsg.FetchRequest) {
			r.MinBytes = 0
			r.Topics[0].Partitions[0].FetchOffset = 5
		}, false},
		"out of range": {func(r *kmsg.FetchRequest) {
			r.Topics[0].Partitions[0].FetchOffset = 6
		}, false},
		"unknown": {func(r *kmsg.FetchRequest) { r.Topics[0].Topic = "nope" }, false},
		"unknown beside idle": {func(r *kmsg.FetchRequest) {
			r.Topics[0].Partitions[0].Partition = 9
		}, true},
		"no partitions": {func(r *kmsg.FetchRequest) { r.Topics = nil }, false},
		"no wait": {func(r *kmsg.FetchRequest) {
			r.Topics[0].Partitions[0].FetchOffset = 5
			r.MaxWaitMillis = 0
		}, false},
	} {
		req := fetchRequest(12, "t", 0, 0, 1)
		req.MaxWaitMillis = wait
		row.change(req)
		begin := time.Now()
		do(c, req)
		if took := time.Since(begin); row.waits != (took >= wait*time.Millisecond) {
			t.Errorf("%s: took %v", name, took)
		}
	}
}

// A poll on a topic that is deleted ends with an error.
func TestLongPollEndsWhenTheTopicIsDeleted(t *testing.T) {
	s := startServer(t)
	c := dial(t, s)
	admin := dial(t, s)
	admin.createTopic("t", 1)
	poll := fetchRequest(12, "t", 0, 0)
	poll.MaxWaitMillis = 60_000
	id := c.send(poll)
	waitFor(t, "the poll to park", func() bool { return s.network.Stats().Requests == 1 })
	del := kmsg.NewPtrDeleteTopicsRequest()
	del.Version = 5
	del.TopicNames = []string{"t"}
	del.TimeoutMillis = 5000
	do(admin, del)
	got := formatFetch(c.receive(poll, id).(*kmsg.FetchResponse))
	if got != "t-0 UNKNOWN_TOPIC_OR_PARTITION:0" && got != "t-0 NOT_LEADER_FOR_PARTITION:0" {
		t.Errorf("got %s", got)
	}
}

// sessionStep sends req as part of a session.
func sessionStep(c *client, id, epoch int32, req *kmsg.FetchRequest) *kmsg.FetchResponse {
	c.t.Helper()
	req.SessionID = id
	req.SessionEpoch = epoch
	return do(c, req)
}

// A session caches its partitions and returns only changes (KIP-227).
func TestFetchSession(t *testing.T) {
	s := startServer(t)
	c := dial(t, s)
	c.createTopic("t", 3)
	n := len(batch(t, 1, 10))
	c.produce("t", 0, batch(t, 1, 10))
	first := sessionStep(c, 0, 0, fetchRequest(12, "t", 0, 0, 1))
	id := first.SessionID
	got := formatFetch(first)
	want := fmt.Sprintf("t-0 0:%d, t-1 0:0", n)
	if got != want || id == 0 {
		t.Fatalf("got %s with session %d, want %s", got, id, want)
	}
	step := func(
		what string, epoch int32, req *kmsg.FetchRequest, want string,
	) *kmsg.FetchResponse {
		t.Helper()
		resp := sessionStep(c, id, epoch, req)
		if got := formatFetch(resp); got != want {
			t.Errorf("%s: got %q, want %q", what, got, want)
		}
		return resp
	}
	forget := func(partitions ...int32) *kmsg.FetchRequest {
		req := fetchRequest(12, "t", 0)
		req.ForgottenTopics = []kmsg.FetchRequestForgottenTopic{
			{Topic: "t", Partitions: partitions},
		}
		return req
	}
	none := func() *kmsg.FetchRequest { return fetchRequest(12, "t", 0) }
	step("position moves", 1, fetchRequest(12, "t", 1, 0), "")
	c.produce("t", 1, batch(t, 1, 10))
	step("records", 2, none(), fmt.Sprintf("t-1 0:%d", n))
	step("a third partition", 3, fetchRequest(12, "t", 0, 2), fmt.Sprintf("t-1 0:%d, t-2 0:0", n))
	step("one is forgotten", 4, forget(1), "")
	step("an error", 5, fetchRequest(12, "t", 99, 0), "t-0 OFFSET_OUT_OF_RANGE:0")
	step("the error stays", 6, none(), "t-0 OFFSET_OUT_OF_RANGE:0")
	step("the wrong epoch", 6, none(), "error INVALID_FETCH_SESSION_EPOCH")
	step("another version", 7, fetchRequest(13, "t", 0), "error FETCH_SESSION_TOPIC_ID_ERROR")
	step("after rejected requests", 7, fetchRequest(12, "t", 1, 0), "t-0 0:0")
	resp := step("all are forgotten", 8, forget(0, 2), "")
	if resp.SessionID != 0 {
		t.Errorf("empty session still has id %d", resp.SessionID)
	}
	step("removed session", 9, none(), "error FETCH_SESSION_ID_NOT_FOUND")
	if resp := sessionStep(c, 0, -1, fetchRequest(12, "t", 0, 0)); resp.SessionID != 0 {
		t.Errorf("final epoch gave session %d", resp.SessionID)
	}
}

// Partitions with records go to the end, so that none starves.
func TestFetchSessionIsFair(t *testing.T) {
	s := startServer(t)
	c := dial(t, s)
	c.createTopic("t", 3)
	for p := range int32(3) {
		c.produce("t", p, batch(t, 1, 500))
	}
	req := fetchRequest(12, "t", 0, 0, 1, 2)
	id := sessionStep(c, 0, 0, req).SessionID
	var order []string
	for epoch := range int32(4) {
		req := fetchRequest(12, "t", 0)
		req.MaxBytes = 1
		order = append(order, strings.Fields(formatFetch(sessionStep(c, id, epoch+1, req)))[0])
	}
	if want := []string{"t-0", "t-1", "t-2", "t-0"}; !reflect.DeepEqual(order, want) {
		t.Errorf("got %v, want %v", order, want)
	}
}

// Errors are reported per partition, with a leader hint where it applies.
func TestFetchErrors(t *testing.T) {
	s := startServer(t)
	c := dial(t, s)
	id := c.createTopic("t", 1)
	for name, row := range map[string]struct {
		change func(*kmsg.FetchRequest)
		code   int16
	}{
		"unknown id": {
			func(r *kmsg.FetchRequest) { r.Topics[0].TopicID = [16]byte{9} },
			kerr.UnknownTopicID.Code,
		},
		"no partition": {
			func(r *kmsg.FetchRequest) { r.Topics[0].Partitions[0].Partition = 5 },
			kerr.UnknownTopicOrPartition.Code,
		},
		"later epoch": {
			func(r *kmsg.FetchRequest) { r.Topics[0].Partitions[0].CurrentLeaderEpoch = 99 },
			kerr.UnknownLeaderEpoch.Code,
		},
		"out of range": {
			func(r *kmsg.FetchRequest) { r.Topics[0].Partitions[0].FetchOffset = 1 },
			kerr.OffsetOutOfRange.Code,
		},
		"foreign replica": {
			func(r *kmsg.FetchRequest) { r.ReplicaState.ID = 7 },
			kerr.NotLeaderForPartition.Code,
		},
		"unknown epoch": {
			func(r *kmsg.FetchRequest) { r.Topics[0].Partitions[0].LastFetchedEpoch = 99 },
			kerr.OffsetOutOfRange.Code,
		},
	} {
		req := fetchRequest(17, "t", 0, 0)
		req.Topics[0].TopicID = id
		row.change(req)
		p := do(c, req).Topics[0].Partitions[0]
		if p.ErrorCode != row.code || p.HighWatermark != -1 || p.LogStartOffset != -1 ||
			p.RecordBatches == nil {
			t.Errorf("%s: %+v", name, p)
		}
		if name == "foreign replica" && p.CurrentLeader.LeaderID != 1 {
			t.Errorf("leader %d", p.CurrentLeader.LeaderID)
		}
	}
	req := fetchRequest(12, "t", 0, 0)
	req.IsolationLevel = 7
	equal(t, "isolation 7", formatFetch(do(c, req)),
		"error UNKNOWN_SERVER_ERROR, t-0 UNKNOWN_SERVER_ERROR:0")
}

// A client that stops reading blocks no other client, and the idle timeout disconnects it.
func TestStalledReaderIsDisconnected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startInMemory(t, "connections.max.idle.ms=1500")
		c := dial(t, s)
		c.createTopic("t", 1)
		c.produce("t", 0, batch(t, 1, 100_000))
		dial(t, s).send(fetchRequest(12, "t", 0, 0))
		for range 5 {
			time.Sleep(time.Second)
			c.produce("t", 0, batch(t, 1, 10))
		}
		if n := s.network.Stats().Connections; n != 1 {
			t.Errorf("%d connections, want 1", n)
		}
	})
}

// The idle timeout also interrupts sendfile.
func TestStalledSendfileIsDisconnected(t *testing.T) {
	if !testenv.Exhaustive() {
		t.Skip("waits for real time on a real socket")
	}
	s := startServer(t, "connections.max.idle.ms=1500")
	c := dial(t, s)
	c.createTopic("t", 1)
	for range 30 {
		c.produce("t", 0, batch(t, 1, 900_000))
	}
	slow := dial(t, s)
	slow.conn.(*net.TCPConn).SetReadBuffer(4 << 10)
	req := fetchRequest(12, "t", 0, 0)
	req.Topics[0].Partitions[0].PartitionMaxBytes = 40 << 20
	for range 3 {
		slow.send(req)
	}
	if got := c.produce("t", 0, batch(t, 1, 10)); got != 30 {
		t.Errorf("base offset %d", got)
	}
	waitFor(t, "the stalled reader to be disconnected", func() bool {
		do(c, kmsg.NewPtrApiVersionsRequest()) // keeps this connection alive
		return s.network.Stats().Connections == 1
	})
}

// With an in-memory file system, large fetches fall back from sendfile to copying.
func TestServerRunsInMemory(t *testing.T) {
	s := startServerWith(t, memoryStorage(t))
	c := dial(t, s)
	c.createTopic("t", 1)
	b := batch(t, 1, 800_000)
	c.produce("t", 0, b)
	resp := do(c, fetchRequest(12, "t", 0, 0))
	got, _, err := protocol.SplitBatch(resp.Topics[0].Partitions[0].RecordBatches)
	if err != nil || got.CheckCRC() != nil || len(got) != len(b) {
		t.Errorf("%d bytes, %v", len(got), err)
	}
}

// Produce and Fetch allocate little, whatever the size of their records.
func TestRequestsKeepTheirAllocationBudget(t *testing.T) {
	if testenv.Race {
		t.Skip("the race detector allocates")
	}
	s := startServer(t)
	c := dial(t, s)
	c.createTopic("t", 1)
	in := make([]byte, 2<<20)
	roundTrip := func(frame []byte) func() {
		return func() {
			c.write(frame)
			if _, err := io.ReadFull(c.conn, in[:4]); err != nil {
				t.Fatal(err)
			}
			if _, err := io.ReadFull(c.conn, in[:binary.BigEndian.Uint32(in)]); err != nil {
				t.Fatal(err)
			}
		}
	}
	format := kmsg.NewRequestFormatter()
	for _, row := range []struct {
		what   string
		req    kmsg.Request
		budget float64
	}{
		{"small produce", produceRequest(9, "t", 0, -1, batch(t, 1, 100)), 9},
		{"large produce", produceRequest(9, "t", 0, -1, batch(t, 1, 300_000)), 9},
		{"small fetch", fetchRequest(12, "t", 0, 0), 7},
	} {
		got := testing.AllocsPerRun(testenv.Size(50, 200),
			roundTrip(format.AppendRequest(nil, row.req, 1)))
		if got > row.budget {
			t.Errorf("%s: %v allocations, want at most %v", row.what, got, row.budget)
		}
	}
}

func TestProducedRecordsAreFetched(t *testing.T) {
	s := startServer(t)
	c := dial(t, s)
	id := c.createTopic("t", 2)
	b := batch(t, 3, 10)
	if got := c.produce("t", 1, b); got != 0 {
		t.Fatalf("base offset %d", got)
	}
	if got := c.produce("t", 1, batch(t, 2, 100_000)); got != 3 {
		t.Fatalf("base offset %d", got)
	}
	for version := int16(4); version <= 18; version++ {
		req := fetchRequest(version, "t", 0, 0, 1)
		req.Topics[0].TopicID = id
		resp := do(c, req)
		if resp.ErrorCode != 0 || len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 2 {
			t.Fatalf("v%d: %+v", version, resp)
		}
		p := resp.Topics[0].Partitions[1]
		if p.HighWatermark != 5 || p.LastStableOffset != 5 {
			t.Fatalf("v%d: high watermark %d, last stable offset %d",
				version, p.HighWatermark, p.LastStableOffset)
		}
		first, rest, err := protocol.SplitBatch(p.RecordBatches)
		if err != nil || len(first) != len(b) || first.CheckCRC() != nil {
			t.Fatalf("v%d: first batch: %v", version, err)
		}
		second, rest, err := protocol.SplitBatch(rest)
		if err != nil || second.CheckCRC() != nil || second.Header().BaseOffset != 3 ||
			len(rest) != 0 {
			t.Fatalf("v%d: second batch: %v", version, err)
		}
	}
}
