package tools

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/internal/kclient"
	"oncelog/internal/sleep"
	"oncelog/survey"
)

func replicaName(p partition, broker int32) string { return fmt.Sprint(p, "-", broker) }

// withDirs adds the present directories to a. The replicas of a silent broker get none.
func (r *reassigner) withDirs(ctx context.Context, a assignment) assignment {
	work := map[int32][]partition{}
	for _, p := range kclient.SortedPartitions(a.replicas) {
		for _, id := range a.replicas[p] {
			work[id] = append(work[id], p)
		}
	}
	stored, _ := survey.LogDirsOf(ctx, r.cluster, work)
	a.dirs = replicaDirs{}
	for id, dirs := range stored {
		for p, replica := range dirs.Replicas {
			a.dirs.set(id, p, replica.Dir)
		}
	}
	return a
}

// stored describes the replicas for which the file names a directory.
func (r *reassigner) stored(ctx context.Context) (map[int32]survey.LogDirs, error) {
	work := map[int32][]partition{}
	for id, dirs := range r.target.dirs {
		work[id] = kclient.SortedPartitions(dirs)
	}
	stored, silent := survey.LogDirsOf(ctx, r.cluster, work)
	if len(silent) > 0 {
		return nil, fmt.Errorf("broker %d: %w", silent[0].Node, silent[0].Err)
	}
	return stored, nil
}

// moveDirs starts moves between directories, and empties pending. It waits for the replicas that a
// reassignment has yet to create.
func (r *reassigner) moveDirs(ctx context.Context, pending replicaDirs) error {
	timeout := time.Duration(r.number("timeout", 10_000)) * time.Millisecond
	for start := time.Now(); ; {
		var late []string
		for _, id := range pending.brokers() {
			refused, err := survey.MoveToLogDirs(ctx, survey.At(r.cluster, id), pending[id])
			if err != nil {
				return err
			}
			for _, p := range kclient.SortedPartitions(pending[id]) {
				switch err := refused[p]; {
				case err == nil:
					r.printf("Successfully started moving log directory to %s for replica %s "+
						"with broker %d \n", pending[id][p], p, id)
					delete(pending[id], p)
				case kclient.IsAny(err, kerr.ReplicaNotAvailable, kerr.UnknownTopicOrPartition):
					late = append(late, replicaName(p, id))
				default:
					r.notef("%s: %v", pending[id][p], kclient.PlainError(err))
					return failf("Failed to alter dir for %s", replicaName(p, id))
				}
			}
		}
		if late == nil {
			return nil
		}
		if time.Since(start) >= timeout {
			return refusal{"Timed out before log directory move" + plural(len(late)) +
				" could be started for: " + strings.Join(late, ",")}
		}
		if !sleep.For(ctx, r.Backoff) {
			return ctx.Err()
		}
	}
}

// verifyDirs prints the state of the moves between directories, and reports whether all have ended.
func (r *reassigner) verifyDirs(ctx context.Context) (done bool, err error) {
	stored, err := r.stored(ctx)
	done = true
	if len(r.target.dirs) == 0 {
		r.printf("\n")
	}
	for _, id := range r.target.dirs.brokers() {
		for _, p := range kclient.SortedPartitions(r.target.dirs[id]) {
			is := stored[id].Replicas[p]
			want := r.target.dirs[id][p]
			done = done && is.Dir != "" && is.FutureDir == ""
			switch {
			case err != nil:
				return false, err
			case is.Dir == "":
				r.printf("Partition %s is not found in any live log dir on broker %d. There is "+
					"likely an offline log directory on the broker.\n", p, id)
			case is.FutureDir == "" && is.Dir == want:
				r.printf("Reassignment of replica %s completed successfully.\n", replicaName(p, id))
			case is.FutureDir == "":
				r.printf("Partition %s on broker %d is not being moved from log dir %s to %s.\n",
					p, id, is.Dir, want)
			case is.FutureDir == want:
				r.printf("Reassignment of replica %s is still in progress.\n", replicaName(p, id))
			default:
				r.printf("Partition %s on broker %d is being moved to log dir %s instead of %s.\n",
					p, id, is.FutureDir, want)
			}
		}
	}
	return done, nil
}

// cancelDirs moves each replica that is changing directories back to the one that it is in.
func (r *reassigner) cancelDirs(ctx context.Context) error {
	stored, err := r.stored(ctx)
	back := replicaDirs{}
	for id, dirs := range stored {
		for p, is := range dirs.Replicas {
			if is.FutureDir != "" {
				back.set(id, p, is.Dir)
			}
		}
	}
	if err != nil {
		return err
	}
	if len(back) == 0 {
		r.printf("None of the specified partition moves are active.") // Kafka ends no line here
	}
	return r.moveDirs(ctx, back)
}
