package partition

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/config"
	"oncelog/internal/vfs"
	"oncelog/log"
	"oncelog/logdir"
	"oncelog/protocol"
)

// A compactedMirror copies a compacted log with gaps, and compacts it further.
type compactedMirror struct {
	*node
	t    *testing.T
	disk *vfs.Mem
	rng  *rand.Rand
	p    *Partition
	f    *Follower
}

func newCompactedMirror(t *testing.T, seed uint64) *compactedMirror {
	m := &compactedMirror{t: t, rng: rand.New(rand.NewPCG(seed, 0))}
	cfg := *compactedTopic(t, 400, "min.cleanable.dirty.ratio", "0")
	cfg.Mirrored = true
	m.open(vfs.NewMem(), &cfg)
	return m
}

func (m *compactedMirror) open(disk *vfs.Mem, cfg *config.Topic) {
	m.disk = disk
	m.node = open(m.t, disk, cfg)
	var err error
	m.p, err = m.Create("t", protocol.UUID{1}, 0, cfg, start)
	must(m.t, err)
	m.p.Mirror().SetCopy(true)
	m.f = follow(m.t, m.p, 1)
}

// kill starts again from the files as they are, after a change.
func (m *compactedMirror) kill(change func(*vfs.Mem)) {
	must(m.t, m.p.Sync())
	disk := m.disk.Clone()
	m.Abandon()
	change(disk)
	m.open(disk, m.topic)
}

func (m *compactedMirror) copy(batches int) {
	for range batches {
		offset := m.p.log.End() + int64(m.rng.IntN(3))
		b := spec{keys: []string{fmt.Sprint(m.rng.IntN(20))}}.build(m.t)
		b.SetBase(offset, 1)
		fetched := Fetched{Records: b, HW: offset + 1, Removals: protocol.Removals{Version: 1}}
		_, err := m.f.Append(fetched, start)
		must(m.t, err)
	}
}

func (m *compactedMirror) compact() {
	m.p.Mirror().KeepFrom(m.p.log.End())
	m.clean(m.p, start)
}

func (m *compactedMirror) step() {
	switch m.rng.IntN(6) {
	case 0:
		m.compact()
	case 1:
		offset := m.p.log.End() - 1 - int64(m.rng.IntN(30))
		if offset > 0 {
			must(m.t, m.f.Truncate(offset, start))
		}
		segments := m.p.log.Segments()
		if m.rng.IntN(2) == 0 {
			must(m.t, m.p.Space().Roll(segments[len(segments)-1].Base, start))
		}
	case 2:
		m.kill(func(*vfs.Mem) {})
	default:
		m.copy(m.rng.IntN(15))
	}
}

func (m *compactedMirror) wantWhole() {
	m.t.Helper()
	_, err := m.p.checkSegmentEnds(m.t.Context())
	must(m.t, err)
}

// loseSegment removes or empties a segment with records between two others, and reports whether it
// has.
func (m *compactedMirror) loseSegment() bool {
	segments := m.p.log.Segments()
	if len(segments) < 3 {
		return false
	}
	lost := segments[1+m.rng.IntN(len(segments)-2)]
	if lost.Size == 0 {
		return false
	}
	m.close() // This moves the recovery point beyond it.
	m.open(m.disk, m.topic)
	m.kill(func(disk *vfs.Mem) {
		name := fmt.Sprintf("/data/t-0/%020d.log", lost.Base)
		must(m.t, disk.Remove(name))
		if m.rng.IntN(2) == 0 {
			must(m.t, writeFile(disk, name, nil))
		}
	})
	return true
}

func TestOnlyALostSegmentOfAMirrorCountsAsLost(t *testing.T) {
	lost := 0
	for seed := range uint64(searchSize(100, 200, 1000)) {
		m := newCompactedMirror(t, seed)
		for step := range 40 {
			m.step()
			if _, err := m.p.checkSegmentEnds(t.Context()); err != nil {
				t.Fatalf("seed %d, step %d: %v", seed, step, err)
			}
		}
		m.copy(20)
		m.compact()
		m.copy(m.rng.IntN(20))
		if !m.loseSegment() {
			continue
		}
		lost++
		if !m.p.Mirror().CheckSegments(t.Context()) || !m.p.Mirror().Unreadable() {
			t.Fatalf("seed %d: the loss goes unnoticed", seed)
		}
	}
	if lost < 50 {
		t.Errorf("only %d seeds have lost a segment", lost)
	}
}

func TestMirrorDoesNotCompactOverALostSegment(t *testing.T) {
	m := newCompactedMirror(t, 1)
	m.copy(40)
	m.loseSegment()
	m.copy(1)
	m.p.Mirror().KeepFrom(m.p.log.End())
	dirty, _, err := m.p.findDirty(start)
	must(t, err)
	_, err = m.env.cleaner.compact(t.Context(), m.p, dirty, start)
	if !errors.Is(err, log.ErrLost) || !m.p.Mirror().Unreadable() {
		t.Errorf("the compaction returns %v", err)
	}
	m.p.Mirror().SetCopy(false) // After a promotion, the loss is accepted.
	_, err = m.env.cleaner.compact(t.Context(), m.p, dirty, start)
	must(t, err)
}

func TestSegmentsThatAnEarlierReleaseHasCompactedMayEndEarly(t *testing.T) {
	for seed := range uint64(20) {
		m := newCompactedMirror(t, seed)
		m.copy(80)
		m.compact()
		m.kill(func(disk *vfs.Mem) { must(t, disk.Remove("/data/t-0/"+logdir.SegmentGapsFile)) })
		m.wantWhole()
		m.copy(20)
		m.compact()
		m.wantWhole()
	}
}

func TestCheckDuringACompactionFindsNoLoss(t *testing.T) {
	for seed := range uint64(20) {
		m := newCompactedMirror(t, seed)
		m.copy(300)
		m.compact() // The next compaction merges what this one has made small.
		m.copy(20)
		merge := func() {
			m.compact()
			m.copy(20)
			m.compact() // This forgets the gaps that are now inside a segment.
		}
		// The context is asked before each segment, which lets the compaction in between two.
		_, err := m.p.checkSegmentEnds(&interrupting{t.Context(), 2 + int(seed), merge})
		must(t, err)
	}
}

// An interrupting context calls a function in the n-th call of Err.
type interrupting struct {
	context.Context
	n    int
	call func()
}

func (c *interrupting) Err() error {
	c.n--
	if c.n == 0 {
		c.call()
	}
	return nil
}

func TestFollowerGetsNoRecordsBeforeALostSegment(t *testing.T) {
	m := newCompactedMirror(t, 1)
	m.copy(40)
	m.loseSegment()
	mustLead(t, m.p, 2)
	fetch := func(offset int64) error {
		_, _, err := read(t, m.p, ReadRequest{
			Offset: offset, Isolation: ReadLogEnd, MaxBytes: 1 << 20,
			CurrentLeaderEpoch: -1, LastFetchedEpoch: -1,
		})
		return err
	}
	wantCode(t, fetch(0), kerr.KafkaStorageError)
	must(t, fetch(m.p.log.End()-1))
	m.p.Mirror().SetCopy(false)
	must(t, fetch(0))
}
