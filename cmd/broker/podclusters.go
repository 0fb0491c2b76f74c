package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"oncelog/internal/prose"
	"oncelog/internal/shared"
	"oncelog/internal/sleep"
	"oncelog/security/setup"
)

// A release keeps its secret when it is installed again. So the volumes of an earlier installation
// fit beside those of a new one, and clients could log in to both clusters behind one service. A
// pod therefore starts only while no pod of another cluster runs.

const (
	// rivalTime is how long after its start a pod yields to a pod that DNS may have hidden.
	rivalTime = 2 * peerPatience
	// rivalInterval separates the later checks, which only make the pod unready.
	rivalInterval = time.Minute
	// bucketRetry separates an empty pod's looks at its bucket.
	bucketRetry = 10 * time.Second
)

// checkOneCluster returns an error if the members that have answered, and the pod with an id and a
// cluster, are not all of one cluster. The cluster of an empty pod is "".
func (r roll) checkOneCluster(id int32, cluster string) error {
	first := fmt.Sprintf("pod %d", id)
	for _, p := range r.peers {
		switch {
		case p.answer != nil || p.cluster == "" || p.cluster == cluster:
		case cluster == "":
			first = p.address
			cluster = p.cluster
		default:
			return fmt.Errorf("the volumes are from two installations: %s has the cluster %s, and "+
				"%s has %s. Each may have records that the other lacks. Keep the volumes of one, "+
				"and give the other pods empty ones", first, cluster, p.address, p.cluster)
		}
	}
	return nil
}

// askPods returns the answers of the pods that the release counts, and of those with a claim.
func (pd *podNode) askPods(ctx context.Context, n *setup.Node) roll {
	ctx, cancel := context.WithTimeout(ctx, rekeyTimeout)
	defer cancel()
	replicas, _ := pd.replicas() // Without that file, there is nobody to ask.
	r := pd.findPeers(ctx, replicas, strconv.Itoa(int(n.Config.ControllerListeners()[0].Port)))
	r.ask(ctx, n.Config.String("join.secret"))
	return r
}

// awaitOneCluster returns the answers of the other pods, once none is of another cluster.
func (s *podSupervisor) awaitOneCluster(ctx context.Context, n *setup.Node) (roll, error) {
	for logged := false; ctx.Err() == nil; sleep.For(ctx, podInterval) {
		others := s.askPods(ctx, n)
		err := others.checkOneCluster(s.id, n.ClusterID())
		if err == nil {
			return others, ctx.Err()
		}
		if !logged {
			logged = true
			s.log.Error("the node does not start", "why", err)
			s.unready.Store(&err)
		}
	}
	return roll{}, ctx.Err()
}

// watchRivals looks for pods of another cluster while the broker runs. It returns true if the node
// must stop. Of two pods that have started together, the one with the lower number goes on.
func (s *podSupervisor) watchRivals(ctx context.Context) (yields bool) {
	began := time.Now()
	for interval := podInterval; sleep.For(ctx, interval); {
		n, err := s.source.load(nil)
		if err != nil {
			continue
		}
		others := s.askPods(ctx, n)
		err = others.checkOneCluster(s.id, n.ClusterID())
		if earlier := s.rival.Swap(&err); err != nil && *earlier == nil {
			s.log.Error("a pod of another cluster runs", "why", err)
		}
		isYoung := time.Since(began) < rivalTime
		others.peers = slices.DeleteFunc(others.peers, func(p peer) bool { return p.node >= s.id })
		if isYoung && others.checkOneCluster(s.id, n.ClusterID()) != nil {
			return true
		}
		interval = podInterval
		if !isYoung && err == nil {
			interval = rivalInterval
		}
	}
	return false
}

var errRival = errors.New("the node has stopped for a pod of another cluster")

// checkBucketUnused says why an empty pod 0 must not form an empty cluster: its bucket has the
// records of one whose volumes may have been lost.
func (pd *podNode) checkBucketUnused(ctx context.Context, n *setup.Node) error {
	if pd.restores || n.Config.String(shared.BucketURL) == "" {
		return nil
	}
	backups, err := pd.listBackups(ctx)
	if err != nil {
		return fmt.Errorf("pod 0 forms none, because it cannot tell whether its bucket has "+
			"backups: %w; after a change of the values, delete this pod", err)
	}
	others := usedHistories(backups, pd.acceptedHistories())
	if others == nil {
		return nil
	}
	return errors.New(prose.Sprintf("pod 0 forms none, because its bucket has the tiers or "+
		"backups of another cluster: set restore.enabled, with --tiers in restore.flags if it has "+
		"no backup, or to start empty, add %s to restore.despite; then delete this pod",
		strings.Join(others, ",")))
}

// usedHistories returns the histories that may have records, apart from the accepted ones. Only a
// backup that can be read shows that there were no topics.
func usedHistories(backups []listedBackup, accepted []string) (names []string) {
	for _, b := range backups {
		isEmpty := b.Topics == 0 && b.Damage == nil && !b.Time.IsZero()
		if !isEmpty && !slices.Contains(accepted, b.History) {
			names = append(names, b.History)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}
