package replication

import (
	"bytes"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"oncelog/config"
	"oncelog/internal/vfs"
	"oncelog/partition"
	"oncelog/protocol"
)

// A pair is a leader and a node that follows it, in a synctest bubble.
type pair struct {
	*Followers
	t        *testing.T
	leader   *fakeLeader
	dir      *partition.LogDir
	topic    *config.Topic // of the follower
	defaults *config.Topic
	registry *prometheus.Registry
	fault    atomic.Pointer[vfs.Injector] // of the follower's disk
}

func withPair(t *testing.T, test func(t *testing.T, c *pair), settings ...string) {
	cfg, _, err := config.Load(config.LoadOptions{Set: settings})
	if err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		c := &pair{t: t, defaults: cfg.Topic(nil), registry: prometheus.NewRegistry()}
		c.topic = c.defaults
		open := func(fsys vfs.FS) *partition.LogDir {
			dir, err := partition.OpenLogDir(
				partition.Options{FS: fsys, Dir: "/data", NodeID: 1, Config: cfg}, time.Now())
			c.check(err)
			t.Cleanup(dir.Abandon)
			return dir
		}
		c.leader = &fakeLeader{t: t, dir: open(vfs.NewMem()), sessions: map[int32]*fakeSession{}}
		c.dir = open(vfs.Inject(vfs.NewMem(), func(op vfs.Op) error {
			if fault := c.fault.Load(); fault != nil {
				return (*fault)(op)
			}
			return nil
		}))
		c.Followers = NewFollowers(FollowerOptions{
			NodeID: 2, BrokerEpoch: func() int64 { return 7 }, Connect: c.leader.connect,
			Config: func() *config.Broker { return cfg }, Registerer: c.registry,
		})
		defer c.leader.serving.Wait()
		defer c.Close()
		test(t, c)
	})
}

func (c *pair) check(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *pair) create(dir *partition.LogDir, index int32, cfg *config.Topic) *partition.Partition {
	p, err := dir.Create("t", protocol.UUID{1}, index, cfg, time.Now())
	c.check(err)
	return p
}

// lead makes the leader lead a partition alone, so that it commits every append.
func (c *pair) lead(index, epoch int32) *partition.Partition {
	p := c.create(c.leader.dir, index, c.defaults)
	c.check(p.Lead(epoch, []int32{1}, []int32{1}))
	return p
}

func (c *pair) follow(index, epoch int32) *partition.Partition {
	p := c.create(c.dir, index, c.topic)
	c.check(p.Follow(epoch))
	c.Follow(p, 1, epoch)
	return p
}

// produce appends batches of one record with 100 bytes.
func (c *pair) produce(p *partition.Partition, batches int) {
	for range batches {
		b, err := protocol.AppendBatch(nil, protocol.BatchSpec{
			BaseTimestamp: time.Now().UnixMilli(), ProducerID: -1, ProducerEpoch: -1,
			BaseSequence: -1,
		}, []protocol.Record{{Value: make([]byte, 100)}})
		c.check(err)
		_, err = p.Append(partition.AppendRequest{
			Batch: b, Acks: 1, ExpectEpoch: -1, Now: time.Now(),
		})
		c.check(err)
	}
}

// wantEqualAfter checks that a replica equals the leader's once the given time has passed.
func (c *pair) wantEqualAfter(d time.Duration, index int32) {
	c.t.Helper()
	time.Sleep(d)
	synctest.Wait()
	var logs [2][]byte
	leader := c.leader.dir.Get("t", index)
	replica := c.dir.Get("t", index)
	for i, p := range []*partition.Partition{leader, replica} {
		for b, err := range p.Batches(p.Offsets().Start) {
			c.check(err)
			logs[i] = append(logs[i], b...)
		}
	}
	if replica.Offsets() != leader.Offsets() || !bytes.Equal(logs[0], logs[1]) {
		c.t.Fatalf("log %+v differs from the leader's %+v", replica.Offsets(), leader.Offsets())
	}
}

func (c *pair) metric(name string) float64 {
	families, err := c.registry.Gather()
	c.check(err)
	for _, f := range families {
		if f.GetName() == "oncelog_replication_"+name {
			return f.Metric[0].GetCounter().GetValue() + f.Metric[0].GetGauge().GetValue()
		}
	}
	c.t.Fatalf("no metric %s", name)
	return 0
}

// An append is copied and acknowledged at once, by a request that lists only its partition. Idle
// partitions cost two empty requests a second.
func TestFetchListsOnlyWhatChanged(t *testing.T) {
	withPair(t, func(t *testing.T, c *pair) {
		for i := range int32(50) {
			c.lead(i, 3)
			c.follow(i, 3)
		}
		time.Sleep(5 * time.Second)
		synctest.Wait()
		c.leader.take()
		p := c.lead(17, 3)
		c.produce(p, 1)
		c.wantEqualAfter(0, 17)
		time.Sleep(10*time.Second - 1)
		requests, dials := c.leader.take()
		if len(requests) != 20 || dials != 0 {
			t.Fatalf("%d requests, %d connections", len(requests), dials)
		}
		ack := requests[0].Topics[0].Partitions
		if len(ack) != 1 || ack[0].Partition != 17 || ack[0].FetchOffset != 1 ||
			ack[0].LastFetchedEpoch != 3 || requests[0].ReplicaState.Epoch != 7 {
			t.Errorf("acknowledged with %+v", requests[0].FetchRequest)
		}
		for _, r := range requests[1:] {
			if len(r.Topics) > 0 || r.SessionEpoch == 0 {
				t.Errorf("idle request %+v", r.FetchRequest)
			}
		}
		if got := c.metric("fetched_bytes_total"); got != float64(p.Size()) {
			t.Errorf("fetched %v bytes of %d", got, p.Size())
		}
	})
}

// A new assignment does not wait for a long poll, and a burst of them needs one new connection.
func TestAssignmentInterruptsLongPoll(t *testing.T) {
	withPair(t, func(t *testing.T, c *pair) {
		c.lead(0, 0)
		c.follow(0, 0)
		time.Sleep(5 * time.Second)
		c.leader.take()
		for i := range int32(30) {
			c.produce(c.lead(1+i, 0), 1)
			c.follow(1+i, 0)
			c.wantEqualAfter([]time.Duration{interruptGrace, shortPoll}[min(i, 1)], 1+i)
		}
		if _, dials := c.leader.take(); dials != 1 {
			t.Errorf("%d connections", dials)
		}
	})
}

// A leader that learns of a partition or an epoch late is noticed within a quarter of its delay,
// although another partition keeps a long poll open.
func TestLateLeaderIsRetriedPromptly(t *testing.T) {
	withPair(t, func(t *testing.T, c *pair) {
		c.lead(0, 0)
		c.follow(0, 0)
		for epoch, late := range []time.Duration{900, 1, 20, 300, 60_000} {
			time.Sleep(5 * time.Second)
			c.leader.take()
			c.follow(1, int32(epoch))
			late *= time.Millisecond
			time.Sleep(late)
			c.produce(c.lead(1, int32(epoch)), 1)
			c.wantEqualAfter(min(late/4, time.Second)+5*time.Millisecond, 1)
			if requests, _ := c.leader.take(); len(requests) > 300 {
				t.Errorf("%d requests in %v", len(requests), late)
			}
		}
	})
}

// The follower's unreplicated tail opens a transaction at offset 0 and ends at offset 5.
func TestDivergenceBelowTheLeadersLogStart(t *testing.T) {
	for name, leader := range map[string]struct {
		batches []int // records in each
		start   int64
	}{
		"start within the tail":    {[]int{3, 4}, 3},
		"start within a batch":     {[]int{7}, 3},
		"start at the tail's end":  {[]int{5, 2}, 5},
		"nothing left to copy":     {[]int{3}, 3},
		"nothing left to truncate": {[]int{5}, 5},
	} {
		withPair(t, func(t *testing.T, c *pair) {
			write := func(p *partition.Partition, producer int64, records int) {
				b, err := protocol.AppendBatch(nil, protocol.BatchSpec{
					ProducerID: producer, Transactional: producer >= 0,
				}, make([]protocol.Record, records))
				c.check(err)
				_, err = p.Append(partition.AppendRequest{
					Batch: b, Origin: partition.OriginCoordinator, ExpectEpoch: -1, Now: time.Now(),
				})
				c.check(err)
			}
			old := c.create(c.dir, 0, c.topic)
			c.check(old.Lead(0, []int32{1, 2}, []int32{1, 2}))
			for range 5 {
				write(old, 7, 1)
			}
			for _, records := range leader.batches {
				write(c.lead(0, 1), -1, records)
			}
			_, err := c.lead(0, 1).DeleteRecords(leader.start)
			c.check(err)
			t.Log(name)
			c.follow(0, 1)
			c.wantEqualAfter(shortPoll, 0)
			if open, _ := old.OpenTransactions(time.Now()); open != 0 {
				t.Errorf("%s: the transaction is still open", name)
			}
		})
	}
}

func TestDeletingAllRecordsDoesNotRestartAFollower(t *testing.T) {
	withPair(t, func(t *testing.T, c *pair) {
		b, err := protocol.AppendBatch(nil, protocol.BatchSpec{ProducerID: 7},
			[]protocol.Record{{}})
		c.check(err)
		leader := c.lead(0, 1)
		follower := c.follow(0, 1)
		_, err = leader.Append(partition.AppendRequest{Batch: b, ExpectEpoch: -1, Now: time.Now()})
		c.check(err)
		c.wantEqualAfter(shortPoll, 0)
		_, err = leader.DeleteRecords(1)
		c.check(err)
		c.wantEqualAfter(shortPoll, 0)
		if producers, _ := follower.Producers(); len(producers) != 1 {
			t.Errorf("producers %v", producers)
		}
	})
}

func TestFollowerMatchesLeaderAfterDivergenceAndOutOfRange(t *testing.T) {
	withPair(t, func(t *testing.T, c *pair) {
		own := func(index, epoch int32, batches int) *partition.Partition {
			p := c.create(c.dir, index, c.topic)
			c.check(p.Lead(epoch, []int32{1}, []int32{1}))
			c.produce(p, batches)
			return p
		}
		deleteRecords := func(p *partition.Partition, offset int64) {
			_, err := p.DeleteRecords(offset)
			c.check(err)
		}
		// The epochs 2 and 4 are unknown to the leader, so the follower truncates three times.
		for epoch := range int32(5) {
			if epoch%2 == 0 {
				own(0, epoch, 3)
			}
			if epoch != 2 && epoch != 4 {
				c.produce(c.lead(0, epoch), 2)
			}
		}
		// The follower ends below the leader's start.
		own(1, 0, 2)
		c.produce(c.lead(1, 0), 9)
		deleteRecords(c.lead(1, 0), 7)
		// The follower is empty and starts beyond the leader's end.
		deleteRecords(own(2, 0, 9), 9)
		c.produce(c.lead(2, 0), 4)
		deleteRecords(c.lead(2, 0), 4)
		for i := range int32(3) {
			c.lead(i, 5)
			c.follow(i, 5)
			c.wantEqualAfter(shortPoll, i)
		}
		if got := c.metric("truncations_total"); got != 5 {
			t.Errorf("%v truncations", got)
		}
		deleteRecords(c.lead(0, 5), 3)
		c.wantEqualAfter(0, 0)
	})
}

// A replica that is far behind uses a second connection, which is closed once it has caught up.
func TestBacklogUsesTheCatchUpFetcher(t *testing.T) {
	withPair(t, func(t *testing.T, c *pair) {
		c.lead(0, 0)
		c.follow(0, 0)
		c.produce(c.lead(1, 0), 100)
		stalled := make(chan struct{})
		var writes atomic.Int32
		c.fault.Store(new(vfs.Injector(func(op vfs.Op) error {
			if op.Kind == vfs.OpWrite && strings.Contains(op.Name, "t-1/0") && writes.Add(1) == 2 {
				<-stalled
			}
			return nil
		})))
		c.follow(1, 0)
		time.Sleep(time.Second)
		c.produce(c.lead(0, 0), 1)
		c.wantEqualAfter(0, 0)
		if lag := c.metric("max_lag_offsets"); lag != 95 {
			t.Errorf("lag is %v", lag)
		}
		close(stalled)
		c.wantEqualAfter(time.Second, 1)
		c.leader.take()
		c.produce(c.lead(1, 0), 1)
		c.wantEqualAfter(0, 1)
		time.Sleep(time.Second)
		requests, _ := c.leader.take()
		for _, r := range requests {
			if r.clientID != "broker-2-fetcher-0" {
				t.Errorf("request from %s", r.clientID)
			}
		}
		c.leader.locked(func() {
			if n := len(c.leader.sessions); n != 1 || c.metric("max_lag_offsets") != 0 {
				t.Errorf("%d sessions, lag %v", n, c.metric("max_lag_offsets"))
			}
		})
	}, "replica.fetch.max.bytes=1000")
}

func TestFetcherOutlivesLeaderFaults(t *testing.T) {
	withPair(t, func(t *testing.T, c *pair) {
		l := c.leader
		p := c.lead(0, 0)
		l.refuse = true
		l.lifetime = time.Minute
		c.follow(0, 0)
		time.Sleep(time.Minute)
		if _, dials := l.take(); dials > 100 {
			t.Errorf("%d connection attempts", dials)
		}
		l.locked(func() { l.refuse = false })
		c.produce(p, 1)
		c.wantEqualAfter(time.Second, 0)

		l.locked(func() { l.silent = true })
		time.Sleep(time.Second)
		l.locked(func() { l.silent = false })
		c.produce(p, 1)
		c.wantEqualAfter(minStallTimeout+time.Second/2, 0)

		l.locked(func() { clear(l.sessions) })
		time.Sleep(time.Second)
		c.produce(p, 1)
		c.wantEqualAfter(minBackoff, 0)

		l.take()
		time.Sleep(3 * time.Minute)
		requests, dials := l.take()
		for _, r := range requests {
			if r.SessionEpoch == 0 {
				t.Error("a new connection lost the session")
			}
		}
		if dials < 3 || dials > 4 {
			t.Errorf("%d connections in three lifetimes", dials)
		}
	})
}

func TestFullDiskSuspendsOnlyItsPartition(t *testing.T) {
	withPair(t, func(t *testing.T, c *pair) {
		c.fault.Store(new(vfs.Injector(func(op vfs.Op) error {
			if op.Kind == vfs.OpWrite && strings.Contains(op.Name, "t-1/") {
				return syscall.ENOSPC
			}
			return nil
		})))
		for i := range int32(2) {
			c.produce(c.lead(i, 0), 3)
			c.follow(i, 0)
		}
		time.Sleep(time.Minute)
		c.produce(c.lead(0, 0), 1)
		c.wantEqualAfter(0, 0)
		if n := c.metric("fetch_errors_total"); n == 0 || n > 100 {
			t.Errorf("%v errors", n)
		}
		c.fault.Store(nil)
		c.wantEqualAfter(time.Second+time.Millisecond, 1)
	})
}

// With flush.messages=1, no fetch acknowledges records that the follower has not synced.
func TestFetchAcknowledgesOnlyDurableRecords(t *testing.T) {
	withPair(t, func(t *testing.T, c *pair) {
		c.topic = c.options.Config().Topic(map[string]string{"flush.messages": "1"})
		p := c.lead(0, 0)
		c.follow(0, 0)
		c.produce(p, 1)
		c.wantEqualAfter(time.Second, 0)
		c.fault.Store(new(vfs.Injector(func(op vfs.Op) error {
			if op.Kind == vfs.OpSync {
				return syscall.EIO
			}
			return nil
		})))
		c.produce(p, 1)
		time.Sleep(time.Minute)
		requests, _ := c.leader.take()
		acknowledged := int64(0)
		for _, r := range requests {
			for _, t := range r.Topics {
				acknowledged = max(acknowledged, t.Partitions[0].FetchOffset)
			}
		}
		if last := requests[len(requests)-1]; acknowledged != 1 || len(last.ForgottenTopics) != 1 {
			t.Errorf("acknowledged %d records, ended with %+v", acknowledged, last.FetchRequest)
		}
	})
}

// After a change of its role, a replica gets nothing from the long poll that was in flight.
func TestStoppedReplicaIsLeftAlone(t *testing.T) {
	withPair(t, func(t *testing.T, c *pair) {
		old := c.lead(0, 0)
		p := c.follow(0, 0)
		time.Sleep(time.Second)
		c.check(p.Lead(1, []int32{1}, []int32{1}))
		c.Stop(p)
		c.produce(old, 1)
		time.Sleep(time.Second)
		c.leader.take()
		time.Sleep(time.Minute)
		if requests, _ := c.leader.take(); len(requests) > 0 || p.Offsets().End > 0 {
			t.Errorf("%d requests, offsets %+v", len(requests), p.Offsets())
		}
	})
}

// A move between directories replaces a Partition, and nobody stops the old one first.
func TestReplacedPartitionEndsItsAssignment(t *testing.T) {
	withPair(t, func(t *testing.T, c *pair) {
		leader := c.lead(0, 0)
		old := c.follow(0, 0)
		c.wantEqualAfter(0, 0)
		c.check(c.dir.Delete("t", 0))
		c.follow(0, 0)
		c.mu.Lock()
		if n := len(c.mu.assigned); n != 1 {
			t.Errorf("%d assignments", n)
		}
		c.mu.Unlock()
		c.Stop(old)
		c.produce(leader, 1)
		c.wantEqualAfter(time.Second, 0)
	})
}
