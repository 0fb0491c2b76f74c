package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"reflect"
	"strconv"

	"oncelog/internal/declare"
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

// A limitsRecord describes the last run of a volume.
type limitsRecord struct {
	Pod    string         `json:"pod"` // its UID
	Limits declare.Limits `json:"limits"`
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
	limited, cancel := context.WithTimeout(ctx, 3*podInterval)
	defer cancel()
	_ = s.node.Observer.Refresh(limited) // Without an answer, there is no consent.
	if release, _ := s.node.Observer.Last(); release.AcceptsDeletion {
		return nil
	}
	return fmt.Errorf("%w; otherwise give the pod the earlier settings", err)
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
// may be one that an update has not reached yet, so it does not ask the others.
func (s *podSupervisor) awaitLimits(ctx context.Context, n *setup.Node) error {
	var others roll
	last := readLimits(s.limitsFile)
	if last.Pod != s.uid || last.Limits == nil {
		limited, cancel := context.WithTimeout(ctx, rekeyTimeout)
		replicas, _ := s.replicas() // Without that file, there is nobody to ask.
		port := strconv.Itoa(int(n.Config.ControllerListeners()[0].Port))
		others = s.findPeers(limited, replicas, port)
		others.ask(limited, n.Config.String("join.secret"))
		cancel()
	}
	for logged := false; ctx.Err() == nil; sleep.For(ctx, podInterval) {
		err := s.checkMembers(ctx, others)
		if err == nil && last.Limits != nil {
			err = s.checkLimits(ctx, last.Limits, n.Shared)
		}
		if err == nil {
			return nil
		}
		if !logged {
			logged = true
			s.log.Warn("the node does not start", "why", err)
			s.unready.Store(&err)
		}
	}
	return ctx.Err()
}
