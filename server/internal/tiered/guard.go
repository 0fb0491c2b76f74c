package tiered

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"oncelog/internal/bucket"
	"oncelog/internal/sleep"
	"oncelog/partition"
)

const (
	// confirmationTime is how long a check holds. The removal usually follows it at once.
	confirmationTime = 10 * time.Second
	// patience is how long a follower waits for a guard that gets no answer at all.
	patience = 5 * time.Second
	// parallelIndexes is the number of indexes of one partition that are read at once.
	parallelIndexes = 16
)

// A guard checks the objects of a replica's records before the replica gives those up, and uploads
// damaged ones again. See partition.TierGuard.
type guard struct {
	tiering *Tiering
	removes bool // otherwise it serves replication, which must not wait behind long downloads
	wake    signal

	mu       sync.Mutex
	checks   map[bucket.LogID]*check
	due      map[bucket.LogID]bool
	busy     int       // the checks that are due or running
	answered time.Time // when a check has last advanced, or the guard became busy
	swept    time.Time
}

// A check is the state of one replica. It is guarded by guard.mu.
type check struct {
	request
	busy    bool
	end     int64 // the bucket had all local offsets below it
	whole   bool  // every byte of them was read
	expires time.Time
	failed  bool // the last attempt
	retry   time.Time
}

// A request is the work that a check has yet to do.
type request struct {
	wanted     int64
	wantsWhole bool
	suspects   []string // objects that the janitor has found damaged
}

func newGuard(t *Tiering) *guard {
	return &guard{
		tiering: t, wake: newSignal(), checks: map[bucket.LogID]*check{},
		due: map[bucket.LogID]bool{},
	}
}

// Confirmed implements partition.TierGuard.
func (t *Tiering) Confirmed(p *partition.Partition, end int64, whole bool) int64 {
	confirmed, _ := t.guard.ask(idOf(p), request{wanted: end, wantsWhole: whole})
	return confirmed
}

// Skippable implements partition.TierGuard. A node that leaves the cluster cannot check what it
// holds, so its successor skips nothing.
func (t *Tiering) Skippable(p *partition.Partition, end int64) (int64, bool) {
	im := t.link.node.Image()
	if topic := im.TopicByID(p.TopicID()); topic == nil ||
		slices.ContainsFunc(topic.Partitions[p.Index()].Replicas, im.Leaves) {
		return 0, false
	}
	return t.skips.ask(idOf(p), request{wanted: end})
}

func (g *guard) ask(id bucket.LogID, r request) (end int64, pending bool) {
	if l := g.tiering.link; l.absent.Load() || l.store == nil {
		return 0, false
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	c := g.checkLocked(id)
	end = min(c.endFor(r), r.wanted)
	if end < r.wanted && !time.Now().Before(c.retry) {
		c.wanted = max(c.wanted, r.wanted)
		c.wantsWhole = c.wantsWhole || r.wantsWhole
		g.scheduleLocked(id, c)
	}
	return end, end < r.wanted && !c.failed && time.Since(g.answered) <= patience
}

// endFor returns the offset below which c satisfies a request.
func (c *check) endFor(r request) int64 {
	if time.Now().After(c.expires) || r.wantsWhole && !c.whole {
		return 0
	}
	return c.end
}

func (g *guard) checkLocked(id bucket.LogID) *check {
	if g.checks[id] == nil {
		g.checks[id] = new(check)
	}
	return g.checks[id]
}

func (g *guard) scheduleLocked(id bucket.LogID, c *check) {
	if c.busy {
		return
	}
	if g.busy == 0 {
		g.answered = time.Now()
	}
	g.busy++
	c.busy = true
	g.due[id] = true
	g.wake.send()
}

// doubt revokes the confirmation of a replica, and has the suspects checked.
func (g *guard) doubt(id bucket.LogID, suspects []string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	c := g.checkLocked(id)
	c.end = 0
	c.suspects = suspects
	g.scheduleLocked(id, c)
}

func (g *guard) run() {
	l := g.tiering.link
	var workers errgroup.Group
	workers.SetLimit(tieringWorkers)
	for sleep.OrWake(l.tasks.ctx, problemTime, g.wake, nil) {
		for _, id := range g.takeDue() {
			workers.Go(func() error {
				g.work(l.tasks.ctx, id)
				return nil
			})
		}
	}
	_ = workers.Wait() // work reports its errors
}

// takeDue also forgets the checks that have not been needed for long.
func (g *guard) takeDue() []bucket.LogID {
	g.mu.Lock()
	defer g.mu.Unlock()
	due := slices.SortedFunc(maps.Keys(g.due), bucket.LogID.Compare)
	clear(g.due)
	if time.Since(g.swept) > problemTime {
		g.swept = time.Now()
		maps.DeleteFunc(g.checks, func(_ bucket.LogID, c *check) bool {
			return !c.busy && g.swept.After(c.expires) && g.swept.Sub(c.retry) > problemTime
		})
	}
	return due
}

// work gives a replica one turn. After a failure, whoever still waits asks again.
func (g *guard) work(ctx context.Context, id bucket.LogID) {
	t := g.tiering
	g.mu.Lock()
	c := g.checks[id]
	r := c.request
	from := c.endFor(r)
	failed := c.failed
	c.request = request{}
	g.mu.Unlock()

	var err error
	p := t.replicas().GetByID(id.Topic, id.Partition)
	if p != nil && r.suspects != nil {
		err = t.putBackSuspects(ctx, p, r.suspects)
	}
	if p != nil && from < r.wanted {
		err = g.confirm(ctx, p, from, r)
	}
	if p != nil && ctx.Err() == nil && err != nil {
		t.link.problems.set(confirmingWork, p.Topic(), inPartition(p, err))
	} else if p != nil && failed {
		t.link.problems.forget(confirmingWork, p.Topic())
	}

	g.mu.Lock()
	defer g.mu.Unlock()
	g.busy--
	c.busy = false
	c.failed = err != nil
	if err != nil {
		c.retry = time.Now().Add(t.link.taskInterval())
		c.wanted = 0
	}
	if c.suspects != nil || c.endFor(c.request) < c.wanted {
		g.scheduleLocked(id, c)
	} else {
		c.request = request{}
	}
}

// confirm checks the pieces of a replica from an offset on, and publishes each step.
func (g *guard) confirm(ctx context.Context, p *partition.Partition, from int64, r request) error {
	t := g.tiering
	record := t.recordOf(p)
	m, err := t.loadManifestInTime(ctx, p, record)
	if err != nil {
		return t.unlessReplaced(p, record, err)
	}
	end := max(from, p.Offsets().Start, record.Start)
	wanted := min(r.wanted, record.End)
	pieces := slices.DeleteFunc(inTier(m.Pieces, record),
		func(piece bucket.Piece) bool { return piece.Next <= end || piece.Base >= wanted })
	step := parallelIndexes
	if r.wantsWhole {
		step = 1
	}
	for some := range slices.Chunk(pieces, step) {
		for i, failed := range t.ensureAll(ctx, p, some, r.wantsWhole) {
			err = cmp.Or(err, failed)
			if err == nil && some[i].Base+some[i].Lost <= end {
				end = some[i].Next
			}
		}
		g.publish(p, end, r.wantsWhole)
		if err != nil {
			return t.unlessReplaced(p, record, err)
		}
	}
	if end < wanted {
		return errHole(end)
	}
	return nil
}

func (g *guard) publish(p *partition.Partition, end int64, whole bool) {
	g.mu.Lock()
	c := g.checks[idOf(p)]
	c.end = end
	c.whole = whole
	c.expires = time.Now().Add(confirmationTime)
	g.answered = time.Now()
	g.mu.Unlock()
	if g.removes {
		p.Tier().Release()
	}
}
