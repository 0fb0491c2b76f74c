package partition

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/config"
	"oncelog/internal/testenv"
	"oncelog/internal/vfs"
	"oncelog/logdir"
)

// Once a producer's batches are gone, only a snapshot tells its retry from a new batch.
func TestProducersOutliveRetentionAndPowerLoss(t *testing.T) {
	for _, killed := range []bool{false, true} {
		disk := vfs.NewMem()
		cfg := smallSegments(t, "retention.ms", "1000")
		n := open(t, disk, cfg)
		p := n.lead()
		for seq := range int32(10) {
			mustProduce(t, p, spec{pid: 3, seq: seq})
		}
		if killed { // between the roll and the removal
			p.mu.Lock()
			must(t, p.rollLocked(start))
			p.mu.Unlock()
			n.Abandon()
			p = open(t, disk, cfg).lead()
		}
		must(t, p.applyRetention(start.Add(time.Minute)))
		if o := p.Offsets(); o.Start != 10 {
			t.Fatalf("offsets are %+v, want all records removed", o)
		}
		for seed := range uint64(50) {
			p := open(t, disk.CrashClone(rand.New(rand.NewPCG(seed, 0))), cfg).lead()
			_, err := produce(t, p, spec{pid: 3, seq: 11})
			wantCode(t, err, kerr.OutOfOrderSequenceNumber)
			if a := mustProduce(t, p, spec{pid: 3, seq: 8}); a.BaseOffset != 8 {
				t.Fatalf("seed %d: a retry is at offset %d, want 8", seed, a.BaseOffset)
			}
		}
	}
}

func TestProducersOutliveRetentionOnAFullDisk(t *testing.T) {
	disk := vfs.NewMem()
	cfg := smallSegments(t, "retention.ms", "1000")
	var faults faultSwitch
	p := open(t, vfs.Inject(disk, faults.inject), cfg).lead()
	faults.set(noSpaceFor(".snapshot"))
	for seq := range int32(10) {
		mustProduce(t, p, spec{pid: 3, seq: seq})
	}
	must(t, p.applyRetention(start.Add(time.Minute)))
	faults.set(nil)
	testenv.Eventually(t, time.Minute, func() error {
		must(t, p.applyRetention(start.Add(time.Minute)))
		crashed := open(t, disk.CrashClone(rand.New(rand.NewPCG(1, 0))), cfg)
		defer crashed.Abandon()
		if a, err := produce(t, crashed.lead(), spec{pid: 3, seq: 8}); a.BaseOffset != 8 {
			return fmt.Errorf("a retry is at offset %d: %v", a.BaseOffset, err)
		}
		return nil
	})
}

type fixedTier struct {
	TierReader
	TierRange
}

func (t fixedTier) Range(*Partition) TierRange { return t.TierRange }

// The second of four segments has a record that is half an hour ahead.
func TestCopiedSegmentFromTheFutureAgesFromItsWrite(t *testing.T) {
	for name, c := range map[string]struct {
		tiered        bool
		after         time.Duration
		copied, first int64
	}{
		"copied":       {true, time.Minute, 3, 3},
		"just written": {true, 11 * time.Second, 3, 1},
		"not copied":   {true, time.Minute, 1, 1},
		"not tiered":   {false, time.Minute, 3, 1},
	} {
		t.Run(name, func(t *testing.T) {
			disk := vfs.NewMem()
			disk.SetClock(func() time.Time { return start.Add(10 * time.Second) })
			cfg := smallSegments(t, "retention.ms", "2000")
			cfg.Tiered = c.tiered
			cfg.LocalRetentionMs = 2000
			cfg.LocalRetentionBytes = -1
			p := open(t, disk, cfg).lead()
			p.env.tier = fixedTier{TierRange: TierRange{End: c.copied}}
			for offset, ahead := range []time.Duration{0, 30 * time.Minute, 0} {
				mustProduce(t, p, spec{times: []int64{start.Add(ahead).UnixMilli()}})
				must(t, p.Space().Roll(int64(offset), start))
			}
			f, err := p.Space().Footprint(start.Add(c.after))
			must(t, err)
			must(t, p.applyRetention(start.Add(c.after)))
			if p.log.First() != c.first || int64(f.Expired) != c.first {
				t.Errorf("%d segments have expired, and the first is at %d, want %d",
					f.Expired, p.log.First(), c.first)
			}
		})
	}
}

func TestTieredSegmentsWaitForTheirProducersSnapshot(t *testing.T) {
	later := start.Add(time.Minute)
	for name, remove := range map[string]func(*Partition) error{
		"retention": func(p *Partition) error { return p.applyRetention(later) },
		"budget": func(p *Partition) (err error) {
			for _, s := range p.log.Segments() {
				_, failed := p.Space().Delete(s.Base, s.Next, nil, later)
				err = errors.Join(err, failed)
			}
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			disk := vfs.NewMem()
			cfg := smallSegments(t)
			cfg.Tiered = true
			cfg.LocalRetentionMs = 1000
			var faults faultSwitch
			p := open(t, vfs.Inject(disk, faults.inject), cfg).lead()
			p.env.tier = fixedTier{TierRange: TierRange{End: 2}}
			for seq := range int32(2) { // only the first roll gets its snapshot
				mustProduce(t, p, spec{pid: 3, seq: seq})
				must(t, p.Space().Roll(int64(seq), start))
				faults.set(noSpaceFor(".window"))
			}
			mustProduce(t, p, spec{pid: 4})
			must(t, p.Sync())
			for _, first := range []int64{1, 2} {
				must(t, remove(p))
				if p.log.First() != first {
					t.Fatalf("the first segment is at %d, want %d", p.log.First(), first)
				}
				for seed := range uint64(20) {
					p := open(t, disk.CrashClone(rand.New(rand.NewPCG(seed, 0))), cfg).lead()
					if a := mustProduce(t, p, spec{pid: 3, seq: 1}); a.BaseOffset != 1 {
						t.Fatalf("seed %d: a retry is at offset %d, want 1", seed, a.BaseOffset)
					}
				}
				faults.set(nil)
			}
		})
	}
}

func TestCrashWhileSegmentsWithoutSnapshotsAreRemoved(t *testing.T) {
	disk := vfs.NewMem()
	cfg := smallSegments(t)
	cfg.Tiered = true
	cfg.LocalRetentionMs = 1000
	var faults faultSwitch
	p := open(t, vfs.Inject(disk, faults.inject), cfg).lead()
	p.env.tier = fixedTier{TierRange: TierRange{End: 3}}
	faults.set(noSpaceFor(".window"))
	for offset := range int64(3) {
		mustProduce(t, p, spec{pid: 3 + offset})
		must(t, p.Space().Roll(offset, start))
	}
	must(t, p.Sync())
	crashes := make(chan *vfs.Mem, 100)
	faults.set(func(op vfs.Op) error {
		if op.Kind == vfs.OpRename {
			crashes <- disk.CrashClone(rand.New(rand.NewPCG(1, 0)))
		}
		return nil
	})
	must(t, p.applyRetention(start.Add(time.Minute)))
	if p.log.First() != 3 {
		t.Fatalf("the first segment is at %d, want 3", p.log.First())
	}
	faults.set(nil)
	for i := range len(crashes) {
		if a := mustProduce(t, open(t, <-crashes, cfg).lead(), spec{pid: 3}); a.BaseOffset != 0 {
			t.Errorf("crash %d: a retry is at offset %d, want 0", i, a.BaseOffset)
		}
	}
}

// With the time of the broker's start, the producers would expire as soon as they are loaded.
func TestRewrittenSnapshotDoesNotAgeItsProducers(t *testing.T) {
	p := open(t, vfs.NewMem(), smallSegments(t)).lead()
	mustProduce(t, p, spec{pid: 3})
	must(t, p.Space().Roll(0, start))
	p.mu.Lock()
	defer p.mu.Unlock()
	s := &p.producers.snapshots
	now := time.Now()
	p.env.openedAt = now.Add(-7 * 24 * time.Hour)
	must(t, s.remove(1))
	must(t, s.rebuild(1))
	must(t, s.endTxns(1, nil))
	if _, w, err := s.read(1); len(w) != 1 || w[0].Appended < now.UnixMilli() {
		t.Errorf("the windows are %+v, %v; want an append since %d", w, err, now.UnixMilli())
	}
}

// The end of the iteration would mean that the tier's records are deleted.
func TestFollowerDoesNotSkipTheTier(t *testing.T) {
	cfg := *topicConfig(t)
	cfg.Tiered = true
	r := openReplica(t, vfs.NewMem(), &cfg)
	must(t, follow(t, r.Partition, 1).Restart(10, start))
	r.env.tier = fixedTier{TierRange: TierRange{End: 10}}
	var err error
	for _, err = range r.Tier().Batches(t.Context(), 5) {
	}
	wantCode(t, err, kerr.NotLeaderForPartition)
}

// The start that a follower has adopted may survive a power loss, and its records not.
func TestFollowerThatWasResetAsksForTheTail(t *testing.T) {
	for tieredEnd, want := range map[int64]int64{4: 0, 0: 4} {
		cfg := *topicConfig(t)
		cfg.Tiered = true
		r := openReplica(t, vfs.NewMem(), &cfg)
		f := follow(t, r.Partition, 1)
		mustCopy(t, f, batchesAt(t, 1, 0, 2), 4)
		_, err := f.Append(Fetched{HW: 4, LogStart: 4}, start)
		must(t, err)
		must(t, r.node.checkpointAll())
		overwrite(t, r.disk, "/data/t-0/00000000000000000000.log", nil)
		r = r.crash(t, nil).crash(t, nil) // the first resets the log
		r.env.tier = fixedTier{TierRange: TierRange{End: tieredEnd}}
		if at, err := follow(t, r.Partition, 2).Position(); err != nil || at.End != want {
			t.Errorf("tiered up to %d: %+v, %v", tieredEnd, at, err)
		}
	}
}

// Without the tier, only the replica's own log tells where the offsets continue.
func TestCompleteFollowerKeepsItsEnd(t *testing.T) {
	cfg := *topicConfig(t)
	cfg.Tiered = true
	r := openReplica(t, vfs.NewMem(), &cfg)
	must(t, follow(t, r.Partition, 1).Restart(4, start))
	r = r.crash(t, nil)
	r.env.tier = fixedTier{TierRange: TierRange{End: 4}}
	r.Tier().MarkComplete()
	if at, err := follow(t, r.Partition, 2).Position(); err != nil || at.End != 4 {
		t.Errorf("%+v, %v", at, err)
	}
}

func TestEmptyFollowerKeepsItsProducers(t *testing.T) {
	cfg := *smallSegments(t, "retention.ms", "1000")
	r := openReplica(t, vfs.NewMem(), &cfg)
	mustLead(t, r.Partition, 1)
	mustAppend(t, r.Partition, spec{pid: 3})
	must(t, r.applyRetention(start.Add(time.Minute)))
	cfg.Tiered = true
	r = r.crash(t, nil)
	r.env.tier = fixedTier{TierRange: TierRange{End: 1}}
	if at, err := follow(t, r.Partition, 2).Position(); err != nil || at.Start != 1 {
		t.Errorf("%+v, %v", at, err)
	}
}

func TestRetentionOfAFollowerIsNoTrimming(t *testing.T) {
	r := openReplica(t, vfs.NewMem(), smallSegments(t, "retention.ms", "1000"))
	mustCopy(t, follow(t, r.Partition, 1), batchesAt(t, 1, 0, 2), 4)
	must(t, r.applyRetention(start.Add(time.Hour)))
	if r.Offsets().Start != 4 || r.Space().Trimmed() {
		t.Errorf("trimmed: %t, at %+v", r.Space().Trimmed(), r.Offsets())
	}
}

func TestTrimmedUntilTheLeaderOrTheTierHasCaughtUp(t *testing.T) {
	cfg := *smallSegments(t, "retention.ms", "86400000")
	r := openReplica(t, vfs.NewMem(), &cfg)
	f := follow(t, r.Partition, 1)
	mustCopy(t, f, batchesAt(t, 1, 0), 2)
	must(t, r.Space().Roll(0, start))
	mustCopy(t, f, batchesAt(t, 1, 2), 4)
	_, err := r.Space().Delete(0, 2, func(*config.Topic) bool { return true }, start)
	must(t, err)
	want := func(trimmed bool, when string) {
		t.Helper()
		if r.Space().Trimmed() != trimmed {
			t.Errorf("%s, trimmed is not %t", when, trimmed)
		}
	}
	want(true, "at first")
	tiered := cfg
	tiered.Tiered = true
	r.cfg.Store(&tiered)
	r.env.tier = fixedTier{}
	want(true, "with an empty tier")
	r.env.tier = fixedTier{TierRange: TierRange{End: 2}}
	want(false, "with the records in the tier")
	r.cfg.Store(&cfg)
	_, err = f.Append(Fetched{HW: 4, LogStart: 2}, start)
	must(t, err)
	must(t, r.applyRetention(start.AddDate(1, 0, 0)))
	want(false, "after the leader's deletion and its own retention")
	if r.Offsets().Start != 4 || !isReplicaFile(logdir.TrimmedFile) {
		t.Errorf("the log starts at %d, or a move would drop the mark", r.Offsets().Start)
	}
}

func TestTrimmedOnceTheTierIsTurnedOff(t *testing.T) {
	t.Run("within local retention", func(t *testing.T) { testTrimmedWithoutTier(t, -1) })
	t.Run("past local retention", func(t *testing.T) { testTrimmedWithoutTier(t, 0) })
}

func testTrimmedWithoutTier(t *testing.T, localRetentionBytes int64) {
	cfg := *smallSegments(t)
	tiered := cfg
	tiered.Tiered = true
	tiered.LocalRetentionMs = -1
	tiered.LocalRetentionBytes = localRetentionBytes
	r := openReplica(t, vfs.NewMem(), &tiered)
	r.env.tier = fixedTier{TierRange: TierRange{End: 2}}
	f := follow(t, r.Partition, 1)
	mustCopy(t, f, batchesAt(t, 1, 0), 2)
	must(t, r.Space().Roll(0, start))
	mustCopy(t, f, batchesAt(t, 1, 2), 4)
	must(t, r.Sync())
	deleted, err := r.Space().Delete(0, 2, nil, start)
	if !deleted || err != nil || r.Space().Trimmed() {
		t.Fatalf("deleted: %t, %v; trimmed: %t", deleted, err, r.Space().Trimmed())
	}
	r.cfg.Store(&cfg)
	if !r.Space().Trimmed() {
		t.Error("without the tier, the replica does not count as trimmed")
	}

	name := "/data/t-0/" + logdir.TrimmedFile
	overwrite(t, r.disk, name, nil)
	r.loadTrimmed()
	if data, _ := vfs.ReadFile(r.disk, name, 64); string(data) != "00000000000000000002\n" {
		t.Errorf("an empty file has become %q", data)
	}
}

// epochsTier is a fixedTier that knows its leader epochs.
type epochsTier struct {
	fixedTier
	epochs []logdir.EpochStart
}

func (t epochsTier) Epochs(*Partition) []logdir.EpochStart { return t.epochs }

// A follower that is sent to the tail discards its log, so it must learn first what the tier lacks.
func TestFollowerBelowTheTailLearnsThatItDiverges(t *testing.T) {
	cfg := *topicConfig(t)
	cfg.Tiered = true
	r := openReplica(t, vfs.NewMem(), &cfg)
	must(t, follow(t, r.Partition, 2).Restart(100, start))
	r.env.tier = epochsTier{
		fixedTier{TierRange: TierRange{End: 100, LastEpoch: 2}},
		[]logdir.EpochStart{{Epoch: 0, Start: 0}, {Epoch: 2, Start: 20}},
	}
	mustLead(t, r.Partition, 3)
	for _, c := range []struct {
		epoch int32
		end   int64
		want  *EpochEnd
	}{
		{-1, 0, nil}, {0, 20, nil}, {2, 70, nil},
		{0, 70, &EpochEnd{0, 20}}, {1, 70, &EpochEnd{0, 20}},
	} {
		res, err := r.Read(ReadRequest{
			Offset: c.end, LastFetchedEpoch: c.epoch, CurrentLeaderEpoch: 3,
			Isolation: ReadLogEnd, MaxBytes: 1 << 20,
		})
		if !reflect.DeepEqual(res.Diverging, c.want) ||
			errors.Is(err, kerr.OffsetOutOfRange) != (c.want == nil) {
			t.Errorf("epoch %d up to %d: %v, %v; want %v", c.epoch, c.end, res.Diverging, err,
				c.want)
		}
	}
}
