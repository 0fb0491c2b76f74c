package sim

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"oncelog/internal/bucket"
	"oncelog/protocol"
)

// drill lets a restored node and a clone of it work on the bucket of the running cluster. The
// ledger checks that none of the three deletes what another needs.
func (w *workloads) drill(restored *sim, rng *rand.Rand) error {
	w.bucket.drilling.Store(true)
	restored.work(rng, upTo(rng, 2*time.Second), true)
	copied := restored.nodes()[0].process.Load().snapshot()
	// A copy that stays stopped for longer than the retention loses what the other deletes.
	pause := upTo(rng, pick(rng, time.Second, 9*time.Second))
	restored.work(rng, pause, pause < time.Second)
	putBack := oneIn(rng, 2)
	if putBack {
		restored.stopNodes()
	}
	w.trace.notef("a copy of the restored node starts after %v; that one has stopped: %t",
		pause, putBack)
	twin, err := w.newOutsider(restoredHost+1, restored.bucket)
	if err != nil {
		return err
	}
	twin.overrides = []string{
		fmt.Sprint("node.id=", restoredHost+1),
		fmt.Sprintf("controller.quorum.voters=%d@%s", restoredHost+1,
			hostAddr(restoredHost+2, controllerPort)),
	}
	twin.restored = copied
	twin.addNode()
	defer twin.stopNodes()
	running := []*sim{twin, restored}
	if putBack {
		running = running[:1]
	}
	twin.eventually("the copy has its tiers",
		func() error { return twin.checkOwnHistory(restored) })
	for range 4 {
		for _, s := range running {
			s.work(rng, time.Second, true)
		}
	}
	for _, s := range running {
		s.eventually("each copy has its tiers", s.checkTiers)
	}
	return nil
}

// work writes to the tiered topics of a single node for a while. It may delete their records too.
func (s *sim) work(rng *rand.Rand, d time.Duration, deletes bool) {
	host := s.first + 1
	for end := time.Now().Add(d); !passed(end) && sleep(s.ctx, min(d, 200*time.Millisecond)); {
		tp := topicPartition{pick(rng, firstTopic, "t1"), rng.Int32N(partitions)}
		req := produceRequest(tp, nil, time.Now(), protocol.Record{})
		offset, err := produceAt(s.ctx, s.operator, host, req)
		if err == nil && deletes && oneIn(rng, 3) {
			_ = s.trim(host, tp, offset)
		}
	}
}

// checkOwnHistory returns nil once a copy has protected its tiers from the original.
func (s *sim) checkOwnHistory(original *sim) error {
	if s.image() == nil {
		return errors.New("it does not serve")
	}
	b := s.image().Bucket()
	if b.Last == "" || !original.over.Load() && b.History == original.image().Bucket().History {
		return fmt.Errorf("it is still in %q", b.History)
	}
	return s.checkTiers()
}

func (s *sim) checkTiers() error {
	needs := map[string]bool{}
	for r := range s.image().RemoteLogs() {
		if err := tierNeeds(s.bucket.store(), *r, needs); err != nil {
			return err
		}
	}
	return checkExist(s.bucket.store(), needs)
}

// removeOtherHistories does what an operator does after a drill.
func (w *workloads) removeOtherHistories() error {
	store := w.bucket.store()
	names, err := store.Dirs(w.ctx)
	own := bucket.History(w.image().Bucket().History)
	for _, name := range slices.DeleteFunc(names, func(n string) bool { return n == own.Name() }) {
		h := bucket.History(name + "/")
		if h.ClusterID() == own.ClusterID() && w.bucket.hasCatalog(h) {
			return fmt.Errorf("the cluster has left %s without a reason", name)
		}
		w.bucket.ledger.locked(func() { w.bucket.ledger.removed[h] = true })
		err = cmp.Or(err, bucket.MarkRemoved(w.ctx, store, h))
	}
	return err
}

func (b *simBucket) hasCatalog(h bucket.History) bool {
	return slices.ContainsFunc(b.ledger.live(),
		func(e *ledgerEntry) bool { return e.state.History == h })
}
