package bucket

import (
	"context"
	"errors"
	"slices"

	"golang.org/x/sync/errgroup"

	"oncelog/internal/objstore"
	"oncelog/protocol"
)

// A Sighting is the last backup that has one topic. A name stands for several if a topic was
// deleted and created again.
type Sighting struct {
	Backup
	ID protocol.UUID
}

// A topicSearch reads few of a history's backups, because those of one topic follow each other.
type topicSearch struct {
	store objstore.Store
	name  string
	// chains are the points of v0.5.0, and then each full catalog with those that depend on it.
	chains [][]Backup
	heads  map[int]protocol.UUID // the topic at the beginning of a chain, or zero
	found  []Sighting
}

// FindTopic returns the topics with a name in the backups of a history, oldest first. It may miss
// one that has lived for less than a tenth of the retention, unless it finds no other.
func (l *Listing) FindTopic(
	ctx context.Context, s objstore.Store, name string,
) ([]Sighting, error) {
	t := &topicSearch{store: s, name: name, heads: map[int]protocol.UUID{}}
	for _, p := range l.points {
		t.chains = append(t.chains, []Backup{p})
	}
	for _, id := range l.Catalogs {
		if id.Full {
			t.chains = append(t.chains, nil)
		}
		if n := len(t.chains); n > len(l.points) {
			t.chains[n-1] = append(t.chains[n-1], Backup{id.Key, id.Backup})
		}
	}
	last := len(t.chains) - 1
	if last < 0 {
		return nil, nil
	}
	err := t.searchBetween(ctx, 0, last)
	if err == nil {
		err = t.scan(ctx, last)
	}
	for i := last - 1; i >= 0 && err == nil && t.found == nil; i-- {
		err = t.scan(ctx, i)
	}
	return t.found, err
}

// searchBetween scans the chains in [from, to) in which a topic ends.
func (t *topicSearch) searchBetween(ctx context.Context, from, to int) error {
	first, err := t.head(ctx, from)
	if err != nil {
		return err
	}
	last, err := t.head(ctx, to)
	switch {
	case err != nil, first == last && (!first.IsZero() || to-from <= 1):
		return err
	case to-from == 1:
		return t.scan(ctx, from)
	}
	middle := (from + to) / 2
	if err := t.searchBetween(ctx, from, middle); err != nil {
		return err
	}
	return t.searchBetween(ctx, middle, to)
}

func (t *topicSearch) head(ctx context.Context, chain int) (protocol.UUID, error) {
	id, known := t.heads[chain]
	if b := t.chains[chain][0]; !known && !b.Time.IsZero() {
		snapshot, err := b.Read(ctx, t.store)
		if err != nil && !errors.Is(err, objstore.ErrDamaged) { // it may have expired just now
			return id, err
		}
		if topic := snapshot.TopicNamed(t.name); topic != nil {
			id = topic.ID
		}
		t.heads[chain] = id
	}
	return id, nil
}

// scan notes each backup of a chain that has the topic.
func (t *topicSearch) scan(ctx context.Context, chain int) error {
	id, err := t.head(ctx, chain)
	backups := t.chains[chain]
	changes := make([]*Catalog, len(backups))
	var reads errgroup.Group
	reads.SetLimit(parallelReads)
	for i := 1; i < len(backups) && err == nil; i++ {
		reads.Go(func() (err error) {
			changes[i], err = ReadCatalog(ctx, t.store, backups[i].Key)
			if errors.Is(err, objstore.ErrDamaged) {
				return nil
			}
			return err
		})
	}
	if err := errors.Join(err, reads.Wait()); err != nil {
		return err
	}
	for i, b := range backups {
		if i > 0 && changes[i] == nil {
			break // the later ones depend on it
		}
		if i > 0 {
			id = changes[i].Backup.topicAfter(id, t.name)
		}
		if !id.IsZero() {
			t.found = slices.DeleteFunc(t.found, func(s Sighting) bool { return s.ID == id })
			t.found = append(t.found, Sighting{b, id})
		}
	}
	return nil
}

// topicAfter returns the id of the topic with a name after c, which may be nil.
func (c *snapshotChange) topicAfter(before protocol.UUID, name string) protocol.UUID {
	if c == nil {
		return before
	}
	for _, t := range c.Topics {
		if t != nil && t.Name == name {
			return t.ID
		}
	}
	if slices.Contains(c.DeletedTopics, before) {
		return protocol.UUID{}
	}
	return before
}
