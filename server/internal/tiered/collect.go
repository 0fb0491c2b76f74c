package tiered

import (
	"context"
	"errors"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"oncelog/cluster"
	"oncelog/internal/bucket"
	"oncelog/internal/objstore"
)

const (
	deleteWorkers = 16
	// listingCost is the wait between two collections for each object, which bounds the cost of the
	// listings at one request in five seconds.
	listingCost = 5 * time.Millisecond
)

func (s *Service) keepCollecting() {
	for wait := s.Duration(taskSetting); sleep(s.ctx, wait); {
		c := &collection{Service: s, image: s.Image()}
		err := error(nil)
		if s.directs() {
			err = c.run(s.ctx)
		}
		if s.ctx.Err() == nil && err != errOvertaken {
			s.problems.set(collectingWork, "", err)
		}
		wait = max(s.Duration(taskSetting), time.Duration(c.listed)*listingCost)
	}
}

// A base is the oldest state whose objects must stay.
type base struct {
	index int64 // of its image
	// log returns the state of a partition, and reports whether that exists.
	log func(bucket.LogID) (manifest string, passed int64, exists bool)
}

func baseOfImage(im *cluster.Image) *base {
	return &base{im.BucketIndex(), func(id bucket.LogID) (string, int64, bool) {
		l := im.RemoteLog(id.Topic, id.Partition)
		return l.Manifest, l.Passed, im.TopicByID(id.Topic) != nil
	}}
}

func baseOfPoint(p *bucket.Point) *base {
	logs := map[bucket.LogID]*bucket.Log{}
	for i := range p.Logs {
		logs[p.Logs[i].LogID] = &p.Logs[i]
	}
	return &base{p.Index, func(id bucket.LogID) (string, int64, bool) {
		if l := logs[id]; l != nil {
			return l.Manifest, l.Passed, true
		}
		return "", 0, false
	}}
}

// A collection is one pass over the bucket.
type collection struct {
	*Service
	image  *cluster.Image
	base   *base // nil while every point is younger than the retention
	fence  bool  // a point number must be taken before the first deletion
	listed int

	// Of the partition that is being listed.
	current    *bucket.LogID
	referenced map[string]bool // nil if the manifest is damaged
	damage     error
}

func (c *collection) run(ctx context.Context) error {
	// An old image would miss recent points.
	if err := c.barrier(ctx); err != nil {
		return err
	}
	c.image = c.Image()
	err := c.expirePoints(ctx)
	if err == errBreak {
		return nil
	}
	if err != nil {
		return err
	}
	home := c.home()
	deletions, deleting := errgroup.WithContext(ctx)
	deletions.SetLimit(deleteWorkers)
	for key, err := range c.store.List(deleting, string(home)) {
		u, ours := home.ParseKey(key)
		garbage := false
		c.listed++
		if err == nil && ours {
			garbage, err = c.isGarbage(deleting, key, u)
		}
		if err == nil && garbage {
			err = c.mayDelete(ctx)
		}
		if err != nil {
			if failed := deletions.Wait(); failed != nil {
				return failed
			}
			return err
		}
		if garbage {
			deletions.Go(func() error { return c.store.Delete(deleting, key) })
		}
	}
	return errors.Join(deletions.Wait(), c.damage)
}

func (c *collection) barrier(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, c.RequestTimeout())
	defer cancel()
	if c.Barrier(ctx) != nil {
		return errOvertaken
	}
	return nil
}

// mayDelete makes sure that no point which began before c.image can still be registered.
func (c *collection) mayDelete(ctx context.Context) error {
	if !c.owns.Load() {
		return errOvertaken
	}
	if !c.fence {
		return nil
	}
	b := c.image.Bucket()
	err := c.change(ctx, cluster.BucketChange{Point: b.Point + 1}, func(im *cluster.Image) bool {
		return im.Bucket().Point > b.Point && im.Bucket().Registered.Equal(b.Registered)
	})
	c.fence = err != nil
	if c.fence {
		return errOvertaken
	}
	return nil
}

// errBreak means that nothing is deleted yet, because objects and points from before a break may be
// unknown to the metadata.
var errBreak = errors.New("a break is too recent")

// expirePoints chooses the base, and deletes the points before it.
func (c *collection) expirePoints(ctx context.Context) error {
	id := c.image.ClusterID
	limit := time.Now().Add(-c.Duration(retentionSetting))
	broken := c.image.Bucket().Break
	if broken > limit.UnixMicro() {
		return errBreak
	}
	points, err := bucket.ListPoints(ctx, c.store, id)
	if err != nil {
		return err
	}
	old := 0
	for old < len(points) && points[old].Time.Before(limit) {
		old++
	}
	first := c.image.Bucket().Point + 1 // the number of the first point that stays
	idle := false
	c.director.locked(func() { idle = !c.director.busy && c.director.requested.IsZero() })
	if idle && c.pointsExpired(c.image) && old == len(points) {
		c.base = baseOfImage(c.image)
		c.fence = true
	} else if old == 0 {
		return nil
	} else if points[old-1].Number <= broken {
		return errBreak
	} else if p, err := points[old-1].Read(ctx, c.store); err != nil {
		return err
	} else {
		c.base = baseOfPoint(p)
		first = points[old-1].Number
	}
	for key, err := range c.store.List(ctx, c.home().Points()) {
		p, ours := bucket.ParsePoint(id, strings.TrimSuffix(key, objstore.TempSuffix))
		if err == nil && ours && p.Number < first {
			err = c.mayDelete(ctx)
			if err == nil {
				err = c.store.Delete(ctx, key)
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (c *collection) isGarbage(ctx context.Context, key string, u bucket.Upload) (bool, error) {
	if t := c.image.TopicByID(u.Topic); t != nil && uint(u.Partition) < uint(len(t.Partitions)) &&
		u.Index >= c.image.RemoteLog(u.Topic, u.Partition).Passed {
		return u.LeaderEpoch < t.Partitions[u.Partition].LeaderEpoch, nil // it is not recorded yet
	}
	if c.base == nil {
		return false, nil
	}
	manifest, passed, exists := c.base.log(u.LogID)
	if !exists {
		return u.Index < c.base.index, nil // a later one belongs to a later topic
	}
	if u.Index >= passed || key == manifest {
		return false, nil
	}
	if c.current == nil || *c.current != u.LogID {
		m, err := c.manifestOf(ctx, u.LogID, manifest)
		c.current = &u.LogID
		c.referenced = map[string]bool{}
		if errors.Is(err, objstore.ErrDamaged) {
			c.referenced = nil
			if c.Image().RemoteLog(u.Topic, u.Partition).Manifest == manifest {
				c.damage = err
			}
		} else if err != nil {
			return false, err
		}
		for _, p := range m.Pieces {
			c.referenced[p.Key] = true
		}
	}
	return c.referenced != nil && !c.referenced[key], nil
}

// manifestOf avoids a request for the partitions that this node leads.
func (c *collection) manifestOf(
	ctx context.Context, id bucket.LogID, key string,
) (bucket.Manifest, error) {
	c.mu.Lock()
	l := c.logs[id]
	c.mu.Unlock()
	if l != nil {
		if m := l.cached(cluster.RemoteLog{Manifest: key}); m != nil {
			return m.Manifest, nil
		}
	}
	return bucket.ReadManifest(ctx, c.store, key)
}
