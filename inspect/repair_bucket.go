package inspect

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"oncelog/cluster"
	"oncelog/internal/bucket"
	"oncelog/internal/prose"
)

// readBucket takes the topics and the settings from the node's bucket, if that knows more than the
// remains of the metadata. It returns nil without a bucket.
func (r *repairer) readBucket(ctx context.Context) (*bucket.Remains, error) {
	store, err := bucket.OpenOwn(r.o.Config)
	if err != nil || store == nil {
		return nil, err
	}
	remains, err := bucket.FindRemains(ctx, store, r.adoption.ClusterID, r.o.History)
	if errors.Is(err, bucket.ErrNoHistory) {
		return nil, fmt.Errorf("%w: mount it or correct remote.log.storage.url; if no topic was "+
			`tiered, pass "--set remote.log.storage.url="`, err)
	}
	if err != nil {
		return nil, fmt.Errorf("the tiers and the settings must come from the bucket: %w", err)
	}
	s := remains.Snapshot
	if !r.isOlderThan(s) {
		return remains, nil
	}
	if r.salvaged.ClusterID == "" {
		r.salvaged, err = cluster.DecodeBackup(s.Metadata)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", remains.Origin, err)
		}
	}
	clear(r.topics)
	for _, t := range s.Topics {
		topic := r.newTopic(t.Name, t.ID)
		topic.Configs = map[string]string{}
		maps.Copy(topic.Configs, t.Configs)
		topic.Partitions = slices.Repeat(
			[]cluster.AdoptedPartition{{LeaderEpoch: t.LeaderEpoch + 1}}, int(t.Partitions))
	}
	r.o.Tell(fmt.Sprintf("the bucket has the topics and their settings as of %s",
		s.Time.Format(time.RFC3339)))
	return remains, nil
}

func (r *repairer) isOlderThan(s *bucket.Snapshot) bool { return r.salvagedIndex < s.Index }

// findTiers gives each partition the tiered records that precede its log. The node then continues
// in a new history.
func (r *repairer) findTiers(ctx context.Context, remains *bucket.Remains) error {
	r.adoption.Bucket = cluster.Bucket{
		Origin: remains.Origin, Parted: true, KeyID: remains.KeyID(),
	}
	for _, name := range slices.Sorted(maps.Keys(r.topics)) {
		t := r.topics[name]
		tiers := 0
		for i := range t.Partitions {
			id := bucket.LogID{Topic: t.ID, Partition: int32(i)}
			localStart, ok := r.localStarts[id]
			if !ok {
				localStart = math.MaxInt64
			}
			b, err := remains.Tier(ctx, r.knownTier(remains.Snapshot, id), localStart)
			if err != nil {
				return fmt.Errorf("the tier of %s-%d cannot be read: %w", name, i, err)
			}
			if b.Start < b.TieredEnd {
				tiers++
				r.adoption.Tiers = append(r.adoption.Tiers, b.Record())
			}
		}
		if tiers > 0 {
			t.Configs["remote.storage.enable"] = "true"
			r.o.Tell(fmt.Sprintf("topic %s: the bucket has tiered records of %s", name,
				prose.Count(tiers, "partition")))
		}
	}
	return nil
}

// knownTier returns the later of what a snapshot and the remains of the metadata say of a tier.
func (r *repairer) knownTier(s *bucket.Snapshot, id bucket.LogID) bucket.Bounds {
	if !r.isOlderThan(s) {
		return bucket.BoundsOf(r.salvaged.RemoteLog(id.Topic, id.Partition))
	}
	if l := s.Logs[id]; l != nil {
		return l.Bounds
	}
	return bucket.Bounds{LogID: id}
}
