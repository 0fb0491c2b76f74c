package sim

import (
	"oncelog/cluster"
	"oncelog/internal/vfs"
)

// checkDurable checks that a power failure would leave each leader of a promoted mirror its copy.
func (x *takeover) checkDurable() {
	im := x.image()
	rng := x.namedStream("power")
	for _, n := range x.nodes() {
		process := n.process.Load()
		if process == nil {
			continue
		}
		running := process.disk.CrashClone(nil)
		failed := process.disk.CrashClone(rng)
		for name, cuts := range im.Mirror().Cuts {
			for i, cut := range cuts {
				tp := topicPartition{name, int32(i)}
				if p := partitionOf(im, tp); p == nil || int(p.Leader) != n.id {
					continue
				}
				want := min(x.logEnd(running, tp), cut.End)
				if got := x.logEnd(failed, tp); got < want {
					x.failf("a power failure would cut %v from %d to %d", tp, want, got)
				}
			}
		}
	}
}

// checkLedgerDurable checks that a power failure would take only a ledger that is being stored.
func (x *takeover) checkLedgerDurable() {
	tp := topicPartition{cluster.MirrorSamples, 0}
	p := partitionOf(x.image(), tp)
	if p == nil || p.Leader < 0 {
		return
	}
	disk := x.node(p.Leader).process.Load().disk
	batches, _ := x.readLog(disk.CrashClone(nil), tp)
	if len(batches) < 2 {
		return
	}
	stored := batches[len(batches)-2].Header()
	failed := disk.CrashClone(x.namedStream("ledger"))
	if stored.LeaderEpoch == p.LeaderEpoch && x.logEnd(failed, tp) <= stored.LastOffset() {
		x.failf("a power failure would take the ledger at offset %d", stored.LastOffset())
	}
}

func (x *takeover) logEnd(disk *vfs.Mem, tp topicPartition) int64 {
	batches, _ := x.readLog(disk, tp)
	if len(batches) == 0 {
		return 0
	}
	last := batches[len(batches)-1].Header()
	return last.LastOffset() + 1
}
