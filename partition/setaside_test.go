package partition

import (
	"testing"
	"testing/synctest"
	"time"

	"oncelog/config"
	"oncelog/internal/vfs"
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
	for name, c := range map[string]struct {
		change func(*config.Topic)
		kept   bool
	}{
		"below its size limit": {func(c *config.Topic) { c.SourceRetentionBytes = 1 << 30 }, true},
		"above its size limit": {func(c *config.Topic) { c.SourceRetentionBytes = 1 }, false},
		"pruned all the time":  {func(c *config.Topic) { c.RollEarly = true }, false},
		"the offsets of groups": {func(c *config.Topic) {
			c.RollEarly = true
			c.CleanupDelete = false
		}, true},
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
			must(t, p.Mirror().Trim(2))
			if kept := !p.Mirror().KeptAt().IsZero(); kept != c.kept {
				t.Errorf("%s: kept is %t", name, kept)
			}
		})
	}
}
