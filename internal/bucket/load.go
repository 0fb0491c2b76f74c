package bucket

import (
	"context"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	"oncelog/internal/objstore"
)

const parallelReads = 16

// Write uploads the catalog.
func (c *Catalog) Write(ctx context.Context, s objstore.Store) error {
	return WriteDocument(ctx, s, c.Key, c)
}

// ReadCatalog downloads one catalog.
func ReadCatalog(ctx context.Context, s objstore.Store, key string) (*Catalog, error) {
	c := &Catalog{Key: key}
	if err := readDocument(ctx, s, key, c); err != nil {
		return nil, err
	}
	id, _ := ParseCatalog(key)
	if id.Full != (c.Previous == "") || !id.Full &&
		(CatalogNumber(c.Previous) >= id.Number || !HistoryOf(key).Owns(c.Previous)) {
		return nil, objstore.Corrupt(key, "it has an impossible predecessor")
	}
	return c, nil
}

// Load returns the state after a catalog. It reads only what follows known, which may be nil.
func Load(ctx context.Context, s objstore.Store, key string, known *State) (*State, error) {
	if known == nil || known.History != HistoryOf(key) {
		known = &State{History: HistoryOf(key)}
	}
	var chain []*Catalog
	var ahead map[string]*Catalog
	for key != known.Key() && key != "" {
		if len(chain) == 2 { // the chain may be long
			ahead = readAhead(ctx, s, key, CatalogNumber(known.Key()))
		}
		c := ahead[key]
		if c == nil {
			var err error
			c, err = ReadCatalog(ctx, s, key)
			if err != nil {
				return nil, err
			}
		}
		chain = append(chain, c)
		key = c.Previous
	}
	if chain == nil {
		return known, nil
	}
	slices.Reverse(chain)
	return known.With(chain...)
}

// readAhead downloads the catalogs after a number that probably lead to last. It leaves errors to
// the caller, who may not need those catalogs.
func readAhead(
	ctx context.Context, s objstore.Store, last string, after int64,
) map[string]*Catalog {
	from := max(after+1, CatalogNumber(last)-maxChain)
	ids, _ := ListCatalogs(ctx, s, HistoryOf(last), from)
	ids = slices.DeleteFunc(ids, func(id CatalogID) bool { return id.Key > last })
	catalogs := make([]*Catalog, len(ids))
	var reads errgroup.Group
	reads.SetLimit(parallelReads)
	for i, id := range slices.Backward(ids) {
		reads.Go(func() error {
			catalogs[i], _ = ReadCatalog(ctx, s, id.Key)
			return nil
		})
		if id.Full {
			break
		}
	}
	_ = reads.Wait()
	found := map[string]*Catalog{}
	for i, c := range catalogs {
		found[ids[i].Key] = c
	}
	return found
}

// LastReadable returns the last catalog before a damaged one whose chain can be read, or nil.
func LastReadable(ctx context.Context, s objstore.Store, damaged string) (*State, error) {
	ids, err := ListCatalogs(ctx, s, HistoryOf(damaged), 0)
	for i := len(ids) - 1; i >= 0 && err == nil; i-- {
		if ids[i].Number >= CatalogNumber(damaged) {
			continue
		}
		state, failed := Load(ctx, s, ids[i].Key, nil)
		damaged = objstore.DamagedKey(failed)
		if damaged == "" {
			return state, failed
		}
	}
	return nil, err
}

// AdviseOnCatalog adds the last backup that can be read to the error of a damaged catalog.
func AdviseOnCatalog(ctx context.Context, s objstore.Store, err error) error {
	key := objstore.DamagedKey(err)
	if !DescribesBackup(key) {
		return err
	}
	if state, _ := LastReadable(ctx, s, key); state != nil && state.Backup != nil {
		return fmt.Errorf("%w; --at %s takes the last backup before that", err,
			FormatTime(state.Backup.Time))
	}
	return fmt.Errorf(`%w; "backup list" shows the other backups`, err)
}

// loadOrEarlier is like Load, but falls back on LastReadable.
func loadOrEarlier(ctx context.Context, s objstore.Store, key string) (*State, error) {
	state, err := Load(ctx, s, key, nil)
	if damaged := objstore.DamagedKey(err); damaged != "" {
		if earlier, _ := LastReadable(ctx, s, damaged); earlier != nil {
			return earlier, nil
		}
	}
	return state, err
}
