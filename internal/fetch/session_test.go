package fetch

import (
	"strings"
	"testing"
	"time"

	"oncelog/partition"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// request returns an initial request for the partitions in [from, to).
func request(from, to int32) *kmsg.FetchRequest {
	req := kmsg.NewPtrFetchRequest()
	req.Version = 12
	req.ReplicaID = -1
	req.SessionEpoch = sessionInitial
	topic := kmsg.NewFetchRequestTopic()
	topic.Topic = "t"
	for i := from; i < to; i++ {
		p := kmsg.NewFetchRequestTopicPartition()
		p.Partition = i
		topic.Partitions = append(topic.Partitions, p)
	}
	req.Topics = append(req.Topics, topic)
	return req
}

// A full cache evicts idle sessions, and old ones that are not larger than the new one.
func TestFetchSessionsAreBounded(t *testing.T) {
	cache := NewSessions(sessionShards)
	now := time.Now()
	create := func(partitions int) *session {
		req := kmsg.NewPtrFetchRequest()
		req.Version = 12
		req.ReplicaID = -1
		return cache.create(&Response{Entries: make([]Entry, partitions)}, req, now)
	}
	var sessions []*session
	for range sessionShards {
		s := create(2)
		if s == nil {
			t.Fatal("no room")
		}
		sessions = append(sessions, s)
	}
	if create(5) != nil {
		t.Error("more sessions than slots")
	}
	now = now.Add(sessionIdle + time.Second)
	for _, s := range sessions[1:] {
		cache.touch(s, 2, now)
	}
	for range sessionShards { // one attempt per shard
		create(1)
	}
	if cache.get(sessions[0].id) != nil {
		t.Error("an idle session was not evicted")
	}
	for _, s := range sessions[1:] {
		if cache.get(s.id) == nil {
			t.Error("a smaller session evicted an active one")
		}
	}
	now = now.Add(time.Second)
	for range sessionShards {
		create(3)
	}
	kept := 0
	for _, s := range sessions[1:] {
		if cache.get(s.id) != nil {
			kept++
		}
	}
	if kept != 0 {
		t.Errorf("%d old sessions were not evicted by larger ones", kept)
	}
}

// A session that would exceed the partition limit is not created, and one that outgrows it is
// dropped.
func TestPartitionsOfFetchSessionsAreBounded(t *testing.T) {
	cache := NewSessions(2 * sessionShards)
	now := time.Now()
	begin := func(req *kmsg.FetchRequest) (*Response, error) {
		resp := &Response{}
		return resp, cache.Begin(resp, req, now)
	}
	resp, err := begin(request(0, maxShardPartitions))
	if err != nil || resp.session == nil {
		t.Fatalf("no session: %v", err)
	}
	for range sessionShards - 1 { // the other shards
		if resp, _ := begin(request(0, 1)); resp.session == nil {
			t.Error("no room in an empty shard")
		}
	}
	if resp, _ := begin(request(0, 1)); resp.session != nil {
		t.Error("a session in a shard that is full")
	}
	more := request(maxShardPartitions, maxShardPartitions+1)
	more.SessionID = resp.SessionID
	more.SessionEpoch = 1
	_, err = begin(more)
	if err != error(kerr.FetchSessionIDNotFound) || cache.get(resp.SessionID) != nil {
		t.Errorf("a session that has grown too large: %v", err)
	}
}

func TestFetchSessionsKeepNoOverlongNames(t *testing.T) {
	sessions := NewSessions(80)
	begin := func(nameLen int, id, epoch int32) (int32, error) {
		req := request(0, 1)
		req.Topics[0].Topic = strings.Repeat("x", nameLen)
		req.SessionID = id
		req.SessionEpoch = epoch
		var resp Response
		err := sessions.Begin(&resp, req, time.Now())
		return resp.SessionID, err
	}
	if id, err := begin(250, 0, sessionInitial); id != 0 || err != nil {
		t.Errorf("session %d, %v; want a fetch without one", id, err)
	}
	id, err := begin(249, 0, sessionInitial)
	if id == 0 || err != nil {
		t.Fatalf("session %d, %v", id, err)
	}
	if _, err := begin(250, id, 1); err != kerr.FetchSessionIDNotFound || sessions.get(id) != nil {
		t.Errorf("the session was kept: %v", err)
	}
}

// Sessions that start small cannot outgrow their shard together.
func TestGrowingFetchSessionsAreBounded(t *testing.T) {
	cache := NewSessions(2 * sessionShards)
	now := time.Now()
	var sessions []*session
	for range sessionShards + 1 {
		resp := &Response{Entries: make([]Entry, 1)}
		sessions = append(sessions, cache.create(resp, request(0, 1), now))
	}
	cache.touch(sessions[0], maxShardPartitions-2, now)
	for i, want := range []error{nil, kerr.FetchSessionIDNotFound} {
		req := request(0, int32(i+1))
		req.SessionID = sessions[sessionShards].id
		req.SessionEpoch = int32(i + 1)
		if err := cache.Begin(new(Response), req, now); err != want {
			t.Errorf("%d more partitions: %v, want %v", i+1, err, want)
		}
	}
	if cache.get(sessions[0].id) == nil {
		t.Error("an active session was evicted")
	}
}

// Regardless of the order and the number of their requests, two principals end with equal shares.
func TestPrincipalsShareTheFetchSessions(t *testing.T) {
	for _, full := range []struct{ slots, size int }{{4, 1}, {100, maxShardPartitions / 4}} {
		cache := NewSessions(full.slots * sessionShards)
		now := time.Now()
		fill := func(principal string) (created []*session) {
			for range 10 {
				cache.next.Store(0) // always the same shard
				resp := &Response{Principal: principal, Entries: make([]Entry, 1)}
				s := cache.create(resp, request(0, 1), now)
				if s == nil {
					continue
				}
				if cache.touch(s, full.size, now) {
					created = append(created, s)
				} else {
					cache.remove(s.id)
				}
			}
			return created
		}
		first := fill("a")
		second := fill("b")
		if len(first) != 4 || len(second) != 2 {
			t.Fatalf("%+v: %d and %d sessions", full, len(first), len(second))
		}
		now = now.Add(2 * sessionIdle)
		for _, s := range append(first, second...) {
			cache.touch(s, full.size, now)
		}
		fill("a")
		if n, _ := cache.Count(); n != 4 ||
			cache.get(second[0].id) == nil || cache.get(second[1].id) == nil {
			t.Errorf("%+v: %d sessions; want 4, with both of the second principal", full, n)
		}
	}
}

// Consumers hold every slot, or every partition that the shards allow.
func TestFollowersEvictConsumersAndNeverTheReverse(t *testing.T) {
	for _, full := range []struct{ slots, partitions int }{{1, 2}, {10, maxShardPartitions}} {
		cache := NewSessions(full.slots * sessionShards)
		now := time.Now()
		create := func(replica int32, partitions int) *session {
			req := &kmsg.FetchRequest{Version: 12, ReplicaID: replica}
			cache.next.Store(0) // always the same shard
			return cache.create(&Response{Entries: make([]Entry, partitions)}, req, now)
		}
		consumer := create(-1, full.partitions)
		follower := create(2, 1)
		if follower == nil || cache.get(consumer.id) != nil {
			t.Fatalf("%+v: the follower did not replace the consumer", full)
		}
		now = now.Add(2 * sessionIdle)
		cache.touch(follower, 1, now)
		if create(-1, full.partitions) != nil || cache.get(follower.id) == nil {
			t.Errorf("%+v: a consumer replaced the follower", full)
		}
	}
}

// A follower that lists a partition again at the same offset may have discarded the last response.
func TestRelistedPartitionGetsTheHighWatermarkAgain(t *testing.T) {
	sessions := NewSessions(80)
	req := request(0, 1)
	req.ReplicaID = 2
	for epoch := range int32(2) {
		resp := &Response{}
		if err := sessions.Begin(resp, req, time.Now()); err != nil {
			t.Fatal(err)
		}
		resp.Entries[0].Result.HW = 7
		resp.UpdateSession()
		if resp.Entries[0].omit {
			t.Errorf("response %d omits the partition", epoch)
		}
		req.SessionID = resp.SessionID
		req.SessionEpoch = epoch + 1
	}
}

func TestTruncatedFollowerGetsTheHighWatermark(t *testing.T) {
	sessions := NewSessions(80)
	req := request(0, 1)
	req.ReplicaID = 2
	req.Topics[0].Partitions[0].FetchOffset = 9
	for epoch, diverging := range []*partition.EpochEnd{{EndOffset: 7}, nil} {
		resp := &Response{}
		if err := sessions.Begin(resp, req, time.Now()); err != nil {
			t.Fatal(err)
		}
		resp.Entries[0].Result.HW = 7
		resp.Entries[0].Result.Diverging = diverging
		resp.UpdateSession()
		if resp.Entries[0].omit {
			t.Errorf("response %d omits the partition", epoch)
		}
		req.SessionID = resp.SessionID
		req.SessionEpoch = int32(epoch) + 1
		req.Topics[0].Partitions[0].FetchOffset = 7
	}
}
