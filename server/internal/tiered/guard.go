package tiered

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"oncelog/internal/bucket"
	"oncelog/internal/objstore"
	"oncelog/partition"
)

// A guard checks the objects of segments before those leave a disk, because the metadata says only
// that they were once copied. Each replica checks for itself, since any may have the last copy.
type guard struct {
	wake signal

	mu        sync.Mutex
	wanted    map[bucket.LogID]int64 // the offsets that a removal waits for
	confirmed map[bucket.LogID]confirmation
}

// A confirmation says that the tier had all local offsets below end.
type confirmation struct {
	end     int64
	expires time.Time
}

// Confirmed implements partition.TierGuard.
func (t *Tiering) Confirmed(p *partition.Partition, wanted int64) int64 {
	g := &t.guard
	g.mu.Lock()
	defer g.mu.Unlock()
	c := g.confirmed[idOf(p)]
	if time.Now().After(c.expires) || t.link.absent.Load() {
		c.end = 0
	}
	if c.end < wanted && t.link.store != nil {
		g.wanted[idOf(p)] = max(g.wanted[idOf(p)], wanted)
		g.wake.send()
	}
	return min(c.end, wanted)
}

// runGuard tries each request once. Whoever still waits asks again.
func (t *Tiering) runGuard() {
	g := &t.guard
	ctx := t.link.tasks.ctx
	for failures := 0; sleep(ctx, time.Hour, g.wake, nil); {
		g.mu.Lock()
		wanted := maps.Clone(g.wanted)
		clear(g.wanted)
		maps.DeleteFunc(g.confirmed,
			func(_ bucket.LogID, c confirmation) bool { return time.Now().After(c.expires) })
		g.mu.Unlock()
		workers, round := errgroup.WithContext(ctx)
		workers.SetLimit(tieringWorkers)
		for _, id := range slices.SortedFunc(maps.Keys(wanted), bucket.LogID.Compare) {
			workers.Go(func() error { return t.confirm(round, id, wanted[id]) })
		}
		if workers.Wait() == nil {
			failures = 0
			continue
		}
		sleep(ctx, backoff(failures, t.link.taskInterval()), nil,
			nil) // the check reports an outage
		failures++
	}
}

// confirm reads the indexes of a replica's pieces below an offset. It returns an error only if the
// bucket does not answer.
func (t *Tiering) confirm(ctx context.Context, id bucket.LogID, wanted int64) error {
	p := t.replicas().GetByID(id.Topic, id.Partition)
	if p == nil || ctx.Err() != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, hangTime)
	defer cancel()
	record := t.recordOf(p)
	m, err := t.loadManifest(ctx, t.logOf(p), record)
	end := max(p.Offsets().Start, record.Start)
	for i := 0; err == nil && i < len(m.Pieces) && end < wanted; i++ {
		piece := &m.Pieces[i]
		if piece.InTier(end, record.End) && piece.Base+piece.Lost <= end {
			_, err = bucket.ReadIndex(ctx, t.link.store, piece)
			if err == nil {
				end = piece.Next
			} else if objstore.IsLasting(err) {
				t.mend([]string{piece.Key})
			}
		}
	}
	// A confirmation must last until the next retention check.
	lifetime := 2*t.link.node.Duration("log.retention.check.interval.ms") + t.link.taskInterval()
	t.guard.mu.Lock()
	t.guard.confirmed[id] = confirmation{end, time.Now().Add(lifetime)}
	t.guard.mu.Unlock()
	if objstore.IsLasting(err) && t.recordOf(p).Manifest == record.Manifest {
		t.link.problems.set(confirmingWork, p.Topic(), inPartition(p, err))
	} else if err == nil {
		t.link.problems.forget(confirmingWork, p.Topic())
	}
	if objstore.IsLasting(err) {
		return nil
	}
	return err
}

// checkOnDisk is a leader's side of checkOnDisks.
func (t *Tiering) checkOnDisk() error {
	im := t.link.node.Image()
	for r := range im.RemoteLogs() {
		id := bucket.LogID{Topic: r.TopicID, Partition: r.Partition}
		p := t.replicas().GetByID(id.Topic, id.Partition)
		if r.Start >= r.End || !t.leadsTier(im, id) || p == nil || p.Offsets().Start <= r.Start {
			continue
		}
		err := fmt.Errorf("its offsets below %d are only in the directory %s, which this bucket "+
			"lacks: mount the old bucket, or copy that over; if it is lost, first give those "+
			`records up with "oncelog topic trim"`, p.Offsets().Start,
			bucket.HistoryOf(r.Manifest).Name())
		return inPartition(p, err)
	}
	return nil
}
