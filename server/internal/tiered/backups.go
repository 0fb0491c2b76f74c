package tiered

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"oncelog/internal/bucket"
	"oncelog/internal/objstore"
	"oncelog/internal/sleep"
)

// backups makes the backups while its node directs.
type backups struct {
	link    *link
	history *historyWriter
	janitor *janitor
	wake    signal
	copied  atomic.Int64 // bytes of the current attempt

	mu       sync.Mutex
	schedule schedule
}

func newBackups(l *link, w *historyWriter, j *janitor) *backups {
	return &backups{link: l, history: w, janitor: j, wake: newSignal()}
}

func (b *backups) locked(f func(*schedule)) {
	b.mu.Lock()
	defer b.mu.Unlock()
	f(&b.schedule)
}

// request asks for a backup, and returns a time that precedes it.
func (b *backups) request(full bool) time.Time {
	now := time.Now()
	b.locked(func(s *schedule) { s.request(now, full) })
	b.wake.send()
	return now.Truncate(time.Millisecond)
}

func (b *backups) run() {
	l := b.link
	ctx := l.tasks.ctx
	for ctx.Err() == nil {
		changed := l.imageChanged()
		im := l.node.Image()
		c := circumstances{
			now: time.Now(), directs: directorOf(im) == l.node.NodeID, mirroring: im.Mirroring(),
			interval: l.node.Duration(intervalSetting), written: im.Bucket().Written,
			owed: im.Bucket().Owed,
		}
		var o *order
		var wait time.Duration
		b.locked(func(s *schedule) { o, wait = s.next(c) })
		if !c.directs {
			l.problems.set(backupWork, "", nil)
		}
		if o == nil {
			sleep.OrWake(ctx, min(wait, l.taskInterval()), b.wake, changed)
			continue
		}
		err := b.attempt(ctx, o)
		b.locked(func(s *schedule) {
			if s.finish(o, err, time.Now(), l.taskInterval()) && ctx.Err() == nil {
				l.problems.set(backupWork, topicOf(err), err)
			}
		})
	}
}

func (b *backups) attempt(ctx context.Context, o *order) error {
	l := b.link
	if l.node.Mirroring() {
		return errors.New("a mirror has no backups before its promotion")
	}
	b.copied.Store(0)
	if !o.requested.IsZero() && !o.full {
		_, _ = b.history.verifyChain(ctx) // beginBackup meets any other failure too
	}
	base, index, err := b.history.beginBackup(ctx, o.full)
	if err != nil {
		return err
	}
	if o.full {
		b.janitor.tellAll(ctx, call{Review: true})
	}
	snapshot, err := b.take(ctx, o, base, index)
	if err == nil {
		err = b.history.writeBackup(ctx, base, snapshot, o.full)
	}
	b.history.endBackup()
	if slices.Contains(base.Chain, objstore.DamagedKey(err)) { // a leader could not load it
		b.history.needsFull.Store(true)
	}
	// The requester learns of damage that remains, and of none that is cured.
	if err == nil && (o.full || !o.requested.IsZero() && len(b.janitor.damagedKeys()) > 0) {
		b.janitor.pass(ctx)
	}
	return err
}

// take runs a round on the leaders, and returns what they have copied.
func (b *backups) take(
	ctx context.Context, o *order, base *bucket.State, index int64,
) (*bucket.Snapshot, error) {
	l := b.link
	leaders := map[int32]bool{}
	for t := range l.node.Image().Topics() {
		for i, p := range t.Partitions {
			leaders[p.Leader] = true
			if p.Leader < 0 {
				return nil, partitionError{t.Name, int32(i), errors.New("it has no leader")}
			}
		}
	}
	r := newConductor(l, slices.Sorted(maps.Keys(leaders)))
	snapshot, err := r.findConsistentPoint(ctx, o.hold, index)
	if err == nil {
		avoided := append(base.Wasteful(l.node.Duration(retentionSetting)),
			b.janitor.damagedKeys()...)
		err = r.copy(ctx, snapshot, base, &copyOrder{base.Key(), o.full, avoided}, &b.copied)
	}
	if err != nil {
		r.end(ctx)
	}
	return snapshot, err
}
