package replication

import (
	"math/bits"
	"time"
)

const (
	// A reassignment may raise the p99 of produce requests by latencyFactor, which leaves a margin
	// below 1.5 for the width of a bucket.
	latencyFactor = 1.25
	slowShare     = 0.01

	minAdaptiveRate = 1 << 20 // bytes per second
	// With fewer recent requests than minRequests, copies are not limited.
	minRequests = 20
	// The weights that a step leaves to those before it. The baseline spans about 100 s, because
	// the p99 of a few seconds depends on whether they had a stall.
	recentMemory   = 0.95
	baselineMemory = 0.995
	// creditSteps is for how many steps unused slow requests are saved up for a stall.
	creditSteps = 40
	// forgetSteps is the pause after which the next reassignment begins slowly again.
	forgetSteps = 60
)

// A histogram counts latencies, in eight buckets for each power of two microseconds.
type histogram [8 * 26]float64

func bucketOf(d time.Duration) int {
	micros := uint64(max(d.Microseconds(), 8))
	shift := bits.Len64(micros) - 4
	return min(8*shift+int(micros>>shift)-8, len(histogram{})-1)
}

// bucketStart returns the least latency in a bucket.
func bucketStart(i int) time.Duration { return time.Duration(8+i%8) << (i / 8) * time.Microsecond }

// from returns the number of requests in bucket i and the later ones.
func (h *histogram) from(i int) (n float64) {
	for _, count := range h[i:] {
		n += count
	}
	return n
}

func (h *histogram) p99() time.Duration {
	i := len(h) - 1
	for allowed := slowShare * h.from(0); i > 0 && h[i] <= allowed; i-- {
		allowed -= h[i]
	}
	return bucketStart(i)
}

func (h *histogram) add(step *histogram) {
	for i := range h {
		h[i] = baselineMemory*h[i] + step[i]
	}
}

// A rateSample is what a node has seen since the last one.
type rateSample struct {
	latencies histogram
	moving    bool    // the node sends or receives an added replica
	copied    float64 // bytes per second
	inflow    float64 // by which those replicas fall behind, in bytes per second
}

// An adaptiveRate chooses the rate of a node's copies, with multiplicative decrease and increase.
// Slow requests beyond their share are a debt, and the rate rises only once that is repaid. So the
// limit holds for a whole reassignment, and not only between two decreases. The zero value is ready
// to use.
type adaptiveRate struct {
	baseline histogram
	recent   float64 // requests
	rate     float64 // 0 before a reassignment
	debt     float64 // in requests
	cautious bool    // the rate has been too high
	slow     bool    // the last step had more than its share of slow requests
	idle     int     // steps in a row
}

// step returns the next rate in bytes per second, or unlimited.
func (p *adaptiveRate) step(s *rateSample) float64 {
	p.recent = recentMemory*p.recent + s.latencies.from(0)
	if !s.moving || p.baseline.from(0) < minRequests {
		p.baseline.add(&s.latencies)
	}
	p.idle++
	if s.moving {
		p.idle = 0
	}
	if p.idle > forgetSteps || p.rate == 0 {
		p.rate = minAdaptiveRate
		p.debt = 0
		p.cautious = false
	}
	if p.recent < minRequests {
		return unlimited
	}
	if !s.moving || p.baseline.from(0) < minRequests {
		return p.rate
	}
	limit := time.Duration(latencyFactor * float64(p.baseline.p99()))
	firstSlow := min(bucketOf(limit)+1, len(s.latencies)-1)
	// The copies get half of the room, because a node does not see how long a request has waited
	// before it is read.
	usualShare := p.baseline.from(firstSlow) / p.baseline.from(0)
	all := s.latencies.from(0)
	slow := s.latencies.from(firstSlow)
	allowed := (usualShare + slowShare) / 2 * all
	maxDebt := 2 + 10*allowed
	p.debt = min(max(p.debt+slow-allowed, -creditSteps*allowed), maxDebt)
	floor := max(minAdaptiveRate, 1.25*s.inflow) // so every reassignment ends
	slowAgain := slow > slowShare*all && p.slow  // a stall is over within a step
	p.slow = slow > slowShare*all
	switch inDebt := p.debt > 1; {
	case inDebt && p.rate <= floor:
		p.baseline.add(&s.latencies) // the copies are not the cause
	case inDebt && slowAgain:
		p.rate = min(p.rate, s.copied) / 2
		p.cautious = true
	case slowAgain, p.debt == maxDebt && !p.slow:
		p.rate = 0.8 * p.rate
		p.cautious = true
	case inDebt, p.slow:
	case s.copied < p.rate/2: // something else limits the copies
	case p.cautious:
		p.rate *= 1.05
	default:
		p.rate *= 1.2
	}
	p.rate = max(p.rate, floor)
	return p.rate
}
