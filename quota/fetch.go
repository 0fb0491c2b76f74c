package quota

import (
	"math"
	"time"

	"oncelog/network"
)

// A Fetch is the quota of one Fetch or ShareFetch request.
type Fetch struct {
	m       *Manager
	request *network.Request
	bytes   account
	time    account
}

// Fetch returns the quota of a Fetch request, or nil if it has none.
func (m *Manager) Fetch(r *network.Request) *Fetch {
	rules := m.rulesFor(r)
	if rules == nil {
		return nil
	}
	sender := senderOf(r)
	bytes := rules.byKind[fetchBytes].find(sender)
	busy := rules.byKind[requestTime].find(sender)
	if !bytes.limited && !busy.limited {
		return nil
	}
	return &Fetch{m, r, bytes, busy}
}

// MaxBytes returns the most record bytes that the fetch should read.
func (f *Fetch) MaxBytes() int64 {
	if !f.bytes.limited {
		return math.MaxInt32
	}
	burst := f.m.counters[fetchBytes].window.burst(f.bytes.limit)
	return int64(min(max(burst, 1), math.MaxInt32))
}

// Charge counts a response of the given size, and mutes the connection for the returned throttle
// time. If send is false, nothing was counted, and the response must be sent empty.
func (f *Fetch) Charge(size int, now time.Time) (throttle time.Duration, send bool) {
	throttle = f.m.counters[requestTime].chargeBriefly(f.time, now, 0)
	send = throttle == 0
	if send && f.bytes.limited {
		charge := func(c *counter, w window, now instant) (d time.Duration) {
			d, send = chargeResponse(&c.rate, w, now, float64(size), f.bytes.limit)
			return d
		}
		throttle = f.m.counters[fetchBytes].update(f.bytes, now, charge)
		f.m.metrics.throttled(fetchBytes, throttle)
	}
	f.request.Mute(throttle)
	return throttle, send
}

// ChargeSent is like Charge for a response that cannot be withheld, because its records are locked
// for the client.
func (f *Fetch) ChargeSent(size int, now time.Time) time.Duration {
	throttle := f.m.counters[fetchBytes].charge(f.bytes, now, float64(size))
	f.m.metrics.throttled(fetchBytes, throttle)
	f.request.Mute(throttle)
	return throttle
}

// chargeResponse withholds a response that exceeds the limit. Kafka withholds a response that is
// larger than the burst forever. Here it is sent once the rate is below half the limit, and the
// client is then throttled for its full size.
func chargeResponse(
	r *rate, w window, now instant, size, limit float64,
) (throttle time.Duration, send bool) {
	if size <= w.burst(limit) {
		throttle = r.tryCharge(w, now, size, limit)
		return throttle, throttle == 0
	}
	throttle = r.charge(w, now, 0, limit/2)
	if throttle > 0 {
		return min(throttle, w.sample()), false
	}
	r.add(w, now, size)
	return throttleTime(size / limit * 1000), true
}
