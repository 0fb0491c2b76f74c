package tiered

import (
	"context"
	"errors"
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"oncelog/cluster"
	"oncelog/internal/bucket"
	"oncelog/internal/sleep"
	"oncelog/partition"
	"oncelog/protocol/report"
)

const tieringWorkers = 8

// Tiering copies the closed segments of the tiered partitions that this node leads, applies their
// retention, and reads them back. It is safe for concurrent use.
type Tiering struct {
	link     *link
	replicas func() *partition.LogDirs
	cache    cache
	guard    *guard
	skips    *guard
	heldWake signal
	searches semaphore
	wake     signal
	held     atomic.Pointer[[]partition.Held] // as runHeld has last seen them
	// Damage waits to be mended, so an earlier failure delays nothing.
	urgent atomic.Bool

	mu   sync.Mutex
	logs map[bucket.LogID]*remoteLog
	// due has the partitions that may have work. All others are looked at once in a task interval,
	// so idle ones cost next to nothing.
	due        map[bucket.LogID]bool
	outlasting map[bucket.LogID]bool // see NoteOutlasting
}

func newTiering(l *link, replicas func() *partition.LogDirs) *Tiering {
	t := &Tiering{
		link: l, replicas: replicas, searches: make(semaphore, maxSearches), wake: newSignal(),
		logs: map[bucket.LogID]*remoteLog{}, due: map[bucket.LogID]bool{},
	}
	t.guard = newGuard(t)
	t.guard.removes = true
	t.skips = newGuard(t)
	t.outlasting = map[bucket.LogID]bool{}
	t.held.Store(new([]partition.Held))
	t.heldWake = newSignal()
	return t
}

// Rolled implements partition.RollWatcher.
func (t *Tiering) Rolled(p *partition.Partition) {
	if t.link.store != nil {
		t.markDue(idOf(p))
		t.wake.send()
	}
}

func (t *Tiering) markDue(id bucket.LogID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.due[id] = true
}

// A chore is a partition whose objects are out of date.
type chore struct {
	replica *partition.Partition
	epoch   int32
}

func (t *Tiering) run() {
	l := t.link
	ctx := l.tasks.ctx
	var seen *cluster.Image
	var swept, retry time.Time
	failures := 0
	for pass := 0; ; pass++ {
		changed := l.imageChanged()
		im := l.node.Image()
		if time.Since(swept) >= l.taskInterval() {
			swept = time.Now()
			seen = nil
			t.cache.expire(swept)
		}
		t.trimOutlasting(seen == nil)
		t.noteChanges(seen, im)
		seen = im
		chores, waiting := t.findChores(im)
		wait := l.taskInterval() - time.Since(swept)
		if waiting {
			wait = min(wait, time.Second)
		}
		if len(chores) == 0 {
			l.problems.set(tieringWork, "", nil)
		} else if t.urgent.Swap(false) || !time.Now().Before(retry) {
			progressed, err := t.doChores(ctx, chores, pass)
			if err == nil || progressed {
				failures = 0
			} else {
				retry = time.Now().Add(backoff(failures, l.taskInterval()))
				failures++
			}
			if progressed {
				wait = 0
			}
		}
		if !sleep.OrWake(ctx, wait, t.wake, changed) {
			return
		}
	}
}

// noteChanges marks the tiered partitions that have changed since old, or all if that is nil. It
// then also forgets those that this node no longer leads.
func (t *Tiering) noteChanges(old, im *cluster.Image) {
	mark := func(topic *cluster.Topic) {
		for i := 0; topic != nil && i < len(topic.Partitions); i++ {
			if topic.Partitions[i].Leader == t.link.node.NodeID {
				t.markDue(bucket.LogID{Topic: topic.ID, Partition: int32(i)})
			}
		}
	}
	if old != nil {
		if delta, ok := im.Since(old); ok {
			for _, r := range delta.Configs {
				delta.Topics = append(delta.Topics, r.Name)
			}
			for _, name := range delta.Topics {
				if im.Tiered(name) {
					mark(im.Topic(name))
				}
			}
			return
		}
	}
	for topic := range im.Topics() {
		if im.Tiered(topic.Name) {
			mark(topic)
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for id, l := range t.logs {
		l.index.Store(nil)
		if !t.leadsTier(im, id) {
			delete(t.logs, id)
		}
	}
}

func (t *Tiering) leadsTier(im *cluster.Image, id bucket.LogID) bool {
	topic := im.TopicByID(id.Topic)
	return topic != nil && int(id.Partition) < len(topic.Partitions) &&
		topic.Partitions[id.Partition].Leader == t.link.node.NodeID && im.Tiered(topic.Name)
}

// findChores looks at the partitions that are due. waiting means that some stay due.
func (t *Tiering) findChores(im *cluster.Image) (chores []chore, waiting bool) {
	t.mu.Lock()
	due := slices.SortedFunc(maps.Keys(t.due), bucket.LogID.Compare)
	clear(t.due)
	t.mu.Unlock()
	for _, id := range due {
		if !t.leadsTier(im, id) {
			continue
		}
		p := t.replicas().GetByID(id.Topic, id.Partition)
		stays := true // until the replica has its role and its settings
		if p != nil && p.Config().Tiered {
			if o, err := p.Leader().Offsets(-1); err == nil {
				var works bool
				works, stays = t.inspect(p, im.RemoteLog(id.Topic, id.Partition))
				if works {
					chores = append(chores, chore{p, o.LeaderEpoch})
				}
			}
		}
		if stays {
			waiting = true
			t.markDue(id)
		}
	}
	return chores, waiting
}

// inspect updates the stats of a partition. It reports whether that has work, and whether it may
// get some without another signal.
func (t *Tiering) inspect(p *partition.Partition, record cluster.RemoteLog) (works, waits bool) {
	if record.Start > p.Offsets().Start {
		_, _ = p.DeleteRecords(record.Start) // retention does it too, but later
	}
	l := t.logOf(p)
	m := l.cached(record)
	stats := &tierStats{topic: p.Topic()}
	var c closedSegments
	if !p.Config().CopyDisabled {
		c = closedOf(p, record)
	}
	if c.bytes > 0 {
		stats.waiting = c.bytes
		stats.since = time.Now()
		if last := l.stats.Load(); last != nil && !last.since.IsZero() {
			stats.since = last.since
		}
	}
	if c.held {
		stats.held = holderOf(p)
	}
	if m != nil {
		stats.tiered = m.bytes
	}
	l.stats.Store(stats)
	works = m == nil || !m.tidy || c.from < c.to || l.failed.Load() || l.damaged.Load() != nil ||
		t.expiry(p, m, record) > record.Start || len(m.holes) > 0
	return works, works || c.bytes > 0
}

// closedSegments describe those above a tier.
type closedSegments struct {
	from, to int64 // the offsets that may enter the tier
	bytes    int64 // of all
	// held means that an open transaction holds one back. A piece must list the aborted ones.
	held bool
}

func closedOf(p *partition.Partition, record cluster.RemoteLog) (c closedSegments) {
	o := p.Offsets()
	segments := p.Tier().Segments()
	c.from = max(record.End, o.Start)
	for _, s := range segments[:len(segments)-1] {
		if s.Next <= c.from || s.Size == 0 {
			continue
		}
		c.bytes += s.Size
		if s.Next <= o.LSO {
			c.to = s.Next
		} else if o.LSO < o.HW {
			c.held = true
		}
	}
	return c
}

// holderOf returns the oldest open transaction of a partition, or nil.
func holderOf(p *partition.Partition) (held *report.HeldTier) {
	producers, _ := p.Producers() // a replica that has failed holds nothing back
	for _, s := range producers {
		if s.TxnStartOffset >= 0 && (held == nil || s.TxnStartOffset < held.Offset) {
			held = &report.HeldTier{
				Topic: p.Topic(), Partition: p.Index(), Offset: s.TxnStartOffset,
				ProducerID: s.ProducerID,
			}
		}
	}
	return held
}

func (t *Tiering) expiry(p *partition.Partition, m *manifest, record cluster.RemoteLog) int64 {
	if !p.Config().Tiered { // its settings are about to change
		return record.Start
	}
	local := p.Readable(max(record.End, p.Offsets().Start), partition.ReadLogEnd)
	if local == math.MaxInt64 { // the log has changed meanwhile
		return record.Start
	}
	return expire(m.Pieces, record, m.bytes+local, p.Config(), t.link.node.Clock.Now().UnixMilli())
}

// doChores gives each partition one turn, and reports whether any has copied something.
func (t *Tiering) doChores(ctx context.Context, chores []chore, pass int) (bool, error) {
	var workers errgroup.Group
	var progressed, down atomic.Bool
	workers.SetLimit(tieringWorkers)
	// While the bucket is down, a few partitions are enough to find that out.
	for i := 0; i < len(chores) && !down.Load(); i++ {
		c := chores[(i+pass)%len(chores)]
		workers.Go(func() error {
			more, err := t.tend(ctx, c)
			if kindOf(err) == report.BucketDown {
				down.Store(true)
			} else if _, deposed := c.replica.Leader().Offsets(c.epoch); deposed != nil {
				return nil
			}
			progressed.CompareAndSwap(false, more && err == nil)
			return inPartition(c.replica, err)
		})
	}
	err := workers.Wait()
	if ctx.Err() == nil && !errors.Is(err, errNoHistory) && !errors.Is(err, errUpgrading) {
		t.link.problems.set(tieringWork, topicOf(err), err)
	}
	return progressed.Load(), err
}

// A backlog describes the tiered partitions that this node leads.
type backlog struct {
	tiered, waiting int64     // bytes
	since           time.Time // of the longest wait for a copy, or zero
	sizes           map[string]int64
	held            []report.HeldTier
}

// maxHeld bounds the partitions that a node names.
const maxHeld = 10

func (t *Tiering) backlog() backlog {
	b := backlog{sizes: map[string]int64{}}
	t.mu.Lock()
	defer t.mu.Unlock()
	for id, l := range t.logs {
		s := l.stats.Load()
		if s == nil || !t.leadsTier(t.link.node.Image(), id) {
			continue
		}
		b.tiered += s.tiered
		b.sizes[s.topic] += s.tiered
		b.waiting += s.waiting
		if !s.since.IsZero() && (b.since.IsZero() || s.since.Before(b.since)) {
			b.since = s.since
		}
		if s.held != nil && len(b.held) < maxHeld {
			b.held = append(b.held, *s.held)
		}
	}
	return b
}
