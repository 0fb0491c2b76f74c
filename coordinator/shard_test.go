package coordinator_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/controlmarkers"
	"oncelog/coordinator"
	"oncelog/coordinator/coordinatortest"
)

// Concurrent callers run random plain, transactional and failing writes and markers. The machine
// must then equal one that loads the log.
func TestStateIsFold(t *testing.T) {
	h := newHarness(t)
	var callers sync.WaitGroup
	for c := range 4 {
		callers.Go(func() {
			r := rand.New(rand.NewPCG(1, uint64(c)))
			for i := range 200 {
				k := fmt.Sprint("k", r.IntN(8))
				v := fmt.Sprint(c, ".", i)
				o := put(k, v)
				switch r.IntN(4) {
				case 0:
					o = func(_ *kvMachine, _ time.Time, to coordinator.Token) coordinator.Output {
						out := to.Reply(nil)
						out.Batch = coordinator.Batch{
							Records: pairs(k, v, k+"'", v), Transactional: true,
							ProducerID: int64(c), ProducerEpoch: 3,
						}
						return out
					}
				case 1:
					commit := r.IntN(2) == 0
					o = func(_ *kvMachine, _ time.Time, to coordinator.Token) coordinator.Output {
						out := to.Reply(nil)
						out.Batch = coordinator.Batch{
							Control: true, Marker: controlmarkers.Marker{Commit: commit},
							ProducerID: int64(c), ProducerEpoch: 3,
						}
						return out
					}
				case 2:
					if r.IntN(4) == 0 {
						h.log.Fail(kerr.NotEnoughReplicas)
					}
					o = func(m *kvMachine, now time.Time, to coordinator.Token) coordinator.Output {
						h.log.Fail(nil)
						out := put(k, v)(m, now, to)
						out.Batch.Records = append(out.Batch.Records,
							coordinator.KeyValue{Key: []byte(k + "'")})
						return out
					}
				}
				_, err := h.shard().Do(o).Await(t.Context())
				if err != nil && !errors.Is(err, kerr.CoordinatorNotAvailable) {
					t.Error(err)
				}
			}
		})
	}
	callers.Wait()
	h.log.Fail(nil)
	if got, want := h.values(), loadValues(t, h.log); !maps.Equal(got, want) {
		t.Errorf("machine %v\nfold    %v", got, want)
	}
}

// A failed append changes no state, delivers no effect and runs no Next step. The caller receives
// the translated error, or the replies of Failed if that is set.
func TestFailedAppendChangesNothing(t *testing.T) {
	h := newHarness(t)
	h.mustDo(put("a", "1"))
	h.takeEffects()
	for _, c := range []struct{ cause, want error }{
		{kerr.NotEnoughReplicas, kerr.CoordinatorNotAvailable},
		{kerr.UnknownTopicOrPartition, kerr.CoordinatorNotAvailable},
		{kerr.NotLeaderForPartition, kerr.NotCoordinator},
		{kerr.KafkaStorageError, kerr.NotCoordinator},
		{kerr.MessageTooLarge, kerr.UnknownServerError},
		{kerr.InvalidProducerEpoch, kerr.InvalidProducerEpoch},
	} {
		h.log.Fail(fmt.Errorf("wrapped: %w", c.cause))
		_, err := h.do(put("a", "2"))
		known, _ := errors.AsType[*kerr.Error](err)
		if known != c.want || !errors.Is(err, c.cause) {
			t.Errorf("%v became %v", c.cause, err)
		}
	}
	ran := false
	v, err := h.do(func(_ *kvMachine, _ time.Time, to coordinator.Token) coordinator.Output {
		out := to.Reply("done")
		out.Batch.Records = pairs("a", "3")
		out.Next = []coordinator.Step{func(time.Time) coordinator.Output {
			ran = true
			return coordinator.Output{}
		}}
		out.Failed = func(error) []coordinator.Reply {
			return []coordinator.Reply{{To: to, Value: "instead"}}
		}
		return out
	})
	if v != "instead" || err != nil || ran {
		t.Errorf("%v, %v, next ran: %v", v, err, ran)
	}
	h.log.Fail(nil)
	if v := h.mustDo(get("a")); v != "1" {
		t.Errorf("a is %v", v)
	}
	if e := h.takeEffects(); e != "" {
		t.Errorf("effects %s", e)
	}
}

// The reply and effect of a write wait for its commit, and so does a later read. An earlier read
// does not wait.
func TestReplyWaitsForCommit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		h.mustDo(put("a", "1"))
		h.takeEffects()
		h.log.Hold()
		before := h.shard().Do(get("a"))
		write := h.shard().Do(put("a", "2"))
		read := h.shard().Do(get("a"))
		synctest.Wait()
		if !before.Ready() || write.Ready() || read.Ready() {
			t.Errorf("ready: %v %v %v", before.Ready(), write.Ready(), read.Ready())
		}
		if e := h.takeEffects(); e != "" {
			t.Errorf("effect %s was delivered before the commit", e)
		}
		h.log.Commit()
		synctest.Wait()
		if v, err := read.Await(t.Context()); v != "2" || err != nil || !write.Ready() {
			t.Errorf("%v %v, write ready %v", v, err, write.Ready())
		}
		if e := h.takeEffects(); e != "a=2" {
			t.Errorf("effects %q", e)
		}
		h.host.Close()
	})
}

// Parked, uncommitted and later calls all fail with NOT_COORDINATOR. The next epoch sees only what
// is in the log.
func TestLostEpochFailsParked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		h.mustDo(put("a", "1"))
		old := h.shard()
		parked := old.Do(park)
		h.log.Hold()
		uncommitted := old.Do(put("a", "2"))
		lost := h.log
		h.log = lost.Next(false)
		h.host.Load(0, 2, h.log)
		synctest.Wait()
		for _, p := range []coordinator.Pending{parked, uncommitted, old.Do(get("a"))} {
			if v, err := p.Await(t.Context()); !errors.Is(err, kerr.NotCoordinator) {
				t.Errorf("%v, %v", v, err)
			}
		}
		if !old.Ended() {
			t.Error("old shard is still running")
		}
		lost.Commit()
		h.takeEffects()
		if v := h.mustDo(get("a")); v != "1" {
			t.Errorf("a is %v", v)
		}
		h.host.Load(0, 1, lost) // a late call for the old epoch
		h.host.Unload(0, 1)
		if v := h.mustDo(get("a")); v != "1" {
			t.Errorf("a is %v", v)
		}
		h.host.Unload(0, 2)
		if _, err := h.host.Get(0); !errors.Is(err, kerr.NotCoordinator) {
			t.Error(err)
		}
		synctest.Wait()
		if e := h.takeEffects(); e != "" {
			t.Errorf("effects of the lost epoch: %s", e)
		}
		h.host.Close()
	})
}

// Calls that wait for a commit fail as soon as leadership ends, even before Unload.
func TestDeposedLogEndsShard(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		h.log.Hold()
		write := h.shard().Do(put("a", "1"))
		synctest.Wait()
		if write.Ready() {
			t.Error("call completed too early")
		}
		h.log.Depose()
		if v, err := write.Await(t.Context()); !errors.Is(err, kerr.NotCoordinator) {
			t.Error(v, err)
		}
		h.host.Close()
	})
}

// An operation can reply to a parked caller. Only the first reply counts.
func TestReplyToEarlierCaller(t *testing.T) {
	h := newHarness(t)
	parked := h.shard().Do(park)
	if parked.Ready() {
		t.Fatal("call completed too early")
	}
	h.mustDo(func(m *kvMachine, _ time.Time, to coordinator.Token) coordinator.Output {
		out := to.Reply(nil)
		out.Replies = append(out.Replies,
			coordinator.Reply{To: m.waiters["x"][0], Value: "at last"},
			coordinator.Reply{To: m.waiters["x"][0], Value: "twice"}, coordinator.Reply{})
		return out
	})
	if v, err := parked.Await(t.Context()); v != "at last" || err != nil {
		t.Error(v, err)
	}
}

// Steps see the replayed batch, and run before any queued operation.
func TestNextRunsInOrder(t *testing.T) {
	h := newHarness(t)
	h.mustDo(func(m *kvMachine, _ time.Time, to coordinator.Token) coordinator.Output {
		later := h.shard().Do(put("a", "last")) // waits in the queue
		out := to.Reply(nil)
		out.Batch.Records = pairs("a", "0")
		step := func(n string) coordinator.Step {
			return func(time.Time) coordinator.Output {
				return coordinator.Output{
					Batch: coordinator.Batch{Records: pairs("a", m.values["a"]+n)},
				}
			}
		}
		out.Next = []coordinator.Step{step("1"), step("2")}
		if later.Ready() {
			t.Error("queued operation ran too early")
		}
		return out
	})
	var seen []string
	for batch, err := range h.log.Batches(0) {
		if err != nil {
			t.Fatal(err)
		}
		records := batch.Records(1 << 10)
		for records.Next() {
			seen = append(seen, string(records.Record().Value))
		}
		records.Close()
	}
	if got := strings.Join(seen, " "); !strings.HasPrefix(got, "0 01 012") {
		t.Errorf("log has %s", got)
	}
}

// After a panic, current and later calls fail with NOT_COORDINATOR. Other shards keep running.
func TestPanicEndsShard(t *testing.T) {
	h := newHarness(t)
	other := &coordinatortest.Log{}
	h.host.Load(1, 1, other)
	if err := h.host.AwaitLoaded(t.Context(), 1); err != nil {
		t.Fatal(err)
	}
	_, err := h.do(func(*kvMachine, time.Time, coordinator.Token) coordinator.Output {
		panic("bug")
	})
	if !errors.Is(err, kerr.NotCoordinator) {
		t.Error(err)
	}
	if _, err := h.do(get("a")); !errors.Is(err, kerr.NotCoordinator) {
		t.Error(err)
	}
	s, err := h.host.Get(1)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := s.Do(put("a", "1")).Await(t.Context()); err != nil {
		t.Error(err)
	}
}

// Tick runs at the deadline, backs off while its append fails, and does not run without a deadline.
func TestTimer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		start := time.Now()
		var at []time.Duration
		h.mustDo(func(m *kvMachine, now time.Time, to coordinator.Token) coordinator.Output {
			m.deadline = now.Add(time.Minute)
			m.onTick = func(now time.Time) coordinator.Output {
				at = append(at, now.Sub(start))
				m.deadline = now // cleared once the append succeeds
				return coordinator.Output{
					Batch: coordinator.Batch{Records: pairs("t", "1")},
					Next: []coordinator.Step{func(time.Time) coordinator.Output {
						m.deadline = time.Time{}
						return coordinator.Output{}
					}},
				}
			}
			return to.Reply(nil)
		})
		h.log.Fail(kerr.NotEnoughReplicas)
		time.Sleep(time.Minute + 350*time.Millisecond)
		h.log.Fail(nil)
		time.Sleep(time.Hour)
		if v := h.mustDo(get("t")); v != "1" {
			t.Error(v)
		}
		want := []time.Duration{
			time.Minute, time.Minute + 100*time.Millisecond, time.Minute + 300*time.Millisecond,
			time.Minute + 700*time.Millisecond,
		}
		if fmt.Sprint(at) != fmt.Sprint(want) {
			t.Errorf("ticks at %v, want %v", at, want)
		}
		h.host.Close()
	})
}

// Operations of concurrent callers never overlap, and each caller's run in order.
func TestOperationsAreSerialized(t *testing.T) {
	h := newHarness(t)
	var callers sync.WaitGroup
	count := 0
	for range 8 {
		callers.Go(func() {
			last := -1
			var open []coordinator.Pending
			for i := range 100 {
				o := func(_ *kvMachine, _ time.Time, to coordinator.Token) coordinator.Output {
					count++ // unsynchronized, for the race detector
					if i != last+1 {
						t.Errorf("%d after %d", i, last)
					}
					last = i
					return to.Reply(nil)
				}
				open = append(open, h.shard().Do(o))
			}
			for _, p := range open {
				if _, err := p.Await(t.Context()); err != nil {
					t.Error(err)
				}
			}
		})
	}
	callers.Wait()
	if count != 800 {
		t.Error(count)
	}
}

// Canceling the context ends the wait but not the operation.
func TestAwaitCanceled(t *testing.T) {
	h := newHarness(t)
	h.log.Hold()
	p := h.shard().Do(put("a", "1"))
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := p.Await(ctx); !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
	h.log.Commit()
	if v := h.mustDo(get("a")); v != "1" {
		t.Error(v)
	}
}

func TestSubmitReturnsTypedResult(t *testing.T) {
	h := newHarness(t)
	h.mustDo(put("a", "1"))
	call := coordinator.Submit[string](h.shard(), get("a"))
	if v, err := call.Await(t.Context()); v != "1" || err != nil || !call.Ready() || call.IsZero() {
		t.Errorf("get = %q, %v; ready %v, zero %v", v, err, call.Ready(), call.IsZero())
	}
	marker := coordinator.SubmitMarker(h.shard(), coordinator.Marker{ProducerID: 1})
	if _, err := marker.Await(t.Context()); err != nil {
		t.Errorf("marker: %v", err)
	}
	h.log.Fail(kerr.KafkaStorageError)
	call = coordinator.Submit[string](h.shard(), put("a", "2"))
	if v, err := call.Await(t.Context()); v != "" || !errors.Is(err, kerr.NotCoordinator) {
		t.Errorf("failed put = %q, %v", v, err)
	}
}
