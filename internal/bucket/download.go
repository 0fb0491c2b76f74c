package bucket

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"oncelog/internal/objstore"
	"oncelog/protocol"
)

const parallelLogs = 8

// A Watcher follows a download. Its fields may be nil, and are not called concurrently.
type Watcher struct {
	Progress func(done, total int64)
	Waiting  func(error) // the download pauses after this error
}

// A download reads the logs of a snapshot.
type download struct {
	store    objstore.Store
	snapshot *Snapshot
	logs     []*Log

	mu          sync.Mutex // serializes the watcher
	watcher     Watcher
	done, total int64
}

func newDownload(s objstore.Store, h History, w Watcher) *download {
	d := &download{watcher: w}
	d.store = objstore.Patient(WithHome(s, func() History { return h }), func(err error) {
		d.mu.Lock()
		defer d.mu.Unlock()
		if w.Waiting != nil {
			w.Waiting(err)
		}
	})
	return d
}

func (d *download) advance(bytes int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.done += bytes
	if d.watcher.Progress != nil {
		d.watcher.Progress(min(d.done, d.total), d.total)
	}
}

// eachLog calls f concurrently, until one call fails.
func (d *download) eachLog(ctx context.Context, f func(context.Context, *Log) error) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(parallelLogs)
	for i := 0; i < len(d.logs) && ctx.Err() == nil; i++ {
		group.Go(func() error { return d.describe(d.logs[i], f(ctx, d.logs[i])) })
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
	return fmt.Errorf("%s: %w", d.snapshot.NameOf(l.LogID), err)
}

// PiecesOf returns the pieces of both tiers of a log. If its manifest is damaged, it returns the
// others with that error.
func (s *Snapshot) PiecesOf(ctx context.Context, store objstore.Store, l *Log) ([]Piece, error) {
	legacy := s.legacy
	if !legacy && l.Start >= l.TieredEnd {
		return l.Pieces, nil
	}
	m, err := ReadManifest(ctx, store, l.Manifest)
	if !legacy {
		m.Pieces = slices.DeleteFunc(m.Pieces,
			func(p Piece) bool { return !p.InTier(l.Start, l.TieredEnd) })
	}
	return append(m.Pieces, l.Pieces...), err
}

// A sink takes the batches of a log.
type sink struct {
	write func(run []byte) error
	// lose is called for offsets that cannot be read. The download goes on if it returns nil.
	lose func(from, to int64, cause error) error
}

// readLog passes on the batches of l that end after from, in order and each once.
func (d *download) readLog(ctx context.Context, l *Log, pieces []Piece, from int64, to sink) error {
	next := from
	lose := func(end int64, cause error) error {
		begin := next
		next = max(next, min(end, l.End))
		if begin == next {
			return nil
		}
		return to.lose(begin, next, cause)
	}
	for i := 0; i < len(pieces) && next < l.End; i++ {
		p := &pieces[i]
		holdsNext := func(p Piece) bool { return p.Base <= next && next < p.Next }
		if p.Next <= next || p.Base > next && slices.ContainsFunc(pieces[i:], holdsNext) {
			continue
		}
		if err := lose(p.Base+p.Lost, errAbsent); err != nil {
			return err
		}
		err := readPiece(ctx, d.store, p, func(run []byte) error {
			run, err := l.within(run, &next, l.Compacted || p.Sparse)
			d.advance(int64(len(run)))
			if err != nil || len(run) == 0 {
				return err
			}
			return to.write(run)
		})
		if objstore.IsLasting(err) {
			if next >= min(p.Next, l.End) { // only its checksum is wrong
				err = to.lose(next, next, err)
			} else {
				err = lose(p.Next, err)
			}
		}
		if err != nil {
			return err
		}
		next = max(next, p.Next)
	}
	if l.Compacted { // compaction may have left nothing between the last piece and the end
		return lose(l.TieredEnd, errAbsent)
	}
	return lose(l.End, errAbsent)
}

var errAbsent = fmt.Errorf("%w: no object has these records", objstore.ErrDamaged)

// refuseLoss is a sink.lose that ends the download.
func refuseLoss(from, to int64, cause error) error {
	if cause == errAbsent {
		return fmt.Errorf("the offsets %d to %d: %w", from, to-1, cause)
	}
	return cause
}

// within returns the batches of a run from next up to the end of l, and advances next.
func (l *Log) within(run []byte, next *int64, sparse bool) ([]byte, error) {
	from := 0
	to := 0
	end := *next
	for to < len(run) {
		h := protocol.Batch(run[to:]).Header()
		switch {
		case h.LastOffset() < end && from == to:
			from += int(h.Size)
		case h.BaseOffset >= l.End:
			run = run[:to]
			continue
		case h.LastOffset() < max(end, h.BaseOffset), h.BaseOffset > end && !sparse,
			h.BaseOffset < end && from < to:
			return nil, fmt.Errorf("%w: offset %d follows %d",
				protocol.ErrCorrupt, h.BaseOffset, end-1)
		default:
			end = h.LastOffset() + 1
		}
		to += int(h.Size)
	}
	*next = end
	return run[from:to], nil
}

// Verify reads every object that a restore of a backup could need. It returns what is wrong with
// each partition.
func Verify(
	ctx context.Context, s objstore.Store, b Backup, w Watcher,
) (_ *Snapshot, damage []error, err error) {
	d := newDownload(s, b.History(), w)
	d.snapshot, err = b.Read(ctx, d.store)
	if err != nil {
		return nil, nil, err
	}
	d.logs = d.snapshot.SortedLogs()
	d.total = d.snapshot.Summary().Bytes
	err = d.eachLog(ctx, func(ctx context.Context, l *Log) error {
		err := d.verifyLog(ctx, l)
		if objstore.IsLasting(err) {
			d.mu.Lock()
			defer d.mu.Unlock()
			damage = append(damage, d.describe(l, err))
			err = nil
		}
		return err
	})
	return d.snapshot, damage, err
}

func (d *download) verifyLog(ctx context.Context, l *Log) error {
	pieces, err := d.snapshot.PiecesOf(ctx, d.store, l)
	for i := 0; i < len(pieces) && err == nil; i++ {
		if p := &pieces[i]; p.InTier(l.Start, l.TieredEnd) {
			_, err = ReadIndex(ctx, d.store, p)
		}
	}
	if err != nil {
		return err
	}
	return d.readLog(ctx, l, pieces, l.Start, sink{func([]byte) error { return nil }, refuseLoss})
}
