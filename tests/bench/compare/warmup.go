package main

import (
	"context"
	"fmt"
	"slices"
	"time"
)

// A warm-up repeats a load on one broker in windows of whole rounds.
const (
	warmupWindow  = 3 * time.Second // the shortest window
	warmupWindows = 4               // the fewest windows
	warmupGain    = .03             // a smaller fall in cost does not count
)

const warmupUsage = "beside Kafka, the longest warm-up of a broker on a load; 0 for one round"

// warmup records how a broker was warmed up on a load.
type warmup struct {
	Seconds float64
	Capped  bool      // the time ran out before the cost stopped falling
	Costs   []float64 // CPU seconds per unit of work; the median of each window
}

func (w warmup) String() string {
	if w.Capped {
		return fmt.Sprintf("%.0f s (capped)", w.Seconds)
	}
	return fmt.Sprintf("%.0f s", w.Seconds)
}

// settled reports whether the second half of the windows is no cheaper than the first. A JVM
// improves ever more slowly, so adjacent windows would look equal long before it has finished.
func settled(costs []float64) bool {
	half := len(costs) / 2
	return len(costs) >= warmupWindows &&
		slices.Min(costs[half:]) >= slices.Min(costs[:half])*(1-warmupGain)
}

// warmUp calls round, which returns its cost, until that has settled or limit has passed.
func warmUp(limit time.Duration, round func() (float64, error)) (w warmup, err error) {
	start := time.Now()
	for !settled(w.Costs) && !w.Capped {
		var costs []float64
		for window := time.Now(); costs == nil || time.Since(window) < min(warmupWindow, limit); {
			cost, err := round()
			if err != nil {
				return w, err
			}
			costs = append(costs, cost)
		}
		w.Costs = append(w.Costs, median(costs))
		w.Seconds = time.Since(start).Seconds()
		w.Capped = w.Seconds >= limit.Seconds() && !settled(w.Costs)
	}
	return w, nil
}

// warmRound runs a load once and returns the broker's CPU time per unit of work. If the load counts
// no work, the whole round is the unit.
func (b *testbed) warmRound(ctx context.Context, l load) (float64, error) {
	b.warming = true
	defer func() { b.warming = false }()
	before, err := b.sample()
	if err != nil {
		return 0, err
	}
	r, err := l.run(ctx, b)
	if err != nil {
		return 0, err
	}
	if r.work > 0 {
		return (b.after.cpu - b.before.cpu).Seconds() / r.work, nil
	}
	after, err := b.sample()
	return (after.cpu - before.cpu).Seconds(), err
}
