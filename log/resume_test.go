package log

import (
	"bytes"
	"fmt"
	"strings"
	"sync"
	"testing"

	"oncelog/internal/vfs"
	"oncelog/protocol"
)

// replayRecorder is a Replay that records its calls.
type replayRecorder struct {
	from    int64
	others  []string
	below   []int64 // base offsets of the batches that were readable in Begin
	batches []protocol.Batch
	ends    []Segment
	nils    int

	read, readInBegin int64 // bytes read from .log files, in total and by Begin
}

func (r *replayRecorder) Begin(l *Log, others []string, from int64) error {
	r.from = from
	r.others = others
	before := r.read
	defer func() { r.readInBegin = r.read - before }()
	for b, err := range l.Batches(l.First()) {
		if err != nil {
			return err
		}
		r.below = append(r.below, b.Header().BaseOffset)
	}
	return nil
}

func (r *replayRecorder) Batch(_ int64, h *protocol.BatchHeader, b protocol.Batch) error {
	if b == nil {
		r.nils++
	}
	r.batches = append(r.batches, bytes.Clone(b))
	return nil
}

func (r *replayRecorder) End(s Segment) error {
	r.ends = append(r.ends, s)
	return nil
}

func advance(l *Log) error {
	written, err := l.WriteIndexes()
	if err == nil {
		err = l.AdvanceRecoveryPoint(l.End(), written)
	}
	return err
}

// AdvanceRecoveryPoint tolerates concurrent appends that add index entries or roll.
func TestAdvanceRecoveryPointDuringAppends(t *testing.T) {
	settings := Settings{SegmentBytes: 4000, IndexIntervalBytes: 1000}
	l, _ := mustOpen(t, newMem(t), settings, Recovery{})
	var owner sync.Mutex
	done := make(chan struct{})
	var running sync.WaitGroup
	running.Go(func() {
		for {
			select {
			case <-done:
				return
			default:
			}
			owner.Lock()
			end := l.End()
			written, err := l.WriteIndexes()
			owner.Unlock()
			if err == nil {
				err = l.AdvanceRecoveryPoint(end, written)
			}
			if err != nil || l.Durable() < end {
				t.Errorf("%d of %d: %v", l.Durable(), end, err)
				return
			}
		}
	})
	rng := seeded(3)
	for range 5000 {
		owner.Lock()
		mustAppend(t, l, makeBatch(t, l.End(), 1, 1000+l.End(), 70+rng.IntN(300)))
		owner.Unlock()
	}
	close(done)
	running.Wait()
	if l.RecoveryPoint() < l.End()/2 {
		t.Errorf("recovery point %d of %d", l.RecoveryPoint(), l.End())
	}
}

// countingFS returns a file system that adds the bytes read from .log files to *read.
func countingFS(m *vfs.Mem, read *int64) vfs.FS {
	return vfs.Inject(m, func(op vfs.Op) error {
		if op.Kind == vfs.OpRead && strings.HasSuffix(op.Name, ExtLog) {
			*read += int64(op.Len)
		}
		return nil
	})
}

// Recovery reads the data above the recovery point once and replays it. The resulting indexes equal
// those of a full scan.
func TestRecoveryResumesAtRecoveryPoint(t *testing.T) {
	m := newMem(t)
	settings := Settings{SegmentBytes: 3 << 20, IndexIntervalBytes: 4096}
	l, _ := mustOpen(t, m, settings, Recovery{})
	rng := seeded(1)
	var batches []protocol.Batch
	add := func(bytes int64) {
		for until := l.Size() + bytes; l.Size() < until; {
			b := makeBatch(t, l.End(), 1+rng.IntN(3), clock.UnixMilli()+rng.Int64N(1<<20),
				100+rng.IntN(30_000))
			mustAppend(t, l, b)
			batches = append(batches, b)
		}
	}
	add(5 << 20)
	if err := advance(l); err != nil {
		t.Fatal(err)
	}
	point := l.RecoveryPoint()
	size := l.Size()
	if point != l.End()-1 {
		t.Fatalf("recovery point %d of %d", point, l.End())
	}
	add(2 << 20)
	total := l.Size()
	end := l.End()
	l.Abandon()
	const slack = 3*copyLen + 4096 // for locating and rereading the batch at the recovery point
	indexes := map[int64]string{}
	for _, tt := range []struct{ point, bytes int64 }{{0, total}, {point, total - size}} {
		disk := m.CrashClone(nil)
		var r replayRecorder
		got, report := mustOpen(t, countingFS(disk, &r.read), settings, Recovery{
			RecoveryPoint: tt.point, Replay: &r,
		})
		// Recovery also reads up to one extra block per scanned segment.
		limit := tt.bytes + slack + int64(len(report.Scanned))*blockLen
		if r.read-r.readInBegin > limit || r.read-r.readInBegin < tt.bytes {
			t.Errorf("from %d: read %d bytes, want about %d",
				tt.point, r.read-r.readInBegin, tt.bytes)
		}
		if got.End() != end {
			t.Errorf("end %d, want %d", got.End(), end)
		}
		n := len(batches) - len(r.batches)
		if n < 0 || r.nils > 0 || len(r.below) != n || r.from != batches[n].Header().BaseOffset ||
			r.ends[len(r.ends)-1].Next != end {
			t.Fatalf("replayed %d batches from offset %d, %d below, %+v",
				len(r.batches), r.from, len(r.below), r.ends)
		}
		checkBatches(t, r.batches, batches[n:])
		checkIndexes(t, disk, got, "recovered")
		if err := got.Close(); err != nil {
			t.Fatal(err)
		}
		for _, name := range list(t, disk) {
			if !strings.HasSuffix(name, ExtLog) {
				indexes[tt.point] += fmt.Sprintf("%s %x\n", name, get(t, disk, "/p/"+name))
			}
		}
	}
	if indexes[0] != indexes[point] {
		t.Errorf("indexes\n%s\nwant\n%s", indexes[point], indexes[0])
	}
}

// If the index does not lead to the recovery point, the whole segment is scanned.
func TestRecoveryFallsBackToFullScan(t *testing.T) {
	settings := Settings{IndexIntervalBytes: 300}
	for name, damage := range map[string]func(m *vfs.Mem){
		"missing":            func(m *vfs.Mem) { m.Remove("/p/" + FileName(0, ExtIndex)) },
		"time index missing": func(m *vfs.Mem) { m.Remove("/p/" + FileName(0, ExtTimeIndex)) },
		"zeros": func(m *vfs.Mem) {
			put(t, m, "/p/"+FileName(0, ExtIndex), make([]byte, 80))
		},
		"preallocated": func(m *vfs.Mem) {
			put(t, m, "/p/"+FileName(0, ExtIndex),
				append(get(t, m, "/p/"+FileName(0, ExtIndex)), make([]byte, 80)...))
		},
		"the log is too short": func(m *vfs.Mem) {
			put(t, m, "/p/"+FileName(0, ExtLog), get(t, m, "/p/"+FileName(0, ExtLog))[:2000])
		},
		"a wrong position": func(m *vfs.Mem) {
			b := get(t, m, "/p/"+FileName(0, ExtIndex))
			b[len(b)-1] ^= 1
			put(t, m, "/p/"+FileName(0, ExtIndex), b)
		},
	} {
		t.Run(name, func(t *testing.T) {
			m := newMem(t)
			l, _ := mustOpen(t, m, settings, Recovery{})
			for i := range 40 {
				mustAppend(t, l, makeBatch(t, l.End(), 1, clock.UnixMilli()+int64(i), 150))
			}
			if err := advance(l); err != nil {
				t.Fatal(err)
			}
			point := l.RecoveryPoint()
			want := collect(t, l, 0)
			l.Abandon()
			damage(m)
			l, _ = mustOpen(t, m, settings, Recovery{RecoveryPoint: point})
			got := collect(t, l, 0)
			checkBatches(t, got, want[:len(got)])
			checkIndexes(t, m, l, name)
			if short := name == "the log is too short"; short != (len(got) < len(want)) {
				t.Errorf("%d batches of %d", len(got), len(want))
			}
		})
	}
}
