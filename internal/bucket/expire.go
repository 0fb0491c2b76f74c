package bucket

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"oncelog/internal/objstore"
)

const (
	deleteWorkers = 16
	// maxRefusals is the number of failures in a row after which no more deletions are tried.
	maxRefusals = 100
)

// A deleter deletes objects concurrently, and goes on after a failure.
type deleter struct {
	store   objstore.Store
	workers errgroup.Group

	mu       sync.Mutex
	deleted  int
	refusals int   // in a row
	refused  error // the first
}

func newDeleter(s objstore.Store) *deleter {
	d := &deleter{store: s}
	d.workers.SetLimit(deleteWorkers)
	return d
}

// now deletes an object, and reports whether it is gone.
func (d *deleter) now(ctx context.Context, key string) bool {
	d.mu.Lock()
	futile := d.refusals >= maxRefusals
	d.mu.Unlock()
	if futile {
		return false
	}
	err := d.store.Delete(ctx, key)
	d.mu.Lock()
	defer d.mu.Unlock()
	if err != nil {
		d.refusals++
		if d.refused == nil {
			d.refused = err
		}
		return false
	}
	d.refusals = 0
	d.deleted++
	return true
}

func (d *deleter) later(ctx context.Context, key string) {
	d.workers.Go(func() error {
		d.now(ctx, key)
		return nil
	})
}

func (d *deleter) wait() { _ = d.workers.Wait() } // now records the errors

// expire deletes the catalogs before a full one of the chain. The full ones go first and in order,
// so that every full catalog that exists still has its objects and its successors.
func (d *deleter) expire(ctx context.Context, l *Listing, boundary CatalogID) {
	points := l.legacy
	if boundary.Backup.IsZero() && len(points) > 0 { // the last backup never expires
		points = points[:len(points)-1]
	}
	if boundary.Key == "" || !slices.Contains(l.Catalogs, boundary) {
		return
	}
	for _, p := range points {
		if !d.now(ctx, p.Key) {
			break
		}
	}
	for _, id := range l.Catalogs {
		if id.Number >= boundary.Number || id.Full && !d.now(ctx, id.Key) {
			break
		}
		if !id.Full {
			d.later(ctx, id.Key)
		}
	}
	d.wait()
}

// hasExpired reports whether a catalog or a legacy backup that was once listed has gone by the
// expiry. The expiry leaves nothing before the first full catalog.
func (l *Listing) hasExpired(key string) bool {
	if l.Removed {
		return true
	}
	if (Backup{Key: key}).IsLegacy() {
		return !slices.ContainsFunc(l.legacy, func(p Backup) bool { return p.Key == key })
	}
	first := slices.IndexFunc(l.Catalogs, func(id CatalogID) bool { return id.Full })
	return first >= 0 && l.Catalogs[first].Number > CatalogNumber(key)
}

// ErrExpired means that a backup has expired between its listing and its use.
var ErrExpired = errors.New("has expired meanwhile")

// CheckExpiry returns an ErrExpired if b has expired, which is then why its objects are missing.
func (b Backup) CheckExpiry(ctx context.Context, s objstore.Store) error {
	if l, err := List(ctx, s, b.History()); err == nil && l.hasExpired(b.Key) {
		return fmt.Errorf("the backup %s %w: take a later one", FormatTime(b.Time), ErrExpired)
	}
	return nil
}

// HasExpired reports whether the full catalog on which s builds has gone by the expiry.
func (s *State) HasExpired(ctx context.Context, store objstore.Store) (bool, error) {
	l, err := List(ctx, store, s.History)
	return err == nil && len(s.Chain) > 0 && l.hasExpired(s.Chain[0]), err
}

// withCurrent calls read. If that fails because the history's cluster has let a catalog or a legacy
// backup expire meanwhile, it lists the history into l again, and repeats the call.
func (l *Listing) withCurrent(ctx context.Context, s objstore.Store, read func() error) error {
	for {
		err := read()
		key := objstore.DamagedKey(err)
		if !errors.Is(err, objstore.ErrMissing) || !DescribesBackup(key) || l.hasExpired(key) {
			return err
		}
		now, failed := List(ctx, s, l.History)
		if failed != nil || !now.hasExpired(key) {
			return cmp.Or(failed, err)
		}
		*l = *now
	}
}

// oldest returns the state of the first full catalog of the chain that exists, or nil if the
// history has no full catalog. It refers to every older object that a later catalog refers to.
func (l *Listing) oldest(ctx context.Context, s objstore.Store) (*State, error) {
	var last *Catalog
	for _, id := range slices.Backward(l.Catalogs) {
		if id.Full {
			var err error
			last, err = ReadCatalog(ctx, s, id.Key)
			if err != nil {
				return nil, err
			}
			break
		}
	}
	if last == nil {
		return nil, nil
	}
	for _, id := range l.Catalogs {
		if id.Full && slices.Contains(last.Fulls, id.Key) {
			return Load(ctx, s, id.Key, nil)
		}
	}
	return (&State{History: l.History}).With(last)
}
