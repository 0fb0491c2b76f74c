package bucket

import (
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"path"
	"slices"

	"oncelog/internal/objstore"
)

// An Audit compares what the last catalog of a history needs with what the bucket has.
type Audit struct {
	store objstore.Store
	state *State
	// Needed maps each object to the name of a partition that needs it, or to "" for a catalog.
	Needed  map[string]string
	Damaged []string
	// Tiered has those of Needed that the tiers need, and not only the last backup.
	Tiered map[string]bool
	// Sample is a random piece, each byte having the same chance, or nil.
	Sample    *Piece
	Manifests int // the number of manifests that were read

	unseen map[string]bool
	bytes  int64
}

// NewAudit reads the manifests of a state.
func NewAudit(ctx context.Context, s objstore.Store, state *State) (*Audit, error) {
	a := &Audit{
		store: s, state: state, Needed: map[string]string{}, Tiered: map[string]bool{},
		unseen: map[string]bool{},
	}
	for _, key := range state.Chain {
		a.need(key, "")
	}
	for _, snapshot := range []*Snapshot{state.Tiers, state.Backup} {
		if snapshot == nil {
			continue
		}
		for _, l := range snapshot.SortedLogs() {
			if err := a.addLog(ctx, l, snapshot.NameOf(l.LogID)); err != nil {
				return nil, err
			}
		}
		for key, name := range a.Needed {
			if snapshot == state.Tiers && name != "" {
				a.Tiered[key] = true
			}
		}
	}
	return a, nil
}

func (a *Audit) need(key, name string) {
	a.Needed[key] = name
	a.unseen[key] = true
}

func (a *Audit) addLog(ctx context.Context, l *Log, name string) error {
	for i := range l.Pieces {
		a.addPiece(&l.Pieces[i], name)
	}
	if _, read := a.Needed[l.Manifest]; read || l.Start >= l.TieredEnd {
		return nil
	}
	a.Needed[l.Manifest] = name
	a.Manifests++
	m, err := ReadManifest(ctx, a.store, l.Manifest)
	if objstore.IsLasting(err) {
		a.Damaged = append(a.Damaged, l.Manifest)
		return nil
	}
	for i, p := range m.Pieces {
		if p.InTier(l.Start, l.TieredEnd) {
			a.addPiece(&m.Pieces[i], name)
		}
	}
	return err
}

func (a *Audit) addPiece(p *Piece, name string) {
	a.need(p.Key, name)
	a.bytes += p.Bytes
	if p.Bytes > 0 && rand.Int64N(a.bytes) < p.Bytes {
		a.Sample = p
	}
}

// Found notes that an object exists.
func (a *Audit) Found(key string) { delete(a.unseen, key) }

// Finish completes Damaged. It lists the tiers that the history shares with others, and asks for
// each object that no listing has shown.
func (a *Audit) Finish(ctx context.Context) error {
	dirs := map[string]bool{}
	for key := range a.unseen {
		if !a.state.History.Owns(key) {
			dirs[path.Dir(key)+"/"] = true
		}
	}
	for _, dir := range slices.Sorted(maps.Keys(dirs)) {
		for key, err := range a.store.List(ctx, dir) {
			if err != nil && !errors.Is(err, objstore.ErrNoDir) {
				return err
			}
			a.Found(key)
		}
	}
	for _, key := range slices.Sorted(maps.Keys(a.unseen)) {
		exists, err := objstore.Exists(ctx, a.store, key)
		if err != nil && !objstore.IsLasting(err) {
			return err
		}
		if !exists {
			a.Damaged = append(a.Damaged, key)
		}
	}
	return nil
}
