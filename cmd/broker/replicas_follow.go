package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/internal/prose"
	"oncelog/internal/sleep"
	"oncelog/survey"
)

const (
	// The polls of reassignments slow down from firstPoll to lastPoll.
	firstPoll = 20 * time.Millisecond
	lastPoll  = time.Second
	// followTimeout is how long polls may fail, as while the bootstrap node restarts.
	followTimeout = time.Minute
	// adviceAfter is how long a stall lasts before advice is printed. Many end by themselves.
	adviceAfter = 2 * time.Second
)

// follow waits for the reassignments of the chosen topics, and then checks that those in want have
// their new replicas. With --no-wait it sets result.Moves instead, if there are any.
func (r *replicasRun) follow(ctx context.Context, want reassignments) error {
	start := time.Now()
	if !r.noWait {
		if err := r.await(ctx); err != nil {
			return err
		}
	} else if moves, err := survey.DescribeMoves(ctx, r.cluster, r.options.Topics); err != nil {
		return err
	} else if len(moves.Partitions) > 0 {
		r.result.State = "moving"
		r.result.Moves = &moves
		printLine(r.out, "Moving: %s.", moves.Summary())
		for _, w := range moves.Waits() {
			printLine(r.out, "%s %s", w, w.Remedy)
		}
		printLine(r.out, "%s follows the reassignments, and then removes their throttle.",
			r.again())
		return nil
	}
	missed, err := r.missed(ctx, want)
	if err != nil {
		return err
	}
	r.result.State = "done"
	r.result.Failed = append(r.result.Failed, missed...)
	if n := len(want) - len(missed); n > 0 {
		printLine(r.out, "Moved %s in %v.", prose.Count(n, "partition"),
			time.Since(start).Round(100*time.Millisecond))
	} else if !r.plans() && missed == nil {
		printLine(r.out, "No partition is moving.")
	}
	return nil
}

// await reports the progress until no reassignment of the chosen topics is left.
func (r *replicasRun) await(ctx context.Context) error {
	bar := newProgress(r.stderr, "Moving")
	defer bar.clear()
	watch := survey.MoveWatch{Topics: r.options.Topics}
	said := notices{}
	answered := time.Now()
	for poll := firstPoll; ; poll = min(poll*3/2, lastPoll) {
		switch moves, err := watch.Sample(ctx, r.cluster); {
		case ctx.Err() != nil:
			return ctx.Err()
		case err == nil && len(moves.Partitions) == 0:
			return nil
		case err == nil:
			answered = time.Now()
			for _, w := range moves.Waits() {
				if line := said.about(w, answered); line != "" {
					printLine(bar, "%s", line)
				}
			}
			bar.status(moves.Summary())
		case errors.Is(err, kerr.ClusterAuthorizationFailed), time.Since(answered) > followTimeout:
			return fmt.Errorf("the reassignments go on, and %s follows them: %w", r.again(), err)
		default:
			if said.due("", 0, time.Now()) {
				printLine(bar, "Still trying: %s", err.Error())
			}
		}
		sleep.For(ctx, poll)
	}
}

// notices remembers the reasons for waits, so that each is printed once while it lasts.
type notices map[string]notice

type notice struct {
	since, last time.Time // when the reason was true
	printed     bool
}

// due notes that a reason is true, and reports whether to print it now that it has lasted so long.
func (all notices) due(reason string, after time.Duration, now time.Time) bool {
	n := all[reason]
	if now.Sub(n.last) > followTimeout {
		n = notice{since: now}
	}
	due := !n.printed && now.Sub(n.since) >= after
	all[reason] = notice{n.since, now, n.printed || due}
	return due
}

// about returns what to print about a wait, or "".
func (all notices) about(w survey.Wait, now time.Time) string {
	switch {
	case w.Stalled && all.due(w.Reason, adviceAfter, now):
		return w.String() + " " + w.Remedy
	case !w.Stalled && all.due(w.Reason, 0, now):
		return w.String()
	}
	return ""
}

// missed returns the partitions whose reassignment somebody else has cancelled or replaced.
func (r *replicasRun) missed(
	ctx context.Context, want reassignments,
) (missed []reassignmentFailure, err error) {
	partitions := slices.SortedFunc(maps.Keys(want), survey.TopicPartition.Compare)
	var topics []string
	for _, p := range partitions {
		topics = append(topics, p.Topic)
	}
	topics = slices.Compact(topics)
	// A Kafka broker may apply the end of a reassignment later than the controller reports it.
	for poll := firstPoll; ; poll *= 2 {
		replicas, err := survey.Assignments(ctx, r.cluster, topics)
		missed = nil
		if err != nil {
			return nil, err
		}
		for _, p := range partitions {
			if is := replicas[p]; is == nil {
				missed = append(missed, reassignmentFailure{p, "its topic was deleted"})
			} else if !slices.Equal(is, want[p].To()) {
				missed = append(missed, reassignmentFailure{p,
					"its reassignment was cancelled or replaced, and its replicas are " +
						nodesCell(is)})
			}
		}
		if missed == nil || poll > lastPoll/2 {
			return missed, nil
		}
		sleep.For(ctx, poll)
	}
}
