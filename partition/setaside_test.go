package partition

import (
	"testing"
	"testing/synctest"
	"time"

	"oncelog/config"
	"oncelog/internal/vfs"
	"oncelog/protocol"
)

const day = 24 * time.Hour

// trimAside returns a mirror's log whose source has deleted a segment before its time.
func trimAside(t *testing.T, disk vfs.FS) *Partition {
	p := leadMirror(t, disk, 5)
	cfg := *p.Config()
	cfg.SourceRetentionMs = -1
	cfg.SourceRetentionBytes = -1
	p.cfg.Store(&cfg)
	appendMirrored(t, p, 5, batchesAt(t, 1, 0))
	must(t, p.Mirror().Trim(2))
	time.Sleep(time.Minute)
	wantAside(t, p, deletedRecords, 1)
	return p
}

func TestLongerGracePeriodKeepsEarlierCopies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := trimAside(t, vfs.NewMem())
		p.env.dir.copies.grace.Store(int64(3 * day))
		time.Sleep(3*day - time.Hour)
		wantAside(t, p, deletedRecords, 1)
		time.Sleep(time.Hour)
		wantAside(t, p, deletedRecords, 0)
	})
}

func TestGracePeriodDoesNotEndWhileTheNodeIsDown(t *testing.T) {
	lifetimes := map[time.Duration]time.Duration{time.Hour: day - time.Hour, 400 * day: day}
	for down, left := range lifetimes {
		synctest.Test(t, func(t *testing.T) {
			disk := vfs.NewMem()
			p := trimAside(t, disk)
			must(t, p.env.dir.Close())
			time.Sleep(down)
			p = open(t, disk, p.Config()).Get("t", 0)
			time.Sleep(left - 2*time.Minute)
			wantAside(t, p, deletedRecords, 1)
			time.Sleep(3 * time.Minute)
			wantAside(t, p, deletedRecords, 0)
		})
	}
}

func TestOnlyATrimThatTheSourceExplainsIsNotKept(t *testing.T) {
	limited := func(c *config.Topic) { c.SourceRetentionBytes = 1 }
	for name, c := range map[string]struct {
		change func(*config.Topic)
		more   int64 // the bytes by which the source's log is larger
		kept   bool
	}{
		"below its size limit": {func(c *config.Topic) { c.SourceRetentionBytes = 999 }, 0, true},
		"above its size limit": {limited, 0, false},
		"smaller there":        {limited, -1, true},
		"larger there":         {limited, 1, true},
		"above it, but compacted": {func(c *config.Topic) {
			c.SourceRetentionBytes = 1
			c.CleanupCompact = true
		}, 0, true},
		"pruned all the time":   {func(c *config.Topic) { c.Pruned = true }, 0, false},
		"the offsets of groups": {func(c *config.Topic) { c.RollEarly = true }, 0, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			p := leadMirror(t, vfs.NewMem(), 5)
			cfg := *p.Config()
			cfg.SegmentBytes = 1 << 20
			cfg.SourceRetentionMs = -1
			cfg.SourceRetentionBytes = -1
			c.change(&cfg)
			p.env.dir.SetConfig("t", &cfg)
			appendMirrored(t, p, 5, batchesAt(t, 1, 0, 2))
			p.Mirror().SetSourceSize(SourceSize{
				Bytes: p.Size()/2 + c.more, Start: 2, MinEnd: 4, MaxEnd: 4,
			})
			must(t, p.Mirror().Trim(2))
			if kept := !p.Mirror().KeptAt().IsZero(); kept != c.kept {
				t.Errorf("%s: kept is %t", name, kept)
			}
		})
	}
}

func TestLogThatItsNewCopyLacksRecordsOfIsAlwaysKept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := vfs.NewMem()
		p := leadMirror(t, disk, 5)
		cfg := *p.Config()
		cfg.RollEarly = true // Other old logs of such a topic are not kept.
		p.cfg.Store(&cfg)
		appendMirrored(t, p, 5, batchesAt(t, 1, 0))
		p.Mirror().KeepOldLog(true)
		for i := range int64(maxAsideCopies + 1) {
			mustComplete(t, p, 2*i+2)
			mustInstall(t, p, 5)
			time.Sleep(time.Minute)
		}
		wantAside(t, p, oldLog, maxAsideCopies+1)

		mustComplete(t, p, 100)
		leaveFree(t, disk, rescueReserve+p.Size())
		if err := p.Mirror().CheckRoom(); !isNoSpace(err) {
			t.Errorf("without room for both logs: %v", err)
		}
		p.Mirror().KeepOldLog(false)
		must(t, p.Mirror().CheckRoom())
	})
}

// mirrorKeepingADay returns a copy whose source retains records for a day. Its only segment has a
// record for each timestamp.
func mirrorKeepingADay(t *testing.T, timestamps ...int64) *Partition {
	t.Helper()
	p := leadMirror(t, vfs.NewMem(), 5)
	cfg := *p.Config()
	cfg.SegmentBytes = 1 << 20
	cfg.SourceRetentionMs = day.Milliseconds()
	cfg.SourceRetentionBytes = -1
	p.env.dir.SetConfig("t", &cfg)
	for offset, timestamp := range timestamps {
		b, err := protocol.AppendBatch(nil, protocol.BatchSpec{
			BaseOffset: int64(offset), BaseTimestamp: timestamp,
			ProducerID: -1, ProducerEpoch: -1, BaseSequence: -1,
		}, []protocol.Record{{}})
		must(t, err)
		appendMirrored(t, p, 5, b)
	}
	return p
}

func TestTrimBehindAnExpiredBatchIsKept(t *testing.T) {
	for to, want := range map[int64]bool{1: false, 2: true} {
		synctest.Test(t, func(t *testing.T) {
			now := time.Now().UnixMilli()
			p := mirrorKeepingADay(t, now-2*day.Milliseconds(), now, now)
			must(t, p.Mirror().Trim(to))
			if kept := !p.Mirror().KeptAt().IsZero(); kept != want {
				t.Errorf("after a trim to %d, kept is %t", to, kept)
			}
		})
	}
}

func TestTrimmedRecordsOutlastTheRetentionOfAPromotedMirror(t *testing.T) {
	for guarded, want := range map[int64]int{2: 1, 0: 0} {
		synctest.Test(t, func(t *testing.T) {
			p := leadMirror(t, vfs.NewMem(), 5)
			cfg := *p.Config()
			cfg.SegmentBytes = 1 << 20
			p.env.dir.SetConfig("t", &cfg)
			appendMirrored(t, p, 5, batchesAt(t, 1, 0, 2))
			must(t, p.Mirror().Trim(2))
			p.Mirror().SetCopy(false)
			p.Mirror().KeepTrimmed(guarded)
			cfg.Mirrored = false
			cfg.RetentionMs = 1
			p.env.dir.SetConfig("t", &cfg)
			must(t, p.applyRetention(time.Now().AddDate(100, 0, 0)))
			time.Sleep(time.Minute)
			wantAside(t, p, deletedRecords, want)
		})
	}
}

func TestTrimOfFreshRecordsWithoutTimestampsIsKept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		now := time.Now().UnixMilli()
		old := now - 2*day.Milliseconds()
		for _, c := range []struct {
			timestamps []int64
			kept       bool
		}{
			{[]int64{-1, -1, -1}, true}, {[]int64{-1, -1, now}, true},
			{[]int64{old, -1, now}, true}, {[]int64{-1, old, now}, false},
		} {
			p := mirrorKeepingADay(t, c.timestamps...)
			must(t, p.Mirror().Trim(2))
			if kept := !p.Mirror().KeptAt().IsZero(); kept != c.kept {
				t.Errorf("%v: kept is %t", c.timestamps, kept)
			}
		}
	})
}

func TestTrimWithinASegmentIsKeptOnAFullDiskToo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := vfs.NewMem()
		p := leadMirror(t, disk, 5)
		cfg := *p.Config()
		cfg.SegmentBytes = 1 << 20
		cfg.SourceRetentionMs = -1
		cfg.SourceRetentionBytes = -1
		p.env.dir.SetConfig("t", &cfg)
		for offset := int64(0); offset < 400; offset += 2 {
			appendMirrored(t, p, 5, batchesAt(t, 1, offset))
		}
		must(t, vfs.ReplaceFile(disk, "/ballast", make([]byte, 1<<20)))
		leaveFree(t, disk, 5*p.Size())
		if p.fitsAside(p.Size()) {
			t.Fatal("the disk has room")
		}
		must(t, p.Mirror().Trim(2))
		if p.Mirror().KeptAt().IsZero() {
			t.Error("the trim is not named")
		}
		p.Mirror().SetCopy(false)
		p.Mirror().KeepTrimmed(2)
		cfg.Mirrored = false
		cfg.RetentionMs = 1
		p.env.dir.SetConfig("t", &cfg)
		must(t, p.applyRetention(time.Now().AddDate(100, 0, 0)))
		time.Sleep(time.Minute)
		wantAside(t, p, deletedRecords, 1)
	})
}

// promotedWithTrimmed returns a promoted log whose first segment has trimmed records below 2.
func promotedWithTrimmed(t *testing.T) *Partition {
	t.Helper()
	p := leadMirror(t, vfs.NewMem(), 5)
	cfg := *p.Config()
	cfg.SegmentBytes = 1 << 20
	p.env.dir.SetConfig("t", &cfg)
	for base := int64(0); base < 16; base += 4 {
		appendMirrored(t, p, 5, batchesAt(t, 1, base, base+2))
		must(t, p.Space().Roll(base, time.Now()))
	}
	must(t, p.Mirror().Trim(2))
	p.Mirror().SetCopy(false)
	p.Mirror().KeepTrimmed(2)
	cfg.Mirrored = false
	p.env.dir.SetConfig("t", &cfg)
	return p
}

func TestPromotedMirrorGuardsNoLaterTrim(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := promotedWithTrimmed(t)
		size := p.log.Segments()[0].Size
		for _, start := range []int64{10, 14} {
			p.mu.Lock()
			err := p.trimLocked(start)
			p.mu.Unlock()
			must(t, err)
			must(t, p.applyRetention(time.Now()))
			time.Sleep(time.Minute)
		}
		wantAside(t, p, deletedRecords, 1)
		if kept := p.env.dir.bytesOfCopies(); kept >= 2*size || p.log.First() != 12 {
			t.Errorf("%d bytes are kept, and the log's files begin at %d", kept, p.log.First())
		}
	})
}

func TestBudgetSetsGuardedRecordsAside(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := promotedWithTrimmed(t)
		for base := int64(0); base < 8; base += 4 {
			deleted, err := p.Space().Delete(base, base+4,
				func(*config.Topic) bool { return true }, time.Now())
			if !deleted || err != nil {
				t.Fatal(base, deleted, err)
			}
		}
		time.Sleep(time.Minute)
		wantAside(t, p, deletedRecords, 1)
	})
}
