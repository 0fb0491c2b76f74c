package partition

import (
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/internal/vfs"
	"oncelog/log"
	"oncelog/logdir"
	"oncelog/protocol"
)

// A crashRecorder keeps what a crash would leave before each change of a disk.
type crashRecorder struct {
	disk *vfs.Mem

	mu      sync.Mutex
	rng     *rand.Rand
	crashes []*vfs.Mem // nil while it does not record
}

func newCrashRecorder() (*crashRecorder, vfs.FS) {
	c := &crashRecorder{disk: vfs.NewMem(), rng: rand.New(rand.NewPCG(1, 2))}
	return c, vfs.Inject(c.disk, func(op vfs.Op) error {
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.crashes != nil && op.Kind.Changes() {
			c.crashes = append(c.crashes,
				c.disk.CrashClone(c.rng), c.disk.CrashClone(c.rng), c.disk.Clone())
		}
		return nil
	})
}

// during returns the crashes during f, and last a power failure after it.
func (c *crashRecorder) during(f func()) []*vfs.Mem {
	c.mu.Lock()
	c.crashes = []*vfs.Mem{}
	c.mu.Unlock()
	f()
	c.mu.Lock()
	defer c.mu.Unlock()
	all := append(c.crashes, c.disk.CrashClone(c.rng))
	c.crashes = nil
	return all
}

func mustComplete(t *testing.T, p *Partition, bases ...int64) *Replacement {
	t.Helper()
	r := p.Mirror().NewReplacement(5, 0)
	for _, base := range bases {
		must(t, r.Append(batchesAt(t, 1, base)))
	}
	must(t, r.Complete())
	return r
}

// mustInstall performs all steps that are due for the files of a leader.
func mustInstall(t *testing.T, p *Partition, epoch int32) {
	t.Helper()
	must(t, p.Mirror().ExpireReplacement())
	r, err := p.Mirror().LoadReady(t.Context(), epoch)
	must(t, err)
	if r != nil {
		must(t, r.Commit())
	}
	must(t, p.Mirror().Replace(t.Context(), epoch))
	must(t, p.Mirror().ExpireReplacement())
	entries, err := p.env.fsys.ReadDir(p.dir)
	must(t, err)
	for _, e := range entries {
		if isReplacementFile(e.Name()) {
			t.Errorf("%s is left", e.Name())
		}
	}
}

// After a power failure at any step, the next leader has the whole old log or a whole new one. It
// has a new one as soon as that was ready.
func TestReplacementIsAtomic(t *testing.T) {
	old := []int64{0, 2, 4, 6}
	ready := []int64{20, 30}
	longer := []int64{20, 30, 32}
	recorder, fsys := newCrashRecorder()
	p := leadMirror(t, fsys, 5)
	appendMirrored(t, p, 5, batchesAt(t, 1, old...))
	var r *Replacement
	for i, step := range []struct {
		do            func()
		before, after []int64
	}{
		{func() { r = mustComplete(t, p, ready...) }, old, ready},
		{func() {
			must(t, r.Append(batchesAt(t, 1, 32)))
			mustInstall(t, p, 5)
		}, ready, longer},
	} {
		crashes := recorder.during(step.do)
		for n, crashed := range crashes {
			p := leadMirror(t, crashed, 6)
			mustInstall(t, p, 6)
			got := baseOffsets(t, p)
			if !slices.Equal(got, step.after) &&
				(!slices.Equal(got, step.before) || n == len(crashes)-1) {
				t.Fatalf("crash %d of step %d leaves the batches %v", n, i, got)
			}
		}
	}
}

func TestReplacementOfAnEarlierEpochWritesNothing(t *testing.T) {
	p := leadMirror(t, vfs.NewMem(), 5)
	r := mustComplete(t, p, 20)
	p.Mirror().Mark(6)
	mustLead(t, p, 6)
	for _, err := range []error{
		r.Append(batchesAt(t, 1, 22)), r.Complete(), r.Commit(), r.SetAside(),
	} {
		if !errors.Is(err, kerr.FencedLeaderEpoch) {
			t.Errorf("got %v", err)
		}
	}
}

// wantUnused waits in a bubble, and checks the batches in the segments of each unused copy.
func wantUnused(t *testing.T, fsys vfs.FS, want ...int64) {
	t.Helper()
	time.Sleep(time.Minute)
	root := filepath.Join("/data", logdir.TruncatedDir)
	copies, _ := fsys.ReadDir(root)
	found := false
	for _, dir := range copies {
		files, err := fsys.ReadDir(filepath.Join(root, dir.Name()))
		must(t, err)
		var got []int64
		for _, f := range files {
			if !hasMark(dir.Name(), string(unusedCopy)) || filepath.Ext(f.Name()) != log.ExtLog {
				continue
			}
			data, err := vfs.ReadFile(fsys, filepath.Join(root, dir.Name(), f.Name()), 1<<20)
			must(t, err)
			for b, rest, err := protocol.SplitBatch(data); err == nil; {
				got = append(got, b.Header().BaseOffset)
				b, rest, err = protocol.SplitBatch(rest)
			}
		}
		found = found || got != nil
		if got != nil && !slices.Equal(got, want) {
			t.Fatalf("%s has the batches %v, want %v", dir.Name(), got, want)
		}
	}
	if !found {
		t.Fatalf("no copy is kept among %v", copies)
	}
}

// damageReady changes a record of the batch at a position.
func damageReady(t *testing.T, p *Partition, position int64) {
	name := filepath.Join(p.dir, readyName(p.Offsets().End))
	file, err := p.env.fsys.OpenFile(name, os.O_WRONLY, 0)
	must(t, err)
	_, err = file.WriteAt([]byte("rot"), position+protocol.BatchHeaderLen)
	must(t, errors.Join(err, file.Close()))
}

func TestBatchesBehindDamageInAReadyCopyAreSetAside(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := vfs.NewMem()
		p := leadMirror(t, disk, 5)
		r := mustComplete(t, p, 10)
		position := r.size
		must(t, r.Append(batchesAt(t, 1, 12, 14)))
		damageReady(t, p, position)
		mustInstall(t, p, 5)
		if got := baseOffsets(t, p); !slices.Equal(got, []int64{10}) {
			t.Errorf("the log has the batches %v", got)
		}
		wantUnused(t, disk, 12, 14)
	})
}

func TestReplacementFindsEachOffset(t *testing.T) {
	var bases []int64
	for i := range int64(3000) {
		bases = append(bases, 1+3*i) // Each batch has two offsets, and follows a gap.
	}
	r := mustComplete(t, leadMirror(t, vfs.NewMem(), 5), bases...)
	if len(r.index) < 3 {
		t.Fatalf("the index has %d entries", len(r.index))
	}
	for offset := int64(0); offset < r.End(); offset += 13 {
		got := int64(-1)
		for b, err := range r.Batches()(offset) {
			must(t, err)
			got = b.Header().BaseOffset
			break
		}
		if got != bases[offset/3] {
			t.Fatalf("offset %d leads to the batch %d", offset, got)
		}
	}
}

func TestUnusedCopyIsSetAside(t *testing.T) {
	for name, end := range map[string]func(*testing.T, *Partition){
		"promotion": func(t *testing.T, p *Partition) { must(t, p.Mirror().DropReplacement()) },
		"deletion":  func(t *testing.T, p *Partition) { must(t, p.env.dir.Delete("t", 0)) },
		"another leader": func(t *testing.T, p *Partition) {
			mustCopy(t, follow(t, p, 6), batchesAt(t, 1, 2), 4)
			must(t, p.Mirror().ExpireReplacement())
		},
		"another history": func(t *testing.T, p *Partition) {
			r, err := p.Mirror().LoadReady(t.Context(), 5)
			must(t, errors.Join(err, r.Commit()))
			f := follow(t, p, 6)
			must(t, f.Restart(0, start))
			_, err = f.Append(Fetched{
				Records: batchesAt(t, 1, 30), HW: 32,
				Removals: protocol.Removals{Horizon: 32, Version: 1},
			}, start)
			must(t, errors.Join(err, p.Mirror().ExpireReplacement()))
		},
		"shorter history": func(t *testing.T, p *Partition) {
			r, err := p.Mirror().LoadReady(t.Context(), 5)
			must(t, errors.Join(err, r.Commit()))
			f := follow(t, p, 6)
			must(t, f.Restart(0, start))
			mustCopy(t, f, batchesAt(t, 1, 0, 2), 4)
			must(t, p.Mirror().ExpireReplacement())
		},
		"later copy": func(t *testing.T, p *Partition) { mustComplete(t, p, 20, 30) },
		"damage": func(t *testing.T, p *Partition) {
			damageReady(t, p, replacementHeaderSize)
			mustInstall(t, p, 5)
			if got := baseOffsets(t, p); !slices.Equal(got, []int64{0}) {
				t.Errorf("the log has the batches %v", got)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				disk := vfs.NewMem()
				p := leadMirror(t, disk, 5)
				appendMirrored(t, p, 5, batchesAt(t, 1, 0))
				mustComplete(t, p, 10, 20)
				end(t, p)
				wantUnused(t, disk, 10, 20)
				time.Sleep(24 * time.Hour)
				wantAside(t, p, unusedCopy, 0)
			})
		})
	}
}

// The offsets need three segments.
func TestUnusedCopySurvivesEveryCrash(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bases := []int64{10, 20, 1 << 32, 1 << 33, 1<<33 + 2}
		recorder, fsys := newCrashRecorder()
		p := leadMirror(t, fsys, 5)
		appendMirrored(t, p, 5, batchesAt(t, 1, 0))
		mustComplete(t, p, bases...)
		for _, crashed := range recorder.during(func() {
			must(t, p.Mirror().DropReplacement())
			time.Sleep(time.Second)
		}) {
			must(t, leadMirror(t, crashed, 6).Mirror().DropReplacement())
			wantUnused(t, crashed, bases...)
		}
	})
}

// leaveFree fills most of a disk, so that copies get only a tenth of the given bytes.
func leaveFree(t *testing.T, disk *vfs.Mem, free int64) {
	disk.SetCapacity(1 << 30)
	must(t, vfs.WriteFileAtomic(disk, "/other", make([]byte, 8*rescueReserve)))
	total, usable, err := disk.Usage("/")
	must(t, err)
	disk.SetCapacity(total - usable + free)
}

func TestUnusedCopyNeedsNoRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := vfs.NewMem()
		p := leadMirror(t, disk, 5)
		must(t, mustComplete(t, p, 10, 20).SetAside())
		time.Sleep(time.Minute)
		mustComplete(t, p, 10, 20)
		leaveFree(t, disk, 0)
		must(t, p.env.dir.Delete("t", 0))
		time.Sleep(time.Minute)
		wantAside(t, p, unusedCopy, 2)
		leaveFree(t, disk, 2*rescueReserve)
		wantUnused(t, disk, 10, 20)
	})
}

func TestFollowerKeepsItsOldLogUntilTheNewOneIsWhole(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := leadMirror(t, vfs.NewMem(), 5)
		cfg := *p.Config()
		cfg.CleanupDelete = false
		p.cfg.Store(&cfg)
		appendMirrored(t, p, 5, batchesAt(t, 1, 0))
		p.Mirror().Mark(6)
		f := follow(t, p, 6)
		for round := range maxAsideCopies + 1 {
			end := int64(10 * (round + 1))
			fetch := func(base int64) {
				_, err := f.Append(Fetched{
					Records: batchesAt(t, 1, base), HW: end,
					Removals: protocol.Removals{Horizon: end, Version: end},
				}, start)
				must(t, errors.Join(err, p.Mirror().ExpireReplacement()))
				time.Sleep(time.Minute)
			}
			fetch(end - 4) // The log restarts.
			fetch(end - 4)
			wantAside(t, p, oldLog, min(round+1, maxAsideCopies))
			wantAside(t, p, interimLog, round/maxAsideCopies)
			fetch(end - 2)
			wantAside(t, p, interimLog, 0)
		}
	})
}

// The follower fetches while its leader's log is still empty.
func TestFollowerKeepsItsOldLogWhileTheLeaderRefills(t *testing.T) {
	for internal, kind := range map[bool]asideKind{false: oldLog, true: interimLog} {
		synctest.Test(t, func(t *testing.T) {
			p := leadMirror(t, vfs.NewMem(), 5)
			cfg := *p.Config()
			cfg.CleanupDelete = false
			cfg.CleanupCompact = true
			cfg.RollEarly = internal
			p.cfg.Store(&cfg)
			appendMirrored(t, p, 5, batchesAt(t, 1, 0, 2))
			p.Mirror().Mark(6)
			must(t, follow(t, p, 6).Truncate(0, start))
			time.Sleep(time.Minute)
			wantAside(t, p, kind, 1)
			wantAside(t, p, "", 2) // The leader is new, so it may lack those records for good.
		})
	}
}

func TestInterimLogGivesWayToTheNewLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := vfs.NewMem()
		p := leadMirror(t, disk, 5)
		appendMirrored(t, p, 5, batchesAt(t, 1, 0))
		p.Mirror().Mark(6)
		f := follow(t, p, 6)
		must(t, f.Restart(0, start))
		p.Mirror().SetCopy(false) // A promoted cluster keeps it.
		p.Mirror().RemoveInterim()
		p.Mirror().SetCopy(true)
		time.Sleep(time.Minute)
		wantAside(t, p, interimLog, 1)
		leaveFree(t, disk, 0)
		if _, err := f.Append(Fetched{Records: batchesAt(t, 1, 0)}, start); !isNoSpace(err) {
			t.Fatalf("got %v", err)
		}
		time.Sleep(time.Minute)
		wantAside(t, p, interimLog, 0)
	})
}
