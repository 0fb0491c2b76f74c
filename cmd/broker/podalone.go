package main

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strconv"
	"time"

	"oncelog/internal/prose"
	"oncelog/internal/sleep"
	"oncelog/internal/vfs"
	"oncelog/security/setup"
)

// The first of one or two nodes needs nobody's vote. So a copy of its volume from before the
// cluster grew would serve until the cluster finds it. Such a node first asks the pods of all
// claims that are not those of its nodes.
//
// A growth that has failed leaves empty claims, which must not keep the node from starting. So
// while it is the only voter, it records the highest number of replicas that it has seen. A claim
// beyond that has appeared in a time that the volume does not know.

// peerPatience is longer than DNS usually hides a new pod.
const peerPatience = 45 * time.Second

// seenAlone returns the recorded number. A volume of an earlier release has none.
func seenAlone(file string) (replicas int, recorded bool) {
	text, _ := os.ReadFile(file) // Atoi fails too.
	replicas, err := strconv.Atoi(string(text))
	return replicas, err == nil
}

func noteAlone(file string, replicas int) error {
	if seen, _ := seenAlone(file); replicas <= seen {
		return nil
	}
	return vfs.WriteFileAtomic(vfs.OS, file, []byte(strconv.Itoa(replicas)))
}

// checkNotOutgrown returns nil once the node may start.
func (pd *podNode) checkNotOutgrown(ctx context.Context, n *setup.Node) error {
	if pd.id != 0 {
		return nil
	}
	known := n.NodesOfOneVoter()
	if known == nil {
		return nil
	}
	port := strconv.Itoa(int(n.Config.ControllerListeners()[0].Port))
	seen, recorded := seenAlone(besideData(n, "alone"))
	logged := ""
	for began := time.Now(); ctx.Err() == nil; sleep.For(ctx, podRetry) {
		ids, err := pd.claims.pods(ctx)
		if err != nil { // A single node must start while Kubernetes' API is down.
			replicas, _ := pd.replicas()
			ids = firstPods(replicas)
		}
		ids = slices.DeleteFunc(ids, func(id int32) bool { return slices.Contains(known, id) })
		r := roll{peers: pd.peers(ids, port)}
		r.ask(ctx, n.Config.String("join.secret"))
		if err := r.checkOneCluster(pd.id, n.ClusterID()); err != nil {
			return err
		}
		if slices.ContainsFunc(r.peers, func(p peer) bool { return p.cluster != "" }) {
			return fmt.Errorf("this volume is from a time when the cluster had %s, and "+
				"other pods have a later state: bring back its newer volume, or run %s",
				prose.Count(len(known), "node"), pd.claims.deletion([]int32{pd.id}))
		}
		var silent []int32
		for _, p := range r.peers {
			isUnknown := recorded && int(p.id) >= seen || p.answer == nil
			if p.answer != errEmptyPod && (isUnknown || time.Since(began) < peerPatience) {
				silent = append(silent, p.id)
			}
		}
		if silent == nil {
			return nil
		}
		why := prose.Sprintf("the volumes of other pods may have a later state; let these pods "+
			"run, or only if they have never joined, run %s", pd.claims.deletion(silent))
		if why != logged && time.Since(began) > peerPatience {
			logged = why
			pd.log.Warn("waiting for the other pods", "why", why)
		}
	}
	return ctx.Err()
}
