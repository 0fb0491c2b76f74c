package partition

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/controlmarkers"
	"oncelog/idempotence"
	"oncelog/internal/testenv"
	"oncelog/internal/vfs"
	"oncelog/protocol"
)

// verify opens the disk after a crash. It checks that the guarantees hold, that the log has only
// batches that were sent, that the derived state matches a replay, and that the directory is still
// usable.
func (sc *scenario) verify(disk *vfs.Mem, promised guarantees, powerLost bool) error {
	n, err := tryOpen(sc.t, disk, "/data", sc.cfg)
	if err != nil {
		return err
	}
	defer n.Abandon()
	for id, v := range promised {
		p := n.GetByID(id, 0)
		// A checkpoint that can't be read counts as empty, as in Kafka.
		want := v.acked
		logStart := int64(0)
		if powerLost {
			want = v.synced
			logStart = v.start
		}
		switch {
		case v.deleted && p == nil:
		case p == nil && want > 0:
			return fmt.Errorf("%s (%x) is gone, want end %d\n%s", v.topic, id[0], want, n.logs)
		case p == nil:
		case p.Err() != nil:
			return fmt.Errorf("%s is offline: %w", v.topic, p.Err())
		case !v.deleted && (p.Offsets().End < want || p.Offsets().Start < logStart):
			return fmt.Errorf("%s is %+v, want end %d, start %d\n%s",
				v.topic, p.Offsets(), want, logStart, n.logs)
		}
	}
	for p := range n.All() {
		if err := sc.compare(p, powerLost); err != nil {
			return fmt.Errorf("%s: %w\n%s", p.key.Topic, err, n.logs)
		}
	}
	return sc.checkUsable(n, disk)
}

// compare checks a partition against all batches sent to it. Unless exact is set, it tolerates the
// effects of a read error: lost producer windows, and lost epochs below the previous log start
// offset.
func (sc *scenario) compare(p *Partition, exact bool) error {
	v := sc.all[p.id]
	if v == nil || v.topic != p.key.Topic {
		return fmt.Errorf("unexpected partition %x", p.id)
	}
	o := p.Offsets()
	aborted := controlmarkers.Index{}
	fold := func(table *idempotence.Table, b protocol.Batch) error {
		h := b.Header()
		return replayBatch(table, b, &h, start.UnixMilli(), func(e idempotence.Ended) (err error) {
			if !e.Commit && e.Last >= o.Start {
				aborted, err = aborted.Add(e.Aborted)
			}
			return err
		})
	}
	table := idempotence.New()
	if exact { // the derived state includes batches below the log start offset
		for _, b := range v.sent {
			if b.Header().BaseOffset < o.End {
				if err := fold(table, b); err != nil {
					return err
				}
			}
		}
	}
	for b, err := range p.Batches(o.Start) {
		if err != nil {
			return err
		}
		h := b.Header()
		if !slices.ContainsFunc(v.sent, func(sent protocol.Batch) bool {
			return bytes.Equal(sent, b)
		}) {
			return fmt.Errorf("batch at %d was never sent", h.BaseOffset)
		}
		at := p.epochs.get().at(max(o.Start, h.BaseOffset))
		if at != h.LeaderEpoch && (exact || at >= 0) {
			return fmt.Errorf("epoch at %d is %d, the batch has %d: %v",
				h.BaseOffset, at, h.LeaderEpoch, p.epochs.get())
		}
		if !exact {
			if err := fold(table, b); err != nil {
				return err
			}
		}
	}
	for _, a := range aborted {
		found, err := p.producers.txns.collect(nil, a.First, a.Last+1)
		if err != nil || !slices.ContainsFunc(found, func(f controlmarkers.Aborted) bool {
			return f.ProducerID == a.ProducerID && f.First <= a.First && f.Last == a.Last
		}) {
			return fmt.Errorf("aborted %+v is not in the index: %v, %w", a, found, err)
		}
	}
	if !exact && o.Start > 0 {
		return nil // a replay from the log start offset lacks earlier state
	}
	show := dump
	if !exact { // without a window file, only each producer's last batch is known
		show = func(t *idempotence.Table) string {
			entries, err := idempotence.ParseSnapshot(t.AppendSnapshot(nil))
			return fmt.Sprint(entries, err)
		}
	}
	if got, want := inspect(p, show), show(table); got != want {
		return fmt.Errorf("producers\n%s\nwant\n%s", got, want)
	}
	return nil
}

// checkUsable appends a record to each partition and checks that it survives a restart.
func (sc *scenario) checkUsable(n *node, disk *vfs.Mem) error {
	ends := map[string]int64{}
	for p := range n.All() {
		if err := p.Lead(p.epochs.get().latest()+1, []int32{1}, []int32{1}); err != nil {
			return err
		}
		a, err := p.Append(spec{}.request(sc.t))
		if err != nil {
			return fmt.Errorf("append after the start: %w", err)
		}
		ends[p.key.Topic] = a.LastOffset + 1
	}
	if err := n.Close(); err != nil {
		return err
	}
	again, err := tryOpen(sc.t, disk, "/data", sc.cfg)
	if err != nil {
		return err
	}
	defer again.Abandon()
	got := map[string]int64{}
	for p := range again.All() {
		got[p.key.Topic] = p.Offsets().End
	}
	if !maps.Equal(got, ends) {
		return fmt.Errorf("after a clean stop the ends are %v, were %v\n%s", got, ends, again.logs)
	}
	return nil
}

// The guarantees hold after a power failure before each operation of a scenario.
func TestPowerFailureAtEachOperation(t *testing.T) {
	seeds := searchSize[uint64](1, 1, 4)
	stride := testenv.Size(7, 1)
	type crash struct {
		op, step string
		disk     *vfs.Mem
		promises guarantees
	}
	for seed := range seeds {
		var crashes []crash
		var mu sync.Mutex
		disk := vfs.NewMem()
		rng := rand.New(rand.NewPCG(seed, 3))
		var sc *scenario
		sc = newScenario(t, disk, true, func(op vfs.Op) error {
			if !op.Kind.Changes() {
				return nil
			}
			mu.Lock()
			defer mu.Unlock()
			promised := sc.guarantees()
			crashes = append(crashes, crash{
				fmt.Sprint(op.Kind, " ", op.Name), sc.currentStep(), disk.CrashClone(rng), promised,
			})
			return nil
		})
		sc.run()
		crashes = append(crashes, crash{"end", "end", disk.CrashClone(rng), sc.guarantees()})
		for i, c := range crashes {
			if i%stride != 0 {
				continue
			}
			what := fmt.Sprintf("seed %d, crash %d of %d, before %s within %s",
				seed, i, len(crashes), c.op, c.step)
			if i%16 == int(seed) {
				sc.crashDuringRecovery(c.disk.CrashClone(nil), c.promises, rng, what)
			}
			if err := sc.verify(c.disk, c.promises, true); err != nil {
				t.Fatalf("%s: %v", what, err)
			}
		}
		t.Log(len(crashes), "crashes")
	}
}

// crashDuringRecovery simulates a second power failure before each operation of the recovery.
func (sc *scenario) crashDuringRecovery(
	disk *vfs.Mem, promised guarantees, rng *rand.Rand, what string,
) {
	sc.t.Helper()
	var again []*vfs.Mem
	var ops []vfs.Op
	var mu sync.Mutex
	n, err := tryOpen(sc.t, vfs.Inject(disk, func(op vfs.Op) error {
		if op.Kind.Changes() {
			mu.Lock()
			defer mu.Unlock()
			again = append(again, disk.CrashClone(rng))
			ops = append(ops, op)
		}
		return nil
	}), "/data", sc.cfg)
	if err != nil {
		sc.t.Fatalf("%s: %v", what, err)
	}
	n.Abandon()
	for i, disk := range again {
		if err := sc.verify(disk, promised, true); err != nil {
			sc.t.Fatalf("%s, again before %s %s: %v", what, ops[i].Kind, ops[i].Name, err)
		}
	}
}

// Each operation of a scenario fails once. Unrelated partitions continue, and acknowledged records
// survive a restart.
func TestEachErrorOnce(t *testing.T) {
	stride := searchSize(19, 7, 1)
	for _, boom := range []error{syscall.EIO, syscall.ENOSPC} {
		for target := 1; ; target += stride {
			disk := vfs.NewMem()
			var mu sync.Mutex
			var failed vfs.Op
			var step string
			count := 0
			var sc *scenario
			sc = newScenario(t, disk, false, func(op vfs.Op) error {
				mu.Lock()
				defer mu.Unlock()
				if op.Kind == vfs.OpClose || op.Kind == vfs.OpUsage {
					return nil
				}
				count++
				if count == target {
					failed = op
					step = sc.currentStep()
					return boom
				}
				return nil
			})
			sc.run()
			if count < target {
				break
			}
			if sc.n != nil {
				sc.n.Abandon()
			}
			what := fmt.Sprintf("%v at operation %d, %s %s within %s",
				boom, target, failed.Kind, failed.Name, step)
			if err := sc.checkIsolation(failed.Name, boom); err != nil {
				t.Fatalf("%s: %v", what, err)
			}
			if err := sc.verify(disk.CrashClone(nil), sc.guarantees(), false); err != nil {
				t.Fatalf("%s: %v", what, err)
			}
		}
	}
}

// checkIsolation verifies that an error on a file failed only appends to the partition that owns
// it, with KAFKA_STORAGE_ERROR and the cause. An error in the log directory itself may affect any
// partition.
func (sc *scenario) checkIsolation(name string, cause error) error {
	below, _ := strings.CutPrefix(name, "/data/")
	dir, _, inside := strings.Cut(strings.TrimPrefix(below, "/"), "/")
	for topic, errs := range sc.errs {
		for _, err := range errs {
			if inside && !strings.HasPrefix(dir, topic+"-") {
				return fmt.Errorf("an append to %s failed: %w", topic, err)
			}
			if !isCode(err, kerr.KafkaStorageError) ||
				!errors.Is(err, cause) && !strings.Contains(err.Error(), "producers") {
				return fmt.Errorf("an append to %s failed with the wrong error: %w", topic, err)
			}
		}
	}
	return nil
}

func TestErrorAffectsOnlyItsPartition(t *testing.T) {
	var disk faultSwitch
	cfg := smallSegments(t)
	n := open(t, vfs.Inject(vfs.NewMem(), disk.inject), cfg)
	for _, kind := range []vfs.Kind{
		vfs.OpCreate, vfs.OpOpen, vfs.OpWrite, vfs.OpSync, vfs.OpSyncDir, vfs.OpRename,
		vfs.OpTruncate, vfs.OpRead,
	} {
		bad := n.leadAs("bad-"+kind.String(), cfg)
		good := n.leadAs("good-"+kind.String(), cfg)
		for _, p := range []*Partition{bad, good} {
			mustProduce(t, p, spec{})
		}
		disk.set(func(op vfs.Op) error {
			if op.Kind == kind && bytes.Contains([]byte(op.Name), []byte("/bad-")) {
				return syscall.EIO
			}
			return nil
		})
		for range 20 {
			_, err := produce(t, bad, spec{})
			err = errors.Join(err, bad.Sync())
			if err != nil && !isCode(err, kerr.KafkaStorageError) {
				t.Errorf("%s: %v", kind, err)
			}
			mustProduce(t, good, spec{})
		}
		if err := good.Sync(); err != nil {
			t.Errorf("%s: %v", kind, err)
		}
		disk.set(nil)
	}
}
