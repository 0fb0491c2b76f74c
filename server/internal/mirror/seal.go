package mirror

import (
	"context"
	"math"
	"slices"
	"time"

	"oncelog/cluster"
	"oncelog/partition"
)

// seal completes the logs that the reconciler has truncated, and reports which are done.
func (m *Mirror) seal(ctx context.Context, index int64, a *answer) {
	for applied, changed := m.link.applied(); applied < index; applied, changed = m.link.applied() {
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
	m.sealing.Lock()
	defer m.sealing.Unlock()
	im := m.link.node.Image()
	mirror := im.Mirror()
	plan := planOf(im)
	if mirror.Phase != cluster.Sealing {
		return
	}
	starts := map[key]int64{}
	for _, at := range plan.Starts {
		starts[at.Key] = at.Offset
	}
	m.link.eachLed(im, func(t *cluster.Topic, k key, replica *partition.Partition, epoch int32) {
		var err error
		var cut cluster.MirrorCut // A topic that the promotion has created has none.
		if ends := mirror.Cuts[t.Name]; int(k.Index) < len(ends) {
			cut = ends[k.Index]
		}
		if t.Name == cluster.ConsumerOffsets && plan.Offsets != nil {
			err = appendOffsets(replica, epoch, int32(len(t.Partitions)), cut.End, plan.Offsets)
		}
		if t.Name == cluster.ShareGroupState && plan.Shares != nil {
			err = appendShares(replica, epoch, cut.End, plan.Shares)
		}
		if err == nil && (plan.Forced || slices.Contains(plan.Doubtful, t.Name)) {
			err = endTransactions(replica, epoch, cut.Commit, mirror.FirstProducerID)
		}
		if err == nil && !replica.IsSynced() {
			err = replica.Sync() // Neither the source nor a coordinator would repeat anything.
		}
		sealed := err == nil && replica.Mirror().Settled(epoch) && startsAt(replica, starts[k])
		a.States = append(a.States, &state{Key: k, Sealed: sealed})
	})
	if len(starts) > 0 {
		_ = m.link.replicas.CheckpointStarts() // A full disk must not hold up the promotion.
	}
}

// endTransactions writes a marker for each open transaction of the source. Its higher epoch fences
// the producer.
func endTransactions(
	replica *partition.Partition, epoch int32, commit []int64, firstOwn int64,
) error {
	replica.Offsets() // loads the producers
	open, err := openProducers(replica)
	kept := map[int64]bool{}
	for _, producer := range commit {
		kept[producer] = true
	}
	for _, p := range open {
		// IDs from firstOwn on were issued after the promotion. A delayed call must not end their
		// transactions.
		if err == nil && p.ProducerID < firstOwn {
			_, err = replica.WriteMarker(partition.MarkerRequest{
				ProducerID: p.ProducerID, Epoch: min(p.Epoch, math.MaxInt16-1) + 1,
				CoordinatorEpoch: max(p.CoordinatorEpoch, 0), Commit: kept[p.ProducerID],
				ExpectEpoch: epoch, Now: time.Now(),
			})
		}
	}
	return err
}

// startsAt deletes the records below an offset, and reports whether every in-sync replica has.
func startsAt(replica *partition.Partition, offset int64) bool {
	if offset == 0 {
		return true
	}
	err := replica.Mirror().Trim(offset)
	low, unknown := replica.Mirror().InSyncStart()
	return err == nil && unknown == nil && low >= min(offset, replica.Offsets().HW)
}
