package bucket

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"oncelog/cluster"
	"oncelog/config"
	"oncelog/internal/objstore"
	"oncelog/internal/setting"
	"oncelog/protocol/report"
)

// A Source reads single partitions of a backup. It is safe for concurrent use.
type Source struct {
	*Snapshot
	download *download
}

// OpenSource reads the description of a backup.
func OpenSource(ctx context.Context, s objstore.Store, b Backup, w Watcher) (*Source, error) {
	d := newDownload(s, b.History(), w)
	var err error
	d.snapshot, err = b.Read(ctx, d.store)
	return &Source{d.snapshot, d}, err
}

// LogOf returns a partition, which is empty if it has never had a record.
func (s *Snapshot) LogOf(id LogID) *Log {
	return cmp.Or(s.Logs[id], &Log{Bounds: Bounds{LogID: id}})
}

// Build passes on the batches that b lacks of a log. Damage ends it, unless there is lose, which is
// called before b leaves out the damaged records.
func (s *Source) Build(
	ctx context.Context, l *Log, b *Builder, lose func(report.Loss) error,
) error {
	return s.download.build(ctx, l, b, lose)
}

func (d *download) build(
	ctx context.Context, l *Log, b *Builder, lose func(report.Loss) error,
) error {
	if b.next >= l.End {
		return nil
	}
	pieces, err := d.snapshot.PiecesOf(ctx, d.store, l)
	if errors.Is(err, objstore.ErrDamaged) && lose != nil {
		var found Manifest
		found, err = RebuildManifest(ctx, d.store, l.Manifest, l.Start, l.TieredEnd)
		pieces = append(found.Pieces, pieces...)
	}
	if err != nil {
		return err
	}
	to := sink{b.Append, refuseLoss}
	if lose != nil {
		to.lose = func(from, to int64, cause error) error {
			loss := b.describeLoss(from, to)
			loss.Partition = d.snapshot.NameOf(l.LogID)
			loss.Reason = cause.Error()
			if err := lose(loss); err != nil {
				return err
			}
			return b.Lose(to)
		}
	}
	return d.readLog(ctx, l, pieces, b.next, to)
}

// A TopicPlan has the settings with which a topic behaves on a broker as it did.
type TopicPlan struct {
	Configs   map[string]string
	Effective *config.Topic
	// Untiered means that it was tiered, which the broker does not allow. Expiring means that the
	// backup is so old that retention will delete many of its records.
	Untiered, Expiring bool
}

// PlanTopic returns the settings of t. overrides come last, unless t is internal.
func (s *Snapshot) PlanTopic(
	t *Topic, broker *config.Broker, overrides map[string]string,
) (p TopicPlan, err error) {
	internal := cluster.IsInternal(t.Name)
	p.Configs = map[string]string{}
	if !internal {
		p.Configs, _ = s.DifferingDefaults(broker)
	}
	maps.Copy(p.Configs, t.Configs)
	maps.DeleteFunc(p.Configs, // These settings name the replicas of an old reassignment.
		func(key, _ string) bool { return strings.HasSuffix(key, ".throttled.replicas") })
	if !internal {
		maps.Copy(p.Configs, overrides)
	}
	if cluster.EnablesTier(p.Configs) && !broker.Bool("remote.log.storage.system.enable") {
		delete(p.Configs, "remote.storage.enable")
		p.Untiered = true
	}
	if err := broker.CheckTopicChange(nil, p.Configs); err != nil {
		return p, err
	}
	cfg := broker.Topic(p.Configs)
	p.Effective = cfg
	p.Expiring = !internal && cfg.CleanupDelete && cfg.RetentionMs >= 0 &&
		cfg.RetentionMs/10 < time.Since(s.Time).Milliseconds()
	return p, nil
}

// DifferingDefaults returns the settings that a topic needs to behave on a broker as it did. It
// leaves out those that keep fewer records than the broker does, and names them in shorter. The
// operator may have raised a retention since the backup.
func (s *Snapshot) DifferingDefaults(
	broker *config.Broker,
) (differing map[string]string, shorter []string) {
	differing = map[string]string{}
	for key, value := range s.Defaults {
		own, known := broker.DescribeTopic(key, nil)
		switch {
		case !known || own.Value == value || config.CheckTopic(key, value) != nil:
		case setting.KeepsLess(key, own.Value, value) && !setting.KeepsLess(key, value, own.Value):
			shorter = append(shorter, key+"="+value)
		default:
			differing[key] = value
		}
	}
	slices.Sort(shorter)
	return differing, shorter
}
