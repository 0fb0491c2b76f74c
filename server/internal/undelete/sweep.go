package undelete

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"oncelog/cluster"
	"oncelog/internal/sleep"
	"oncelog/partition"
)

const (
	// sweepInterval separates the looks at the disks while there are deleted topics.
	sweepInterval = time.Second
	// pressedInterval applies instead while topics are being given up.
	pressedInterval = 20 * time.Millisecond
)

type metrics struct {
	topics, bytes prometheus.Gauge
	givenUp       prometheus.Counter
}

func newMetrics(reg prometheus.Registerer) *metrics {
	m := &metrics{
		topics: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "oncelog_deleted_topics",
			Help: "Deleted topics of the cluster that can still be undeleted.",
		}),
		bytes: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "oncelog_deleted_topic_bytes",
			Help: "Size of the replicas of deleted topics that this node keeps.",
		}),
		givenUp: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "oncelog_deleted_topics_given_up_total",
			Help: "Deleted topics that this node has purged early, because it needed the space.",
		}),
	}
	reg.MustRegister(m.topics, m.bytes, m.givenUp)
	return m
}

// Start begins to purge topics. The reconciler must have started.
func (s *Service) Start() {
	ctx, cancel := context.WithCancel(context.Background())
	s.cancel = cancel
	s.running.Go(func() { s.run(ctx) })
}

// Stop waits for the goroutine of Start.
func (s *Service) Stop() {
	s.cancel()
	s.running.Wait()
}

func (s *Service) run(ctx context.Context) {
	relieved := time.Now()
	for ctx.Err() == nil {
		changed := s.node.Metadata.Load().Changed()
		im := s.node.Image()
		var bytes int64
		kept := s.opts.Replicas().Kept()
		for _, k := range kept {
			bytes += k.Bytes()
		}
		s.metrics.topics.Set(float64(im.NumDeletedTopics()))
		s.metrics.bytes.Set(float64(bytes))
		if im.NumDeletedTopics() == 0 && len(kept) == 0 {
			sleep.OrWake(ctx, time.Hour, nil, changed)
			relieved = time.Now()
			continue
		}
		wait := sweepInterval
		// The space of a removal is not free yet, and the next topic may not be needed.
		removing := slices.ContainsFunc(kept, func(k *partition.Kept) bool { return k.Removing })
		if removing || s.giveUp(ctx, im, relieved) {
			relieved = time.Now()
			wait = pressedInterval
		}
		s.expire(ctx, im)
		sleep.For(ctx, wait)
	}
}

// giveUp purges deleted topics with records on a disk that is crowded, or that a write has found
// full since a time. It reports whether it has purged one.
func (s *Service) giveUp(ctx context.Context, im *cluster.Image, since time.Time) (purged bool) {
	if s.node.HoldsCleanup.Load() {
		return false
	}
	crowded := s.opts.Crowded()
	sizes := map[*cluster.DeletedTopic]int64{}
	for _, k := range s.opts.Replicas().Kept() {
		t := im.DeletedTopic(k.TopicID)
		pressed := slices.Contains(crowded, k.Dir) || k.Dir.FullSince(since)
		if t != nil && pressed && k.Bytes() > 0 {
			sizes[t] += k.Bytes()
		}
	}
	ctx, cancel := context.WithTimeout(ctx, s.node.RequestTimeout())
	defer cancel()
	for _, t := range victims(sizes) {
		log := s.opts.Logger.With("topic", t.Name, "id", t.ID, "bytes", sizes[t])
		if err := s.purge(ctx, cluster.PurgeOrder{TopicID: t.ID, Index: t.Index}); err != nil {
			log.Debug("cannot give up a deleted topic", "err", err)
			break
		}
		purged = true
		s.metrics.givenUp.Inc()
		log.Warn("gave up a deleted topic, because the disk needs the space")
	}
	return purged
}

// victims returns the oldest topics that free a share of all bytes, so that a few rounds make room.
// It spares the topics that are far below the average size, and so would free almost nothing.
func victims(sizes map[*cluster.DeletedTopic]int64) (chosen []*cluster.DeletedTopic) {
	const share = 20
	var total, freed int64
	for _, size := range sizes {
		total += size
	}
	for _, t := range slices.SortedFunc(maps.Keys(sizes), func(a, b *cluster.DeletedTopic) int {
		return cmp.Or(cmp.Compare(a.Index, b.Index), cmp.Compare(a.Name, b.Name))
	}) {
		if freed <= total/share && sizes[t] >= total/int64(len(sizes))/share {
			chosen = append(chosen, t)
			freed += sizes[t]
		}
	}
	return chosen
}

// expire purges the topics whose time is over. Every broker tries, and the controller decides.
func (s *Service) expire(ctx context.Context, im *cluster.Image) {
	ctx, cancel := context.WithTimeout(ctx, s.node.RequestTimeout())
	defer cancel()
	for t := range im.DeletedTopics() {
		if time.Now().Before(t.Expires) || s.node.HoldsCleanup.Load() ||
			s.node.Image().DeletedTopic(t.ID) == nil {
			continue
		}
		err := s.purge(ctx, cluster.PurgeOrder{TopicID: t.ID, Index: t.Index, IfExpired: true})
		if err != nil {
			return // The next sweep tries again.
		}
		s.opts.Logger.Info("a deleted topic has expired", "topic", t.Name, "id", t.ID)
	}
}
