package partition

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/internal/vfs"
	"oncelog/log"
)

func (p *Partition) advance() error { return p.sync(true) }

// readCounter counts the bytes read from segments.
type readCounter struct {
	mu    sync.Mutex
	bytes int64
}

func (r *readCounter) inject(op vfs.Op) error {
	if op.Kind == vfs.OpRead && strings.HasSuffix(op.Name, ".log") {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.bytes += int64(op.Len)
	}
	return nil
}

// After a kill, recovery reads at most log.recovery.max.bytes across all partitions, reads them
// once, and restores producers and transactions.
func TestRecoveryIsBounded(t *testing.T) {
	const (
		limit      = 256 << 10
		partitions = 4
	)
	disk := vfs.NewMem()
	cfg := topicConfig(t, "index.interval.bytes", "1000", "internal.segment.bytes", "1500000")
	n := open(t, disk, cfg)
	n.env.flusher.limit.Store(limit)
	var all []*Partition
	for i := range partitions {
		all = append(all, n.leadAs(fmt.Sprint(i, "-topic"), cfg))
	}
	seqs := map[int64]int32{}
	next := func(p *Partition, s spec) {
		s.seq = seqs[s.pid]
		mustProduce(t, p, s)
		seqs[s.pid]++
		n.env.flusher.rounds.Wait()
	}
	value := strings.Repeat("v", 5000)
	for i := range 600 {
		k := int64(min(i%7, partitions-1)) // the last partition gets the most
		p := all[k]
		next(p, spec{pid: 10 + k, value: value})
		next(p, spec{pid: 20 + k, value: value[:100], txn: true})
		if i%3 == 0 {
			endTxn(t, p, 20+k, 0, i%2 == 0)
		}
		if i%97 != 96 {
			continue
		}
		var r readCounter
		again := open(t, vfs.Inject(disk.CrashClone(nil), r.inject), cfg)
		if most := int64(limit/2 + partitions*(16<<10)); r.bytes > most {
			t.Errorf("after %d: read %d bytes, want at most %d", i, r.bytes, limit/2)
		}
		for _, p := range all {
			q := again.Get(p.key.Topic, 0)
			mustLead(t, q, 9)
			if q.Err() != nil || q.Offsets().End != p.Offsets().End ||
				inspect(q, dump) != inspect(p, dump) {
				t.Errorf("%s: %+v, %v, producers\n%s\nwere\n%s",
					p.key.Topic, q.Offsets(), q.Err(), inspect(q, dump), inspect(p, dump))
			}
			got := abortedFrom(t, q, 0)
			want := abortedFrom(t, p, 0)
			if !slices.Equal(got, want) || len(want) < 2 {
				t.Errorf("%s: aborted %v, want %v", p.key.Topic, got, want)
			}
		}
		again.Abandon()
	}
	if files := listDir(t, disk, "/data/3-topic-0"); len(files) > 60 {
		t.Errorf("%d files: %v", len(files), files)
	}
	if all[0].Size() < limit {
		t.Errorf("only %d bytes", all[0].Size())
	}
}

// A stalled disk blocks clients before the data to replay exceeds log.recovery.max.bytes.
func TestAppendsWaitForASlowDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const limit = 256 << 10
		stuck := make(chan struct{})
		fsys := vfs.Inject(vfs.NewMem(), func(op vfs.Op) error {
			if op.Kind == vfs.OpSync && strings.HasSuffix(op.Name, ".log") {
				<-stuck
			}
			return nil
		})
		n := open(t, fsys, topicConfig(t))
		n.env.flusher.limit.Store(limit)
		p := n.lead()
		var clients sync.WaitGroup
		clients.Go(func() {
			for range 200 {
				mustProduce(t, p, spec{pid: -1, value: strings.Repeat("v", 5000)})
			}
		})
		synctest.Wait()
		if size := p.Size(); size < limit/4 || size > limit {
			t.Errorf("%d bytes before the client waits, the limit is %d", size, limit)
		}
		close(stuck)
		clients.Wait()
	})
}

// All but the tail of a large backlog is written out before the fsync. An error in that step takes
// the partition offline.
func TestWrittenOutBeforeSync(t *testing.T) {
	const tail = 2 << 20
	var mu sync.Mutex
	var ops []vfs.Op
	var broken error
	n := open(t, vfs.Inject(vfs.NewMem(), func(op vfs.Op) error {
		mu.Lock()
		defer mu.Unlock()
		if strings.HasSuffix(op.Name, ".log") &&
			(op.Kind == vfs.OpSync || op.Kind == vfs.OpWriteOut) {
			ops = append(ops, op)
		}
		if op.Kind == vfs.OpWriteOut {
			return broken
		}
		return nil
	}), topicConfig(t))
	defer n.Abandon()
	p := n.lead()
	round := func(batches int) []vfs.Op {
		for range batches {
			mustProduce(t, p, spec{value: strings.Repeat("v", 500_000)})
		}
		limit := n.env.flusher.limit.Swap(1)
		defer n.env.flusher.limit.Store(limit)
		mu.Lock()
		ops = nil
		mu.Unlock()
		n.advanceRecoveryPoints()
		return ops
	}
	written := int64(0)
	for i, batches := range []int{10, 5} {
		got := round(batches)
		if len(got) != 2 || got[0].Kind != vfs.OpWriteOut ||
			int64(got[0].Len) != p.Size()-tail-written || got[1].Kind != vfs.OpSync {
			t.Errorf("round %d with %d bytes, %d written out: %+v", i, p.Size(), written, got)
		}
		written = p.Size() - tail
	}
	if got := round(1); len(got) != 2 { // the tail has moved, so there is data to write out
		t.Errorf("%+v", got)
	}
	broken = syscall.EIO
	if got := round(1); len(got) != 1 || !isCode(p.Err(), kerr.KafkaStorageError) {
		t.Errorf("%+v, then %v", got, p.Err())
	}
}

// Recovery skips the data below the recovery point. Damage there only lengthens the replay.
func TestRecoveryStartsFromMidSegmentSnapshot(t *testing.T) {
	for _, damage := range []string{"", "snapshot", "window", "txnindex", "cut"} {
		t.Run(damage, func(t *testing.T) {
			disk := vfs.NewMem()
			n := open(t, disk, topicConfig(t, "index.interval.bytes", "500"))
			m := newModel(t, 5, n)
			for range 500 {
				m.step()
			}
			must(t, m.p.advance())
			must(t, n.checkpointRecoveryPoints())
			at := m.p.Offsets().End
			for range 30 {
				m.step()
			}
			n.Abandon()
			var r readCounter
			switch damage {
			case "snapshot", "window":
				flip(t, disk, fmt.Sprintf("/data/t-0/%020d.%s", at, damage))
			case "txnindex":
				name := fmt.Sprintf("/data/t-0/%020d.txnindex", 0)
				overwrite(t, disk, name, readFile(t, disk, name)[:50])
			case "cut": // truncate below the recovery point
				name := fmt.Sprintf("/data/t-0/%020d.log", 0)
				data := readFile(t, disk, name)
				bytes := 0
				for i, b := range m.batches {
					if b.Header().LastOffset()+1 >= at {
						m.batches = m.batches[:i]
						break
					}
					bytes += len(b)
				}
				overwrite(t, disk, name, data[:bytes])
			}
			n = open(t, vfs.Inject(disk, r.inject), n.topic)
			read := r.bytes
			m.attach(n)
			m.check(m.p)
			// 30 of 530 batches, and some blocks.
			if size := m.p.Size(); damage == "" && read > size/2 {
				t.Errorf("read %d of %d bytes", read, size)
			}
		})
	}
}

// Two mid-segment snapshots are kept in addition to those at segment bases.
func TestAdvanceKeepsTwoSnapshots(t *testing.T) {
	disk := vfs.NewMem()
	n := open(t, disk, topicConfig(t, "internal.segment.bytes", "2000"))
	p := n.lead()
	var bases []int64
	for i := range int32(100) {
		mustProduce(t, p, spec{pid: 1, seq: i})
		must(t, p.advance())
	}
	for _, s := range p.log.Segments() {
		bases = append(bases, s.Base)
	}
	offsets := slices.Clone(p.producers.snapshots.offsets)
	within := slices.DeleteFunc(offsets, func(offset int64) bool {
		return slices.Contains(bases, offset)
	})
	if len(within) != 2 || len(p.producers.snapshots.offsets) != len(bases)-1+2 {
		t.Errorf("snapshots %v, segments %v", p.producers.snapshots.offsets, bases)
	}
	for _, offset := range p.producers.snapshots.offsets {
		readFile(t, disk, p.path(offset, log.ExtSnapshot))
	}
}
