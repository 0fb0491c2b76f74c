package bucket

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"oncelog/internal/objstore"
)

// A Collection is the result of one pass over a history.
type Collection struct {
	Listed, Deleted int // objects
	// Oldest is the number of the first full catalog that is left.
	Oldest int64
	// Refused is the first deletion that has failed, and Blocked why others were not tried.
	Refused, Blocked error
	Histories        []*Listing // all of the bucket, after the expiry
}

// A collector decides by the bucket alone, so any number may run at once.
type collector struct {
	Collection
	store   objstore.Store
	deleter *deleter
	// candidates are the objects of tiers that their own history can no longer begin to use.
	candidates map[LogID][]string
}

// Collect deletes the catalogs of a history that have expired by its state, and then the objects
// that no catalog of any history needs. It calls found with each key of the history.
func Collect(
	ctx context.Context, s objstore.Store, state *State, retention time.Duration,
	found func(key string),
) (Collection, error) {
	c := newCollector(s)
	own, err := List(ctx, s, state.History)
	if err == nil {
		err = c.run(ctx, own, state.Boundary(own, retention), found)
	}
	return c.result(), err
}

func newCollector(s objstore.Store) *collector {
	return &collector{store: s, deleter: newDeleter(s), candidates: map[LogID][]string{}}
}

func (c *collector) result() Collection {
	c.deleter.wait()
	c.Deleted = c.deleter.deleted
	c.Refused = c.deleter.refused
	return c.Collection
}

func (c *collector) run(
	ctx context.Context, own *Listing, boundary CatalogID, found func(key string),
) (err error) {
	h := own.History
	c.deleter.expire(ctx, own, boundary)
	if c.deleter.deleted > 0 {
		own, err = List(ctx, c.store, h)
		if err != nil {
			return err
		}
	}
	var oldest *State
	err = own.withCurrent(ctx, c.store, func() (err error) {
		oldest, err = own.oldest(ctx, c.store)
		return err
	})
	if objstore.IsLasting(err) {
		c.Blocked = err // until that catalog expires
	} else if err != nil {
		return err
	}
	if err := c.walk(ctx, h, oldest, found); err != nil {
		return err
	}
	return c.sweep(ctx, h)
}

// walk deletes the packs that oldest has given up, and notes the candidates. oldest may be nil.
func (c *collector) walk(ctx context.Context, h History, oldest *State, found func(string)) error {
	if oldest != nil {
		c.Oldest = CatalogNumber(oldest.Key())
	}
	for key, err := range c.store.List(ctx, string(h)) {
		if err != nil {
			return err
		}
		c.Listed++
		found(key)
		if oldest == nil {
			continue
		}
		name, unfinished := strings.CutSuffix(key, objstore.TempSuffix)
		generation, _, isPack := ParsePackKey(key)
		u, isTiered := h.ParseKey(key)
		switch n := CatalogNumber(name); {
		case isPack && generation < oldest.Generation && !oldest.Uses(key),
			unfinished && n > 0 && n < c.Oldest:
			c.deleter.later(ctx, key)
		case isTiered && oldest.Tiers.hasPassed(u):
			c.candidates[u.LogID] = append(c.candidates[u.LogID], key)
		}
	}
	return nil
}

// hasPassed reports whether an upload could no longer be recorded at a snapshot of the tiers.
func (s *Snapshot) hasPassed(u Upload) bool {
	l := s.Logs[u.LogID]
	if l == nil {
		return u.Index < s.Index // a later one belongs to a later tier
	}
	return u.Index < l.Passed || u.LeaderEpoch < l.LeaderEpoch
}

// sweep deletes the candidates that no history holds, and what is left of removed histories. A new
// history writes its first catalog while the one that it continues still exists. So it is either
// listed here, or began after the expiry, from a catalog that is listed.
func (c *collector) sweep(ctx context.Context, own History) (err error) {
	c.Histories, err = ListAll(ctx, c.store)
	if err != nil {
		return err
	}
	for _, l := range c.Histories {
		c.Listed += len(l.Catalogs)
		if l.Removed {
			if err := c.walkRemoved(ctx, l); err != nil {
				return err
			}
		}
	}
	listed := slices.ContainsFunc(c.Histories, func(l *Listing) bool { return l.History == own })
	if len(c.candidates) == 0 || !listed {
		return nil
	}
	garbage, err := c.unheld(ctx)
	if objstore.IsLasting(err) {
		c.Blocked = cmp.Or(c.Blocked, err)
		return nil
	}
	if err != nil || len(garbage) == 0 {
		return err
	}
	// A history may have continued another, which has then dropped an object.
	if appeared, err := c.historyAppeared(ctx); err != nil || appeared {
		return err
	}
	for _, key := range garbage {
		c.deleter.later(ctx, key)
	}
	return nil
}

// walkRemoved deletes all but the tiers of a removed history, which become candidates. The mark of
// its end goes last.
func (c *collector) walkRemoved(ctx context.Context, l *Listing) error {
	// A cluster of v0.5.0 may have been restored from it, and has no catalog that says so.
	shared := l.IsLegacy() && slices.ContainsFunc(c.Histories, func(other *Listing) bool {
		return !other.Removed && len(other.Catalogs) == 0
	})
	empty := true
	for key, err := range c.store.List(ctx, string(l.History)) {
		if err != nil {
			return err
		}
		c.Listed++
		empty = empty && key == l.endKey()
		switch u, isTiered := l.ParseKey(key); {
		case key == l.endKey(), isTiered && shared:
		case isTiered:
			c.candidates[u.LogID] = append(c.candidates[u.LogID], key)
		default:
			c.deleter.later(ctx, key)
		}
	}
	if empty {
		c.deleter.later(ctx, l.endKey())
	}
	return nil
}

// holders returns the oldest snapshots of all histories.
func (c *collector) holders(ctx context.Context) (all []*Snapshot, err error) {
	for _, l := range c.Histories {
		var held []*Snapshot
		err := l.withCurrent(ctx, c.store, func() (err error) {
			held, err = c.holdersOf(ctx, l)
			return err
		})
		if err != nil {
			return nil, fmt.Errorf("the history %s may need them: %w", l.Name(), err)
		}
		all = append(all, held...)
	}
	return all, nil
}

func (c *collector) holdersOf(ctx context.Context, l *Listing) ([]*Snapshot, error) {
	if l.Removed || len(l.Catalogs) == 0 {
		return nil, nil
	}
	oldest, err := l.oldest(ctx, c.store)
	if err == nil && oldest == nil {
		err = objstore.Corrupt(l.Last().Key, "its full catalog is missing")
	}
	if err != nil {
		return nil, err
	}
	held := []*Snapshot{oldest.Tiers, cmp.Or(oldest.Backup, oldest.Tiers)}
	if len(l.legacy) > 1 { // each may refer to other objects
		maps.DeleteFunc(c.candidates, func(_ LogID, keys []string) bool {
			return slices.ContainsFunc(keys, l.Owns)
		})
	}
	if len(l.legacy) != 1 {
		return held, nil
	}
	point, err := l.legacy[0].Read(ctx, c.store)
	return append(held, point), err
}

// unheld returns the candidates to which no history refers.
func (c *collector) unheld(ctx context.Context) (garbage []string, err error) {
	holders, err := c.holders(ctx)
	if err != nil {
		return nil, err
	}
	for _, id := range slices.SortedFunc(maps.Keys(c.candidates), LogID.Compare) {
		held, err := c.heldOf(ctx, id, holders)
		if errors.Is(err, objstore.ErrDamaged) {
			continue // its objects stay until that manifest expires
		}
		if err != nil {
			return nil, err
		}
		garbage = append(garbage,
			slices.DeleteFunc(c.candidates[id], func(key string) bool { return held[key] })...)
	}
	return garbage, nil
}

func (c *collector) heldOf(
	ctx context.Context, id LogID, holders []*Snapshot,
) (map[string]bool, error) {
	held := map[string]bool{}
	for _, s := range holders {
		l := s.Logs[id]
		if l == nil || l.Manifest == "" || held[l.Manifest] {
			continue
		}
		m, err := ReadManifest(ctx, c.store, l.Manifest)
		if err != nil {
			return nil, err
		}
		c.Listed++
		held[l.Manifest] = true
		for _, p := range m.Pieces {
			held[p.Key] = true
		}
	}
	return held, nil
}

func (c *collector) historyAppeared(ctx context.Context) (bool, error) {
	names, err := c.store.Dirs(ctx)
	for _, name := range names {
		known := slices.ContainsFunc(c.Histories, func(l *Listing) bool {
			return l.Name() == name && (l.Removed || len(l.Catalogs) > 0)
		})
		if known {
			continue
		}
		if ids, err := ListCatalogs(ctx, c.store, History(name+"/"), 0); err != nil || ids != nil {
			return true, err
		}
	}
	return false, err
}
