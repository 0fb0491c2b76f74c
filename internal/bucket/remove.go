package bucket

import (
	"context"
	"fmt"
	"slices"
	"time"

	"oncelog/internal/objstore"
)

// MarkRemoved ends a history. From then on, its objects stay only if another history needs them.
func MarkRemoved(ctx context.Context, s objstore.Store, h History) error {
	return WriteDocument(ctx, s, h.endKey(), struct{}{})
}

// SweepRemoved deletes what no other history needs of one that is marked as removed. It returns the
// number of objects that stay.
func SweepRemoved(
	ctx context.Context, s objstore.Store, h History,
) (_ Collection, left int, _ error) {
	c := newCollector(s)
	err := c.sweep(ctx, h)
	result := c.result()
	if err != nil {
		return result, 0, err
	}
	for key, err := range s.List(ctx, string(h)) {
		if err != nil {
			return result, 0, err
		}
		if key != h.endKey() {
			left++
		}
	}
	if left == 0 {
		err = s.Delete(ctx, h.endKey())
	}
	return result, left, err
}

// Prune does the collector's work for a history. With a time, the backups before that go too, as
// far as no later one depends on them.
func Prune(
	ctx context.Context, s objstore.Store, l *Listing, before time.Time,
) (Collection, error) {
	if len(l.Catalogs) == 0 {
		return Collection{}, nil
	}
	state, err := Load(ctx, s, l.Last().Key, nil)
	if err != nil {
		return Collection{}, err
	}
	boundary := state.Boundary(l, state.Retention)
	for _, p := range l.legacy {
		if !p.Time.Before(before) {
			before = time.Time{}
		}
	}
	for _, id := range l.Catalogs {
		if before.IsZero() {
			break
		}
		if id.Number > boundary.Number && slices.Contains(state.Fulls, id.Key) {
			boundary = id
		}
		if !id.Backup.Before(before) {
			break
		}
	}
	c := newCollector(s)
	err = c.run(ctx, l, boundary, func(string) {})
	return c.result(), err
}

// FindHistory returns the listing of the history with a name, also if its removal has begun.
func FindHistory(ctx context.Context, s objstore.Store, name string) (*Listing, error) {
	dirs, err := s.Dirs(ctx)
	if err != nil {
		return nil, err
	}
	absent := fmt.Errorf(`there is no history %q: "backup list" shows all`, name)
	if !slices.Contains(dirs, name) {
		return nil, absent
	}
	l, err := List(ctx, s, History(name+"/"))
	if err == nil && !l.Removed && len(l.Catalogs)+len(l.legacy) == 0 {
		return nil, absent // The directory may be another program's directory.
	}
	return l, err
}

// MaxCatalogPause is the longest time between two catalogs of a running cluster. It bounds the
// running time that a stop can lose, and tells a history that is in use.
const MaxCatalogPause = time.Hour

// CheckUnused returns an error if a cluster may still run on the history.
func (l *Listing) CheckUnused(ctx context.Context, s objstore.Store, now time.Time) error {
	if l.Removed {
		return nil
	}
	if len(l.Catalogs) == 0 {
		return fmt.Errorf("v0.5.0 has written %s, so nothing shows whether its cluster still "+
			"runs: pass --force if that is gone", l.Name())
	}
	c, err := ReadCatalog(ctx, s, l.Last().Key)
	if err != nil {
		return fmt.Errorf("%w; pass --force if the cluster of %s is gone", err, l.Name())
	}
	if now.Sub(c.Time) < 2*MaxCatalogPause {
		return fmt.Errorf("a cluster has written to %s at %s, and may still run: pass --force if "+
			"it is gone", l.Name(), FormatTime(c.Time))
	}
	return nil
}
