package bucket

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"oncelog/internal/objstore"
)

// A Backup names one that can be restored.
type Backup struct {
	Key  string // of a catalog, or of a backup of v0.5.0
	Time time.Time
}

// History returns the history that holds b.
func (b Backup) History() History { return HistoryOf(b.Key) }

// IsLegacy reports whether v0.5.0 has written b.
func (b Backup) IsLegacy() bool { return strings.HasPrefix(b.Key, b.History().legacyBackups()) }

// DescribesBackup reports whether a key is that of a catalog, or of a backup of v0.5.0.
func DescribesBackup(key string) bool {
	return CatalogNumber(key) > 0 || Backup{Key: key}.IsLegacy()
}

// Read downloads the description of the backup.
func (b Backup) Read(ctx context.Context, s objstore.Store) (*Snapshot, error) {
	if b.IsLegacy() {
		return readLegacyBackup(ctx, s, b.Key)
	}
	state, err := Load(ctx, s, b.Key, nil)
	if err != nil {
		return nil, err
	}
	if state.Backup == nil {
		return nil, objstore.Corrupt(b.Key, "it has no backup")
	}
	return state.Backup, nil
}

// checkExists returns an error if the backup has expired. A catalog expires with its full one.
func (b Backup) checkExists(ctx context.Context, s objstore.Store) error {
	if b.IsLegacy() {
		_, err := readLegacyBackup(ctx, s, b.Key)
		return err
	}
	_, err := Load(ctx, s, b.Key, nil)
	return err
}

// ReadSummary is like Read, but needs only one request.
func (b Backup) ReadSummary(ctx context.Context, s objstore.Store) (Summary, error) {
	if b.IsLegacy() {
		snapshot, err := readLegacyBackup(ctx, s, b.Key)
		return snapshot.Summary(), err
	}
	c, err := ReadCatalog(ctx, s, b.Key)
	if err != nil {
		return Summary{}, err
	}
	return c.Summary, nil
}

// A Listing has the catalogs of a history.
type Listing struct {
	History
	Catalogs []CatalogID // oldest first
	Removed  bool
	legacy   []Backup
}

// List returns the listing of a history.
func List(ctx context.Context, s objstore.Store, h History) (l *Listing, err error) {
	l = &Listing{History: h}
	l.Catalogs, err = ListCatalogs(ctx, s, h, 0)
	if err != nil {
		return nil, err
	}
	if n := len(l.Catalogs); n > 0 && l.Catalogs[n-1].Key == h.endKey() {
		l.Removed = true
		l.Catalogs = l.Catalogs[:n-1]
	}
	l.legacy, err = listLegacyBackups(ctx, s, h)
	return l, err
}

// ListAll returns the listings of all histories, sorted by name.
func ListAll(ctx context.Context, s objstore.Store) ([]*Listing, error) {
	return Selection{}.list(ctx, s)
}

func (sel Selection) list(ctx context.Context, s objstore.Store) (all []*Listing, err error) {
	names, err := s.Dirs(ctx)
	if err != nil {
		return nil, err
	}
	slices.Sort(names)
	for _, name := range names {
		h := History(name + "/")
		if sel.Cluster != "" && h.ClusterID() != sel.Cluster || sel.History != "" &&
			name != sel.History {
			continue
		}
		l, err := List(ctx, s, h)
		if err != nil {
			return nil, err
		}
		if l.Removed || len(l.Catalogs)+len(l.legacy) > 0 { // else it may be another program's
			all = append(all, l)
		}
	}
	return all, nil
}

// Last returns the newest catalog. Its key is "" if there is none.
func (l *Listing) Last() CatalogID {
	if len(l.Catalogs) == 0 {
		return CatalogID{}
	}
	return l.Catalogs[len(l.Catalogs)-1]
}

// Backups returns them in the order in which they were made.
func (l *Listing) Backups() []Backup {
	if l.Removed {
		return nil
	}
	all := slices.Clone(l.legacy)
	based := false // the leading catalogs may have lost their full one to the expiry
	for _, id := range l.Catalogs {
		based = based || id.Full
		switch n := len(all); {
		case !based, id.Backup.IsZero():
		case n == 0 || !all[n-1].Time.Equal(id.Backup):
			all = append(all, Backup{id.Key, id.Backup})
		case id.Full: // A full catalog expires later, and depends on no other catalog.
			all[n-1].Key = id.Key
		}
	}
	return all
}

// Describe returns the name of the history and the time of its last backup.
func (l *Listing) Describe() string {
	if backups := l.Backups(); len(backups) > 0 {
		return fmt.Sprintf("%s (until %s)", l.Name(), FormatTime(backups[len(backups)-1].Time))
	}
	return l.Name()
}

// A Selection narrows down the histories and the backups. Each field may be zero.
type Selection struct {
	Cluster, History string
	At               time.Time
}

// Select returns the listings that a selection allows. It fails if that names one that is absent.
func (sel Selection) Select(ctx context.Context, s objstore.Store) ([]*Listing, error) {
	all, err := sel.list(ctx, s)
	if err != nil {
		return nil, err
	}
	all = slices.DeleteFunc(all, func(l *Listing) bool { return l.Removed })
	switch {
	case len(all) > 0:
	case sel.History != "":
		return nil, fmt.Errorf(`there is no history %q: "backup list" shows all`, sel.History)
	case sel.Cluster != "":
		return nil, fmt.Errorf(`cluster %q has no backup: "backup list" shows all`, sel.Cluster)
	}
	return all, nil
}

// ErrNoBackup means that a bucket has no backup.
var ErrNoBackup = errors.New(`the bucket has no backup: check its URL, or run "backup now"; ` +
	`"restore --tiers" brings back the tiered records without one`)

// Find returns the latest backup that a selection allows. It fails if several histories have one,
// unless each continues the previous.
func (sel Selection) Find(ctx context.Context, s objstore.Store) (Backup, error) {
	all, err := sel.Select(ctx, s)
	if err != nil {
		return Backup{}, err
	}
	found := map[History]Backup{}
	var first time.Time
	for _, l := range all {
		backups := l.Backups()
		if len(backups) > 0 && (first.IsZero() || backups[0].Time.Before(first)) {
			first = backups[0].Time
		}
		if b, ok := latestBy(backups, sel.At); ok {
			found[l.History] = b
		}
	}
	switch {
	case first.IsZero():
		return Backup{}, ErrNoBackup
	case len(found) == 0:
		return Backup{}, fmt.Errorf("there is no backup by %s: the first is %s",
			FormatTime(sel.At), FormatTime(first))
	}
	l, err := chooseOne(ctx, s, all, func(l *Listing) bool { return found[l.History].Key != "" })
	if err != nil {
		return Backup{}, err
	}
	return found[l.History], nil
}

// FindLatest returns the last catalog of the one history that a selection allows. Its key is "" if
// there is none.
func (sel Selection) FindLatest(ctx context.Context, s objstore.Store) (CatalogID, error) {
	all, err := sel.Select(ctx, s)
	hasCatalog := func(l *Listing) bool { return len(l.Catalogs) > 0 }
	if err != nil || !slices.ContainsFunc(all, hasCatalog) {
		return CatalogID{}, err
	}
	l, err := chooseOne(ctx, s, all, hasCatalog)
	if err != nil {
		return CatalogID{}, err
	}
	return l.Last(), nil
}

// latestBy returns the last backup, or the one that is nearest before a time. A backup that seems
// older than the first is that of a wrong clock, and needs its exact time.
func latestBy(backups []Backup, at time.Time) (best Backup, ok bool) {
	for _, b := range backups {
		plausible := !b.Time.Before(backups[0].Time) || backups[0].Time.After(time.Now())
		if at.IsZero() || b.Time.Equal(at) ||
			b.Time.Before(at) && plausible && (!ok || !b.Time.Before(best.Time)) {
			best = b
			ok = true
		}
	}
	return best, ok
}

// chooseOne returns the only history that fits, and that no other such continues.
func chooseOne(
	ctx context.Context, s objstore.Store, all []*Listing, fits func(*Listing) bool,
) (*Listing, error) {
	candidates := slices.DeleteFunc(slices.Clone(all), func(l *Listing) bool { return !fits(l) })
	for _, l := range slices.Clone(candidates) {
		for range all { // a chain is no longer
			if len(candidates) == 1 || l == nil {
				break
			}
			l = predecessor(ctx, s, l, all)
			candidates = slices.DeleteFunc(candidates, func(c *Listing) bool { return c == l })
		}
	}
	if len(candidates) == 1 {
		return candidates[0], nil
	}
	var names []string
	what := "several histories of one cluster"
	for _, l := range candidates {
		names = append(names, l.Describe())
		if l.ClusterID() != candidates[0].ClusterID() {
			what = "several clusters"
		}
	}
	return nil, fmt.Errorf("the bucket has %s: choose %s with --history", what,
		strings.Join(names, " or "))
}

// predecessor returns the history of the same cluster at whose end l has begun, or nil.
func predecessor(ctx context.Context, s objstore.Store, l *Listing, all []*Listing) *Listing {
	if len(l.Catalogs) == 0 {
		return nil
	}
	c, err := ReadCatalog(ctx, s, l.Last().Key)
	if err != nil {
		return nil // the operator chooses
	}
	for _, other := range all {
		origin := CatalogNumber(c.Origin)
		if other != l && other.Owns(c.Origin) && other.ClusterID() == l.ClusterID() &&
			origin > 0 && origin >= other.Last().Number {
			return other
		}
	}
	return nil
}
