package bucket

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"oncelog/cluster"
	"oncelog/config"
	"oncelog/internal/objstore"
	"oncelog/protocol"
	"oncelog/protocol/report"
)

// SkippedEpochs is added to the leader epochs. Clients that still run have seen later ones than the
// backup has, and ignore metadata with a lower one.
const SkippedEpochs = 100_000

// plan chooses the settings of the topics and the directories of the partitions.
func (r *restorer) plan(ctx context.Context) error {
	s := r.snapshot
	access := r.image.Access()
	h := r.Backup.History()
	r.result = Restored{
		Point: s.Time, Source: h.ClusterID(), History: h.Name(), Topics: s.Summary().Topics,
		Groups: s.Groups, Users: len(access.Users), ACLs: len(access.ACLs), Aborted: s.Open,
		Omitted: append([]string{}, s.Omitted...), Expired: []string{}, Local: []string{},
		Defaults: []string{}, Shorter: []string{}, Losses: []report.Loss{},
	}
	// Running clients may hold ids from after the backup, or from another restore of it.
	r.adoption.NextProducerID = max(time.Now().UnixMicro(), s.NextProducerID+1<<36)
	r.configs = map[protocol.UUID]*config.Topic{}
	broker := r.image.BrokerConfig(r.Config, r.Config.NodeID())
	defaults, shorter := s.DifferingDefaults(broker)
	r.result.DroppedDefaults = shorter
	for _, key := range slices.Sorted(maps.Keys(defaults)) {
		r.result.Defaults = append(r.result.Defaults, key+"="+defaults[key])
	}
	for _, key := range keptSettings {
		if old, err := strconv.ParseInt(s.Defaults[key], 10, 64); err == nil &&
			old > broker.Int(key) {
			r.result.Shorter = append(r.result.Shorter, fmt.Sprint(key, "=", old))
		}
	}
	for _, t := range s.SortedTopics() {
		if err := r.planTopic(t, broker); err != nil {
			return fmt.Errorf("topic %s: %w", t.Name, err)
		}
	}
	if err := r.planSharing(ctx); err != nil {
		return err
	}
	r.place()
	return r.checkBudget(broker)
}

func (r *restorer) planTopic(t *Topic, broker *config.Broker) error {
	plan, err := r.snapshot.PlanTopic(t, broker, r.TopicConfigs)
	if err != nil {
		return err
	}
	if plan.Untiered {
		r.result.Local = append(r.result.Local, t.Name)
	}
	if plan.Expiring {
		r.result.Expired = append(r.result.Expired, t.Name)
	}
	adopted := cluster.AdoptedTopic{Name: t.Name, ID: t.ID, Configs: plan.Configs}
	for i := range t.Partitions {
		adopted.Partitions = append(adopted.Partitions,
			cluster.AdoptedPartition{LeaderEpoch: t.LeaderEpoch + SkippedEpochs})
		id := LogID{t.ID, i}
		if t.Name != cluster.TransactionState {
			r.logs = append(r.logs, r.snapshot.LogOf(id))
		}
	}
	r.configs[t.ID] = plan.Effective
	r.adoption.Topics = append(r.adoption.Topics, adopted)
	return nil
}

// planSharing chooses the tiers that stay in the bucket. One that is incomplete is downloaded if
// the restore is partial.
func (r *restorer) planSharing(ctx context.Context) error {
	r.shared = map[LogID]bool{}
	return r.eachLog(ctx, func(ctx context.Context, l *Log) error {
		if !r.KeepTiered || !r.configs[l.Topic].Tiered || l.Start >= l.TieredEnd {
			return nil
		}
		err := r.checkTier(ctx, l)
		if errors.Is(err, objstore.ErrDamaged) && r.Partial {
			return nil
		}
		r.mu.Lock()
		defer r.mu.Unlock()
		r.shared[l.LogID] = true
		return err
	})
}

// checkTier returns an error unless each object of a log's tier exists.
func (r *restorer) checkTier(ctx context.Context, l *Log) error {
	pieces, err := r.snapshot.PiecesOf(ctx, r.store, l)
	if err != nil {
		return err
	}
	a := &Audit{store: r.store, state: new(State), unseen: map[string]bool{}}
	next := l.Start
	for _, p := range pieces {
		if p.InTier(l.Start, l.TieredEnd) && p.Base <= next {
			r.noteAge(l, p.MaxTime)
			a.unseen[p.Key] = true
			next = p.Next
		}
	}
	if next < l.TieredEnd {
		return refuseLoss(next, l.TieredEnd, errAbsent)
	}
	if err := a.Finish(ctx); err != nil || a.Damaged == nil {
		return err
	}
	return objstore.Missing(a.Damaged[0])
}

var errPeeked = errors.New("the first batch has been read")

// peekAges calls noteAge for the first batch of each log, for a restore that may not download it.
func (r *restorer) peekAges(ctx context.Context) error {
	quiet := &download{store: r.store, snapshot: r.snapshot} // It reports no progress.
	defer func() { slices.Sort(r.result.Expired) }()
	return r.eachLog(ctx, func(ctx context.Context, l *Log) error {
		cfg := r.configs[l.Topic]
		if !cfg.CleanupDelete || cfg.RetentionMs < 0 && cfg.RetentionBytes < 0 {
			return nil
		}
		b := NewBuilder(r.localStart(l), func(run []byte) error {
			r.noteAge(l, protocol.Batch(run).Header().MaxTimestamp)
			return errPeeked
		})
		err := quiet.build(ctx, l, b, nil)
		// The download judges damage.
		if errors.Is(err, errPeeked) || errors.Is(err, errAbsent) || objstore.IsLasting(err) {
			return nil
		}
		return err
	})
}

// noteAge names the topic of l if retention deletes a record with a timestamp.
func (r *restorer) noteAge(l *Log, timestamp int64) {
	cfg := r.configs[l.Topic]
	old := cfg.RetentionMs >= 0 && timestamp >= 0 &&
		time.Now().UnixMilli()-timestamp > cfg.RetentionMs
	large := cfg.RetentionBytes >= 0 && l.Bytes > cfg.RetentionBytes+int64(cfg.SegmentBytes)
	name := r.snapshot.Topics[l.Topic].Name
	if cfg.CleanupDelete && (old || large) {
		r.mu.Lock()
		defer r.mu.Unlock()
		if !slices.Contains(r.result.Expired, name) {
			r.result.Expired = append(r.result.Expired, name)
		}
	}
}

func (r *restorer) place() {
	r.places = map[LogID]string{}
	used := make([]int64, len(r.dirs))
	for _, l := range r.logs {
		emptiest := slices.Index(used, slices.Min(used))
		bytes := l.Bytes
		if r.shared[l.LogID] {
			bytes -= l.TieredBytes
			r.result.Tiered += l.TieredBytes
		}
		r.places[l.LogID] = r.dirs[emptiest]
		used[emptiest] += bytes + 1
		r.result.Downloaded += bytes
	}
	r.total = r.result.Downloaded
}

// localStart returns the first offset that is downloaded.
func (r *restorer) localStart(l *Log) int64 {
	if r.shared[l.LogID] {
		return l.TieredEnd
	}
	return l.Start
}
