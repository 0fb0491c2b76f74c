package topology

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"oncelog/internal/testenv"
	"oncelog/topology/internal/lane"
	"oncelog/topology/internal/table"
)

var (
	input   = Topic[string]("in")
	output  = Topic[string]("out")
	errTest = errors.New("test failure")
)

// A rig is a worker on a fake transport, within a synctest bubble.
type rig struct {
	*worker
	topology *Topology
	log      testenv.LogBuffer
	err      error // valid once done is closed
}

func newRig[S any](
	t *testing.T, f *fakeTransport, o Options,
	process func(context.Context, Batch[string]) (Batch[string], error),
	commit func(*Tx[S], Batch[string]) error,
) *rig {
	return newRigOn(t, input, f, o, process, commit)
}

func newRigOn[S any](
	t *testing.T, from Stream[string], f *fakeTransport, o Options,
	process func(context.Context, Batch[string]) (Batch[string], error),
	commit func(*Tx[S], Batch[string]) error,
) *rig {
	r := new(rig)
	o.Logger = slog.New(slog.NewTextHandler(&r.log, nil))
	topology := New("app", o)
	r.topology = topology
	Stage(topology, "count", from, process, commit)
	plan, err := topology.Plan()
	check(t, err)
	r.worker = newWorker(laneID{plan.Stages[0], 0}, &topology.options)
	r.connect = func() (lane.Transport, error) { return f, nil }
	r.confirm = func(context.Context) error { return nil }
	return r
}

// begin starts the worker and waits until it is blocked.
func (r *rig) begin(t *testing.T) *rig {
	r.start(t.Context(), func(err error) { r.err = err })
	t.Cleanup(func() { r.stop() })
	synctest.Wait()
	return r
}

func (r *rig) stop() error {
	r.cancel()
	<-r.done
	return r.err
}

// after returns the counters of the lane once d has passed.
func (r *rig) after(d time.Duration) stats {
	time.Sleep(d)
	synctest.Wait()
	return r.stats.load()
}

// committed returns the value of key in the lane log.
func (f *fakeTransport) committed(key string) string {
	f.mu.Lock()
	defer f.mu.Unlock()
	var memory table.Memory
	lane.Fold(&memory, "L", f.log)
	value, _ := memory.Get(key)
	return string(value)
}

// A stopwatch records the times of events.
type stopwatch struct {
	mu    sync.Mutex
	times []time.Time
}

// note returns the number of events so far.
func (s *stopwatch) note() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.times = append(s.times, time.Now())
	return len(s.times)
}

func (s *stopwatch) gaps() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	var gaps []string
	for i, at := range s.times[1:] {
		gaps = append(gaps, at.Sub(s.times[i]).String())
	}
	return strings.Join(gaps, " ")
}

// Batch 1 times out, panics, and then returns errors. Batch 2 is processed once, and waits.
func TestFailedProcessIsRetriedWithBackoff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var first, second stopwatch
		var lastAttempt atomic.Int64
		process := func(_ context.Context, b Batch[string]) (Batch[string], error) {
			if b.ID == 2 {
				second.note()
				return b, nil
			}
			if lastAttempt.Swap(b.Attempt.Number) >= b.Attempt.Number || b.Records[0].Key != "a" {
				t.Errorf("attempt %v has records %v", b.Attempt, b.Records)
			}
			switch first.note() {
			case 1:
				time.Sleep(31 * time.Second)
				return Batch[string]{}, nil // too late to count
			case 5:
				panic("boom")
			case 10:
				return b, nil
			}
			return b, errTest
		}
		f := newFakeTransport()
		f.send("a b")
		r := newRig(t, f, Options{Records: 1, Attempts: 20}, process, countKeys).begin(t)
		equal(t, r.after(time.Minute).batches, 0)
		equal(t, second.note(), 2)
		equal(t, r.after(time.Minute).failures, 9)
		equal(t, first.gaps(), "30.1s 200ms 400ms 800ms 1.6s 3.2s 6.4s 10s 10s")
		equal(t, f.committed("a")+f.committed("b"), "11")
		equal(t, r.log.Count("Options.Timeout"), 1)
		equal(t, r.log.Count(`panic: boom" stack=`), 1)
	})
}

func TestRecordThatTimesOutBecomesADeadLetter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeTransport()
		f.send("a slow a")
		process := func(ctx context.Context, b Batch[string]) (Batch[string], error) {
			if hasKey(b, "slow") {
				<-ctx.Done()
			}
			return b, ctx.Err()
		}
		s := newRig(t, f, Options{DeadLetters: true}, process, countKeys).begin(t).after(time.Hour)
		equal(t, []int{s.failures, s.deadLetters, s.records}, []int{6, 1, 2})
		equal(t, f.committed("a"), "2")
	})
}

func hasKey(b Batch[string], key string) bool {
	return slices.ContainsFunc(b.Records, func(r Record[string]) bool { return r.Key == key })
}

func TestFailedCommitIsUndoneAndThenStopsTheLane(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var calls stopwatch
		f := newFakeTransport()
		f.send("a a a a a a")
		r := newRig(t, f, Options{Records: 2}, Whole, func(tx *Tx[int], b Batch[string]) error {
			countKeys(tx, b)
			if tx.ID != 2 {
				return nil
			}
			if calls.note() == 2 {
				panic("boom")
			}
			return fmt.Errorf("a is %d: %w", tx.Get("a"), errTest)
		}).begin(t)
		<-r.done
		wantError(t, r.err, "stage count, topic in, partition 0: batch 2, offsets 2 to 3: "+
			"commit failed 5 times: a is 4")
		equal(t, errors.Is(r.err, errTest), true)
		equal(t, calls.gaps(), "100ms 200ms 400ms 800ms")
		equal(t, f.committed("a"), "2")
	})
}

func TestOutsideContextEndsAtTheTimeoutOrTheStop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var calls stopwatch
		f := newFakeTransport()
		f.send("a")
		r := newRig(t, f, Options{Attempts: 2}, Whole, func(tx *Tx[int], _ Batch[string]) error {
			calls.note()
			<-tx.Context().Done()
			calls.note()
			return tx.Context().Err()
		})
		r.stage.Outside = true
		r.begin(t).after(40 * time.Second)
		check(t, r.stop())
		equal(t, calls.gaps(), "30s 100ms 9.9s")
	})
}

func TestOutsideOutlastsAnOutageButNotPanics(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var calls stopwatch
		f := newFakeTransport()
		f.send("a b")
		r := newRig(t, f, Options{Records: 1}, Whole, func(tx *Tx[int], b Batch[string]) error {
			countKeys(tx, b)
			n := calls.note()
			if n == 50 || tx.ID == 2 {
				panic("boom")
			}
			if n < 100 {
				return errTest
			}
			return nil
		})
		r.stage.Outside = true
		r.begin(t).after(time.Hour)
		wantError(t, r.stop(), "batch 2, offsets 1 to 1: commit failed 5 times: panic: boom")
		equal(t, f.committed("a"), "1")
	})
}

// Batch 1 is slow, so the lane fills. Its slots are free only after the one commit of all.
func TestSlotsBoundTheBatchesInFlight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var started atomic.Int32
		process := func(_ context.Context, b Batch[string]) (Batch[string], error) {
			started.Add(1)
			if b.ID == 1 {
				time.Sleep(10 * time.Second)
			}
			return b, nil
		}
		f := newFakeTransport()
		f.delay = func() { time.Sleep(10 * time.Second) }
		f.send("a a a a")
		r := newRig(t, f, Options{Depth: 3, Records: 1}, process, countKeys).begin(t)
		f.send("a a a a")
		s := r.after(19 * time.Second)
		equal(t, []int{int(started.Load()), s.inFlight, s.batches}, []int{3, 3, 0})
		equal(t, s.end, 4) // the full lane has not read again
		equal(t, r.after(time.Second).batches, 3)
		equal(t, started.Load(), 6)
		equal(t, r.after(time.Hour).batches, 8)
	})
}

func TestLaneThatKeepsUpDoesNotLinger(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeTransport()
		r := newRig(t, f, Options{}, Whole, countKeys).begin(t)
		for i := range 3 {
			f.send("a .")
			equal(t, r.after(0).batches, i+1)
		}
		r.after(time.Hour)
		equal(t, len(f.written), 1+3)
	})
}

// A stop is not a failure of the records, so none is dead-lettered.
func TestStopFinishesTheCurrentCommitAndDropsTheRest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		process := func(ctx context.Context, b Batch[string]) (Batch[string], error) {
			if b.ID == 3 {
				<-ctx.Done()
			}
			return b, ctx.Err()
		}
		f := newFakeTransport()
		f.delay = func() { time.Sleep(time.Second) }
		r := newRig(t, f, Options{Attempts: 1, DeadLetters: true}, process, countKeys).begin(t)
		for range 3 {
			f.send("a")
			synctest.Wait()
		}
		check(t, r.stop())
		s := r.stats.load()
		equal(t, []int{s.batches, s.failures, s.inFlight, len(f.written)}, []int{1, 0, 0, 1 + 1})
	})
}

func TestClaimsBackOffAndNeedMembership(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var claims stopwatch
		var expelled atomic.Bool
		f := newFakeTransport()
		f.send("a")
		f.onClaim = func() error {
			n := claims.note()
			expelled.Store(n == 9)
			if n <= 9 {
				return errTest
			}
			return nil
		}
		r := newRig(t, f, Options{}, Whole, countKeys)
		r.confirm = func(context.Context) error {
			if expelled.Load() {
				return errTest
			}
			return nil
		}
		equal(t, r.begin(t).after(time.Minute).claims, 0)
		equal(t, claims.gaps(), "100ms 200ms 400ms 800ms 1.6s 3.2s 6s 6s")
		expelled.Store(false)
		equal(t, r.after(6*time.Second).batches, 1)
	})
}

func TestMisuseOfTxStopsTheLaneAtOnce(t *testing.T) {
	type hidden struct{ n int }
	for want, misuse := range map[string]func(*Tx[int]){
		"zero byte":          func(tx *Tx[int]) { tx.Put("\x00batch", 1) },
		"the limit is 1024":  func(tx *Tx[int]) { tx.Put(strings.Repeat("k", 1025), 1) },
		"is the table of":    func(tx *Tx[int]) { Topic[int]("app-count").Send(tx, "k", 1) },
		"cannot be encoded":  func(tx *Tx[int]) { Topic[any]("out").Send(tx, "k", func() {}) },
		"no exported fields": func(tx *Tx[int]) { Topic[hidden]("out").Send(tx, "k", hidden{1}) },
		"without a name":     func(tx *Tx[int]) { Topic[int]("").Send(tx, "k", 1) },
		"create it with":     func(tx *Tx[int]) { Stream[int]{}.Send(tx, "k", 1) },
	} {
		synctest.Test(t, func(t *testing.T) {
			f := newFakeTransport()
			f.send("a")
			r := newRig(t, f, Options{}, Whole, func(tx *Tx[int], _ Batch[string]) error {
				misuse(tx)
				return nil
			}).begin(t)
			wantError(t, r.stop(), "stage count", "offsets 0 to 0", want)
			equal(t, len(f.written), 1) // the lane's start
		})
	}
}
