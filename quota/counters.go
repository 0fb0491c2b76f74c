package quota

import (
	"hash/maphash"
	"maps"
	"sync"
	"time"
)

// maxCounters is the number of counters of one kind above which new clients share counters. A
// counter takes at most 500 bytes with the default window.
const maxCounters = 1 << 16

// A counter is the usage of one account. Mutations use the bucket, and all other kinds the rate.
type counter struct {
	rate   rate
	bucket bucket
}

// counters holds the usage of one kind of quota. Idle counters are removed once per window, by the
// next caller.
type counters struct {
	// Immutable.
	window   window
	capacity int
	start    time.Time
	seed     maphash.Seed

	mu    sync.Mutex
	byKey map[uint64]*counter // by hash, because a client id may have 32 KiB
	now   instant             // never decreases
	swept instant
}

func newCounters(w window, start time.Time) *counters {
	return &counters{
		window: w, capacity: maxCounters, start: start, seed: maphash.MakeSeed(),
		byKey: map[uint64]*counter{},
	}
}

// update calls f with exclusive access to the counter of a, and returns its result.
func (cs *counters) update(
	a account, now time.Time, f func(*counter, window, instant) time.Duration,
) time.Duration {
	key := maphash.Comparable(cs.seed, a.owner)
	cs.mu.Lock()
	defer cs.mu.Unlock()
	cs.advanceLocked(now)
	c := cs.byKey[key]
	if c == nil {
		c = cs.openLocked(a, key)
	}
	return f(c, cs.window, cs.now)
}

// openLocked returns a counter for an account that has none of its own. In a full table, the new
// client ids of a user share one counter per rule, so a flood of ids slows only that user. If users
// flood the table too, they share one counter per rule.
func (cs *counters) openLocked(a account, key uint64) *counter {
	type shared struct {
		rule entity
		user string
	}
	if len(cs.byKey) >= cs.capacity {
		key = maphash.Comparable(cs.seed, shared{a.rule, a.user})
	}
	if len(cs.byKey) >= 2*cs.capacity && cs.byKey[key] == nil {
		key = maphash.Comparable(cs.seed, shared{rule: a.rule})
	}
	if cs.byKey[key] == nil {
		cs.byKey[key] = new(counter)
	}
	return cs.byKey[key]
}

func (cs *counters) advanceLocked(now time.Time) {
	cs.now = max(cs.now, now.Sub(cs.start).Milliseconds())
	if cs.now-cs.swept < cs.window.millis() {
		return
	}
	cs.swept = cs.now
	maps.DeleteFunc(cs.byKey, func(_ uint64, c *counter) bool {
		return c.rate.idle(cs.window, cs.now) && c.bucket.idle(cs.window, cs.now)
	})
}

// charge counts an amount and returns the throttle time. It ignores an account without a limit.
func (cs *counters) charge(a account, now time.Time, amount float64) time.Duration {
	if !a.limited {
		return 0
	}
	return cs.update(a, now, func(c *counter, w window, now instant) time.Duration {
		return c.rate.charge(w, now, amount, a.limit)
	})
}

// chargeBriefly is like charge, but throttles for at most the duration of one sample.
func (cs *counters) chargeBriefly(a account, now time.Time, amount float64) time.Duration {
	return min(cs.charge(a, now, amount), cs.window.sample())
}

func (cs *counters) len(now time.Time) int {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	cs.advanceLocked(now)
	return len(cs.byKey)
}
