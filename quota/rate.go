package quota

import (
	"math"
	"slices"
	"time"
)

// An instant is a reading of a monotonic clock, in milliseconds.
type instant = int64

// A window is the period over which a rate is measured.
type window struct {
	samples      int64 // quota.window.num
	sampleMillis int64 // quota.window.size.seconds
}

func (w window) millis() int64 { return w.samples * w.sampleMillis }

func (w window) sample() time.Duration { return time.Duration(w.sampleMillis) * time.Millisecond }

// burst returns the amount that an unused rate accepts at once.
func (w window) burst(limit float64) float64 {
	return limit * float64(w.millis()-w.sampleMillis) / 1000
}

// A rate measures an amount per second as Kafka does. A sample begins with the first event that is
// too late for the previous sample, and expires one window after its last event. The zero value is
// an unused rate.
type rate struct {
	samples []sample // oldest first; at most window.samples+1
}

type sample struct {
	first, last instant
	sum         float64
}

// add counts an amount. A negative amount takes back one that was added at the same instant.
func (r *rate) add(w window, now instant, amount float64) {
	expired := 0
	for expired < len(r.samples) && now-r.samples[expired].last >= w.millis() {
		expired++
	}
	r.samples = slices.Delete(r.samples, 0, expired)
	if n := len(r.samples); n == 0 || now-r.samples[n-1].first >= w.sampleMillis {
		r.samples = append(r.samples, sample{first: now})
	}
	s := &r.samples[len(r.samples)-1]
	s.last = now
	s.sum += amount
}

// charge counts an amount and returns the pause that brings the rate down to limit.
func (r *rate) charge(w window, now instant, amount, limit float64) time.Duration {
	r.add(w, now, amount)
	sum := 0.0
	for i := range r.samples {
		sum += r.samples[i].sum
	}
	// Missing samples count as empty, so that a first request is spread over the window.
	elapsed := now - r.samples[0].first
	elapsed += max(w.samples-1-elapsed/w.sampleMillis, 0) * w.sampleMillis
	return throttleTime(sum/limit*1000 - float64(max(elapsed, 1)))
}

// tryCharge is like charge, but does not count an amount that exceeds the limit.
func (r *rate) tryCharge(w window, now instant, amount, limit float64) time.Duration {
	throttle := r.charge(w, now, amount, limit)
	if throttle > 0 {
		r.add(w, now, -amount)
	}
	return throttle
}

// idle reports whether r is equivalent to its zero value.
func (r *rate) idle(w window, now instant) bool {
	return len(r.samples) == 0 || now-r.samples[len(r.samples)-1].last >= w.millis()
}

// A bucket holds at most one window's tokens, and may be overdrawn (KIP-599). The zero value is a
// full bucket.
type bucket struct {
	tokens  float64
	limit   float64 // tokens per second at the last use
	updated instant
}

// take removes tokens and returns the time until the bucket is no longer overdrawn.
func (b *bucket) take(w window, now instant, tokens, limit float64) time.Duration {
	level := limit * float64(w.millis()) / 1000
	if !b.idle(w, now) {
		level = min(level, b.tokens+limit*float64(now-b.updated)/1000)
	}
	*b = bucket{tokens: level - tokens, limit: limit, updated: now}
	return throttleTime(-b.tokens / limit * 1000)
}

// idle reports whether b is full.
func (b *bucket) idle(w window, now instant) bool {
	return b.tokens >= b.limit*float64(w.millis()-(now-b.updated))/1000
}

// throttleTime rounds millis, which may be negative or infinite, to a valid throttle time.
func throttleTime(millis float64) time.Duration {
	if millis > 0 {
		return time.Duration(min(math.Round(millis), math.MaxInt32)) * time.Millisecond
	}
	return 0
}
