package bucket

import (
	"context"
	"slices"
	"sort"
	"time"

	"oncelog/internal/objstore"
	"oncelog/protocol"
)

// maxDeparted bounds the deleted topics that a full catalog remembers.
const maxDeparted = 10_000

// A Departure is a topic that a backup has had, and the next one lacks.
type Departure struct {
	Name    string        `json:"name"`
	ID      protocol.UUID `json:"id"`
	Backup  time.Time     `json:"backup"`  // the last one with the topic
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
) ([]Sighting, error) {
	found, err := l.findInPoints(ctx, s, name)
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

// findInPoints looks at the first and the last backup of v0.5.0, which lists no deleted topics. If
// they differ, it searches for the end of the first one's topic.
func (l *Listing) findInPoints(
	ctx context.Context, s objstore.Store, name string,
) (found []Sighting, err error) {
	idAt := func(i int) (id protocol.UUID) {
		snapshot, failed := l.points[i].Read(ctx, s)
		if t := snapshot.TopicNamed(name); t != nil {
			id = t.ID
		}
		if failed != nil {
			err = failed
		}
		return id
	}
	n := len(l.points)
	if n == 0 {
		return nil, nil
	}
	first := idAt(0)
	last := idAt(n - 1)
	if first != last && !first.IsZero() {
		end := sort.Search(n, func(i int) bool { return i > 0 && idAt(i) != first })
		found = append(found, Sighting{l.points[end-1], first})
	}
	if !last.IsZero() {
		found = append(found, Sighting{l.points[n-1], last})
	}
	return found, err
}
