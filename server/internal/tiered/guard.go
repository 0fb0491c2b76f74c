package tiered

import (
	"context"
	"fmt"
	"time"

	"oncelog/internal/bucket"
	"oncelog/internal/objstore"
	"oncelog/partition"
)

// The metadata says only that a segment was once copied. So before retention removes one from a
// leader's disk, the leader reads the index of its object.

// A confirmation says that the tier had all local offsets below end. It is immutable.
type confirmation struct {
	end  int64
	time time.Time
}

// Doubts implements partition.TierGuard.
func (t *Tiering) Doubts(p *partition.Partition) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	l := t.logs[idOf(p)]
	return t.link.absent.Load() || l != nil && (l.suspect.Load() || l.damaged.Load() != nil)
}

// Confirmed implements partition.TierGuard. A confirmation serves the next retention check.
func (t *Tiering) Confirmed(p *partition.Partition, wanted int64) int64 {
	n := t.link.node
	if t.link.store == nil {
		return 0
	}
	if !t.leadsTier(n.Image(), idOf(p)) {
		return wanted
	}
	l := t.logOf(p)
	end := int64(0)
	lifetime := 2*n.Duration("log.retention.check.interval.ms") + t.link.taskInterval()
	if c := l.confirmed.Load(); c != nil && time.Since(c.time) < lifetime {
		end = c.end
	}
	if end < wanted {
		l.wanted.Store(wanted)
		t.Rolled(p)
	}
	return min(end, wanted)
}

// confirm checks the pieces that retention waits for, and leaves the damaged ones to mend.
func (u *upload) confirm(ctx context.Context) error {
	wanted := u.log.wanted.Load()
	localStart := u.replica.Offsets().Start
	if wanted == 0 {
		return nil
	}
	var damaged []string
	for i := range u.pieces {
		p := &u.pieces[i]
		if p.Next <= localStart || p.Base >= wanted {
			continue
		}
		_, err := bucket.ReadIndex(ctx, u.link.store, p)
		if err != nil && !objstore.IsLasting(err) {
			return err
		}
		if err == nil {
			continue
		}
		u.log.suspect.Store(true)
		if max(p.Base, u.record.Start) < localStart {
			return fmt.Errorf(`%w; put it back, or give its records up with "oncelog topic trim"`,
				err)
		}
		u.link.log.Warn("copying a segment again", "topic", u.replica.Topic(),
			"partition", u.Partition, "error", err)
		damaged = append(damaged, p.Key)
	}
	if damaged != nil {
		u.log.damaged.Store(&damaged)
		return nil
	}
	for _, hole := range holesOf(u.pieces, u.record) {
		if hole.to > localStart && hole.from < wanted {
			return nil // mend fills it, or tend reports it
		}
	}
	u.log.suspect.Store(false)
	u.log.confirmed.Store(&confirmation{wanted, time.Now()})
	u.log.wanted.CompareAndSwap(wanted, 0)
	return nil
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
