package main

import (
	"math"
	"testing"
	"testing/synctest"
	"time"
)

// Each round takes a second, and its cost is a function of the seconds so far.
func TestWarmUpLastsUntilTheCostStopsFalling(t *testing.T) {
	slowly := func(s float64) float64 { return math.Pow(s, -.1) } // under 1% a window after 30 s
	for name, c := range map[string]struct {
		limit time.Duration
		cost  func(s float64) float64
		want  string
	}{
		"flat":       {time.Hour, func(float64) float64 { return 1 }, "12 s"},
		"falling":    {10 * time.Minute, slowly, "600 s (capped)"},
		"until 60 s": {time.Hour, func(s float64) float64 { return slowly(min(s, 60)) }, "96 s"},
		"one round":  {0, slowly, "1 s (capped)"},
	} {
		synctest.Test(t, func(t *testing.T) {
			start := time.Now()
			w, err := warmUp(c.limit, func() (float64, error) {
				time.Sleep(time.Second)
				return c.cost(time.Since(start).Seconds()), nil
			})
			if err != nil || w.String() != c.want {
				t.Errorf("%s: warm-up = %v, %v, want %s", name, w, err, c.want)
			}
		})
	}
}
