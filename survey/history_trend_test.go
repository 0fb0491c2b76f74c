package survey

import (
	"math/rand/v2"
	"testing"

	"oncelog/protocol/report"
)

// A load describes a producer and a consumer, in records per second at second t.
type load struct {
	produce, consume func(t int) int
	commitEvery      int // seconds
}

func rate(n int) func(int) int { return func(int) int { return n } }

// during has the rate n in the first seconds of each period, and otherwise the rate rest.
func during(seconds, period, n, rest int) func(int) int {
	return func(t int) int {
		if t%period < seconds {
			return n
		}
		return rest
	}
}

// run returns the trend after each sample of an hour.
func (l load) run(phase int) (trends []report.Trend) {
	var s lagSeries
	var position int64
	p := GroupPartition{unfinished: -1}
	for t := range 3600 {
		p.LastStable += int64(l.produce(t))
		position = min(p.LastStable, position+int64(l.consume(t)))
		if t%l.commitEvery == 0 {
			p.Offset = position
		}
		if t%15 == phase {
			s.add([]GroupPartition{p}, t/15)
			trend, _ := trendOf(s.recent)
			trends = append(trends, trend)
		}
	}
	return trends
}

// The lag of a busy partition changes all the time, which must not hide a stuck one.
func TestOneStuckPartitionStallsAGroup(t *testing.T) {
	var s lagSeries
	old := int64(3_600_000)
	fresh := int64(20)
	partitions := []GroupPartition{
		{Offset: 7, LastStable: 9, Lag: Count{ReadCommitted: 2}, AgeMillis: &old, unfinished: -1},
		{Lag: Count{ReadCommitted: 1}, AgeMillis: &fresh, unfinished: -1},
	}
	stuck := &partitions[0]
	busy := &partitions[1]
	busy.Partition = 1
	for n := range 7 * minute {
		busy.LastStable += 100
		busy.Offset = busy.LastStable - int64(n%3)
		s.add(partitions, n)
	}
	want := func(when string, trend report.Trend) {
		if got := confirm(s.judge(), partitions, true); got != trend {
			t.Errorf("%s: got %q, want %q", when, got, trend)
		}
	}
	want("records wait", report.Stalled)
	stuck.Offset++
	want("the group has just advanced", report.Steady)
	stuck.Offset = 7
	stuck.Lag = Count{}
	busy.AgeMillis = &old
	want("only markers wait, beside old timestamps", report.Steady)
}

func TestTrends(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	noisy := func(int) int { return random.IntN(201) }
	rising := func(t int) int { return t }
	const (
		behind = report.FallingBehind
		never  = report.Trend("never")
	)
	for name, c := range map[string]struct {
		load
		from, to int // the minutes in which the trend must be want
		want     report.Trend
	}{
		"keeps up":          {load{noisy, rate(150), 5}, 3, 60, report.Steady},
		"rising traffic":    {load{rising, rate(1e6), 30}, 3, 60, report.Steady},
		"short bursts":      {load{during(5, 60, 1000, 0), rate(100), 5}, 0, 60, never},
		"large bursts":      {load{during(90, 1200, 1000, 0), rate(100), 5}, 0, 60, never},
		"frequent bursts":   {load{during(20, 240, 1000, 10), rate(100), 5}, 0, 60, never},
		"long bursts":       {load{during(240, 600, 200, 0), rate(100), 5}, 10, 60, never},
		"rare commits":      {load{rate(100), rate(200), 300}, 6, 60, never},
		"constant backlog":  {load{during(1, 3600, 1e5, 100), rate(100), 7}, 5, 60, never},
		"too slow":          {load{rate(200), rate(100), 5}, 5, 60, behind},
		"a little slow":     {load{noisy, rate(80), 30}, 18, 60, behind},
		"stopped":           {load{rate(1), rate(0), 5}, 4, 60, behind},
		"stopped, quiet":    {load{during(1, 150, 1, 0), rate(0), 5}, 7, 60, behind},
		"quiet, keeps up":   {load{during(1, 150, 1, 0), rate(1), 600}, 12, 60, never},
		"one burst, unread": {load{during(110, 3600, 10, 0), rate(0), 5}, 4, 60, never},
		"bursts pile up":    {load{during(10, 120, 2000, 0), rate(100), 5}, 10, 60, behind},
		"recovers": {
			load{rate(100), during(1800, 3600, 0, 150), 5}, 33, 60, report.CatchingUp,
		},
		"stuck": {load{during(1, 3600, 50, 0), rate(0), 5}, 6, 60, report.Stalled},
	} {
		for phase := range 15 {
			for i, got := range c.run(phase)[c.from*minute : c.to*minute] {
				if c.want == never && got == behind || c.want != never && got != c.want {
					t.Errorf("%s, phase %d: %q after %d samples", name, phase, got, c.from*minute+i)
					break
				}
			}
		}
	}
}
