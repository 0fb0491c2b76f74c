package replication

import (
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"oncelog/config"
)

const (
	// grantInterval is the time's worth of bytes that is worth a fetch.
	grantInterval = 50 * time.Millisecond
	// minGrantWait bounds how often a waiting copy wakes up at a high rate.
	minGrantWait = 5 * time.Millisecond
	// maxGrantWait is the longest time between two calls of Grant by a peer that is waiting.
	maxGrantWait = 250 * time.Millisecond
	// A peer earns nothing after idleAfter without a call, and loses its balance after forgetAfter.
	idleAfter   = 2 * maxGrantWait
	forgetAfter = 10 * time.Second
	// largeBatch is the default limit of a batch. A peer saves up for a batch up to that size, and
	// goes into debt for the rest of a larger one.
	largeBatch = 1<<20 + 12
)

// unlimited is the rate of a Throttle that is not set.
const unlimited = -1

// A Throttle limits the bytes per second that this node copies to or from all peers together. It is
// safe for concurrent use, and has no goroutine.
//
// Each peer has a token bucket, and the peers that are waiting share the rate equally. A bucket
// starts empty and bytes are paid before they are copied, so even a short copy keeps the rate. A
// bucket holds a large batch and more. So it keeps filling while the throttle at the other end
// delays that batch, and the two delays overlap instead of adding up.
type Throttle struct {
	setting       string
	bytes, waited prometheus.Counter
	spent         atomic.Int64 // since the last step of the Pacer

	mu sync.Mutex
	// Bytes per second, or unlimited: set if there is one, or else adaptive.
	rate          float64
	set, adaptive float64       // by the setting and by the Pacer
	changed       chan struct{} // closed and replaced by configure
	filled        time.Time     // the buckets include the tokens up to this time
	buckets       map[int32]*bucket
}

// A bucket holds the tokens of one peer.
type bucket struct {
	tokens float64   // negative after a batch that is larger than largeBatch
	kept   float64   // tokens at the time used
	used   time.Time // of the peer's last call
	idle   bool
}

// A Grant is what a peer may copy now.
type Grant struct {
	Bytes  int64
	Strict bool // not even the first batch may exceed Bytes
	// A peer that cannot use the grant calls Grant again after Wait, or when Changed is closed.
	Wait    time.Duration
	Changed <-chan struct{}

	rate float64
}

func newLeaderThrottle(cfg *config.Broker) *Throttle {
	bytes := prometheus.NewCounter(prometheus.CounterOpts{
		Name: "oncelog_replication_leader_throttled_bytes_total",
		Help: "Bytes of records that counted against leader.replication.throttled.rate.",
	})
	waited := prometheus.NewCounter(prometheus.CounterOpts{
		Name: "oncelog_replication_leader_throttled_seconds_total",
		Help: "Time during which replicas waited for leader.replication.throttled.rate.",
	})
	return newThrottle(cfg, "leader.replication.throttled.rate", bytes, waited)
}

func newFollowerThrottle(cfg *config.Broker) *Throttle {
	bytes := prometheus.NewCounter(prometheus.CounterOpts{
		Name: "oncelog_replication_follower_throttled_bytes_total",
		Help: "Bytes of records that counted against follower.replication.throttled.rate.",
	})
	waited := prometheus.NewCounter(prometheus.CounterOpts{
		Name: "oncelog_replication_follower_throttled_seconds_total",
		Help: "Time during which replicas waited for follower.replication.throttled.rate.",
	})
	return newThrottle(cfg, "follower.replication.throttled.rate", bytes, waited)
}

func newThrottle(cfg *config.Broker, setting string, bytes, waited prometheus.Counter) *Throttle {
	t := &Throttle{
		setting: setting, bytes: bytes, waited: waited, adaptive: unlimited,
		changed: make(chan struct{}), buckets: map[int32]*bucket{},
	}
	t.configure(cfg)
	return t
}

// configure adopts the rate of cfg.
func (t *Throttle) configure(cfg *config.Broker) {
	rate := float64(unlimited)
	if _, null := cfg.Value(t.setting); !null {
		rate = float64(cfg.Int(t.setting))
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.set = rate
	t.adoptLocked()
}

func (t *Throttle) setAdaptiveRate(rate float64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if rate != t.adaptive {
		t.adaptive = rate
		t.adoptLocked()
	}
}

// adoptLocked applies a new rate and wakes all waiting peers. A lower rate scales the balances
// down, so that they last no longer than they would have.
func (t *Throttle) adoptLocked() {
	rate := t.set
	if rate == unlimited {
		rate = t.adaptive
	}
	t.fillLocked(time.Now())
	if rate == unlimited {
		clear(t.buckets)
	}
	for _, b := range t.buckets {
		b.tokens = b.tokens * scale(t.rate, rate)
		b.kept = b.kept * scale(t.rate, rate)
	}
	close(t.changed)
	t.rate = rate
	t.changed = make(chan struct{})
}

// scale returns the factor that converts tokens of an earlier rate.
func scale(earlier, rate float64) float64 {
	if rate >= earlier {
		return 1
	}
	return rate / earlier
}

// isSet reports whether the setting has a rate.
func (t *Throttle) isSet() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.set != unlimited
}

// Grant returns what a peer may copy now. The caller reports what it has copied to Spend.
func (t *Throttle) Grant(peer int32) Grant {
	t.mu.Lock()
	defer t.mu.Unlock()
	g := Grant{Bytes: math.MaxInt32, Wait: minGrantWait, Changed: t.changed, rate: t.rate}
	if t.rate == unlimited {
		return g
	}
	tokens := t.useLocked(peer, 0)
	missing := min(max(t.rate*grantInterval.Seconds(), 1), largeBatch)
	if tokens < missing {
		tokens, missing = 0, missing-tokens
	}
	g.Bytes = int64(min(tokens, math.MaxInt32))
	g.Strict = tokens < largeBatch
	seconds := min(missing*float64(max(t.fillingLocked(), 1))/t.rate, maxGrantWait.Seconds())
	g.Wait = max(time.Duration(math.Ceil(seconds*1e6))*time.Microsecond, minGrantWait)
	return g
}

// Spend takes the bytes that a peer has copied under g from its bucket.
func (t *Throttle) Spend(peer int32, g Grant, bytes int64) {
	t.bytes.Add(float64(bytes))
	t.spent.Add(bytes)
	if g.Strict {
		bytes = min(bytes, g.Bytes) // a leader of an earlier release always sends a batch
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.rate != unlimited && g.rate != unlimited {
		t.useLocked(peer, float64(bytes)*scale(g.rate, t.rate))
	}
}

// useLocked takes tokens from a peer's bucket and returns the rest.
func (t *Throttle) useLocked(peer int32, tokens float64) float64 {
	now := time.Now()
	t.fillLocked(now)
	b := t.buckets[peer]
	if b == nil {
		b = new(bucket)
		t.buckets[peer] = b
	}
	b.tokens -= tokens
	b.kept = b.tokens
	b.used = now
	b.idle = false
	return b.tokens
}

// capacity is the size of a bucket. Beyond a batch, it makes up for a late timer or a slow fetch.
func (t *Throttle) capacity() float64 { return largeBatch + t.rate*maxGrantWait.Seconds() }

func (t *Throttle) fills(b *bucket) bool { return !b.idle && b.tokens < t.capacity() }

// fillingLocked returns the number of buckets that share the rate.
func (t *Throttle) fillingLocked() (n int) {
	for _, b := range t.buckets {
		if t.fills(b) {
			n++
		}
	}
	return n
}

// fillLocked distributes the tokens that have accrued until now. What a peer has received since it
// went idle goes to the others, and so does what a full bucket cannot take.
func (t *Throttle) fillLocked(now time.Time) {
	elapsed := now.Sub(t.filled).Seconds()
	t.filled = now
	tokens := t.rate * elapsed
	for peer, b := range t.buckets {
		switch unused := now.Sub(b.used); {
		case unused > forgetAfter:
			delete(t.buckets, peer)
		case unused > idleAfter:
			tokens += b.tokens - b.kept
			b.tokens = b.kept
			b.idle = true
		}
	}
	for n := t.fillingLocked(); n > 0; n = t.fillingLocked() {
		share := tokens / float64(n)
		overflow := 0.0
		for _, b := range t.buckets {
			if t.fills(b) {
				overflow += max(0, b.tokens+share-t.capacity())
				b.tokens = min(b.tokens+share, t.capacity())
			}
		}
		tokens = overflow
		if tokens == 0 {
			t.waited.Add(elapsed)
			return
		}
	}
}
