package bucket

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sort"
	"time"

	"golang.org/x/sync/errgroup"

	"oncelog/internal/objstore"
	"oncelog/protocol"
)

// maxDeparted bounds the deleted topics that a full catalog remembers.
const maxDeparted = 10_000

// A Departure is a topic that a backup has had, and the next one lacks.
type Departure struct {
	Name    string        `json:"name"`
	ID      protocol.UUID `json:"id"`
	Backup  time.Time     `json:"backup"`  // the last backup with the topic
	Catalog int64         `json:"catalog"` // the number of the first one without it
}

// departures returns the topics that the backup of an update lacks.
func (s *State) departures(u Update) (all []Departure) {
	if s.Backup == nil || u.Backup == nil {
		return nil
	}
	for _, t := range s.Backup.SortedTopics() {
		if u.Backup.Topics[t.ID] == nil {
			all = append(all, Departure{t.Name, t.ID, s.Backup.Time, u.Number})
		}
	}
	return all
}

// keptDepartures returns the last ones whose backups may still exist.
func (s *State) keptDepartures(oldest int64) []Departure {
	kept := slices.DeleteFunc(slices.Clone(s.departed),
		func(d Departure) bool { return d.Catalog <= oldest })
	return kept[max(0, len(kept)-maxDeparted):]
}

// A Sighting is the last backup that has one topic. A name stands for several if a topic was
// deleted and created again.
type Sighting struct {
	Backup
	ID protocol.UUID
}

// FindTopic returns the topics with a name in the backups of a history, oldest first. known may be
// nil.
func (l *Listing) FindTopic(
	ctx context.Context, s objstore.Store, name string, known *State,
) (found []Sighting, err error) {
	err = l.withCurrent(ctx, s, func() (err error) {
		found, err = l.findTopic(ctx, s, name, known)
		return err
	})
	return found, err
}

func (l *Listing) findTopic(
	ctx context.Context, s objstore.Store, name string, known *State,
) ([]Sighting, error) {
	// A damaged backup must not hide the topics of the others.
	readable := Listing{legacy: slices.Clone(l.legacy)}
	found, err := readable.findInLegacyBackups(ctx, s, name)
	for n := 0; errors.Is(err, objstore.ErrDamaged) && n != len(readable.legacy); {
		n = len(readable.legacy)
		readable.legacy = slices.DeleteFunc(readable.legacy,
			func(p Backup) bool { return p.Key == objstore.DamagedKey(err) })
		found, err = readable.findInLegacyBackups(ctx, s, name)
	}
	if err != nil || len(l.Catalogs) == 0 {
		return found, err
	}
	state, err := Load(ctx, s, l.Last().Key, known)
	if err != nil {
		return nil, err
	}
	backups := l.Backups()
	add := func(id protocol.UUID, at time.Time) {
		if i := slices.IndexFunc(backups, func(b Backup) bool { return b.Time.Equal(at) }); i >= 0 {
			found = slices.DeleteFunc(found, func(s Sighting) bool { return s.ID == id })
			found = append(found, Sighting{backups[i], id})
		}
	}
	for _, d := range state.departed {
		if d.Name == name {
			add(d.ID, d.Backup)
		}
	}
	if t := state.Backup.TopicNamed(name); t != nil {
		add(t.ID, state.Backup.Time)
	}
	return found, nil
}

// maxProbes is the number of backups of v0.5.0 that a search reads at even distances.
const maxProbes = 64

// SearchesAll reports whether FindTopic misses no topic, however short its life.
func (l *Listing) SearchesAll() bool { return len(l.legacy) <= maxProbes }

// findInLegacyBackups searches the backups of v0.5.0, which list no deleted topics. Where two
// probes differ, it looks for the end of the first one's topic.
func (l *Listing) findInLegacyBackups(
	ctx context.Context, s objstore.Store, name string,
) (found []Sighting, err error) {
	idAt := func(i int) (id protocol.UUID, _ error) {
		snapshot, err := l.legacy[i].Read(ctx, s)
		if t := snapshot.TopicNamed(name); t != nil {
			id = t.ID
		}
		return id, err
	}
	ids := make([]protocol.UUID, min(len(l.legacy), maxProbes))
	position := func(probe int) int { return probe * (len(l.legacy) - 1) / max(1, len(ids)-1) }
	var reads errgroup.Group
	reads.SetLimit(parallelReads)
	for i := range ids {
		reads.Go(func() (err error) {
			ids[i], err = idAt(position(i))
			return err
		})
	}
	err = reads.Wait()
	for i, id := range ids {
		last := position(i)
		if id.IsZero() || i+1 < len(ids) && ids[i+1] == id {
			continue
		}
		if i+1 < len(ids) {
			last += sort.Search(position(i+1)-last-1, func(j int) bool {
				other, failed := idAt(last + 1 + j)
				err = cmp.Or(err, failed)
				return other != id
			})
		}
		found = append(found, Sighting{l.legacy[last], id})
	}
	return found, err
}
