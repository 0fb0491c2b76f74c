package mirror

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"oncelog/cluster"
	"oncelog/internal/sleep"
	"oncelog/partition"
)

const (
	// The copier asks for the source's leaders at these intervals: with errors, and without.
	minRefresh = 100 * time.Millisecond
	maxRefresh = 2 * time.Second
)

// A copier copies the partitions that this node leads. It has a fetcher for each broker of the
// source that leads some of them.
type copier struct {
	link        *link
	admitCopy   func(p *partition.Partition, bytes int) error
	metrics     metrics
	lost        atomic.Int64  // offsets that the source has deleted before they were copied
	maxProducer atomic.Int64  // the highest producer id that this process has copied
	round       atomic.Int64  // the last comparison that the director has asked for
	installable chan struct{} // capacity 1; see install
	stale       chan struct{} // capacity 1; a fetcher signals that the layout may be outdated
	checked     chan struct{} // capacity 1; see shortAt

	mu     sync.Mutex
	copies map[key]*progress
	// complete is a time as of which the director has found everything copied. It is zero before
	// its first call.
	complete  time.Time
	directed  time.Time // of the last poll, or else of the start
	connected time.Time // see answer.Connected
	gate      gate
	sessions  map[sourceSession]bool
	problem   string // why the layout is unknown
}

// progress is the state of one copy during a local leader epoch.
type progress struct {
	// Immutable.
	replica  *partition.Partition
	epoch    int32
	firstEnd int64 // of the log, before this leader has copied to it

	// writing serializes the changes of the log and of the next three fields. It is acquired before
	// copier.mu. Two fetchers may share a copy while its leader on the source changes.
	writing sync.Mutex
	// replacement takes the appends instead of the log. It is a partial copy, or else equals ready.
	replacement, ready atomic.Pointer[partition.Replacement]
	partialBegan       time.Time

	installing atomic.Bool // copier.install has the log and its new copies
	// These belong to the log, to its ready copy and to its partial copy.
	retention, readyRetention, partialRetention lowestRetention

	// Guarded by copier.mu.
	wasWhole bool      // firstEnd has not been below poll.ReliedOn
	heard    time.Time // when the source last responded, after a comparison
	// resumed is when the copy of the last appended records has begun, on one connection and from
	// one leader epoch of the source. Before that, the source may have had others at those offsets.
	resumed time.Time
	// agreed means that this response has continued the log or its ready copy. A response for a
	// partial copy says nothing about them.
	agreed   bool
	compared int64 // the round of the last comparison
	// diverged means that the source has lost records of the copy. proven means that the source has
	// had the copy's last batch since.
	diverged, proven       bool
	released               bool       // the director wants the ready copy installed
	installed              time.Time  // when the last pause for copier.install has ended
	installErr             error      // of the last attempt to replace the log
	readyCurrent           time.Time  // like current, for the ready copy
	plain                  span       // see Mirror.findPlain
	gaps                   *gapSearch // may be nil; it is replaced, and not changed
	sourceStart, sourceEnd int64
	sourceStable           int64     // its last stable offset
	caughtUp               time.Time // when it last had every record, or else when it began
	// current is when it was last caught up or empty. Later tombstones are the first that it can
	// miss. It is zero if that is unknown.
	current time.Time
	// horizon is the source's end at the last gap in a log that is copied anew, and -1 once the log
	// has caught up. Any record below the horizon may be the reason for the gap, so a shorter log
	// lacks keys. A follower may also have older records, whose tombstones were in the gap.
	horizon int64
	witness witness
	outages outages // since the log has last caught up
	// vouched means that the witness covers the gaps of the log, and not only those of a new copy.
	vouched bool
	problem string
	stopped bool // the problem does not end by itself, and the log may differ from the source's
}

// A target is a partition and its leader on the source.
type target struct {
	*progress
	sourceEpoch int32
}

// run copies until ctx is done.
func (c *copier) run(ctx context.Context) {
	c.link.log.Info("this cluster is a mirror, and accepts no writes", "file", c.link.source.path)
	var running sync.WaitGroup
	defer running.Wait()
	defer c.assign(new(layout))      // the partitions are no longer copied
	layouts := make(chan *layout, 1) // the sender blocks
	running.Go(func() { c.watchLayout(ctx, layouts) })
	running.Go(func() { c.install(ctx) })
	fetchers := map[string]*fetcher{}
	for l := new(layout); ctx.Err() == nil; {
		_, applied := c.link.applied()
		targets := c.assign(l)
		for address, f := range fetchers {
			if targets[address] == nil {
				f.stop()
				delete(fetchers, address)
			}
		}
		for address, list := range targets {
			if fetchers[address] == nil {
				f := &fetcher{
					link: c.link, copier: c, address: address, targets: make(chan []target, 1),
				}
				fetching, stop := context.WithCancel(ctx)
				fetchers[address] = f
				f.stop = stop
				running.Go(func() { f.run(fetching) })
			}
			fetchers[address].setTargets(list)
		}
		select {
		case <-applied:
			c.refresh() // there may be a new topic
		case <-c.checked:
		case next := <-layouts:
			if next != nil {
				l = next
			}
		case <-ctx.Done():
		}
	}
}

// refresh asks for a new layout. It does not block.
func (c *copier) refresh() {
	select {
	case c.stale <- struct{}{}:
	default:
	}
}

// watchLayout sends the source's layouts, or nil after a failure. It spends at most a tenth of its
// time on them, and less while nothing fails.
func (c *copier) watchLayout(ctx context.Context, layouts chan<- *layout) {
	c.link.source.awaitDirector(ctx)
	for delay := minRefresh; ctx.Err() == nil; {
		began := time.Now()
		l, err := c.link.source.describe(ctx)
		took := min(time.Since(began), hedgeDelay)
		c.mu.Lock()
		c.problem = ""
		if err != nil {
			c.problem = err.Error()
		}
		c.mu.Unlock()
		select {
		case layouts <- l:
		case <-ctx.Done():
		}
		sleep.For(ctx, max(delay, min(10*took, maxRefresh/2)))
		select {
		case <-c.stale:
			delay = min(delay+delay/4, maxRefresh/2)
		case <-time.After(max(maxRefresh, 20*took)):
			delay = minRefresh
		case <-ctx.Done():
		}
	}
}

// assign updates copies, and returns them by the address of their leader in l.
func (c *copier) assign(l *layout) map[string][]target {
	c.mu.Lock()
	defer c.mu.Unlock()
	targets := map[string][]target{}
	copies := make(map[key]*progress, len(c.copies))
	im := c.link.node.Image()
	remembered := c.link.memory()
	c.link.eachLed(im, func(t *cluster.Topic, k key, replica *partition.Partition, epoch int32) {
		deleted := remembered.keeps(k.Topic)
		if im.Mirror().Phase != cluster.Copying || deleted && !replica.Mirror().HasReplacement() {
			return
		}
		p := c.copies[k]
		retention := c.link.sourceRetention(replica)
		if p == nil || p.replica != replica || p.epoch != epoch {
			p = &progress{replica: replica, epoch: epoch, caughtUp: time.Now()}
			p.firstEnd = replica.Offsets().End
			p.resumed = p.caughtUp // Nothing is known about the connections of an earlier leader.
			p.retention.reset(retention)
			p.readyRetention.reset(retention)
			if replica.Mirror().HasReplacement() {
				c.reload(p)
			}
		}
		p.retention.note(retention)
		p.readyRetention.note(retention)
		p.partialRetention.note(retention)
		copies[k] = p
		if deleted { // A ready copy still becomes the log, and a partial copy is given up.
			if p.replacement.Load() != p.ready.Load() {
				c.reload(p)
			}
			return
		}
		if from := l.topics[t.Name]; from.id != t.ID || int(k.Index) >= len(from.leaders) {
			c.refresh()
		} else if address := l.brokers[from.leaders[k.Index]]; address == "" {
			c.refresh() // no fetcher will fail, and ask for the next leader
		} else if p.wasWhole {
			targets[address] = append(targets[address], target{p, from.epochs[k.Index]})
		}
	})
	c.copies = copies
	return targets
}

// setTargets replaces the fetcher's partitions before its next request.
func (f *fetcher) setTargets(list []target) {
	if slices.Equal(list, f.assigned) {
		return
	}
	select {
	case <-f.targets:
	default:
	}
	f.assigned = list
	f.targets <- list
}
