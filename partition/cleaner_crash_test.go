package partition

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"oncelog/internal/testenv"
	"oncelog/internal/vfs"
	"oncelog/log"
)

// crashModel returns a model whose partition is durable and ready for compaction.
func crashModel(t *testing.T, fsys vfs.FS, disk *vfs.Mem, seed uint64) *cleanerModel {
	t.Helper()
	m := newCleanerModel(t, fsys, disk, seed, "0")
	c := m.n.env.cleaner // stop the workers, so that only the test compacts
	c.mu.Lock()
	for _, cancel := range c.mu.workers {
		cancel()
	}
	c.mu.Unlock()
	m.fill()
	return m
}

func (m *cleanerModel) fill() {
	m.t.Helper()
	for range 50 {
		m.step()
	}
	for pid := range m.txn { // open transactions block compaction
		m.endTxn(pid)
	}
	m.produce(0)
	must(m.t, m.p.Sync())
	must(m.t, errors.Join(m.n.checkpointRecoveryPoints(), m.n.checkpointHighWatermarks()))
	end := m.p.Offsets().End
	for offset := range end {
		m.cleaned[offset] = m.now
	}
}

// checkReopened opens a copy of the disk and compares it with the model.
func (m *cleanerModel) checkReopened(disk *vfs.Mem, what string) {
	m.t.Helper()
	n, err := tryOpen(m.t, disk, "/data", m.n.topic)
	if err != nil {
		m.t.Fatalf("%s: %v", what, err)
	}
	defer n.Abandon()
	if n.Get("t", 0) == nil {
		m.t.Fatalf("%s: the partition is gone: %s", what, n.logs)
	}
	again := *m
	again.n = n
	again.disk = disk
	again.p = n.lead()
	if err := again.p.Err(); err != nil {
		m.t.Fatalf("%s: %v", what, err)
	}
	if got, want := again.p.Offsets().End, m.p.Offsets().End; got != want {
		m.t.Fatalf("%s: end %d, want %d", what, got, want)
	}
	again.check(what)
	again.checkProducers(what)
}

// Durable records and producer state survive a power failure before each operation of a compaction.
func TestCleaningCrashAtEveryOperation(t *testing.T) {
	seeds := searchSize[uint64](1, 1, 4)
	stride := testenv.Size(23, 1)
	crashes := 0
	for seed := range seeds {
		disk := vfs.NewMem()
		var m *cleanerModel
		var cleaning atomic.Bool
		fsys := vfs.Inject(disk, func(op vfs.Op) error {
			if !cleaning.Load() || !op.Kind.Changes() {
				return nil
			}
			crashes++
			if crashes%stride != 0 {
				return nil
			}
			cleaning.Store(false) // do not count the operations of the check
			what := fmt.Sprintf("seed %d, crash %d before %v %s", seed, crashes, op.Kind, op.Name)
			m.checkReopened(disk.CrashClone(rand.New(rand.NewPCG(seed, uint64(crashes)))), what)
			m.checkReopened(disk.CrashClone(nil), what+" (killed)")
			cleaning.Store(true)
			return nil
		})
		m = crashModel(t, fsys, disk, seed)
		for i := range 3 {
			cleaning.Store(true)
			m.n.clean(m.p, m.now)
			cleaning.Store(false)
			m.check(fmt.Sprintf("seed %d, cleaning %d", seed, i))
			m.now = m.now.Add(time.Duration(modelRetention+1) * time.Millisecond)
			m.fill()
		}
		m.n.Abandon()
	}
	if crashes < 100 {
		t.Errorf("only %d crashes", crashes)
	}
	t.Logf("%d crashes", crashes)
}

// Each operation of a compaction fails once. The partition either stays usable or goes offline with
// that error, and a restart finds all records.
func TestCleaningEveryFaultOnce(t *testing.T) {
	faults := []error{syscall.EIO, syscall.ENOSPC}
	offline := 0
	total := 0
	stride := testenv.Size(11, 1) // odd, so that the faults alternate
	for at, more := 1, true; more; at += stride {
		disk := vfs.NewMem()
		var mu sync.Mutex // a background sync also calls the injector
		cleaning := false
		count := 0
		var failed vfs.Op
		fsys := vfs.Inject(disk, func(op vfs.Op) error {
			mu.Lock()
			defer mu.Unlock()
			if !cleaning {
				return nil
			}
			count++
			if count == at {
				failed = op
				return faults[at%len(faults)]
			}
			return nil
		})
		m := crashModel(t, fsys, disk, 1)
		d, _, err := m.p.findDirty(m.now)
		if err != nil || !d.needsCompaction(m.p.cfg.Load()) {
			t.Fatal(d, err)
		}
		c := m.n.env.cleaner
		c.mu.Lock()
		c.mu.running[m.p] = true
		c.mu.Unlock()
		turn := func(on bool) {
			mu.Lock()
			defer mu.Unlock()
			cleaning = on
		}
		turn(true)
		c.clean(context.Background(), m.p, d, m.now)
		turn(false)
		more = count >= at
		if more {
			total++
		}
		what := fmt.Sprintf("fault %d (%v %s)", at, failed.Kind, failed.Name)
		if m.p.Err() == nil {
			m.check(what)
			m.produce(0)
		} else {
			offline++
			if !errors.Is(m.p.Err(), faults[at%len(faults)]) {
				t.Fatalf("%s: %v", what, m.p.Err())
			}
		}
		m.n.Abandon()
		m.checkReopened(disk.CrashClone(nil), what)
	}
	if total < 100/stride || offline > total/2 {
		t.Errorf("%d operations, %d took the partition offline", total, offline)
	}
	t.Logf("%d operations, %d took the partition offline", total, offline)
}

// Compaction runs concurrently with reads, appends, transactions and syncs. No reader misses a live
// record, and no read_committed reader sees an aborted one.
func TestCleaningWithConcurrentReaders(t *testing.T) {
	n := open(t, vfs.NewMem(),
		compactedTopic(t, 2000, "min.cleanable.dirty.ratio", "0", "delete.retention.ms", "0"))
	n.SetBrokerConfig(brokerConfig(t, "log.cleaner.threads=0")) // the test cleans
	p := n.lead()
	done := make(chan struct{})
	failed := make(chan struct{})
	var running sync.WaitGroup
	var once sync.Once
	repeat := func(do func() error) {
		running.Go(func() {
			for {
				select {
				case <-done:
					return
				default:
				}
				if err := do(); err != nil {
					t.Error(err)
					once.Do(func() { close(failed) })
					return
				}
			}
		})
	}
	cleaned := make(chan struct{}, 1) // a cleaning has ended
	now := start
	repeat(func() error {
		now = now.Add(time.Second)
		d, _, err := p.findDirty(now)
		if err != nil || !d.needsCompaction(p.cfg.Load()) {
			return err
		}
		_, err = n.env.cleaner.compact(context.Background(), p, d, now)
		p.cleaning.markCleaned(0)
		select {
		case cleaned <- struct{}{}:
		default:
		}
		return err
	})
	repeat(p.Sync)
	var live liveOffsets
	for _, i := range []Isolation{ReadCommitted, ReadUncommitted, ReadCommitted} {
		repeat(func() error { return live.check(t, p, i) })
	}
	writeMixedLoad(t, p, &live, func() {
		select {
		case <-cleaned:
		case <-failed:
		}
	})
	close(done)
	running.Wait()
	for _, i := range []Isolation{ReadCommitted, ReadUncommitted} {
		if err := live.check(t, p, i); err != nil {
			t.Error(err)
		}
		if _, position := consume(t, p, i); position != p.Offsets().End {
			t.Errorf("isolation %d: reached offset %d of %d", i, position, p.Offsets().End)
		}
	}
}

// A compaction first flushes the transaction index entries that a full disk left in memory. It must
// hold the partition's lock to do so.
func TestCleaningFlushesTxnIndexUnderLock(t *testing.T) {
	var disk faultSwitch
	n := open(t, vfs.Inject(vfs.NewMem(), disk.inject),
		compactedTopic(t, 400, "min.cleanable.dirty.ratio", "0"))
	n.SetBrokerConfig(brokerConfig(t, "log.cleaner.threads=0")) // the test cleans
	p := n.lead()
	disk.set(func(op vfs.Op) error {
		if strings.HasSuffix(op.Name, log.ExtTxnIndex) {
			return syscall.ENOSPC
		}
		return nil
	})
	mustProduce(t, p, spec{pid: 3, txn: true, keys: []string{"key"}})
	endTxn(t, p, 3, 0, false)
	for range 10 {
		mustProduce(t, p, spec{keys: []string{"key"}})
	}
	written := false
	disk.set(func(op vfs.Op) error {
		if op.Kind == vfs.OpWrite && strings.HasSuffix(op.Name, log.ExtTxnIndex) {
			written = true
			if p.mu.TryLock() {
				p.mu.Unlock()
				t.Error("the index is written without the partition's lock")
			}
		}
		return nil
	})
	if !n.clean(p, start.Add(time.Hour)) || !written {
		t.Error("not cleaned, or the index not written")
	}
}

// writeMixedLoad writes superseded and live records, and committed and aborted transactions. pause
// waits for a compaction.
func writeMixedLoad(t *testing.T, p *Partition, live *liveOffsets, pause func()) {
	t.Helper()
	epochs := map[int64]int16{}
	for i := range testenv.Size(60, 200) {
		if i%20 == 19 { // so that the log grows no faster than it is cleaned
			pause()
		}
		mustProduce(t, p, spec{keys: []string{"counter"}, value: fmt.Sprint(i)})
		live.add(mustProduce(t, p, spec{keys: []string{fmt.Sprint("stays ", i)}}).LastOffset)
		pid := int64(1 + i%3)
		commit := i%2 == 0
		value := map[bool]string{true: "committed", false: "aborted"}[commit]
		_, err := produce(t, p, spec{
			pid: pid, epoch: epochs[pid], txn: true,
			keys: []string{"in a transaction"}, value: value,
		})
		if err != nil {
			t.Fatal(err)
		}
		epochs[pid]++
		_, err = p.WriteMarker(MarkerRequest{
			ProducerID: pid, Epoch: epochs[pid], Commit: commit, TransactionVersion: 2,
			ExpectEpoch: -1, Now: start,
		})
		if err != nil {
			t.Fatal(err)
		}
	}
}

// liveOffsets holds the offsets of records that are never superseded.
type liveOffsets struct {
	sync.Mutex
	offsets []int64
}

func (k *liveOffsets) add(offset int64) {
	k.Lock()
	defer k.Unlock()
	k.offsets = append(k.offsets, offset)
}

// check reads the log and verifies that no live record is missing below the final position. The
// reader may stop early if the records before its bound have just been compacted away.
func (k *liveOffsets) check(t *testing.T, p *Partition, i Isolation) error {
	k.Lock()
	want := slices.Clone(k.offsets)
	k.Unlock()
	list, position := consume(t, p, i)
	found := map[int64]bool{}
	last := int64(-1)
	for _, s := range list {
		if s.offset <= last || i == ReadCommitted && s.value == "aborted" {
			return fmt.Errorf("isolation %d: %+v after %d", i, s, last)
		}
		last = s.offset
		found[s.offset] = true
	}
	for _, offset := range want {
		if offset < position && !found[offset] {
			return fmt.Errorf("isolation %d: %d is missing below %d", i, offset, position)
		}
	}
	return nil
}
