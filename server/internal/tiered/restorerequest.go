package tiered

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/cluster"
	"oncelog/internal/bucket"
	"oncelog/internal/prose"
	"oncelog/network"
	"oncelog/protocol"
	"oncelog/protocol/report"
	"oncelog/server/internal/control"
	"oncelog/server/internal/handler"
)

// A RestoreRequest is the request of report.OpRestore.
type RestoreRequest struct {
	Restore report.RestoreRequest `json:"restore"`
}

// Audit describes the request for the audit log.
func (req RestoreRequest) Audit() control.Audit {
	r := req.Restore
	return control.Audit{Details: []any{"topic", r.Topic, "as", r.As, "dryRun", r.DryRun}}
}

// Restore begins to restore a topic. A request for a topic that is being restored joins that
// restore.
func (s *Service) Restore(
	ctx context.Context, _ *network.Request, req RestoreRequest,
) (report.TopicRestore, error) {
	r, err := s.link.requestRestore(ctx, req.Restore, s.history.state.Load())
	if err != nil {
		return r, handler.WithMessage(kerr.InvalidRequest, "%v", err)
	}
	return r, nil
}

func (l *link) requestRestore(
	ctx context.Context, req report.RestoreRequest, known *bucket.State,
) (r report.TopicRestore, err error) {
	name := cmp.Or(req.As, req.Topic)
	switch {
	case l.store == nil:
		return r, fmt.Errorf("the cluster has no bucket, because %w", errNoBucket)
	case cluster.IsInternal(name) || cluster.IsInternal(req.Topic):
		return r, errors.New("an internal topic returns only with the whole cluster")
	case cluster.CheckTopicName(name) != nil:
		return r, fmt.Errorf("%.300q is no name for a topic", name)
	case req.SkipOffsets < 0:
		return r, errors.New("the number of skipped offsets is negative")
	}
	im, err := l.barrier(ctx)
	if err != nil {
		return r, err
	}
	existing := im.Topic(name)
	if existing != nil && im.Restoring(existing.ID) != nil {
		return l.joinRestore(ctx, *im.Restoring(existing.ID), req)
	}
	t, err := l.planRestore(ctx, im, req, known)
	switch {
	case err != nil:
		return r, bucket.AdviseOnCatalog(ctx, l.store, err)
	case existing != nil:
		return r, nameInUse(im, existing, t)
	case req.DryRun:
		return t.TopicRestore, nil
	}
	err = l.changeRestore(ctx, cluster.RestoreChange{TopicID: t.TopicID, Begin: t},
		func(im *cluster.Image) bool { return im.TopicByID(t.TopicID) != nil })
	if created := l.node.Image().Topic(name); err != nil && created != nil {
		return r, nameInUse(im, created, t)
	}
	return t.TopicRestore, err
}

func (l *link) changeRestore(
	ctx context.Context, c cluster.RestoreChange, done func(*cluster.Image) bool,
) error {
	return l.change(ctx, cluster.BucketChange{Restore: &c}, done)
}

func (l *link) joinRestore(
	ctx context.Context, r report.TopicRestore, req report.RestoreRequest,
) (report.TopicRestore, error) {
	otherBackup := !req.At.IsZero() && req.At.Before(r.Time) ||
		req.History != "" && req.History != bucket.HistoryOf(r.Backup).Name()
	if r.Source != req.Topic || otherBackup {
		return r, fmt.Errorf(`%s is being restored from %s in the backup %s: wait for that, or `+
			`end it with "oncelog topic delete"`, r.Topic, r.Source, bucket.FormatTime(r.Time))
	}
	if !req.Partial || r.Partial || req.DryRun {
		return r, nil
	}
	return r, l.changeRestore(ctx, cluster.RestoreChange{TopicID: r.TopicID, Partial: true},
		func(im *cluster.Image) bool {
			now := im.Restoring(r.TopicID)
			return now == nil || now.Partial
		})
}

func nameInUse(im *cluster.Image, existing *cluster.Topic, t *cluster.RestoredTopic) error {
	if existing.ID == t.SourceID || t.Topic != t.Source {
		return fmt.Errorf("the topic %s exists: choose another name with --as", t.Topic)
	}
	if slices.ContainsFunc(im.Restores(),
		func(r report.TopicRestore) bool { return r.TopicID == existing.ID }) {
		return fmt.Errorf("%s has been restored already: choose another name with --as, or delete "+
			"it and repeat this command with --at %s", t.Topic, bucket.FormatTime(t.Time))
	}
	return fmt.Errorf("%s has been created again since the backup, perhaps by a producer, and has "+
		`%s: restore beside it with --as NAME --at %s; or stop its producers, save its records `+
		`with "oncelog consume --json", delete it, and restore with that --at`, t.Topic,
		prose.Count(len(existing.Partitions), "partition"), bucket.FormatTime(t.Time))
}

func (l *link) planRestore(
	ctx context.Context, im *cluster.Image, req report.RestoreRequest, known *bucket.State,
) (*cluster.RestoredTopic, error) {
	b, err := l.findBackup(ctx, im, req, known)
	if err != nil {
		return nil, err
	}
	s, err := b.Read(ctx, l.store)
	if err != nil {
		return nil, err
	}
	source := s.TopicNamed(req.Topic)
	if source == nil {
		return nil, fmt.Errorf("the backup %s has no topic %.300q: leave out --at to take the "+
			"last one that has it", bucket.FormatTime(b.Time), req.Topic)
	}
	plan, err := s.PlanTopic(source, l.node.Config(), req.Configs)
	if err != nil {
		return nil, err
	}
	return &cluster.RestoredTopic{
		TopicRestore: report.TopicRestore{
			Topic: cmp.Or(req.As, req.Topic), TopicID: protocol.NewUUID(),
			Phase: report.RestoringOffsets, Backup: b.Key, Time: s.Time, Source: source.Name,
			SourceID: source.ID, Partial: req.Partial, SkipOffsets: req.SkipOffsets,
			Partitions: source.Partitions, Bytes: s.SizeOf(source.ID), Untiered: plan.Untiered,
			Expiring: plan.Expiring,
		},
		Replicas:    cmp.Or(min(source.Replicas, int16(len(im.Brokers()))), -1),
		LeaderEpoch: source.LeaderEpoch + bucket.SkippedEpochs, Configs: plan.Configs,
	}, nil
}

func (l *link) findBackup(
	ctx context.Context, im *cluster.Image, req report.RestoreRequest, known *bucket.State,
) (b bucket.Backup, err error) {
	sel := bucket.Selection{Cluster: req.Cluster, History: req.History, At: req.At}
	if sel.Cluster == "" && sel.History == "" {
		sel.History = l.history().Name()
	}
	others := `"backup list" shows the other histories for --history`
	if origin := im.Bucket().Origin; origin != "" && req.History == "" {
		others = "the cluster's earlier backups need --history " + bucket.HistoryOf(origin).Name()
	}
	if !req.At.IsZero() || sel.History == "" {
		b, err = sel.Find(ctx, l.store)
		if errors.Is(err, bucket.ErrNoBackup) {
			err = errors.New("the history has no backup: " + others)
		}
		if err != nil || !req.At.IsZero() {
			return b, err
		}
		sel.History = b.History().Name()
	}
	listing, err := bucket.FindHistory(ctx, l.store, sel.History)
	if err != nil {
		return b, err
	}
	found, err := listing.FindTopic(ctx, l.store, req.Topic, known)
	if len(found) > 1 && req.As == "" { // the name is in use, and the refusal names the other topic
		found = slices.DeleteFunc(found,
			func(s bucket.Sighting) bool { return im.TopicByID(s.ID) != nil })
	}
	switch {
	case err != nil:
		return b, err
	case len(found) == 0 && !listing.SearchesAll():
		return b, fmt.Errorf("the search has found no topic %.300q, but has read only some of the "+
			"backups of v0.5.0: choose one with --at", req.Topic)
	case len(found) == 0:
		return b, fmt.Errorf("no backup of the history %s has a topic %.300q: %s", listing.Name(),
			req.Topic, others)
	case len(found) > 1:
		return b, l.severalTopics(ctx, req.Topic, found)
	case found[0].IsLegacy() && !listing.SearchesAll():
		return b, fmt.Errorf("the search has read only some of the backups of v0.5.0, so a later "+
			"topic may have had this name: confirm --at %s, or choose another backup",
			bucket.FormatTime(found[0].Time))
	}
	return found[0].Backup, nil
}

// severalTopics asks for a choice, because the latest may be one that a producer has created.
func (l *link) severalTopics(ctx context.Context, name string, found []bucket.Sighting) error {
	const shown = 5
	var choices []string
	for _, f := range found[max(0, len(found)-shown):] {
		s, err := f.Read(ctx, l.store)
		if err != nil {
			return err
		}
		if t := s.Topics[f.ID]; t != nil {
			choices = append(choices, fmt.Sprintf("--at %s (%s, %s)", bucket.FormatTime(f.Time),
				prose.Count(int(t.Partitions), "partition"), prose.Bytes(s.SizeOf(f.ID))))
		}
	}
	return fmt.Errorf("the backups have %d topics that were named %s: choose %s", len(found), name,
		strings.Join(choices, " or "))
}
