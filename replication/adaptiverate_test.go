package replication

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"oncelog/internal/testenv"
)

// A pacedNode is a model of a node whose requests slow down as its copies approach a capacity.
type pacedNode struct {
	adaptiveRate
	rng              *rand.Rand
	requests         int     // in each step
	base             float64 // mean milliseconds
	capacity, inflow float64 // bytes per second
	limit            float64 // the last result of step
	stalls           float64 // the share of steps with an unrelated delay of 5% of the requests
}

// run returns the p99 and the mean rate of the copies over some steps.
func (n *pacedNode) run(steps int, moving bool) (time.Duration, float64) {
	var all []time.Duration
	var sum float64
	for range steps {
		s := rateSample{moving: moving}
		if moving {
			s.copied = n.capacity
			s.inflow = n.inflow
			if n.limit != unlimited {
				s.copied = min(n.limit, n.capacity)
			}
		}
		mean := n.base / (1 - 0.95*s.copied/n.capacity)
		stalled := n.rng.Float64() < n.stalls
		for i := range n.requests {
			d := time.Duration(n.rng.ExpFloat64() * mean * float64(time.Millisecond))
			if stalled && i%20 == 0 {
				d += 50 * time.Millisecond
			}
			s.latencies[bucketOf(d)]++
			all = append(all, d)
		}
		n.limit = n.step(&s)
		sum += s.copied
	}
	all = append(all, 0)
	slices.Sort(all)
	return all[len(all)*99/100], sum / float64(steps)
}

func newPacedNode(seed uint64, requests int, capacity float64) *pacedNode {
	return &pacedNode{rng: rand.New(rand.NewPCG(seed, 1)), requests: requests, base: 2,
		capacity: capacity}
}

// The model allows a third of its capacity.
func TestPaceKeepsTheLatencyAndUsesTheRoom(t *testing.T) {
	for seed := range uint64(testenv.Size(3, 50)) {
		for _, requests := range []int{100, 500} {
			for _, capacity := range []float64{20e6, 1e9} {
				n := newPacedNode(seed, requests, capacity)
				before, _ := n.run(120, false)
				during, rate := n.run(600, true)
				if float64(during) > 1.5*float64(before) || rate < capacity/20 {
					t.Errorf("seed %d, %d requests: p99 from %v to %v, at %.3f of %g",
						seed, requests, before, during, rate/capacity, capacity)
				}
			}
		}
	}
}

func TestPaceKeepsALatencyBelowAMillisecond(t *testing.T) {
	n := newPacedNode(1, 500, 100e6)
	n.base = 0.1
	before, _ := n.run(120, false)
	during, rate := n.run(600, true)
	if float64(during) > 1.5*float64(before) || rate < n.capacity/20 {
		t.Errorf("p99 from %v to %v, at %.0f MB/s", before, during, rate/1e6)
	}
}

// The stalls delay half as many requests as may be slow.
func TestPaceUsesTheRoomBetweenStalls(t *testing.T) {
	for seed := range uint64(testenv.Size(10, 50)) {
		n := newPacedNode(seed, 500, 1e9)
		n.stalls = 0.1
		before, _ := n.run(300, false)
		during, rate := n.run(600, true)
		if float64(during) > 1.5*float64(before) || rate < n.capacity/20 {
			t.Errorf("seed %d: p99 from %v to %v, at %.0f MB/s", seed, before, during, rate/1e6)
		}
	}
}

func TestIdleNodeCopiesWithoutALimit(t *testing.T) {
	n := newPacedNode(1, 0, 1e9)
	n.run(1, false)
	if _, rate := n.run(10, true); rate != n.capacity {
		t.Errorf("the rate is %g", rate)
	}
}

func TestPacedMoveGainsOnItsProducers(t *testing.T) {
	n := newPacedNode(1, 500, 100e6)
	n.inflow = 60e6
	n.run(60, false)
	if _, rate := n.run(100, true); rate < 1.2*n.inflow {
		t.Errorf("the rate is %g", rate)
	}
}

// The slow requests are more than the copies may cause, but too few to make a step slow.
func TestPaceDoesNotRestInDebt(t *testing.T) {
	var p adaptiveRate
	run := func(steps int, moving bool, slow float64) {
		for range steps {
			s := rateSample{moving: moving}
			if moving {
				s.copied = min(p.rate, 1e9)
			}
			s.latencies[bucketOf(time.Millisecond)] = 10_000 - slow
			s.latencies[bucketOf(time.Second)] = slow
			p.step(&s)
		}
	}
	run(120, false, 10)
	run(5, true, 10)
	run(1000, true, 70)
	if p.rate < 100*minAdaptiveRate {
		t.Errorf("the rate is %g", p.rate)
	}
}

func TestPaceAcceptsASlownessThatIsNotItsOwn(t *testing.T) {
	n := newPacedNode(1, 500, 1e9)
	n.run(60, false)
	n.base *= 10
	n.run(300, true)
	if _, rate := n.run(100, true); rate < 20*minAdaptiveRate {
		t.Errorf("the rate is %g", rate)
	}
}
