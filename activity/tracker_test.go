package activity

import (
	"encoding/json"
	"fmt"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/fetch"
	"oncelog/network"
	"oncelog/protocol"
	"oncelog/protocol/report"
)

// newTracker knows all topics whose names begin with t, and one with an id.
func newTracker() *Tracker {
	return New(func(name string, id [16]byte) string {
		if name == "" && id == [16]byte{1} {
			return "t1"
		}
		if strings.HasPrefix(name, "t") {
			return name
		}
		return ""
	})
}

type client struct {
	network.Watcher
	id string
}

func connect(t *Tracker, id string) client {
	addr := &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1)}
	return client{t.Watch(&network.Session{
		Listener: &network.Listener{Name: "L"}, LocalAddr: addr, RemoteAddr: addr,
	}), id}
}

func (c client) request(req kmsg.Request, resp kmsg.Response) *network.Request {
	r := &network.Request{
		Header: protocol.RequestHeader{Key: req.Key(), ClientID: c.id}, Body: req,
		Received: time.Now(),
	}
	r.NoteUnsent(resp)
	return r
}

func (c client) send(req kmsg.Request, resp kmsg.Response) {
	r := c.request(req, resp)
	c.Began(r)
	c.Completed(r)
}

func all(kmsg.ACLResourceType, string) bool { return true }

func clients(t *testing.T, tracker *Tracker, filter string) []report.Client {
	t.Helper()
	got, err := tracker.Report(filter, all)
	if err != nil {
		t.Fatal(err)
	}
	return got.Clients
}

// fetched returns a response in which each partition of a topic has a replica and one byte.
func fetched(topic string, partitions int) *fetch.Response {
	resp := &fetch.Response{Entries: make([]fetch.Entry, partitions)}
	for i := range resp.Entries {
		e := &resp.Entries[i]
		e.Topic = topic
		e.Partition = int32(i)
		e.Result.Slice.Len = 1
		e.Replica = allocate(e.Replica)
	}
	return resp
}

func allocate[T any](*T) *T { return new(T) }

func TestKnownWorkAllocatesNothing(t *testing.T) {
	c := connect(newTracker(), "app")
	requests := []*network.Request{
		c.request(&kmsg.ProduceRequest{
			TransactionID: new("txn"),
			Topics:        []kmsg.ProduceRequestTopic{{TopicID: [16]byte{1}}, {Topic: "t2"}},
		}, &kmsg.ProduceResponse{}),
		c.request(&kmsg.FetchRequest{ReplicaID: -1}, fetched("t3", 10)),
		c.request(&kmsg.HeartbeatRequest{Group: "g"},
			&kmsg.HeartbeatResponse{ErrorCode: kerr.UnknownMemberID.Code}),
	}
	serve := func() {
		for _, r := range requests {
			c.Began(r)
			c.Completed(r)
		}
	}
	for range repeatedAfter {
		serve()
	}
	if n := testing.AllocsPerRun(100, serve); n != 0 {
		t.Errorf("%v allocations", n)
	}
}

// Clients use more and longer names than fit, of bytes that JSON must escape.
func TestEverythingIsBounded(t *testing.T) {
	tracker := newTracker()
	long := strings.Repeat("\x01", 30000)
	for i := range 12 {
		c := connect(tracker, fmt.Sprint(i/2, long))
		for j := range 2 * maxTopics {
			name := fmt.Sprint(i, j, long[:300])
			c.send(&kmsg.TxnOffsetCommitRequest{Group: name, TransactionalID: name}, nil)
			c.send(&kmsg.MetadataRequest{}, &kmsg.MetadataResponse{
				Topics: []kmsg.MetadataResponseTopic{
					{Topic: &name, ErrorCode: kerr.UnknownTopicOrPartition.Code},
				},
			})
			c.send(&kmsg.FetchRequest{ReplicaID: -1}, fetched(fmt.Sprint("t", i, "-", j), 10))
		}
		got := c.Watcher.(*connection).snapshot(true)
		if i < 11 {
			c.Closed()
			got = tracker.closed.Back().Value.(*closedClient).Client
		}
		data, _ := json.Marshal(got)
		if len(got.ID) != maxNameBytes || len(got.Topics) != maxTopics || !got.Incomplete ||
			len(got.Partitions) > maxPartitions || len(got.Groups) != maxNames ||
			len(got.Transactions) != maxNames || len(got.Problems) != maxProblems ||
			len(data) > size(&got) {
			t.Fatalf("client %d: %d bytes of JSON, size %d: %.600s", i, len(data), size(&got), data)
		}
	}
	for i := range 4000 {
		c := connect(tracker, fmt.Sprint(i, long[:300]))
		c.send(&kmsg.ApiVersionsRequest{}, nil)
		c.Closed()
		connect(tracker, c.id[1:]).send(&kmsg.ApiVersionsRequest{}, nil)
	}
	got, _ := tracker.Report("", all)
	if tracker.bytes > maxClosedBytes || len(tracker.byKey) >= 4000 || got.Omitted == 0 ||
		len(tracker.byKey) != tracker.closed.Len() {
		t.Errorf("%d departed in %d bytes, %d omitted",
			len(tracker.byKey), tracker.bytes, got.Omitted)
	}
}

func TestProblemsAndClosedClientsExpireAfterAnHour(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tracker := newTracker()
		connect(tracker, "port probe").Closed()
		for _, id := range []string{"stays", "leaves", "leaves"} {
			c := connect(tracker, id)
			c.send(&kmsg.EndTxnRequest{TransactionalID: "x"},
				&kmsg.EndTxnResponse{ErrorCode: kerr.ProducerFenced.Code})
			if id == "leaves" {
				c.Closed()
			}
			time.Sleep(time.Second)
		}
		time.Sleep(retention - time.Minute)
		got := clients(t, tracker, "")
		if len(got) != 2 || got[0].Closed != 2 || got[0].Problems[0].Count != 2 ||
			got[1].Open != 1 || got[1].Problems[0].TransactionalID != "x" {
			t.Errorf("within the hour: %+v", got)
		}
		time.Sleep(time.Minute)
		got = clients(t, tracker, report.ByTransaction+"x")
		if len(got) != 1 || got[0].ID != "stays" || len(got[0].Problems) != 0 {
			t.Errorf("after it: %+v", got)
		}
	})
}

func TestStaleTopicsMakeRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tracker := newTracker()
		c := connect(tracker, "app")
		for i := range maxTopics {
			c.send(&kmsg.FetchRequest{ReplicaID: -1}, fetched(fmt.Sprint("t", i), 8))
		}
		for want := range 2 {
			c.send(&kmsg.FetchRequest{ReplicaID: -1}, fetched("too many", 1))
			got := clients(t, tracker, report.ByTopic+"too many")
			if len(got) != want || want == 1 && len(got[0].Partitions) != 1 {
				t.Errorf("want %d clients: %+v", want, got)
			}
			time.Sleep(staleAfter)
		}
	})
}

func TestFindCoordinatorCountsOnlyIfNothingFollows(t *testing.T) {
	tracker := newTracker()
	c := connect(tracker, "app")
	c.send(&kmsg.MetadataRequest{},
		&kmsg.MetadataResponse{Brokers: []kmsg.MetadataResponseBroker{{Host: "far", Port: 1}}})
	find := &kmsg.FindCoordinatorRequest{CoordinatorKeys: []string{"g"}}
	for i, step := range []struct {
		req  kmsg.Request
		want int
	}{
		{find, 1}, {&kmsg.DescribeGroupsRequest{}, 0}, {&kmsg.JoinGroupRequest{Group: "g"}, 1},
		{find, 1},
	} {
		c.send(step.req, nil)
		if got := clients(t, tracker, report.ByGroup+"g"); len(got) != step.want {
			t.Errorf("step %d: %+v", i, got)
		}
	}
}

func BenchmarkProduce(b *testing.B) {
	c := connect(newTracker(), "app")
	r := c.request(&kmsg.ProduceRequest{Topics: []kmsg.ProduceRequestTopic{{Topic: "t"}}},
		&kmsg.ProduceResponse{})
	for b.Loop() {
		c.Began(r)
		c.Completed(r)
		c.Wrote(1)
	}
}
