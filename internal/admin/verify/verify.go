package verify

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"oncelog/internal/kclient"
	"oncelog/internal/sleep"
	"oncelog/protocol/report"
	"oncelog/survey"
)

// openPatience is how long a run waits for open transactions.
const openPatience = 5 * time.Second

// Options name both clusters.
type Options struct {
	Source, Mirror *kclient.Client
	Progress       func(done, total int64) // in offsets
}

// Run compares the topics of the source's clients.
func Run(ctx context.Context, o Options) (r report.MirrorComparison, err error) {
	r.Problems = []report.MirrorNote{}
	r.Uncompacted = map[string]int64{}
	r.Verdict = report.MirrorVerdict{Equal: map[string][]int32{}, Failed: map[string][]int32{}}
	began := time.Now()
	all, err := plan(ctx, o, &r)
	if err != nil {
		return r, err
	}
	var done, total int64
	for _, c := range all {
		total += c.end - c.start
	}
	for _, c := range all {
		c.progress = func(offset int64) { o.Progress(done+offset-c.start, total) }
		err := c.run(ctx)
		if ctx.Err() != nil {
			return r, ctx.Err()
		}
		if err != nil {
			addProblem(&r, c.source.log.Partition, err)
		}
		if err != nil || c.end >= c.had { // The rest may have the damage that asks for this run.
			addVerdict(&r.Verdict, c.source.log.Partition, err)
		}
		done += c.end - c.start
		r.Partitions++
		r.Records += c.equal
		if c.mirror.surplus > 0 {
			r.Uncompacted[c.source.log.Partition.Topic] += c.mirror.surplus
		}
		*c = comparison{} // It holds the last responses.
	}
	r.Verdict.TookMillis = time.Since(began).Milliseconds()
	return r, nil
}

func addVerdict(v *report.MirrorVerdict, p survey.TopicPartition, problem error) {
	if problem == nil {
		v.Equal[p.Topic] = append(v.Equal[p.Topic], p.Partition)
	} else if errors.As(problem, new(finding)) {
		v.Failed[p.Topic] = append(v.Failed[p.Topic], p.Partition)
	}
}

func addProblem(r *report.MirrorComparison, p survey.TopicPartition, problem error) {
	r.Problems = append(r.Problems, report.MirrorNote{
		Topic: p.Topic, Partitions: []int32{p.Partition}, Text: problem.Error(),
	})
}

// plan returns the comparisons, and notes the partitions that can have none.
func plan(
	ctx context.Context, o Options, r *report.MirrorComparison,
) (all []*comparison, _ error) {
	theirs, err := o.Source.Metadata(ctx, kclient.AllTopics())
	if err != nil {
		return nil, fmt.Errorf("the source: %w", err)
	}
	own, err := o.Mirror.Metadata(ctx, kclient.AllTopics())
	if err != nil {
		return nil, err
	}
	if own.ClusterID != nil && theirs.ClusterID != nil && *own.ClusterID == *theirs.ClusterID &&
		maps.Equal(o.Source.Brokers, o.Mirror.Brokers) {
		return nil, errors.New("the file names this cluster, and not its source")
	}
	if theirs.ClusterID != nil {
		r.Verdict.Source = *theirs.ClusterID
	}
	var partitions []survey.TopicPartition
	for _, t := range theirs.Topics {
		if !t.IsInternal {
			partitions = append(partitions, kclient.PartitionsOf(t)...)
		}
	}
	if partitions == nil {
		return nil, nil
	}
	b, err := awaitBounds(ctx, o, partitions)
	if err != nil {
		return nil, err
	}
	cluster := o.Source.NewCluster()
	defer cluster.Close()
	book := kclient.RuleBook{Cluster: cluster}
	for _, p := range partitions {
		rules, err := book.Rules(ctx, p.Topic)
		if err == nil {
			err = b.check(p)
		}
		if err != nil {
			addProblem(r, p, err)
			continue
		}
		c := newComparison(o, p)
		c.compacted = rules.NeedsKey
		c.start = b.start[p]
		c.end = max(c.start, min(b.stable[p], b.copied[p]))
		c.had = b.had[p]
		r.Later += max(b.end[p]-c.end, 0)
		all = append(all, c)
	}
	return all, nil
}

// bounds has offsets of the source, and the last stable ones of the mirror in copied.
type bounds struct {
	start, stable, end, copied map[survey.TopicPartition]int64
	had                        map[survey.TopicPartition]int64 // the mirror's first ends
}

// awaitBounds gives the transactions that are open on the mirror a moment to end.
func awaitBounds(
	ctx context.Context, o Options, partitions []survey.TopicPartition,
) (b bounds, _ error) {
	had, err := o.Mirror.ListOffsets(ctx, partitions, kclient.Latest, kclient.ReadUncommitted)
	isOpen := func(p survey.TopicPartition) bool {
		return b.check(p) == nil && min(b.stable[p], b.copied[p]) < min(had[p], b.end[p])
	}
	for began := time.Now(); err == nil; {
		b, err = readBounds(ctx, o, partitions)
		if time.Since(began) > openPatience || !slices.ContainsFunc(partitions, isOpen) ||
			!sleep.For(ctx, openPatience/25) {
			break
		}
	}
	b.had = had
	return b, err
}

func readBounds(
	ctx context.Context, o Options, partitions []survey.TopicPartition,
) (b bounds, err error) {
	b.start, err = o.Source.ListOffsets(ctx, partitions, kclient.Earliest, kclient.ReadUncommitted)
	if err == nil {
		b.stable, err = o.Source.ListOffsets(ctx, partitions, kclient.Latest, kclient.ReadCommitted)
	}
	if err == nil {
		b.end, err = o.Source.ListOffsets(ctx, partitions, kclient.Latest, kclient.ReadUncommitted)
	}
	if err != nil {
		return b, fmt.Errorf("the source: %w", err)
	}
	b.copied, err = o.Mirror.ListOffsets(ctx, partitions, kclient.Latest, kclient.ReadCommitted)
	return b, err
}

func (b *bounds) check(p survey.TopicPartition) error {
	_, hasStart := b.start[p]
	_, hasStable := b.stable[p]
	_, isCopied := b.copied[p]
	switch {
	case !hasStart || !hasStable:
		return errors.New("it has no leader on the source")
	case !isCopied:
		return errors.New("the mirror lacks it, or has no leader for it")
	}
	return nil
}
