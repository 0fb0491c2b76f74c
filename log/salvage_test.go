package log

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"oncelog/internal/testenv"
	"oncelog/internal/vfs"
	"oncelog/protocol"
)

// A closedLog is a fixture of three segments for tests to damage.
type closedLog struct {
	t       *testing.T
	fs      *vfs.Mem
	batches []protocol.Batch
	paths   map[int64]string // path of each .log by base offset
}

var fixtureSettings = Settings{SegmentBytes: 1000, IndexIntervalBytes: 200}

func newClosedLog(t *testing.T) *closedLog {
	d := &closedLog{t: t, fs: newMem(t), paths: map[int64]string{}}
	l, _ := mustOpen(t, d.fs, fixtureSettings, Recovery{})
	for range 12 { // four batches per segment
		b := makeBatch(t, l.End(), 3, clock.UnixMilli(), 240)
		mustAppend(t, l, b)
		d.batches = append(d.batches, b)
	}
	for _, s := range l.Segments() {
		d.paths[s.Base] = "/p/" + FileName(s.Base, ExtLog)
	}
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	if len(d.paths) != 3 {
		t.Fatal(d.paths)
	}
	return d
}

// change rewrites a segment's .log.
func (d *closedLog) change(base int64, change func([]byte) []byte) {
	put(d.t, d.fs, d.paths[base], change(get(d.t, d.fs, d.paths[base])))
}

func (d *closedLog) cutFiles() map[string]int {
	sizes := map[string]int{}
	for _, name := range list(d.t, d.fs) {
		if strings.Contains(name, SuffixCut) {
			sizes[name] = len(get(d.t, d.fs, "/p/"+name))
		}
	}
	return sizes
}

// Recovery truncates the log at the first damage and saves later valid batches in .cut files.
func TestRecoverySalvagesValidBatches(t *testing.T) {
	n := len(makeBatch(t, 0, 3, clock.UnixMilli(), 240))
	for name, tt := range map[string]struct {
		base    int64
		change  func([]byte) []byte
		end     int64
		kept    map[string]int // size by name
		batches int64
	}{
		"flipped payload": {0, flipBitOf(n + 100), 3, map[string]int{
			FileName(3, ".log.cut"): 3 * n, FileName(12, ".log.cut"): 4 * n,
			FileName(24, ".log.cut"): 4 * n,
		}, 10},
		"flipped length": {12, flipBitOf(2*n + 10), 18, map[string]int{
			FileName(18, ".log.cut"): 2 * n, FileName(24, ".log.cut"): 4 * n,
		}, 5},
		"flipped offset": {24, flipBitOf(0), 24, map[string]int{
			FileName(24, ".log.cut"): 4 * n,
		}, 3},
		"flipped last batch": {24, flipBitOf(4*n - 1), 33, nil, 0},
		"torn tail":          {24, func(b []byte) []byte { return b[:4*n-10] }, 33, nil, 0},
		"zeroed tail": {24, func(b []byte) []byte {
			clear(b[3*n+30:])
			return b
		}, 33, nil, 0},
		"trailing zeros": {24, func(b []byte) []byte {
			return append(b, make([]byte, 5000)...)
		}, 36, nil, 0},
		"trailing garbage": {24, func(b []byte) []byte {
			return append(b, bytes.Repeat([]byte{2, 0, 0, 0, 60}, 900)...)
		}, 36, nil, 0},
		"zeroed batch": {24, func(b []byte) []byte {
			clear(b[n : 2*n+20])
			return b
		}, 27,
			map[string]int{FileName(27, ".log.cut"): 3 * n}, 1},
		"duplicate batch": {24, func(b []byte) []byte {
			return append(b, b[n:2*n]...)
		}, 36, nil, 0},
		"missing batch": {12, func(b []byte) []byte {
			return append(b[:n:n], b[2*n:]...)
		}, 36, nil, 0},
		"short middle segment": {12, func(b []byte) []byte { return b[:3*n] }, 21,
			map[string]int{FileName(24, ".log.cut"): 4 * n}, 4},
		"empty middle segment": {12, func(b []byte) []byte { return nil }, 12, map[string]int{
			FileName(24, ".log.cut"): 4 * n,
		}, 4},
	} {
		t.Run(name, func(t *testing.T) {
			d := newClosedLog(t)
			d.change(tt.base, tt.change)
			l, report := mustOpen(t, d.fs, fixtureSettings, Recovery{})
			if l.End() != tt.end {
				t.Errorf("end %d, want %d: %+v", l.End(), tt.end, report)
			}
			if got := d.cutFiles(); fmt.Sprint(got) != fmt.Sprint(tt.kept) {
				t.Errorf("kept %v, want %v", got, tt.kept)
			}
			c := report.Cut
			if c != nil && (c.Batches != tt.batches || c.Records != 3*tt.batches ||
				len(c.Kept) != len(tt.kept)) || c == nil && tt.batches > 0 {
				t.Errorf("%+v, want %d batches", c, tt.batches)
			}
			// The .cut files survive a restart and do not affect the log.
			mustAppend(t, l, makeBatch(t, l.End(), 1, clock.UnixMilli(), 80))
			end := l.End()
			if err := l.Close(); err != nil {
				t.Fatal(err)
			}
			l, report = mustOpen(t, d.fs, fixtureSettings, Recovery{})
			if l.End() != end || report.Cut != nil ||
				fmt.Sprint(d.cutFiles()) != fmt.Sprint(tt.kept) {
				t.Errorf("after reopening: end %d, want %d; %+v; kept %v",
					l.End(), end, report.Cut, d.cutFiles())
			}
		})
	}
}

// flipBitOf returns a change that damages byte i of a file.
func flipBitOf(i int) func([]byte) []byte {
	return func(b []byte) []byte {
		b[i] ^= 0x40
		return b
	}
}

// Repeated damage at the same offset produces a new .cut file each time.
func TestSalvageNeverOverwrites(t *testing.T) {
	d := newClosedLog(t)
	for i := range 3 {
		d.change(24, func(b []byte) []byte {
			b[100] ^= 1
			return b
		})
		l, _ := mustOpen(t, d.fs, fixtureSettings, Recovery{})
		for k := range 4 {
			mustAppend(t, l, makeBatch(t, l.End(), 3, clock.UnixMilli()+int64(100*i+k), 240))
		}
		if err := l.Close(); err != nil {
			t.Fatal(err)
		}
	}
	want := []string{
		FileName(24, ".log.cut"), FileName(24, ".log.cut.1"), FileName(24, ".log.cut.2"),
	}
	got := d.cutFiles()
	if len(got) != 3 || got[want[0]] == 0 || got[want[1]] == 0 || got[want[2]] == 0 {
		t.Errorf("kept %v, want %v", got, want)
	}
}

// After a power loss at any point of the salvage, the next recovery yields the same log, and every
// valid batch is in the log or in a .cut file.
func TestCrashDuringSalvage(t *testing.T) {
	d := newClosedLog(t)
	d.change(0, func(b []byte) []byte {
		b[len(b)/4+100] ^= 1
		return b
	})
	for _, name := range list(t, d.fs) {
		f, err := d.fs.OpenFile("/p/"+name, os.O_RDWR, 0)
		if err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(f.Sync(), f.Close(), d.fs.SyncDir("/p")); err != nil {
			t.Fatal(err)
		}
	}
	for seed := range testenv.Size(3, 20) {
		for op := 0; ; op++ {
			crashed, done := crashDuringOpen(t, d.fs.CrashClone(seeded(seed)), op, seed)
			l, _ := mustOpen(t, crashed, fixtureSettings, Recovery{})
			checkNothingLost(t, d, crashed, l, fmt.Sprintf("seed %d, operation %d", seed, op))
			l.Abandon()
			if done {
				break
			}
		}
	}
}

// crashDuringOpen returns the disk after a power loss before operation n of Open. done is set if
// Open finished first.
func crashDuringOpen(t *testing.T, m *vfs.Mem, n, seed int) (crashed *vfs.Mem, done bool) {
	t.Helper()
	done = true
	ops := 0
	injected := vfs.Inject(m, func(vfs.Op) error {
		if ops == n {
			crashed = m.CrashClone(seeded(seed))
			done = false
		}
		ops++
		return nil
	})
	l, _, err := tryOpen(injected, fixtureSettings, Recovery{})
	if err != nil {
		t.Fatal(err)
	}
	l.Abandon()
	if done {
		crashed = m.CrashClone(seeded(seed))
	}
	return crashed, done
}

func checkNothingLost(t *testing.T, d *closedLog, m *vfs.Mem, l *Log, when string) {
	t.Helper()
	if l.End() != 3 {
		t.Fatalf("%s: end %d", when, l.End())
	}
	var all []byte
	for _, name := range list(t, m) {
		if strings.Contains(name, SuffixCut) && !strings.HasSuffix(name, ".tmp") {
			all = append(all, get(t, m, "/p/"+name)...)
		}
	}
	for i, b := range d.batches {
		if i > 1 && !bytes.Contains(all, b) {
			t.Fatalf("%s: batch %d is neither in the log nor kept: %v",
				when, i, slices.Sorted(slices.Values(list(t, m))))
		}
	}
}
