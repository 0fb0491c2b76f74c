package sim

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"oncelog/cluster"
	"oncelog/internal/bucket"
	"oncelog/internal/objstore"
)

// A ledger knows what each catalog of a bucket needs, and judges each deletion by that.
type ledger struct {
	store objstore.Store

	mu        sync.Mutex
	retention time.Duration // the lowest in force
	catalogs  map[string]*ledgerEntry
	removed   map[bucket.History]bool
}

type ledgerEntry struct {
	state   *bucket.State
	needs   map[string]bool
	written time.Time
	// confirmed means that a cluster has recorded it. A late upload is never.
	confirmed, deleted bool
}

func newLedger(store objstore.Store, retention time.Duration) *ledger {
	return &ledger{
		store: store, retention: retention, catalogs: map[string]*ledgerEntry{},
		removed: map[bucket.History]bool{},
	}
}

func (l *ledger) locked(f func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	f()
}

// tierNeeds adds the objects of a tier. It fails if they do not hold all its offsets.
func tierNeeds(store objstore.Store, r cluster.RemoteLog, needs map[string]bool) error {
	if r.Start >= r.End {
		return nil
	}
	needs[r.Manifest] = true
	m, err := bucket.ReadManifest(context.Background(), store, r.Manifest)
	next := r.Start
	for _, p := range m.Pieces {
		if p.InTier(r.Start, r.End) && p.Base <= next {
			needs[p.Key] = true
			next = p.Next
		}
	}
	if err == nil && next < r.End {
		err = fmt.Errorf("%s ends at %d, and its tier at %d", r.Manifest, next, r.End)
	}
	return err
}

// noteWritten returns the state of a new catalog, or nil if it is late or the key is no catalog's.
func (l *ledger) noteWritten(key string) *bucket.State {
	if bucket.CatalogNumber(key) == 0 {
		return nil
	}
	state, err := bucket.Load(context.Background(), l.store, key, nil)
	if err != nil {
		return nil
	}
	e := &ledgerEntry{state: state, needs: map[string]bool{}, written: time.Now()}
	for _, s := range []*bucket.Snapshot{state.Tiers, state.Backup} {
		if s == nil {
			continue
		}
		for _, log := range s.Logs {
			_ = tierNeeds(l.store, log.Record(), e.needs) // confirm misses the manifest
			for _, p := range log.Pieces {
				e.needs[p.Key] = true
			}
		}
	}
	l.locked(func() { l.catalogs[key] = e })
	return state
}

// confirm fails unless a catalog that a cluster has recorded is complete.
func (l *ledger) confirm(key string) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	e := l.catalogs[key]
	if e == nil || e.confirmed {
		return nil
	}
	for _, earlier := range slices.Concat(e.state.Chain, e.state.Fulls) {
		if e := l.catalogs[earlier]; e != nil {
			e.confirmed = true
		}
	}
	if !l.isLive(e) {
		return nil
	}
	return checkExist(l.store, e.needs)
}

func checkExist(store objstore.Store, keys map[string]bool) error {
	for _, key := range slices.Sorted(maps.Keys(keys)) {
		if exists, err := objstore.Exists(context.Background(), store, key); !exists {
			return fmt.Errorf("%s is missing (%v)", key, err)
		}
	}
	return nil
}

// isLive reports whether a catalog can be restored from. The caller holds mu.
func (l *ledger) isLive(e *ledgerEntry) bool {
	full := l.catalogs[e.state.Chain[0]]
	return e.confirmed && !l.removed[e.state.History] && full != nil && !full.deleted
}

// live returns such catalogs, sorted.
func (l *ledger) live() (all []*ledgerEntry) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, key := range slices.Sorted(maps.Keys(l.catalogs)) {
		if e := l.catalogs[key]; l.isLive(e) {
			all = append(all, e)
		}
	}
	return all
}

// noteDeleted fails if a catalog needs the object, or if that is a catalog which has not expired.
func (l *ledger) noteDeleted(key string) error {
	live := l.live()
	l.mu.Lock()
	defer l.mu.Unlock()
	own := l.catalogs[key]
	if own == nil || !l.isLive(own) {
		for _, e := range live {
			if e.needs[key] {
				return fmt.Errorf("%s needs it", e.state.Key())
			}
		}
		return nil
	}
	own.deleted = true
	if len(own.state.Chain) > 1 {
		return fmt.Errorf("%s has not expired", own.state.Chain[0])
	}
	// The age of a catalog is that at the beginning of its upload.
	for _, e := range live {
		later := e.state.History == own.state.History && e.state.Chain[0] > key
		if later && time.Since(e.state.Time) >= l.retention {
			return nil
		}
	}
	return fmt.Errorf("no later full catalog is %v old", l.retention)
}
