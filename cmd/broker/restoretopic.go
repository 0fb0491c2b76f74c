package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"oncelog/internal/bucket"
	"oncelog/internal/prose"
	"oncelog/protocol/report"
	"oncelog/survey"
	"oncelog/tools"
)

// restoreTopic has the running cluster restore a topic, and waits for that.
func (p *process) restoreTopic(f *restoreFlags, t *target) int {
	req := report.RestoreRequest{
		Topic: f.topic, As: f.as, At: f.At, Cluster: f.Cluster, History: f.History,
		Configs: f.topicConfigs(), Partial: f.partial, SkipOffsets: int32(f.skipOffsets),
		DryRun: f.dryRun,
	}
	t.configFlags = f.configFlags
	t.changes = !f.dryRun
	return p.untilSignal(t, func(ctx context.Context, admin tools.Admin) error {
		r, err := survey.RestoreTopic(ctx, admin.Cluster(), req)
		if err == nil && !f.dryRun {
			r, err = p.awaitRestore(ctx, admin.Cluster(), r, f.partial)
		}
		if err != nil {
			return err
		}
		return p.show(f.showJSON, r, func(w io.Writer) { p.printRestoredTopic(w, &r, f.dryRun) })
	})
}

func (p *process) awaitRestore(
	ctx context.Context, c survey.Cluster, r report.TopicRestore, partial bool,
) (report.TopicRestore, error) {
	// A node that has just started may have an older image than the one that took the request.
	const patience = 30 * time.Second
	bar := newProgress(p.stderr, "restoring")
	defer bar.clear()
	seen := time.Now()
	for wait := 10 * time.Millisecond; ; wait = min(2*wait, 500*time.Millisecond) {
		select {
		case <-time.After(wait):
		case <-ctx.Done():
			return r, errors.New(`interrupted; the cluster goes on, and "topic delete" ends that`)
		}
		b, err := survey.DescribeBucket(ctx, c)
		at := slices.IndexFunc(b.Restores,
			func(other report.TopicRestore) bool { return other.TopicID == r.TopicID })
		if at < 0 && time.Since(seen) > patience {
			return r, cmp.Or(err, errors.New("the topic was deleted during its restore"))
		}
		if at < 0 {
			continue
		}
		seen = time.Now()
		r = b.Restores[at]
		problem := slices.IndexFunc(b.Problems, func(problem report.BucketProblem) bool {
			return problem.Topic == r.Topic && problem.What == report.CannotRestore ||
				problem.Kind == report.BucketDown
		})
		switch {
		case r.Phase == report.Restored:
			return r, nil
		case problem < 0:
			bar.show(r.CopiedBytes, r.Bytes)
		case b.Problems[problem].Kind == report.BucketDamaged && !partial:
			return r, fmt.Errorf("the restore waits: %s", b.Problems[problem].Why)
		default:
			bar.status(b.Problems[problem].String())
		}
	}
}

func (p *process) printRestoredTopic(w io.Writer, r *report.TopicRestore, dryRun bool) {
	name := r.Source
	if r.Topic != r.Source {
		name += " as " + r.Topic
	}
	what := fmt.Sprintf("%s from the backup %s: %s, %s", name, bucket.FormatTime(r.Time),
		prose.Count(int(r.Partitions), "partition"), prose.Bytes(r.Bytes))
	if dryRun {
		printLine(w, "It would restore %s.", what)
	} else {
		printLine(w, "Restored %s, and the offsets of %s.", what, prose.Count(r.Groups, "group"))
	}
	printLosses(w, r.Losses)
	if r.Untiered {
		printLine(w, "It is no longer tiered, because this cluster has no tiered storage.")
	}
	if r.Expiring {
		printLine(w, "Retention deletes its old records soon. To keep them, delete it and "+
			"restore it again with --topic-set retention.ms=-1.")
	}
}

// noteRestores explains why a command may have got no offsets or records of a topic.
func (p *process) noteRestores(ctx context.Context, c survey.Cluster, failure error) {
	reads := p.command == "consume" || p.command == "produce"
	if p.command != "topic describe" && (!reads || failure == nil) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	b, _ := survey.DescribeBucket(ctx, c)
	printLines(p.stderr, "", survey.RestoreSummary(&b))
}
