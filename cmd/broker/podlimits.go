package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"reflect"
	"slices"
	"strings"

	"oncelog/internal/declare"
	"oncelog/internal/pod"
	"oncelog/internal/sleep"
	"oncelog/internal/vfs"
	"oncelog/security/setup"
)

// One node with a shorter retention deletes records for all. A pod that stops sees only a part of
// its successor's settings, and some pods have no predecessor. So each pod also checks its own
// limits before it starts: against those with which its volume has last run, and against those of
// the other pods, which may have had a release that this volume has missed.

const limitsSuffix = "limits" // see besideData

// ownLimits returns the limits of the pod's file and variables, without those of its cluster.
func (pd *podNode) ownLimits() (declare.Limits, error) {
	n, err := pd.source.loadWithShared(map[string]string{})
	if err != nil {
		return nil, err
	}
	return declare.LimitsOf(n.Config), nil
}

// A limitsRecord describes the last run of a volume. Limits is nil if its node has never run, or
// has last run v0.5.0.
type limitsRecord struct {
	Pod    string         `json:"pod"` // its UID
	Limits declare.Limits `json:"limits"`
	// Earlier is the UID of the pod of v0.5.0 that has run last. The other fields are then zero.
	Earlier string `json:"earlier,omitempty"`
}

// readLimits returns a zero record unless the volume has a valid one.
func readLimits(file string) (r limitsRecord) {
	data, err := os.ReadFile(file)
	if err != nil || json.Unmarshal(data, &r) != nil {
		return limitsRecord{}
	}
	return r
}

// noteLimits records the limits of a broker that runs. A release whose broker never runs must not
// stand in the way of its rollback.
func noteLimits(file string, r limitsRecord) error {
	if reflect.DeepEqual(readLimits(file), r) {
		return nil
	}
	data, _ := json.Marshal(r) // It has only strings.
	return vfs.WriteFileAtomic(vfs.OS, file, data)
}

// markEnd follows the UID in the mark of the last pod, unless v0.5.0 has written that mark.
const markEnd = "\n"

// dropStaleLimits replaces the record if v0.5.0 has run since, perhaps with a longer retention.
func dropStaleLimits(file, mark string) error {
	if strings.HasSuffix(mark, markEnd) || mark == "" || mark == readLimits(file).Pod {
		return nil
	}
	return noteLimits(file, limitsRecord{Earlier: mark})
}

// compareLimits returns an error if next keeps less than last. shared has the settings of the
// cluster, which prevail over both.
func compareLimits(last, next declare.Limits, shared map[string]string) error {
	before, err := last.Load(shared)
	if err != nil {
		return fmt.Errorf("the earlier retention is unknown, which needs acceptDeletionUntil: %w",
			err)
	}
	after, err := next.Load(shared)
	if err != nil {
		return err
	}
	return checkKeepsAsMuch(before, after)
}

// checkLimits is like compareLimits for the pod's limits, but accepts the release's consent.
func (s *podSupervisor) checkLimits(
	ctx context.Context, other declare.Limits, shared map[string]string,
) error {
	err := compareLimits(other, s.limits, shared)
	if err == nil {
		return nil
	}
	return unlessAccepted(s.askRelease(ctx),
		fmt.Errorf("%w; otherwise give the pod the earlier settings", err))
}

// unlessAccepted returns nil if a release accepts the deletions of this pod. Its consent may have
// come together with corrected settings, which a pod of the previous release does not have.
func unlessAccepted(release pod.Release, refusal error) error {
	switch {
	case release.Outdated:
		return fmt.Errorf("%w; the release has changed, so delete this pod unless the update "+
			"replaces it", refusal)
	case release.AcceptsDeletion:
		return nil
	}
	return refusal
}

func (s *podSupervisor) askRelease(ctx context.Context) pod.Release {
	ctx, cancel := context.WithTimeout(ctx, 3*podInterval)
	defer cancel()
	_ = s.node.Observer.Refresh(ctx) // Without an answer, there is no consent.
	return s.node.Observer.Last()
}

// checkUnrecorded is like checkLimits for a volume without a record. Its limits are known only from
// a member that has answered, or from helm if that has seen the earlier pod.
func (s *podSupervisor) checkUnrecorded(
	ctx context.Context, earlier string, others roll, shared map[string]string,
) error {
	release := s.askRelease(ctx)
	switch {
	case release.EarlierLimits != nil && slices.Contains(release.EarlierPods, earlier):
		return s.checkLimits(ctx, release.EarlierLimits, shared)
	case slices.ContainsFunc(others.peers, func(p peer) bool { return p.answer == nil }):
		return nil
	}
	return unlessAccepted(release, errors.New("the volume has no record of its retention, as "+
		"after v0.5.0: give the pod the earlier settings, and set acceptDeletionUntil"))
}

// checkMembers is like checkLimits for each member that has answered.
func (s *podSupervisor) checkMembers(ctx context.Context, r roll) error {
	for _, p := range r.peers {
		if p.answer != nil {
			continue
		}
		if err := s.checkLimits(ctx, p.settings, p.shared); err != nil {
			return err
		}
	}
	return nil
}

// awaitLimits returns nil once a member may start with its limits. A pod whose container restarts
// may be one that an update has not reached yet, so the others do not count for it.
func (s *podSupervisor) awaitLimits(ctx context.Context, n *setup.Node, others roll) error {
	last := readLimits(s.limitsFile)
	if last.Pod == s.uid && last.Limits != nil {
		others = roll{}
	}
	for logged := ""; ctx.Err() == nil; sleep.For(ctx, podInterval) {
		err := s.checkMembers(ctx, others)
		if err == nil && last.Limits != nil {
			err = s.checkLimits(ctx, last.Limits, n.Shared)
		}
		if err == nil && last.Pod == "" {
			err = s.checkUnrecorded(ctx, last.Earlier, others, n.Shared)
		}
		if err == nil {
			return nil
		}
		if logged != err.Error() {
			logged = err.Error()
			s.log.Warn("the node does not start", "why", err)
			s.unready.Store(&err)
		}
	}
	return ctx.Err()
}
