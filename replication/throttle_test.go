package replication

import (
	"fmt"
	"math"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"oncelog/config"
)

// withRate returns settings with a leader's throttle, or without one for "".
func withRate(t *testing.T, rate any) *config.Broker {
	cfg, _, err := config.Load(config.LoadOptions{})
	if err != nil {
		t.Fatal(err)
	}
	if rate == "" {
		return cfg
	}
	return cfg.WithDynamic(nil,
		map[string]string{"leader.replication.throttled.rate": fmt.Sprint(rate)})
}

// copyBatches copies n batches of a size to a peer, and returns how often it had to wait.
func copyBatches(throttle *Throttle, peer int32, n, size int64) (waits int) {
	for n > 0 {
		g := throttle.Grant(peer)
		batches := min(g.Bytes/size, n)
		if !g.Strict {
			batches = max(batches, 1)
		}
		n -= batches
		if batches > 0 {
			throttle.Spend(peer, g, batches*size)
			continue
		}
		waits++
		select {
		case <-time.After(g.Wait):
		case <-g.Changed:
		}
	}
	return waits
}

func wantElapsed(t *testing.T, what string, since time.Time, seconds float64) {
	t.Helper()
	if got := time.Since(since).Seconds(); math.Abs(got-seconds) > seconds/100 {
		t.Errorf("%s took %.2f s, want %.2f", what, got, seconds)
	}
}

// Peers get equal shares whatever their batch sizes, and the last one gets the whole rate.
func TestThrottleSharesItsRateEqually(t *testing.T) {
	for _, rate := range []int64{20_000, 1_000_000, 100_000_000} {
		synctest.Test(t, func(t *testing.T) {
			throttle := newLeaderThrottle(withRate(t, rate))
			began := time.Now()
			var peers sync.WaitGroup
			for peer, size := range []int64{100, 20_000, 1_000_000} {
				peers.Go(func() {
					bytes := 50 * rate
					seconds := 150.0
					if peer == 0 {
						bytes = 100 * rate
						seconds = 200
					}
					waits := copyBatches(throttle, int32(peer), bytes/size, size)
					wantElapsed(t, fmt.Sprint("peer ", peer, " at ", rate), began, seconds)
					if waits > 100*int(seconds) || rate <= 1e6 && waits > 20*int(seconds) {
						t.Errorf("peer %d at %d waited %d times", peer, rate, waits)
					}
				})
			}
			peers.Wait()
		})
	}
}

func TestThrottleGivesAwayWhatAPeerCannotUse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		throttle := newLeaderThrottle(withRate(t, 10_000_000))
		began := time.Now()
		var slow sync.WaitGroup
		slow.Go(func() {
			for range 500 { // a tenth of the rate
				copyBatches(throttle, 1, 1, 100_000)
				time.Sleep(100 * time.Millisecond)
			}
		})
		copyBatches(throttle, 2, 450, 1_000_000)
		wantElapsed(t, "the fast peer", began, 50.4)
		slow.Wait()
	})
}

func TestThrottleSavesNothingWhileIdle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		throttle := newLeaderThrottle(withRate(t, 20_000))
		for _, idle := range []time.Duration{0, 5 * time.Second, time.Hour} {
			time.Sleep(idle)
			began := time.Now()
			copyBatches(throttle, 1, 200, 1000)
			wantElapsed(t, fmt.Sprint("a copy after ", idle), began, 10)
		}
	})
}

func TestThrottleCollectsTheDebtOfAHugeBatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		throttle := newLeaderThrottle(withRate(t, 100_000))
		began := time.Now()
		copyBatches(throttle, 1, 3, 10_000_000)
		copyBatches(throttle, 1, 1, 1)
		wantElapsed(t, "three batches", began, 300)
	})
}

// A fetch that was granted at a high rate leaves no debt at a lower one, and no savings either.
func TestThrottleForgetsAnEarlierRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		throttle := newLeaderThrottle(withRate(t, 100_000_000))
		throttle.Grant(1)
		time.Sleep(200 * time.Millisecond)
		g := throttle.Grant(1)
		throttle.configure(withRate(t, 20_000))
		throttle.Spend(1, g, g.Bytes/2)
		began := time.Now()
		copyBatches(throttle, 1, 400, 1000)
		wantElapsed(t, "the copy", began, 20)
	})
}
