package bucket

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"oncelog/internal/objstore"
)

const (
	// A full catalog follows minChain others if they are as large as it, and otherwise maxChain.
	minChain = 100
	maxChain = 1000
	// fullsPerRetention bounds how much longer than the retention a catalog stays.
	fullsPerRetention = 10
	maxFulls          = 1000
)

// A Header is the part of a catalog that each one repeats.
type Header struct {
	Previous string `json:"previous,omitempty"` // the catalog that it changes; "" if it is full
	// Origin is the last catalog, or else the directory, of the history from which this one has
	// parted.
	Origin string    `json:"origin,omitempty"`
	Time   time.Time `json:"time"`
	// Age is how long the cluster has run in this history, by a monotonic clock. Retention is the
	// highest backup.retention.ms since the last full catalog.
	Age       time.Duration `json:"age"`
	Retention time.Duration `json:"retention"`
	// Generation counts the backups. A pack of an earlier one that is not in use never will be.
	Generation int64 `json:"generation,omitempty"`
	Summary    `json:"summary,omitzero"`
}

// A Catalog is one link in the chain of a history.
type Catalog struct {
	Key string `json:"-"`
	Header
	Fulls  []string        `json:"fulls,omitempty"` // only in a full one; see State
	Tiers  *snapshotChange `json:"tiers"`
	Backup *snapshotChange `json:"backup,omitempty"`
	// Holed has the packs of which a part has just become unused, or all such in a full catalog.
	Holed map[string]time.Duration `json:"holed,omitempty"`
	// Departed has likewise the topics that the last backup lacks.
	Departed []Departure `json:"departed,omitempty"`
}

// A State is what a catalog and its predecessors say together. It is immutable.
type State struct {
	Header
	History History
	Chain   []string // from the last full catalog on; empty before the first
	// Fulls are full catalogs of this chain, oldest first. They include the oldest that exists. The
	// directory may have others, whose upload has arrived after its writer was replaced.
	Fulls  []string
	Tiers  *Snapshot
	Backup *Snapshot // the last one; nil if there is none

	used                     map[string]packUse
	holed                    map[string]time.Duration // the Age since when
	departed                 []Departure
	fullWeight, changeWeight int
}

// packUse is what a backup needs of a pack.
type packUse struct {
	bytes, largest int64
	trimmed        bool // a piece has offsets below the start of its log
}

// Key returns that of the last catalog, or "".
func (s *State) Key() string {
	if len(s.Chain) == 0 {
		return ""
	}
	return s.Chain[len(s.Chain)-1]
}

// An Update is the input of the next catalog.
type Update struct {
	Number    int64
	Tiers     *Snapshot
	Backup    *Snapshot     // nil to keep the last one
	Elapsed   time.Duration // since the last catalog
	Retention time.Duration
	Full      bool
	// Abandon lets a full catalog give up the packs of the backups that have failed.
	Abandon bool
	// Oldest is the number below which no catalog exists any more.
	Oldest int64
	Suffix string // of the key; see objstore.KeySuffix
}

// NeedsFull reports whether the next catalog should be full.
func (s *State) NeedsFull(elapsed, retention time.Duration) bool {
	if len(s.Chain) == 0 {
		return true
	}
	last, _ := ParseCatalog(s.Chain[0])
	return len(s.Chain) >= maxChain || len(s.Chain) >= minChain && s.changeWeight >= s.fullWeight ||
		s.Age+elapsed-last.Age >= retention/fullsPerRetention
}

// Next returns the catalog that follows s.
func (s *State) Next(u Update) *Catalog {
	backup := cmp.Or(u.Backup, s.Backup)
	c := &Catalog{Header: s.Header}
	c.Time = u.Tiers.Time
	c.Age += u.Elapsed
	c.Retention = max(s.Retention, u.Retention)
	c.Summary = backup.Summary()
	if u.Backup != nil || u.Full && u.Abandon {
		c.Generation++
	}
	id := CatalogID{Number: u.Number, Full: u.Full, Age: c.Age, Keep: c.Retention}
	if backup != nil {
		id.Backup = backup.Time
	}
	c.Key = s.History.newCatalogKey(id, u.Suffix)
	c.Holed = s.newHoles(u.Backup, c.Age)
	c.Departed = s.departures(u)
	if !u.Full {
		c.Previous = s.Key()
		c.Tiers = diff(s.Tiers, u.Tiers)
		if u.Backup != nil {
			c.Backup = diff(s.Backup, u.Backup)
		}
		return c
	}
	c.Previous = ""
	c.Retention = u.Retention
	c.Fulls = thin(slices.DeleteFunc(slices.Clone(s.Fulls),
		func(key string) bool { return CatalogNumber(key) < u.Oldest }))
	c.Tiers = diff(nil, u.Tiers)
	if backup != nil {
		c.Backup = diff(nil, backup)
	}
	maps.Copy(c.Holed, s.holed)
	c.Departed = append(s.keptDepartures(u.Oldest), c.Departed...)
	return c
}

// thin drops every second key of the older half if there are too many, as in a bucket that refuses
// deletions. That only makes the steps of the expiry larger.
func thin(fulls []string) (kept []string) {
	for i, key := range fulls {
		if len(fulls) < maxFulls || i%2 == 0 || i > len(fulls)/2 {
			kept = append(kept, key)
		}
	}
	return kept
}

func (s *State) newHoles(backup *Snapshot, age time.Duration) map[string]time.Duration {
	holed := map[string]time.Duration{}
	for key, use := range packsOf(backup) {
		_, size, _ := ParsePackKey(key)
		if _, known := s.holed[key]; !known && (use.bytes < size || use.trimmed) {
			holed[key] = age
		}
	}
	return holed
}

func packsOf(backup *Snapshot) map[string]packUse {
	used := map[string]packUse{}
	if backup == nil {
		return used
	}
	for _, l := range backup.Logs {
		for i := range l.Pieces {
			p := &l.Pieces[i]
			use := used[p.Key]
			use.bytes += p.Bytes
			use.largest = max(use.largest, p.Bytes)
			use.trimmed = use.trimmed || p.Base < l.Start && p.Last >= l.Start
			used[p.Key] = use
		}
	}
	return used
}

// With returns the state after the catalogs. Only the first of them may be full.
func (s *State) With(catalogs ...*Catalog) (*State, error) {
	next := *s
	if first := catalogs[0]; first.Previous == "" {
		next = State{History: s.History, Fulls: append(slices.Clip(first.Fulls), first.Key)}
	}
	next.Chain = slices.Clip(next.Chain)
	next.departed = slices.Clip(next.departed)
	holed := map[string]time.Duration{}
	maps.Copy(holed, next.holed)
	var tiers, backups []*snapshotChange
	for _, c := range catalogs {
		next.Header = c.Header
		next.Chain = append(next.Chain, c.Key)
		tiers = append(tiers, c.Tiers)
		backups = append(backups, c.Backup)
		maps.Copy(holed, c.Holed)
		next.departed = append(next.departed, c.Departed...)
		weight := 1 + c.Tiers.weight() + c.Backup.weight()
		if c.Previous == "" {
			next.fullWeight = weight
		} else {
			next.changeWeight += weight
		}
	}
	next.Tiers = cmp.Or(next.Tiers.applied(tiers), new(Snapshot))
	err := next.Tiers.check()
	if backup := next.Backup.applied(backups); backup != next.Backup {
		next.Backup = backup
		next.used = packsOf(backup)
		err = cmp.Or(err, backup.check())
	}
	if err != nil {
		return nil, objstore.Corrupt(next.Key(), err)
	}
	maps.DeleteFunc(holed, func(key string, _ time.Duration) bool { return !next.Uses(key) })
	next.holed = holed
	return &next, nil
}

// Uses reports whether the last backup has a piece in a pack.
func (s *State) Uses(pack string) bool {
	_, ok := s.used[pack]
	return ok
}

const (
	// LargePiece is the size from which a piece is not merged with others.
	LargePiece = 4 << 20
	// MergeInterval is the number of backups between two merges of a partition's small pieces.
	MergeInterval = 32
)

// Wasteful returns the packs whose remaining pieces the next backup uploads again, sorted. An
// unused part may hold deleted records, so it must not stay for longer than the retention. A pack
// of small pieces goes earlier if half of it is unused, once merges have had their turn.
func (s *State) Wasteful(retention time.Duration) (keys []string) {
	for key, since := range s.holed {
		generation, size, _ := ParsePackKey(key)
		use := s.used[key]
		sparse := use.largest < LargePiece && 2*use.bytes <= size &&
			s.Generation-generation > MergeInterval
		if sparse || s.Age-since > retention {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	return keys
}

// Boundary returns the newest full catalog whose predecessors have all expired, each by its own
// retention too. Its key is "" if there is none.
func (s *State) Boundary(l *Listing, retention time.Duration) (boundary CatalogID) {
	first := len(l.legacy) == 0 // nothing that can be restored precedes it
	for _, id := range l.Catalogs {
		if !id.Full {
			continue
		}
		if !first && s.Age-id.Age <= max(retention, id.Keep) {
			break
		}
		first = false
		if slices.Contains(s.Fulls, id.Key) {
			boundary = id
		}
	}
	return boundary
}

// LongestKeep returns the highest retention with which a catalog that exists was written.
func (l *Listing) LongestKeep() (keep time.Duration) {
	first := len(l.legacy) == 0
	for _, id := range l.Catalogs {
		if !first {
			keep = max(keep, id.Keep)
		}
		first = first && !id.Full
	}
	return keep
}
