package log

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"testing"

	"oncelog/internal/vfs"
	"oncelog/protocol"
)

// A version is the contents of a segment before or after a rewrite: its batches and its transaction
// index.
type version struct {
	base    int64
	batches []protocol.Batch
	index   string
}

// A compaction applies random appends and rewrites to a log, and models what each segment may
// contain after a crash.
type compaction struct {
	t       *testing.T
	fs      vfs.FS
	log     *Log
	rng     *rand.Rand
	written map[string]bool

	segments []version // the last one is active
	output   *version  // of the rewrite in progress; replaces [output.base, to)
	to       int64
	point    int64 // the owner's checkpoint of the recovery point
}

func newCompaction(t *testing.T, fsys vfs.FS, seed int) *compaction {
	return &compaction{
		t: t, fs: fsys, rng: seeded(seed), written: map[string]bool{}, segments: []version{{}},
	}
}

func (c *compaction) open() error {
	l, _, err := tryOpen(c.fs, rewriteSettings, Recovery{AllowGaps: true})
	if err != nil {
		return err
	}
	c.log = l
	return nil
}

func (c *compaction) step() error {
	switch k := c.rng.IntN(10); {
	case k < 7:
		b := makeBatch(c.t, c.log.End(), 1+c.rng.IntN(4), clock.UnixMilli()+c.rng.Int64N(1000),
			70+c.rng.IntN(300))
		c.written[string(b)] = true
		a, err := c.log.Append(b, clock)
		if a.Rolled {
			c.segments = append(c.segments, version{base: a.Segment})
		}
		if err == nil {
			last := &c.segments[len(c.segments)-1]
			last.batches = append(slices.Clip(last.batches), b)
		}
		return err
	case k < 8:
		err := c.log.Sync(c.log.End())
		c.point = max(c.point, c.log.RecoveryPoint())
		return err
	default:
		if len(c.segments) < 2 {
			return nil
		}
		return c.rewrite()
	}
}

// rewrite merges up to three segments and drops a random share of their batches.
func (c *compaction) rewrite() error {
	i := c.rng.IntN(len(c.segments) - 1)
	n := 1 + c.rng.IntN(min(3, len(c.segments)-1-i))
	old := c.segments[i : i+n]
	output := version{base: old[0].base}
	share := c.rng.IntN(4)
	for _, v := range old {
		for _, b := range v.batches {
			if c.rng.IntN(3) < share {
				output.batches = append(output.batches, b)
			}
		}
	}
	if c.rng.IntN(2) == 0 {
		output.index = fmt.Sprintf("index %d", c.rng.Uint32())
	}
	c.output = &output
	c.to = c.segments[i+n].base
	done, err := c.log.Rewrite(RewriteOptions{
		From: output.base, To: c.to, Keep: keepOnly(output.batches), IndexIntervalBytes: 150,
		BufferBytes: 200,
		Finish: func() ([]byte, bool, error) {
			return []byte(output.index), output.index != old[0].index, nil
		},
	})
	if err == nil {
		same := n == 1 && len(output.batches) == len(old[0].batches) && output.index == old[0].index
		if done.Changed == same {
			c.t.Fatalf("%+v", done)
		}
		c.segments = slices.Concat(c.segments[:i], []version{output}, c.segments[i+n:])
		c.output = nil
	}
	return err
}

// check recovers the log in m. All durable data must be present, and each segment must be the old
// or the new version with the matching transaction index.
func (c *compaction) check(m *vfs.Mem, durable int64, what string) {
	c.t.Helper()
	l, report, err := tryOpen(m, rewriteSettings, Recovery{RecoveryPoint: c.point, AllowGaps: true})
	if err != nil {
		c.t.Fatalf("%s: %v", what, err)
	}
	defer l.Abandon()
	if l.End() < durable {
		c.t.Fatalf("%s: end %d, durable was %d; %+v", what, l.End(), durable, report)
	}
	all := collect(c.t, l, l.Start())
	next := int64(0)
	for _, b := range all {
		h := b.Header()
		if !c.written[string(b)] || h.BaseOffset < next {
			c.t.Fatalf("%s: batch %+v after offset %d", what, h, next)
		}
		next = h.LastOffset() + 1
	}
	found := map[int64]version{}
	names := list(c.t, m)
	for _, s := range l.Segments() {
		v := version{base: s.Base, batches: within(all, s.Base, s.Next)}
		if name := FileName(s.Base, ExtTxnIndex); slices.Contains(names, name) {
			v.index = string(get(c.t, m, "/p/"+name))
		}
		found[s.Base] = v
	}
	c.checkSegments(found, durable, fmt.Sprintf("%s: %+v %v", what, report, l.Segments()))
	for _, name := range names {
		if strings.HasSuffix(name, SuffixCleaned) || strings.HasSuffix(name, SuffixSwap) {
			c.t.Fatalf("%s: %s is left", what, name)
		}
	}
	mustAppend(c.t, l, makeBatch(c.t, l.End(), 1, clock.UnixMilli(), 80))
	want := collect(c.t, l, l.Start())
	if err := l.Close(); err != nil {
		c.t.Fatalf("%s: %v", what, err)
	}
	again, _, err := tryOpen(m, rewriteSettings, Recovery{Clean: true})
	if err != nil {
		c.t.Fatalf("%s: %v", what, err)
	}
	defer again.Abandon()
	checkBatches(c.t, collect(c.t, again, again.Start()), want)
}

func (v version) equal(w version) bool {
	return v.index == w.index && slices.EqualFunc(v.batches, w.batches, slices.Equal)
}

// checkSegments compares the recovered segments with the versions that the model allows.
func (c *compaction) checkSegments(found map[int64]version, durable int64, what string) {
	c.t.Helper()
	replaced := false
	if c.output != nil {
		replaced = found[c.output.base].equal(*c.output)
	}
	for _, v := range c.segments {
		got, ok := found[v.base]
		isSource := c.output != nil && v.base >= c.output.base && v.base < c.to
		switch {
		case isSource && v.base == c.output.base && replaced, ok && got.equal(v):
			// Either version is valid. Old segments may reappear only after the last new batch.
			if ok && isSource && v.base > c.output.base && replaced &&
				v.base < endOffset(c.output.batches, 0) {
				c.t.Fatalf("%s: old segment %d overlaps the new one", what, v.base)
			}
		case isSource && replaced && !ok:
		case len(v.batches) > 0 && v.batches[len(v.batches)-1].Header().LastOffset() >= durable ||
			len(v.batches) == 0 && v.base >= durable:
			// The tail of the segment was not durable.
			if len(got.batches) > len(v.batches) ||
				!slices.EqualFunc(v.batches[:len(got.batches)], got.batches, slices.Equal) {
				c.t.Fatalf("%s: segment %d isn't a prefix of what it was", what, v.base)
			}
		default:
			c.t.Fatalf("%s: segment %d (exists: %v) has %d batches and index %q, want %d, %q; "+
				"rewrite output %+v", what, v.base, ok, len(got.batches), got.index,
				len(v.batches), v.index, c.output)
		}
	}
}

// Power is lost before each disk operation, with several outcomes each.
func TestRewriteCrashAtEveryOperation(t *testing.T) {
	eachSeed(t, 12, func(t *testing.T, seed int) {
		m := newMem(t)
		var c *compaction
		crashes := 0
		fsys := vfs.Inject(m, func(op vfs.Op) error {
			if !op.Kind.Changes() || c.log == nil {
				return nil
			}
			for range 3 {
				crashes++
				if crashes%faultStride != 0 {
					continue
				}
				c.check(m.CrashClone(seeded(seed*100_000+crashes)), c.point,
					fmt.Sprintf("seed %d, crash %d before %v %s", seed, crashes, op.Kind, op.Name))
			}
			return nil
		})
		c = newCompaction(t, fsys, seed)
		if err := c.open(); err != nil {
			t.Fatal(err)
		}
		for range 50 {
			if err := c.step(); err != nil {
				t.Fatalf("seed %d: %v", seed, err)
			}
		}
		c.log.Abandon()
		if crashes == 0 {
			t.Fatal("no crash")
		}
	})
}

// The process is killed before each operation, and the following recovery is interrupted too. The
// kill loses no completed call, synced or not.
func TestRewriteKill(t *testing.T) {
	eachSeed(t, 12, func(t *testing.T, seed int) {
		m := newMem(t)
		var c *compaction
		n := 0
		fsys := vfs.Inject(m, func(op vfs.Op) error {
			if !op.Kind.Changes() || c.log == nil {
				return nil
			}
			n++
			if n%faultStride != 0 {
				return nil
			}
			what := fmt.Sprintf("seed %d, kill %d before %v %s", seed, n, op.Kind, op.Name)
			clone := m.CrashClone(nil)
			if c.output != nil {
				c.interruptRecovery(clone, what)
			}
			if op.Kind != vfs.OpWrite && op.Kind != vfs.OpTruncate && op.Kind != vfs.OpCreate {
				c.check(clone, c.log.End(), what)
			}
			return nil
		})
		c = newCompaction(t, fsys, seed)
		if err := c.open(); err != nil {
			t.Fatal(err)
		}
		for range 40 {
			if err := c.step(); err != nil {
				t.Fatalf("seed %d: %v", seed, err)
			}
		}
		c.log.Abandon()
	})
}

// interruptRecovery simulates a power loss before each operation of Open.
func (c *compaction) interruptRecovery(m *vfs.Mem, what string) {
	c.t.Helper()
	n := 0
	clone := m.CrashClone(nil)
	fsys := vfs.Inject(clone, func(op vfs.Op) error {
		if !op.Kind.Changes() {
			return nil
		}
		n++
		c.check(clone.CrashClone(seeded(n)), c.point,
			fmt.Sprintf("%s, recovery %d before %v %s", what, n, op.Kind, op.Name))
		return nil
	})
	l, _, err := tryOpen(fsys, rewriteSettings, Recovery{RecoveryPoint: c.point, AllowGaps: true})
	if err != nil {
		c.t.Fatalf("%s: %v", what, err)
	}
	l.Abandon()
}

// Each disk operation fails once. The log must either abort the rewrite and continue, or report
// ErrFailed. Its data must survive a restart.
func TestRewriteEveryFaultOnce(t *testing.T) {
	faults := []error{syscall.EIO, syscall.ENOSPC, &vfs.Partial{N: 17, Err: syscall.ENOSPC}}
	eachSeed(t, 5, func(t *testing.T, seed int) {
		total := 0
		for at := 1; at == 1 || at <= total; at += faultStride {
			m := newMem(t)
			count := 0
			var failedOp vfs.Op
			c := newCompaction(t, nil, seed)
			c.fs = vfs.Inject(m, func(op vfs.Op) error {
				if c.log == nil {
					return nil
				}
				count++
				if count == at {
					failedOp = op
					return faults[at%len(faults)]
				}
				return nil
			})
			if err := c.open(); err != nil {
				t.Fatal(err)
			}
			for range 40 {
				err := c.step()
				if failed := c.log.Failed(); (failed != nil) != errors.Is(err, ErrFailed) {
					t.Fatalf("seed %d, fault %d (%v %s): step returned %v, Failed returned %v",
						seed, at, failedOp.Kind, failedOp.Name, err, failed)
				}
				if c.log.Failed() != nil {
					break
				}
				if err != nil && c.output != nil {
					if open := c.log.Segments(); len(open) != len(c.segments) {
						t.Fatalf("%v: %v", err, open)
					}
				}
				c.output = nil
			}
			c.log.Abandon()
			c.check(m.CrashClone(nil), c.log.End(),
				fmt.Sprintf("seed %d, fault %d (%v %s)", seed, at, failedOp.Kind, failedOp.Name))
			total = max(total, count)
		}
		if total < 100 {
			t.Fatalf("only %d operations", total)
		}
	})
}
