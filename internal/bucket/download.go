package bucket

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"oncelog/cluster"
	"oncelog/internal/objstore"
	"oncelog/protocol"
)

const (
	parallelLogs = 8
	attempts     = 5 // of each object
)

// A download reads the logs of a point.
type download struct {
	store objstore.Store
	point *Point
	image *cluster.Image

	mu          sync.Mutex // serializes progress
	progress    func(done, total int64)
	done, total int64
}

func openPoint(ctx context.Context, s objstore.Store, id PointID) (d *download, err error) {
	d = &download{store: WithHome(s, func() Home { return HomeOf(id.Cluster) })}
	err = retry(ctx, func() (err error) {
		d.point, err = id.Read(ctx, s)
		return err
	})
	if err != nil {
		return nil, err
	}
	d.image, err = cluster.DecodeBackup(d.point.Metadata)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", id.Key(), err)
	}
	seen := map[LogID]bool{}
	for _, l := range d.point.Logs {
		t := d.image.TopicByID(l.Topic)
		if t == nil || uint(l.Partition) >= uint(len(t.Partitions)) || seen[l.LogID] ||
			cluster.CheckTopicName(t.Name) != nil || l.Start < 0 || l.End < l.Start {
			return nil, objstore.Corrupt(id.Key(), "it has an impossible partition")
		}
		seen[l.LogID] = true
	}
	return d, nil
}

// errLocal marks the errors of the destination, which end a download at once.
var errLocal = errors.New("cannot write the log")

func retry(ctx context.Context, f func() error) error {
	for attempt := 1; ; attempt++ {
		err := f()
		if err == nil || attempt == attempts || errors.Is(err, objstore.ErrDamaged) ||
			errors.Is(err, errLocal) {
			return err
		}
		select {
		case <-time.After(50 * time.Millisecond << attempt):
		case <-ctx.Done():
			return err
		}
	}
}

func (d *download) advance(bytes int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.done += bytes
	if d.progress != nil {
		d.progress(min(d.done, d.total), d.total)
	}
}

// eachLog calls f concurrently, until one call fails.
func (d *download) eachLog(ctx context.Context, f func(context.Context, *Log) error) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(parallelLogs)
	for i := 0; i < len(d.point.Logs) && ctx.Err() == nil; i++ {
		group.Go(func() error { return d.describe(&d.point.Logs[i], f(ctx, &d.point.Logs[i])) })
	}
	cause := ctx.Err() // Wait cancels it
	if err := group.Wait(); err != nil {
		return err
	}
	return cause
}

func (d *download) describe(l *Log, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s-%d: %w", d.image.TopicByID(l.Topic).Name, l.Partition, err)
}

func (d *download) manifest(ctx context.Context, l *Log) (m Manifest, err error) {
	err = retry(ctx, func() (err error) {
		m, err = ReadManifest(ctx, d.store, l.Manifest)
		return err
	})
	return m, err
}

// readLog calls f with the batches of l that end after from, in order and each once. It fails if
// any is missing.
func (d *download) readLog(
	ctx context.Context, l *Log, m *Manifest, from int64, f func(run []byte) error,
) error {
	next := from
	for i := 0; i < len(m.Pieces) && next < l.End; i++ {
		p := &m.Pieces[i]
		if p.Next <= next || p.Base > next {
			continue
		}
		if p.Lost > 0 && next < p.Base+p.Lost {
			return fmt.Errorf("%w: the offsets %d to %d were lost before the backup",
				objstore.ErrDamaged, next, p.Base+p.Lost-1)
		}
		err := retry(ctx, func() error {
			return readPiece(ctx, d.store, p, func(run []byte) error {
				run, err := l.within(run, &next)
				d.advance(int64(len(run)))
				if err != nil || len(run) == 0 {
					return err
				}
				return f(run)
			})
		})
		if err != nil {
			return err
		}
		next = max(next, p.Next)
	}
	last := len(m.Pieces) - 1
	// Compaction may have left nothing between the last piece and the end.
	if next < l.End && (!l.Compacted || last >= 0 && m.Pieces[last].Next > next) {
		return objstore.Corrupt(l.Manifest, fmt.Sprint("it lacks offset ", next))
	}
	return nil
}

// within returns the batches of a run from next up to the end of l, and advances next.
func (l *Log) within(run []byte, next *int64) ([]byte, error) {
	from := 0
	to := 0
	for to < len(run) {
		h := protocol.Batch(run[to:]).Header()
		switch {
		case h.LastOffset() < *next && from == to:
			from += int(h.Size)
		case h.BaseOffset >= l.End:
			return run[from:to], nil
		case h.LastOffset() < max(*next, h.BaseOffset), h.BaseOffset > *next && !l.Compacted,
			h.BaseOffset < *next && from < to:
			return nil, fmt.Errorf("%w: offset %d follows %d",
				protocol.ErrCorrupt, h.BaseOffset, *next-1)
		default:
			*next = h.LastOffset() + 1
		}
		to += int(h.Size)
	}
	return run[from:to], nil
}

// Verify reads every object that a restore of a point could need. It returns what is wrong with
// each partition. progress may be nil.
func Verify(
	ctx context.Context, s objstore.Store, id PointID, progress func(done, total int64),
) (_ *Point, damage []error, _ error) {
	d, err := openPoint(ctx, s, id)
	if err != nil {
		return nil, nil, err
	}
	d.total, _ = d.point.Bytes()
	d.progress = progress
	err = d.eachLog(ctx, func(ctx context.Context, l *Log) error {
		err := d.verifyLog(ctx, l)
		if errors.Is(err, objstore.ErrDamaged) {
			d.mu.Lock()
			defer d.mu.Unlock()
			damage = append(damage, d.describe(l, err))
			err = nil
		}
		return err
	})
	return d.point, damage, err
}

func (d *download) verifyLog(ctx context.Context, l *Log) error {
	m, err := d.manifest(ctx, l)
	for i := 0; i < len(m.Pieces) && err == nil; i++ {
		if p := &m.Pieces[i]; p.InTier(l.Start, l.TieredEnd) {
			err = retry(ctx, func() error {
				_, err := ReadIndex(ctx, d.store, p)
				return err
			})
		}
	}
	if err != nil {
		return err
	}
	return d.readLog(ctx, l, &m, l.Start, func([]byte) error { return nil })
}
