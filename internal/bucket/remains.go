package bucket

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"oncelog/internal/objstore"
)

// Remains are what the bucket knows of a cluster that has lost its metadata.
type Remains struct {
	History History
	// Origin is the last catalog, or the directory if that has none.
	Origin string
	// Snapshot has the topics and their tiers. It is empty if the history has no catalog or backup.
	Snapshot *Snapshot

	store    objstore.Store
	uploaded map[LogID]bool // since Snapshot
}

// ErrNoHistory means that a bucket has no directory of a cluster.
var ErrNoHistory = errors.New("the bucket has no history of this cluster")

// FindRemains reads the history with a name, or else the only one of a cluster.
func FindRemains(ctx context.Context, s objstore.Store, clusterID, name string) (*Remains, error) {
	l, err := findOnly(ctx, s, clusterID, name)
	if err != nil {
		return nil, err
	}
	r := &Remains{
		History: l.History, Origin: string(l.History), Snapshot: new(Snapshot), store: s,
		uploaded: map[LogID]bool{},
	}
	if key := l.Last().Key; key != "" {
		state, err := loadOrEarlier(ctx, s, key) // the tiers have their own directories
		if err != nil {
			return nil, err
		}
		r.Origin = key
		r.Snapshot = state.Tiers
	} else if n := len(l.legacy); n > 0 {
		r.Snapshot, err = l.legacy[n-1].Read(ctx, s)
		if err != nil {
			return nil, err
		}
	}
	for key, err := range s.List(ctx, string(l.History)) {
		if err != nil {
			return nil, err
		}
		if u, ok := l.ParseKey(key); ok && u.Index >= r.Snapshot.Index {
			r.uploaded[u.LogID] = true
		}
	}
	return r, nil
}

// findOnly does not guess, because a clone's history looks like the successor of its original's.
func findOnly(ctx context.Context, s objstore.Store, clusterID, name string) (*Listing, error) {
	dirs, err := s.Dirs(ctx)
	if err != nil {
		return nil, err
	}
	slices.Sort(dirs)
	var all []*Listing
	var names []string
	for _, dir := range dirs {
		h := History(dir + "/")
		if dir != name && (name != "" || h.ClusterID() != clusterID) {
			continue
		}
		l, err := List(ctx, s, h)
		if err != nil {
			return nil, err
		}
		if !l.Removed && (len(l.Catalogs) > 0 || h.IsLegacy()) {
			all = append(all, l)
			names = append(names, l.Describe())
		}
	}
	switch {
	case len(all) == 1:
		return all[0], nil
	case len(all) > 1:
		return nil, fmt.Errorf("the bucket has several histories of this cluster: choose %s with "+
			"--history", strings.Join(names, " or "))
	case name != "":
		return nil, fmt.Errorf(`there is no history %q: "backup list" shows all`, name)
	}
	return nil, ErrNoHistory
}

// KeyID returns the id of the key that has encrypted the last catalog, or "".
func (r *Remains) KeyID() string { return objstore.KeyID(r.Origin) }

// Tier returns the tier of a partition whose local log begins at an offset. known is what the
// metadata has kept of it, if that is newer than the snapshot.
func (r *Remains) Tier(ctx context.Context, known Bounds, localStart int64) (Bounds, error) {
	if known.Manifest == "" && !r.uploaded[known.LogID] {
		return known, nil
	}
	return newestTier(ctx, r.store, r.History, known, localStart)
}
