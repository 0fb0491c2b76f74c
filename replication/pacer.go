package replication

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"oncelog/cluster"
	"oncelog/config"
	"oncelog/partition"
)

// PaceInterval is how often [Pacer.Step] should be called while [Pacer.Enabled].
const PaceInterval = 500 * time.Millisecond

// A Pacer limits the copies to added replicas by the latency of this node's produce requests, in a
// cluster that is managed or drains a node. It acts through the throttles, unless those have a rate
// of their own. Step is called by one goroutine, and the other methods by any.
type Pacer struct {
	nodeID int32
	config func() *config.Broker
	image  func() *cluster.Image
	counts [len(histogram{})]atomic.Uint32
	limit  atomic.Int64 // see Limit

	// Owned by Step.
	rate    adaptiveRate
	stepped time.Time
	index   int64 // of the image that copies is from
	copies  []copyState
	moves   bool      // that image adds a replica on some node
	moved   time.Time // the last step with reassignments
}

// A copyState is a local replica from or to which a reassignment copies.
type copyState struct {
	partitionKey
	streams int
	end     int64 // of the leader's log at the last step, or -1
}

// NewPacer returns the pacer of a node.
func NewPacer(
	nodeID int32, cfg func() *config.Broker, image func() *cluster.Image, r prometheus.Registerer,
) *Pacer {
	p := &Pacer{nodeID: nodeID, config: cfg, image: image}
	r.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "oncelog_replication_pace_bytes_per_second",
		Help: "Rate to which produce latency limits this node's copies for reassignments, or 0.",
	}, func() float64 { return float64(p.Limit()) }))
	return p
}

// Observe counts the latency of a produce request.
func (p *Pacer) Observe(d time.Duration) { p.counts[bucketOf(d)].Add(1) }

// Enabled reports whether added replicas have the adaptive throttle.
func (p *Pacer) Enabled() bool { return p.config().Bool("balancer.enable") || p.image().Drains() }

// Limit returns the rate in bytes per second if it holds back a copy, and otherwise 0.
func (p *Pacer) Limit() int64 { return p.limit.Load() }

// throttles reports whether the copy to a broker's replica has the adaptive throttle. p may be nil.
func (p *Pacer) throttles(replica *partition.Partition, broker int32) bool {
	if p == nil {
		return false
	}
	t := p.image().TopicByID(replica.TopicID())
	return t != nil && int(replica.Index()) < len(t.Partitions) &&
		slices.Contains(t.Partitions[replica.Index()].Adding, broker) && p.Enabled()
}

// Step adapts the rate to what has happened since the last call.
func (p *Pacer) Step(replicas *partition.LogDirs, leaders *Leaders, followers *Followers) {
	now := time.Now()
	seconds := max(now.Sub(p.stepped).Seconds(), 0.001)
	var s rateSample
	for i := range p.counts {
		s.latencies[i] = float64(p.counts[i].Swap(0))
	}
	spent := max(leaders.throttle.spent.Swap(0), followers.throttle.spent.Swap(0))
	s.copied = float64(spent) / seconds
	p.stepped = now
	if p.Enabled() {
		p.findCopies(p.image())
	} else {
		p.copies = nil
		p.index = 0
		p.moves = false
	}
	if p.moves {
		p.moved = now
	}
	// At any rate, a reassignment's reads and fsyncs prolong the stalls of a large writeback.
	// Reassignments come in series, and the next one may involve this node.
	replicas.SetWriteBehind(now.Sub(p.moved) < forgetSteps*PaceInterval)
	for i := range p.copies {
		c := &p.copies[i]
		if replica := replicas.GetByID(c.topic, c.index); replica != nil {
			end := replica.Offsets().End + followers.lagOf(replica)
			bytes := replica.BytesPerOffset()
			if c.end >= 0 {
				s.inflow += float64(max(end-c.end, 0)) * bytes * float64(c.streams) / seconds
			}
			if bytes > 0 { // a follower knows its leader's end once it has fetched
				c.end = end
			}
		}
	}
	s.moving = len(p.copies) > 0 || s.copied > 0
	rate := p.rate.step(&s)
	if !p.Enabled() {
		rate = unlimited
	}
	leaders.throttle.setAdaptiveRate(rate)
	followers.throttle.setAdaptiveRate(rate)
	p.limit.Store(0)
	if rate != unlimited && s.copied > rate/2 {
		p.limit.Store(int64(rate))
	}
}

func (p *Pacer) findCopies(im *cluster.Image) {
	if im.Index == p.index {
		return
	}
	ends := map[partitionKey]int64{}
	for _, c := range p.copies {
		ends[c.partitionKey] = c.end + 1
	}
	p.copies = nil
	p.index = im.Index
	p.moves = false
	for t := range im.Topics() {
		for i := range t.Partitions {
			state := &t.Partitions[i]
			key := partitionKey{t.ID, int32(i)}
			c := copyState{key, 0, ends[key] - 1}
			for _, id := range state.Adding {
				p.moves = true
				if !slices.Contains(state.ISR, id) && (id == p.nodeID || state.Leader == p.nodeID) {
					c.streams++
				}
			}
			if c.streams > 0 {
				p.copies = append(p.copies, c)
			}
		}
	}
}
