package partition

import (
	"errors"
	"slices"
	"sync"
	"testing"
	"time"

	"oncelog/internal/vfs"
	"oncelog/logdir"
)

// TestKilledRecoveryKeepsAbortedTransactions kills a recovery before each change to the disk. The
// recovery point is at the second of two abort markers, in a segment with or without index entries.
func TestKilledRecoveryKeepsAbortedTransactions(t *testing.T) {
	for _, interval := range []string{"1", "4096"} {
		disk := vfs.NewMem()
		n := open(t, disk, topicConfig(t, "index.interval.bytes", interval))
		p := n.lead()
		mustProduce(t, p, spec{pid: 5, txn: true})
		endTxn(t, p, 5, 0, false)
		mustProduce(t, p, spec{pid: 6, txn: true})
		n.close()
		n = open(t, disk, n.topic)
		endTxn(t, n.lead(), 6, 0, false)
		n.Abandon()

		var mu sync.Mutex
		kills := map[*vfs.Mem]vfs.Op{}
		dense := topicConfig(t, "index.interval.bytes", "1")
		open(t, vfs.Inject(disk, func(op vfs.Op) error {
			mu.Lock()
			defer mu.Unlock()
			if op.Kind.Changes() {
				kills[disk.CrashClone(nil)] = op
			}
			return nil
		}), dense).Abandon()
		for killed, op := range kills {
			if _, aborted := readAll(t, open(t, killed, dense).lead()); len(aborted) != 2 {
				t.Errorf("interval %s, killed before %v: aborted %v", interval, op, aborted)
			}
		}
	}
}

// The kill happens while the checkpoints still list the deleted partition.
func TestRecreatedPartitionInheritsNoOffsetsAcrossKill(t *testing.T) {
	n := open(t, vfs.NewMem(), topicConfig(t))
	p := n.lead()
	mustProduce(t, p, spec{n: 9})
	_, err := p.DeleteRecords(5)
	must(t, errors.Join(err, n.checkpointRecoveryPoints(), n.Delete("t", 0)))
	n.Abandon()
	n = open(t, n.fsys, n.topic)
	mustProduce(t, n.lead(), spec{})
	n.Abandon()
	if o := open(t, n.fsys, n.topic).lead().Offsets(); o.Start != 0 || o.End != 1 {
		t.Errorf("%+v, want the one record", o)
	}
}

// Space reads the offsets under the partition's lock, which a lazy load would acquire again.
func TestProducersLoadAfterRecoveryOfAnEmptyLog(t *testing.T) {
	n := open(t, vfs.NewMem(), topicConfig(t))
	p := n.lead()
	mustProduce(t, p, spec{})
	n.Abandon()
	overwrite(t, n.fsys, p.path(0, ".log"), []byte("torn"))
	p = open(t, n.fsys, n.topic).Get("t", 0)
	p.Offsets()
	if !p.producers.loaded.Load() {
		t.Fatal("the producer state is not loaded")
	}
}

// A power loss has kept the trimmed epochs, but not the log start offset that they were trimmed to.
func TestRecoveryFindsTheEpochsOfRestoredRecords(t *testing.T) {
	n := open(t, vfs.NewMem(), topicConfig(t))
	p := n.lead()
	for _, epoch := range []int32{11, 12, 13} {
		mustLead(t, p, epoch)
		mustProduce(t, p, spec{n: 2})
		mustProduce(t, p, spec{n: 2})
	}
	want := p.epochs.get()
	n.close()
	must(t, logdir.WriteLeaderEpochs(n.fsys, p.dir, want.trim(6)))
	p = open(t, n.fsys, n.topic).Get("t", 0)
	if got := p.epochs.get(); !slices.Equal(got, want) {
		t.Errorf("epochs %v, want %v", got, want)
	}
	must(t, p.Tier().Align(TierRange{End: 6, LastEpoch: 12}, 14, time.Now()))
	if o := p.Offsets(); o.End != 12 {
		t.Errorf("the new leader has discarded records: %+v", o)
	}
}
