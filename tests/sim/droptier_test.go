package sim

import (
	"context"
	"math"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/bucket"
)

const deleteOnDisable = "remote.log.delete.on.disable"

// dropTier turns tiering off for trimmedTopic, and perhaps on again.
func (a admin) dropTier() {
	until := func(done func() bool) {
		for !a.draining.Load() && !done() && sleep(a.ctx, 200*time.Millisecond) {
		}
	}
	set := func(key, value string) {
		until(func() bool {
			err := a.setConfig(a.anyBroker(a.rng), kmsg.ConfigResourceTypeTopic, trimmedTopic,
				key, value)
			a.trace.notef("drop-tier: %s=%s: %v", key, value, err)
			return err == nil
		})
	}
	sleep(a.ctx, 2*time.Second+upTo(a.rng, faultTime*3/4))
	set("remote.storage.enable", "false")
	// A new tier may get a gap if the replicas start at different offsets (backup.md).
	if a.draining.Load() || a.trims() || oneIn(a.rng, 4) {
		return
	}
	a.bucket.dropped.Store(true)
	set(deleteOnDisable, "false") // so a late request cannot drop the new tier
	sleep(a.ctx, upTo(a.rng, pick(a.rng, 0, 4*time.Second)))
	for index := range int32(partitions) {
		until(func() bool { return a.alignStarts(topicPartition{trimmedTopic, index}) })
	}
	set("remote.storage.enable", "true")
}

// alignStarts deletes what the tier had, and reports whether every replica has done so.
func (s *sim) alignStarts(tp topicPartition) bool {
	p := partitionOf(s.image(), tp)
	start := int64(0)
	s.history.locked(func() { start = s.history.deleted[tp] })
	if p.Leader < 0 || s.trim(int(p.Leader), tp, start) != nil {
		return false
	}
	for _, id := range p.Replicas {
		if resp, err := s.fetch(int(id), 12, tp, start); err != nil || resp.LogStartOffset < start {
			return false
		}
	}
	return true
}

// noteCopied lets the start of trimmedTopic rise over the tiered pieces of a manifest. The images
// would not do, because the last one before the drop may go unseen.
func (s *sim) noteCopied(key string) {
	if !s.on["drop-tier"] || s.bucket.dropped.Load() || s.image() == nil {
		return
	}
	of, ok := bucket.HistoryOf(key).ParseKey(key)
	if t := s.image().Topic(trimmedTopic); !ok || t == nil || t.ID != of.Topic {
		return
	}
	m, _ := bucket.ReadManifest(context.Background(), s.bucket.store(), key) // fails for a piece
	h := &s.history
	tp := topicPartition{trimmedTopic, of.Partition}
	for _, p := range m.Pieces {
		if p.InTier(0, math.MaxInt64) {
			h.locked(func() { h.deleted[tp] = max(h.deleted[tp], p.Next) })
		}
	}
}
