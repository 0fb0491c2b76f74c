package replication

import (
	"cmp"
	"context"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"oncelog/config"
	"oncelog/partition"
)

// FollowerOptions configures NewFollowers.
type FollowerOptions struct {
	NodeID      int32
	BrokerEpoch func() int64
	Config      func() *config.Broker
	// Connect returns an authenticated connection to a broker and how long it may be used, or 0 for
	// no limit. ctx covers only the call.
	Connect func(
		ctx context.Context, broker int32,
	) (conn net.Conn, lifetime time.Duration, err error)
	// AdmitCopy, if not nil, returns an error while a replica must not grow by that much.
	AdmitCopy  func(p *partition.Partition, bytes int) error
	Pacer      *Pacer                // may be nil
	Logger     *slog.Logger          // nil logs nothing
	Registerer prometheus.Registerer // nil for no metrics
}

// Followers copies replicas from their leaders. It is safe for concurrent use.
type Followers struct {
	options  FollowerOptions
	throttle *Throttle
	metrics  followerMetrics
	ctx      context.Context
	cancel   context.CancelFunc
	running  sync.WaitGroup

	mu struct {
		sync.Mutex
		assigned map[partitionKey]*assignment
		fetchers map[fetcherKey]*fetcher
	}
}

// A fetcherKey identifies a fetcher.
type fetcherKey struct {
	leader int32
	kind   fetcherKind
}

// A fetcherKind says which replicas a fetcher serves.
type fetcherKind int8

const (
	// tailFetcher fetches the replicas that have reached the leader's high watermark.
	tailFetcher      fetcherKind = iota
	catchUpFetcher               // the replicas behind the high watermark
	throttledFetcher             // the replicas behind it that the follower's throttle applies to
)

// An assignment is a replica's leader at one epoch.
type assignment struct {
	p             *partition.Partition
	leader, epoch int32
	lag           atomic.Int64 // offsets from the log end to the leader's high watermark
	fetcher       *fetcher     // nil once the assignment has ended; guarded by Followers.mu
}

// NewFollowers returns Followers without replicas. Its goroutines run until Close.
func NewFollowers(o FollowerOptions) *Followers {
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	f := &Followers{options: o, throttle: newFollowerThrottle(o.Config())}
	f.ctx, f.cancel = context.WithCancel(context.Background())
	f.mu.assigned = map[partitionKey]*assignment{}
	f.mu.fetchers = map[fetcherKey]*fetcher{}
	f.metrics.register(f)
	return f
}

// Follow starts copying p from a leader, or stops if leader is -1. The caller must have called
// p.Follow(epoch). Repeating the last call for p has no effect.
func (f *Followers) Follow(p *partition.Partition, leader, epoch int32) {
	f.assign(p, leader, epoch, tailFetcher)
}

// CatchUp is like Follow, for a replica outside the ISR. Its first fetch already is throttled, and
// does not delay those of the replicas in sync.
func (f *Followers) CatchUp(p *partition.Partition, leader, epoch int32) {
	f.assign(p, leader, epoch, f.kindBehind(p))
}

// kindBehind returns the kind of fetcher for p while it is behind the high watermark.
func (f *Followers) kindBehind(p *partition.Partition) fetcherKind {
	if p.Config().ThrottledFollowers.Contains(p.Index(), f.options.NodeID) && f.throttle.isSet() ||
		f.options.Pacer.throttles(p, f.options.NodeID) {
		return throttledFetcher
	}
	return catchUpFetcher
}

// Reconfigure applies the throttle after the settings of the broker or of a topic have changed.
func (f *Followers) Reconfigure() {
	f.throttle.configure(f.options.Config())
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, a := range f.mu.assigned {
		if kind := a.fetcher.kind; kind != tailFetcher && kind != f.kindBehind(a.p) {
			a.fetcher.notifyLocked(a) // The fetcher passes the assignment on between two fetches.
			a.fetcher.link.interrupt()
		}
	}
}

func (f *Followers) assign(p *partition.Partition, leader, epoch int32, kind fetcherKind) {
	f.mu.Lock()
	defer f.mu.Unlock()
	// After a move between directories, p takes the place of another Partition.
	if old := f.mu.assigned[keyOf(p)]; old != nil {
		if old.p == p && old.leader == leader && old.epoch == epoch || old.p != p && leader < 0 {
			return
		}
		f.endLocked(old)
	}
	if leader >= 0 && f.ctx.Err() == nil {
		a := &assignment{p: p, leader: leader, epoch: epoch}
		f.mu.assigned[keyOf(p)] = a
		f.placeLocked(a, fetcherKey{leader, kind})
	}
}

// Stop stops copying p. A response in flight may still be appended unless p's epoch changes.
func (f *Followers) Stop(p *partition.Partition) { f.Follow(p, -1, -1) }

// Close closes all connections and waits for the fetchers to exit.
func (f *Followers) Close() {
	f.mu.Lock()
	f.cancel()
	f.mu.Unlock()
	f.running.Wait()
	f.metrics.unregister(f.options.Registerer)
}

func (f *Followers) endLocked(a *assignment) {
	delete(f.mu.assigned, keyOf(a.p))
	a.fetcher.notifyLocked(a)
	a.fetcher = nil
}

// placeLocked gives an assignment to the fetcher for key, which it starts if necessary.
func (f *Followers) placeLocked(a *assignment, key fetcherKey) {
	to := f.mu.fetchers[key]
	if to == nil {
		to = newFetcher(f, key)
		f.mu.fetchers[key] = to
		f.running.Go(to.run)
	}
	a.fetcher = to
	to.notifyLocked(a)
	to.link.interrupt()
}

// switchFetcher moves an assignment to another fetcher of its leader, if from still has it.
func (f *Followers) switchFetcher(a *assignment, from *fetcher, to fetcherKind) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if a.fetcher == from && f.ctx.Err() == nil {
		from.notifyLocked(a)
		f.placeLocked(a, fetcherKey{a.leader, to})
	}
}

// end ends an assignment unless it has ended already.
func (f *Followers) end(a *assignment) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if a.fetcher != nil {
		f.endLocked(a)
	}
}

// lagOf returns how many offsets p is behind its leader, or 0 if it follows none.
func (f *Followers) lagOf(p *partition.Partition) int64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	if a := f.mu.assigned[keyOf(p)]; a != nil {
		return a.lag.Load()
	}
	return 0
}

func (f *Followers) maxLag() float64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	lag := int64(0)
	for _, a := range f.mu.assigned {
		lag = max(lag, a.lag.Load())
	}
	return float64(lag)
}

func (f *Followers) countThrottled() (n float64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, a := range f.mu.assigned {
		if a.fetcher.kind == throttledFetcher {
			n++
		}
	}
	return n
}

type followerMetrics struct {
	fetchedBytes, truncations, errors prometheus.Counter
	all                               []prometheus.Collector
}

func (m *followerMetrics) register(f *Followers) {
	counter := func(name, help string) prometheus.Counter {
		return prometheus.NewCounter(prometheus.CounterOpts{Name: name, Help: help})
	}
	m.fetchedBytes = counter("oncelog_replication_fetched_bytes_total",
		"Bytes of records that this node fetched from leaders.")
	m.truncations = counter("oncelog_replication_truncations_total",
		"Logs that were truncated or restarted to match their leader.")
	m.errors = counter("oncelog_replication_fetch_errors_total",
		"Failed connections to leaders, and failed fetches of single partitions.")
	m.all = []prometheus.Collector{
		m.fetchedBytes, m.truncations, m.errors, f.throttle.bytes, f.throttle.waited,
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "oncelog_replication_max_lag_offsets",
			Help: "Largest distance from a follower's log end to its leader's high watermark.",
		}, f.maxLag),
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "oncelog_replication_follower_throttled_replicas",
			Help: "Replicas that are catching up within follower.replication.throttled.rate.",
		}, f.countThrottled),
	}
	if r := f.options.Registerer; r != nil {
		r.MustRegister(m.all...)
	}
}

func (m *followerMetrics) unregister(r prometheus.Registerer) {
	for _, c := range m.all {
		if r != nil {
			r.Unregister(c)
		}
	}
}
