package main

import (
	"context"
	"fmt"
	"slices"
	"time"

	"oncelog/survey"
)

// putBackTimeout bounds the end of a throttle after the command has failed or was interrupted.
const putBackTimeout = 10 * time.Second

// applyThrottle carries out --throttle for the given reassignments. The others are not selected.
func (r *replicasRun) applyThrottle(ctx context.Context, moves, others reassignments) error {
	switch {
	case r.throttle == throttleOff:
		return r.removeThrottle(ctx, others)
	case r.throttle == 0:
		return nil
	}
	err := r.warnOfAway(r.temporary.Set(ctx, r.cluster, moves, r.throttle))
	if r.temporary.Unsaved {
		r.notef("These brokers cannot store the earlier throttle, so only this run can put it " +
			"back, when it sees the reassignments end.")
	}
	return err
}

// endThrottle puts back what --throttle has changed for the reassignments that have ended, in this
// run or in an earlier run. If there is no such change, it removes what another tool has left.
func (r *replicasRun) endThrottle(ctx context.Context) error {
	moves, err := survey.ListMoves(ctx, r.cluster)
	if err != nil {
		return err
	}
	found, err := r.putBack(ctx, moves)
	if err != nil || found || r.throttle != 0 {
		return err
	}
	_, err = r.removeLeftovers(ctx, moves)
	return err
}

// abandonThrottle ends the throttle of the reassignments that a failed run has not started.
func (r *replicasRun) abandonThrottle(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), putBackTimeout)
	defer cancel()
	if err := r.endThrottle(ctx); err != nil {
		r.notef("The throttle may still be set; %s ends it.", r.again())
	}
}

func (r *replicasRun) putBack(ctx context.Context, keep reassignments) (found bool, err error) {
	result, err := r.temporary.PutBack(ctx, r.cluster, r.selects, keep)
	switch err := r.warnOfAway(result.Away, err); {
	case err != nil:
		return false, fmt.Errorf("removing the throttle: %w", err)
	case result.Restored:
		printLine(r.out, "Removed the throttle, and put back the earlier settings.")
	case result.Found:
		printLine(r.out, "Removed the throttle.")
	}
	if result.Away != nil {
		r.notef("Run %s again when all nodes are up.", r.again())
	}
	return result.Found, nil
}

// removeThrottle carries out --throttle off.
func (r *replicasRun) removeThrottle(ctx context.Context, keep reassignments) error {
	found, err := r.putBack(ctx, keep)
	if err != nil {
		return err
	}
	topics, err := r.removeLeftovers(ctx, keep)
	if err != nil {
		return err
	}
	nodes, away, err := survey.RemoveUnlistedRates(ctx, r.cluster, topics)
	switch err := r.warnOfAway(away, err); {
	case err != nil:
		return fmt.Errorf("removing the throttle: %w", err)
	case nodes != nil:
		printLine(r.out, "Removed the rates of the nodes %s.", nodesCell(nodes))
	case !found && len(topics) == 0:
		printLine(r.out, "Found no throttle to remove. A list of *, the rates that a list uses, "+
			"and a rate for all nodes stay until you delete them with kafka-configs.")
	}
	return nil
}

// removeLeftovers removes the throttles of the chosen topics, except what the given reassignments
// need. It returns the topics that had one.
func (r *replicasRun) removeLeftovers(ctx context.Context, keep reassignments) ([]string, error) {
	t, err := survey.FindThrottles(ctx, r.cluster, keep)
	t.Topics = slices.DeleteFunc(t.Topics, func(topic string) bool { return !r.selects(topic) })
	if err != nil || len(t.Topics) == 0 {
		return nil, err
	}
	if err := r.warnOfAway(t.Remove(ctx, r.cluster)); err != nil {
		return nil, fmt.Errorf("removing the throttle: %w", err)
	}
	printLine(r.out, "Removed the throttle.")
	return t.Topics, nil
}

func (r *replicasRun) warnOfAway(away []survey.Silence, err error) error {
	for _, s := range away {
		r.notef("The throttle of node %d is unchanged: %s.", s.Node, s.Reason)
	}
	return err
}
