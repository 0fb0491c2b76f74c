package replication

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/config"
	"oncelog/partition"
)

// LeaderOptions are the arguments of NewLeaders.
type LeaderOptions struct {
	NodeID      int32
	BrokerEpoch func() int64
	Config      func() *config.Broker
	Image       func() *cluster.Image
	// AlterPartition sends a request to the active controller. After an error, the request may
	// still be applied.
	AlterPartition func(
		context.Context, *kmsg.AlterPartitionRequest,
	) (*kmsg.AlterPartitionResponse, error)
	// Suspect, if not nil, reports whether the controller keeps a node out of the ISRs.
	Suspect    func(id int32) bool
	Pacer      *Pacer                // may be nil
	Logger     *slog.Logger          // nil to discard
	Registerer prometheus.Registerer // nil for no metrics
}

// Leaders maintains the ISR of the partitions that this node leads. One goroutine looks for lagging
// followers and sends the changes to the controller. It is safe for concurrent use.
type Leaders struct {
	o         LeaderOptions
	rackAware bool
	throttle  *Throttle
	metrics   *leaderMetrics
	wake      partition.Waiter // notified when a change is queued
	stop      context.CancelFunc
	stopped   chan struct{}

	mu struct {
		sync.Mutex
		led   map[*partition.Partition]struct{}
		queue []isrChange // at most one pending change per partition
	}
}

// NewLeaders returns a Leaders without partitions. The caller must close it.
func NewLeaders(o LeaderOptions) *Leaders {
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	if o.Suspect == nil {
		o.Suspect = func(int32) bool { return false }
	}
	l := &Leaders{o: o, wake: partition.NewWaiter(), stopped: make(chan struct{})}
	l.mu.led = make(map[*partition.Partition]struct{})
	l.rackAware = selectsByRack(o.Config(), o.Logger)
	l.throttle = newLeaderThrottle(o.Config())
	l.metrics = newLeaderMetrics(l)
	ctx, stop := context.WithCancel(context.Background())
	l.stop = stop
	go l.run(ctx)
	return l
}

// Close stops changing ISRs. It cancels a request in flight.
func (l *Leaders) Close() {
	l.stop()
	<-l.stopped
	l.metrics.close()
}

// Lead applies the controller's state of a partition that this node leads.
func (l *Leaders) Lead(p *partition.Partition, state *cluster.Partition) error {
	err := p.Leader().Assign(partition.Assignment{
		LeaderEpoch: state.LeaderEpoch, PartitionEpoch: state.PartitionEpoch,
		Replicas: state.Replicas, ISR: state.ISR, Adding: len(state.Adding),
	}, time.Now())
	if err != nil {
		return err
	}
	l.mu.Lock()
	l.mu.led[p] = struct{}{}
	l.mu.Unlock()
	// An open log needs no further recovery (KIP-704).
	if state.Recovering || p.Leader().Unsettled() {
		l.enqueue(isrChange{p: p, proposal: p.Leader().Reaffirm(nil)})
	}
	return nil
}

// Resign forgets p. The caller ends its leadership.
func (l *Leaders) Resign(p *partition.Partition) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.mu.led, p)
}

func (l *Leaders) partitions() []*partition.Partition {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Collect(maps.Keys(l.mu.led))
}

// Fetched records a follower's progress, and adds it to the ISR once it has caught up. settled
// means that the follower need not report again until its subscriber is notified. A fetch from an
// earlier incarnation of the follower fails (KIP-903).
func (l *Leaders) Fetched(p *partition.Partition, r partition.Progress) (settled bool, err error) {
	// A newer epoch only means that this node's image lags.
	b := l.o.Image().Broker(r.Replica)
	if b != nil && r.BrokerEpoch >= 0 && r.BrokerEpoch < b.Epoch {
		return false, kerr.NotLeaderForPartition
	}
	leader := p.Leader()
	status, err := leader.Fetched(r)
	if status == partition.Candidate && isActive(b) &&
		(r.BrokerEpoch < 0 || r.BrokerEpoch == b.Epoch) && !l.excludesSuspect(p, r.Replica) {
		id := r.Replica
		proposal, held := leader.Admit(id, r.Now)
		if held {
			time.AfterFunc(partition.JoinTime, func() { leader.Release(id) })
		}
		l.enqueue(isrChange{p: p, proposal: proposal, counter: l.metrics.expands})
	}
	return status == partition.Settled, err
}

// Throttles reports whether the records for a follower at an offset count against Throttle. A
// follower is spared if it has reached the high watermark, or if that waits for it.
func (l *Leaders) Throttles(p *partition.Partition, follower int32, offset int64) bool {
	return offset < p.Offsets().HW &&
		(p.Config().ThrottledLeaders.Contains(p.Index(), l.o.NodeID) && l.throttle.isSet() ||
			l.o.Pacer.throttles(p, follower)) && !p.Leader().Awaits(follower)
}

// Throttle returns the limit of leader.replication.throttled.rate.
func (l *Leaders) Throttle() *Throttle { return l.throttle }

// Reconfigure applies the throttle after the settings of the broker or of a topic have changed.
func (l *Leaders) Reconfigure() { l.throttle.configure(l.o.Config()) }

// excludesSuspect reports whether a follower is suspect and the ISR is large enough without it.
func (l *Leaders) excludesSuspect(p *partition.Partition, id int32) bool {
	if !l.o.Suspect(id) {
		return false
	}
	r, _ := p.Leader().Replication(nil)
	return r.ISR >= r.MinISR
}

func isActive(b *cluster.Broker) bool { return b != nil && !b.Fenced && !b.InControlledShutdown }

// AwaitLowWatermark blocks until the log start offset of every live replica has reached offset, and
// returns the lowest. imageChanged returns a channel that is closed when the image changes.
func (l *Leaders) AwaitLowWatermark(
	ctx context.Context, p *partition.Partition, offset int64, imageChanged func() <-chan struct{},
) (low int64, err error) {
	w := partition.NewWaiter()
	p.Watch(w)
	defer p.Unwatch(w)
	for {
		changed := imageChanged()
		low, err = l.lowWatermark(p)
		if err != nil || low >= offset {
			return low, err
		}
		select {
		case <-w:
		case <-changed:
		case <-ctx.Done():
			return low, ctx.Err()
		}
	}
}

func (l *Leaders) lowWatermark(p *partition.Partition) (int64, error) {
	r, err := p.Leader().Replication(nil)
	low := p.Offsets().Start
	im := l.o.Image()
	for _, f := range r.Followers {
		if b := im.Broker(f.ID); b != nil && !b.Fenced && (f.InISR || !l.o.Suspect(f.ID)) {
			low = min(low, f.Start)
		}
	}
	return low, err
}

// The values of replica.selector.class.
const (
	rackAwareSelector = "org.apache.kafka.common.replica.RackAwareReplicaSelector"
	leaderSelector    = "org.apache.kafka.common.replica.LeaderSelector"
)

func selectsByRack(cfg *config.Broker, log *slog.Logger) bool {
	class := cfg.String("replica.selector.class")
	if class != "" && class != rackAwareSelector && class != leaderSelector {
		log.Warn("unknown replica.selector.class, consumers read from leaders",
			"class", class, "supported", rackAwareSelector)
	}
	return class == rackAwareSelector
}

// PreferredReplica returns the follower that a consumer in a rack should read an offset from, or -1
// to read here (KIP-392). It is the most advanced in-sync follower in that rack, unless the leader
// is in the rack too.
func (l *Leaders) PreferredReplica(p *partition.Partition, rack string, offset int64) int32 {
	if !l.rackAware || rack == "" {
		return -1
	}
	im := l.o.Image()
	inRack := func(id int32) bool {
		b := im.Broker(id)
		return isActive(b) && b.Rack != nil && *b.Rack == rack
	}
	// A follower may have removed tiered records since it has last reported.
	if inRack(l.o.NodeID) || offset < im.RemoteLog(p.TopicID(), p.Index()).End {
		return -1
	}
	var buf [4]partition.FollowerOffsets
	r, _ := p.Leader().Replication(buf[:0]) // empty if this node follows
	best := partition.FollowerOffsets{ID: -1, End: -1}
	for _, f := range r.Followers {
		if f.InISR && f.Start <= offset && offset <= f.End && f.End > best.End && inRack(f.ID) {
			best = f
		}
	}
	return best.ID
}
