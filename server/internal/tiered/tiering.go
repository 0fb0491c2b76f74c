package tiered

import (
	"context"
	"errors"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"oncelog/cluster"
	"oncelog/internal/bucket"
	"oncelog/internal/objstore"
	"oncelog/partition"
)

const (
	tieringWorkers = 8
	// One upload has up to stepExtents, and takes no more once it has stepBytes.
	stepExtents = 16
	stepBytes   = 64 << 20
)

// A backlog describes the tiered partitions that this node leads.
type backlog struct {
	tiered, waiting int64     // bytes
	since           time.Time // of the longest wait for a copy, or zero
	sizes           map[string]int64
}

// A chore is a partition whose objects are out of date.
type chore struct {
	replica *partition.Partition
	epoch   int32
}

// keepTiers copies closed segments, applies retention to the tiers, and shortens manifests. Each
// pass gives every partition one turn.
func (s *Service) keepTiers() {
	swept := time.Now()
	failures := 0
	for pass, wait := 0, time.Duration(0); sleep(s.ctx, wait); pass++ {
		s.cache.expire(time.Now())
		if time.Since(swept) > time.Minute {
			swept = time.Now()
			s.forgetLogs()
		}
		chores := s.findChores()
		wait = min(tick, s.Duration(taskSetting))
		if !s.owns.Load() {
			continue
		}
		var workers errgroup.Group
		var progressed, down atomic.Bool
		workers.SetLimit(tieringWorkers)
		// While the bucket is down, a few partitions are enough to find that out.
		for i := 0; i < len(chores) && !down.Load(); i++ {
			c := chores[(i+pass)%len(chores)]
			workers.Go(func() error {
				more, err := s.tend(s.ctx, c)
				if _, fromBucket := errors.AsType[bucketError](err); fromBucket &&
					!errors.Is(err, objstore.ErrDamaged) {
					down.Store(true)
				} else if _, deposed := c.replica.Leader().Offsets(c.epoch); deposed != nil {
					return nil
				}
				progressed.CompareAndSwap(false, more && err == nil)
				return inPartition(c.replica, err)
			})
		}
		err := workers.Wait()
		if s.ctx.Err() == nil {
			s.problems.set(tieringWork, topicOf(err), err)
		}
		if progressed.Load() {
			failures = 0
			wait = 0
		} else {
			failures++
			if err != nil {
				wait = max(wait, s.backoff(failures))
			} else {
				failures = 0
			}
		}
	}
}

// findChores also measures the backlog.
func (s *Service) findChores() (chores []chore) {
	im := s.Image()
	b := &backlog{sizes: map[string]int64{}}
	backups := !s.pointsExpired(im)
	for p := range s.Replicas().All() {
		// After its tier is dropped, a partition has pieces that only a backup would replace.
		tiered := p.Config().Tiered
		if !tiered && backups {
			continue
		}
		o, err := p.Leader().Offsets(-1)
		record := im.RemoteLog(p.TopicID(), p.Index())
		if err != nil || !tiered && record.Manifest == "" {
			continue
		}
		if tiered && record.Start > o.Start {
			_, _ = p.DeleteRecords(record.Start) // retention does it too, but later
		}
		l := s.logOf(p)
		from := int64(0)
		to := int64(0)
		waiting := int64(0)
		if tiered && !p.Config().CopyDisabled {
			from, to, waiting = copyable(p, record)
		}
		if from >= to {
			l.waiting = time.Time{}
		} else {
			b.waiting += waiting
			if l.waiting.IsZero() {
				l.waiting = time.Now()
			}
		}
		if !l.waiting.IsZero() && (b.since.IsZero() || l.waiting.Before(b.since)) {
			b.since = l.waiting
		}
		m := l.cached(record)
		if m != nil && tiered {
			size := sizeOf(m.Pieces, record.Start, record.End)
			b.tiered += size
			b.sizes[p.Topic()] += size
		}
		if m == nil || from < to || l.failed.Load() ||
			s.expiry(p, m.Pieces, record) > record.Start ||
			slices.ContainsFunc(m.Pieces, s.unneeded(p, l, record)) {
			chores = append(chores, chore{p, o.LeaderEpoch})
		}
	}
	s.backlog.Store(b)
	return chores
}

// copyable returns the offsets that may enter the tier, and the size of their segments. An open
// transaction holds back its segment, because a piece must list those that are aborted.
func copyable(p *partition.Partition, record cluster.RemoteLog) (from, to, bytes int64) {
	o := p.Offsets()
	segments := p.Tier().Segments()
	from = max(record.End, o.Start)
	for _, s := range segments[:len(segments)-1] {
		if s.Next > from && s.Next <= o.LSO && s.Size > 0 {
			to = s.Next
			bytes += s.Size
		}
	}
	return from, to, bytes
}

func (s *Service) expiry(
	p *partition.Partition, pieces []bucket.Piece, record cluster.RemoteLog,
) int64 {
	if !p.Config().Tiered { // its settings are about to change
		return record.Start
	}
	local := p.Readable(max(record.End, p.Offsets().Start), partition.ReadLogEnd)
	if local == math.MaxInt64 { // the log has changed meanwhile
		return record.Start
	}
	return expire(pieces, record, local, p.Config(), s.Clock.Now().UnixMilli())
}

// unneeded returns a test for the pieces that neither the tier nor a later point can use.
func (s *Service) unneeded(
	p *partition.Partition, l *remoteLog, record cluster.RemoteLog,
) func(bucket.Piece) bool {
	expired := s.pointsExpired(s.Image())
	start := l.keepFrom(record.Start)
	return func(piece bucket.Piece) bool {
		return !piece.InTier(record.Start, record.End) && (expired || piece.Next <= start)
	}
}

// tend gives a partition its turn, and reports whether it has copied anything.
func (s *Service) tend(ctx context.Context, c chore) (copied bool, err error) {
	p := c.replica
	l := s.logOf(c.replica)
	record := s.recordOf(p)
	if m := l.cached(record); m != nil {
		if start := s.expiry(p, m.Pieces, record); start > record.Start {
			if err := s.TrimTier(ctx, p, c.epoch, start); err != nil {
				return false, err
			}
			s.Logger.Info("retention removed tiered records",
				"topic", p.Topic(), "partition", p.Index(), "start", start)
		}
	}
	if len(l.uploading) > 0 {
		return false, nil // a backup must not hold up the other partitions
	}
	_, err = s.update(ctx, p, c.epoch, func(u *upload) (err error) {
		u.Pieces = slices.DeleteFunc(u.Pieces, s.unneeded(p, l, u.record))
		if cfg := p.Config(); cfg.Tiered && !cfg.CopyDisabled {
			copied, err = u.extendTier(ctx)
		}
		return err
	})
	if copied && err == nil {
		l.waiting = time.Time{}
	}
	return copied, err
}

func (u *upload) extendTier(ctx context.Context) (copied bool, err error) {
	tier := u.replica.Tier()
	r := &u.record
	from, to, _ := copyable(u.replica, *r)
	if from >= to {
		return false, nil
	}
	// Otherwise a power failure could leave the tier ahead of the log, or undo a later marker that
	// has committed its records.
	if err := tier.Sync(u.replica.Offsets().HW); err != nil {
		return false, err
	}
	extents, err := tier.Extents(from, to, stepExtents, false)
	defer release(extents)
	for i, bytes := 0, 0; i < len(extents) && bytes < stepBytes; i++ {
		e := extents[i]
		index := new(bucket.Index)
		index.Aborted, err = tier.Aborted(e.Base, e.Next)
		if err != nil {
			return false, err
		}
		piece, err := u.put(ctx, e, index)
		if err != nil {
			return false, err
		}
		if r.Start >= r.End {
			r.Start = piece.Base
		} else {
			piece.Lost = piece.Base - r.End
			if piece.Lost > 0 {
				u.Logger.Error("records are in neither tier", "topic", u.replica.Topic(),
					"partition", u.Partition, "first", r.End, "last", piece.Base-1)
				piece.Base = r.End
			}
		}
		u.Pieces = insert(u.Pieces, *r, piece)
		r.End = piece.Next
		r.LastEpoch = piece.LastEpoch
		bytes += e.Len
	}
	return len(extents) > 0, err
}
