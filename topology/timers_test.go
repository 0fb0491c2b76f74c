package topology

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// timerRig runs a stage that sets a timer for each record, a minute after its time.
func timerRig(t *testing.T, f *fakeTransport, clock Clock) *rig {
	r := newRig(t, f, Options{Idle: 10 * time.Second}, Whole,
		func(tx *Tx[None], b Batch[string]) error {
			for _, r := range b.Records {
				tx.SetTimer(r.Key, map[Clock]time.Time{EventTime: r.Time, WallTime: tx.Now}[clock].
					Add(time.Minute))
			}
			return nil
		})
	OnTimer(r.topology, "count", clock, func(*Tx[None], string) error { return nil })
	return r.begin(t)
}

func TestWallTimerFiresOnTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeTransport()
		f.send("a b")
		r := timerRig(t, f, WallTime)
		equal(t, r.after(time.Minute-time.Millisecond).timers, 2)
		s := r.after(time.Millisecond)
		equal(t, []int{int(s.timers), s.fired}, []int{0, 2})
		transactions := len(f.written)
		r.after(time.Hour)
		equal(t, len(f.written), transactions)
	})
}

func TestEventTimeGoesOnOnlyWhileTheInputIsSeenIdle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeTransport()
		f.nowMillis = time.Now().Add(-24 * time.Hour).UnixMilli()
		f.send("a")
		r := timerRig(t, f, EventTime)
		equal(t, r.after(10*time.Second).watermarkMillis, f.nowMillis)
		equal(t, r.after(30*time.Second).watermarkMillis, f.nowMillis+28_000)

		f.locked(func() { f.locateErr = errTest })
		equal(t, r.after(time.Hour).watermarkMillis, f.nowMillis+28_000)
		f.locked(func() { f.locateErr = nil })
		equal(t, r.after(10*time.Second).watermarkMillis, f.nowMillis+28_000)
		equal(t, r.after(30*time.Second).fired, 0)
		equal(t, r.after(4*time.Second).fired, 1)
	})
}

func TestFutureTimestampDoesNotTakeTheWatermarkAlong(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeTransport()
		now := time.Now().UnixMilli()
		f.nowMillis = now + 1e9
		f.send("a")
		r := timerRig(t, f, EventTime)
		equal(t, r.after(time.Minute).watermarkMillis, 0)

		// A producer whose clock is 1.5 s ahead is followed with that delay.
		now = time.Now().UnixMilli()
		var got []int64
		for range 5 {
			f.nowMillis = time.Now().UnixMilli() + 1500
			f.send("b")
			got = append(got, max(0, r.after(time.Second).watermarkMillis-now))
		}
		equal(t, got, []int64{0, 0, 1500, 1500, 3500})
	})
}

func TestSparseRecordsOfAFastClockCauseNoGrowingDelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeTransport()
		r := timerRig(t, f, EventTime)
		for fired := 1; fired <= 5; fired++ {
			f.nowMillis = time.Now().UnixMilli() + 500
			f.send("a")
			equal(t, r.after(75*time.Second).fired, fired)
		}
	})
}

func TestTimeSlightlyAheadCountsAfterOldRecordsOfItsBatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeTransport()
		f.nowMillis = time.Now().Add(-time.Hour).UnixMilli()
		f.send("a")
		f.nowMillis = time.Now().Add(time.Second).UnixMilli()
		f.send("b")
		equal(t, timerRig(t, f, EventTime).after(75*time.Second).fired, 2)
	})
}

func TestFutureTimestampDoesNotEndABacklog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeTransport()
		f.nowMillis = time.Now().Add(time.Minute).UnixMilli()
		f.send("a")
		f.nowMillis = time.Now().Add(-24 * time.Hour).UnixMilli()
		f.send("b")
		equal(t, timerRig(t, f, EventTime).after(time.Second).watermarkMillis, f.nowMillis)
	})
}

func TestFutureTimestampAloneInItsBatchMovesNoWatermark(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeTransport()
		old := time.Now().Add(-24 * time.Hour).UnixMilli()
		f.nowMillis = old
		f.send("a")
		r := timerRig(t, f, EventTime)
		r.after(time.Second)
		f.nowMillis = time.Now().Add(time.Hour).UnixMilli()
		for range 2 {
			f.send("b")
			equal(t, r.after(time.Second).watermarkMillis, old)
		}
		equal(t, r.after(30*time.Second).watermarkMillis < old+30_000, true)
	})
}

func TestRecordsWithoutATimeLeaveAnInputIdle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeTransport()
		f.send("a")
		old := time.Now().Add(-time.Hour)
		stamped := input.TimeFrom(func(string) time.Time { return old })
		r := newRigOn(t, stamped, f, Options{Idle: 10 * time.Second}, Whole,
			func(tx *Tx[None], _ Batch[string]) error {
				tx.SetTimer("a", old.Add(time.Second))
				return nil
			})
		OnTimer(r.topology, "count", EventTime, func(*Tx[None], string) error { return nil })
		r.begin(t).after(time.Second / 2)
		for range 3 {
			f.send("-b")
			r.after(5 * time.Second)
		}
		equal(t, r.after(0).fired, 1)
	})
}

func TestRecordWithoutATimestampIsBadWhereTimeCounts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeTransport()
		f.nowMillis = -1
		f.send("a")
		r := timerRig(t, f, EventTime)
		r.after(time.Second)
		wantError(t, r.err, "no timestamp", "TimeFrom")
	})
}

// The partitions hold an ordered backlog, one is empty, and the first lane's stage is slow.
func TestOrderedBacklogHasNoLateRecord(t *testing.T) {
	const n = 6000
	s := newSite(t, 4)
	s.create(s.out.Name(), 1)
	var records []*kgo.Record
	for i := range n {
		r := s.records(int32(i%3), fmt.Sprint("k", i%5))[0]
		r.Timestamp = time.UnixMilli(1e12 + int64(i))
		records = append(records, r)
	}
	s.produce(records...)
	var others atomic.Int64
	overtaken := make(chan struct{})
	p := s.start(Options{Records: 100, Idle: 100 * time.Millisecond}, func(t *Topology) {
		routed := Between[string](t, "routed", 2)
		Stage(t, "route", s.in, func(ctx context.Context, b Batch[string]) (Batch[string], error) {
			if b.Partition == 0 {
				select {
				case <-overtaken:
				case <-ctx.Done():
				}
			} else if others.Add(int64(len(b.Records))) == 2*n/3 {
				close(overtaken)
			}
			return b, ctx.Err()
		}, func(tx *Tx[None], b Batch[string]) error {
			for _, r := range b.Records {
				routed.SendRecord(tx, r)
			}
			return nil
		})
		t.SendsTo("route", routed)
		Stage(t, "count", routed, Whole, func(tx *Tx[int], b Batch[string]) error {
			for _, r := range b.Records {
				end := r.Time.Truncate(500 * time.Millisecond).Add(500 * time.Millisecond)
				if !end.After(tx.Watermark) {
					tx.NoteLate()
				}
				key := fmt.Sprint(end.UnixMilli(), r.Key)
				tx.Put(key, tx.Get(key)+1)
				tx.SetTimer(key, end)
			}
			return nil
		})
		OnTimer(t, "count", EventTime, func(tx *Tx[int], key string) error {
			s.out.Send(tx, key, fmt.Sprint(tx.Get(key)))
			tx.Delete(key)
			return nil
		})
	})
	s.wantOutput(strings.Repeat("100 ", n/100))
	p.wantMetric("timers_fired_total", n/100)
	equal(t, p.metric("late_records_total"), 0)
	s.wantTable(counts{})
}

func TestTimersSurviveARestartAndStayOutOfViews(t *testing.T) {
	for _, onDisk := range []bool{false, true} {
		t.Run(fmt.Sprint(onDisk), func(t *testing.T) {
			s := newSite(t, 1)
			s.create(s.out.Name(), 1)
			define := func(t *Topology) {
				Stage(t, "count", s.in, Whole, func(tx *Tx[int], b Batch[string]) error {
					for _, r := range b.Records {
						tx.SetTimer(r.Key, r.Time.Add(time.Minute))
					}
					return countKeys(tx, b)
				})
				OnTimer(t, "count", EventTime, func(tx *Tx[int], key string) error {
					s.out.Send(tx, key, key)
					return nil
				})
			}
			send := func(words string, seconds int64) {
				for _, r := range s.records(0, words) {
					r.Timestamp = time.Unix(seconds, 0)
					s.produce(r)
				}
			}
			o := Options{Dir: t.TempDir(), OnDisk: onDisk}
			send("b", 1)
			send("a c -c", 2)
			p := s.start(o, define)
			s.wantTable(counts{"a": 1, "b": 1})
			p.wantMetric("timers", 2)
			p.wantMetric("table_keys", 2)
			p.stop()
			wantError(t, s.start(o, s.count).wait(), "2 timers", "OnTimer")
			s.start(o, define)
			send("d", 100)
			s.wantOutput("b a")
		})
	}
}
