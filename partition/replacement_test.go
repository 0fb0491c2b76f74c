package partition

import (
	"testing"
	"testing/synctest"
	"time"

	"oncelog/internal/vfs"
	"oncelog/logdir"
	"oncelog/protocol"
)

// leadMirror opens t-0, and leads it at a mirrored epoch.
func leadMirror(t *testing.T, fsys vfs.FS, epoch int32) *Partition {
	t.Helper()
	cfg := *smallSegments(t)
	cfg.Mirrored = true
	p, err := open(t, fsys, &cfg).Create("t", protocol.UUID{1}, 0, &cfg, start)
	must(t, err)
	p.Mirror().Mark(epoch)
	p.Mirror().SetCopy(true)
	mustLead(t, p, epoch)
	return p
}

func appendMirrored(t *testing.T, p *Partition, epoch int32, batches []byte) {
	t.Helper()
	f := p.Mirror().Follower(epoch)
	_, err := f.Position()
	must(t, err)
	mustCopy(t, f, batches, 0)
	must(t, p.Sync())
}

func baseOffsets(t *testing.T, p *Partition) (bases []int64) {
	t.Helper()
	for b, err := range p.log.Batches(p.log.Start()) {
		must(t, err)
		bases = append(bases, b.Header().BaseOffset)
	}
	return bases
}

// The new copy lacks records because of later ones, which the next leader does not have.
func TestNewCopyIsDiscardedIfItsLeaderEndsBelowItsHorizon(t *testing.T) {
	p := leadMirror(t, vfs.NewMem(), 5)
	appendMirrored(t, p, 5, batchesAt(t, 1, 0))
	f := p.Mirror().Follower(5)
	_, err := f.Position()
	must(t, err)
	must(t, f.Recopy(0, 6, start))
	appendMirrored(t, p, 5, batchesAt(t, 1, 0, 4))
	must(t, follow(t, p, 6).Truncate(4, start))
	if end := p.Offsets().End; end != 0 {
		t.Errorf("the log ends at %d", end)
	}
}

func wantAside(t *testing.T, p *Partition, kind asideKind, want int) {
	t.Helper()
	if n := p.env.dir.countCopiesOf(p.key, kind); n != want {
		t.Errorf("there are %d copies of the kind %s, want %d", n, kind, want)
	}
}

func TestNewCopyWithALaterStartCountsAsADeletion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := vfs.NewMem()
		p := leadMirror(t, disk, 5)
		cfg := *p.Config()
		cfg.SourceRetentionMs = -1
		cfg.SourceRetentionBytes = -1
		p.cfg.Store(&cfg)
		appendMirrored(t, p, 5, batchesAt(t, 1, 0, 2))
		f := p.Mirror().Follower(5)
		_, err := f.Position()
		must(t, err)
		must(t, f.Recopy(2, 5, start))
		time.Sleep(time.Minute)
		wantAside(t, p, deletedRecords, 1)
		if p.Mirror().KeptAt().IsZero() {
			t.Error("the deletion is not reported")
		}

		p.env.dir.removeCopiesOf("t", 0) // A later topic of that name is deleted.
		time.Sleep(time.Minute)
		wantAside(t, p, deletedRecords, 1)
	})
}

func TestOldLogsLeaveRoomForADeletion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := leadMirror(t, vfs.NewMem(), 5)
		cfg := *p.Config()
		cfg.SourceRetentionMs = -1
		cfg.SourceRetentionBytes = -1
		p.cfg.Store(&cfg)
		for range maxAsideCopies + 1 {
			appendMirrored(t, p, 5, batchesAt(t, 1, 0))
			f := p.Mirror().Follower(5)
			_, err := f.Position()
			must(t, err)
			must(t, f.Recopy(0, 0, start))
			time.Sleep(time.Minute)
		}
		if at := p.Mirror().KeptAt(); !at.IsZero() {
			t.Errorf("a new copy counts as a deletion at %v", at)
		}
		appendMirrored(t, p, 5, batchesAt(t, 1, 0))
		must(t, p.Mirror().Trim(2))
		time.Sleep(time.Minute)
		wantAside(t, p, oldLog, maxAsideCopies)
		wantAside(t, p, deletedRecords, 1)
	})
}

func TestCopiesOnAFullerDiskTakeATenthOfItsFreeSpace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := vfs.NewMem()
		p := leadMirror(t, disk, 5)
		cfg := *p.Config()
		cfg.SourceRetentionMs = -1
		cfg.SourceRetentionBytes = -1
		p.cfg.Store(&cfg)
		const others = 1 << 20
		must(t, vfs.WriteFileAtomic(disk, "/other", make([]byte, others)))
		trim := func(free int64, want int) {
			t.Helper()
			end := p.Offsets().End
			appendMirrored(t, p, 5, batchesAt(t, 1, end))
			total, usable, err := disk.Usage("/")
			must(t, err)
			disk.SetCapacity(total - usable + free)
			must(t, p.Mirror().Trim(end+2))
			must(t, p.Space().Roll(end, start))
			must(t, p.applyRetention(start))
			time.Sleep(time.Minute)
			wantAside(t, p, deletedRecords, want)
		}
		trim(others/10, 1)
		size := p.env.dir.bytesOfCopies()
		trim(14*size, 1)
		if p.Mirror().UnkeptAt().IsZero() {
			t.Error("the lack of room is not reported")
		}
		trim(30*size, 2)
		time.Sleep(25 * time.Hour)
		if bytes := p.env.dir.bytesOfCopies(); size == 0 || bytes != 0 {
			t.Errorf("a copy has %d bytes, and the expired ones have %d", size, bytes)
		}
	})
}

func TestSegmentsThatTheSourceDeletesEarlyAreSetAside(t *testing.T) {
	for name, c := range map[string]struct {
		millis, bytes int64
		want          int
	}{"for ever": {-1, -1, 10}, "by age": {1000, -1, 0}, "by size": {-1, 0, 0}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				time.Sleep(time.Until(start.Add(time.Hour)))
				disk := vfs.NewMem()
				p := leadMirror(t, disk, 5)
				cfg := *p.Config()
				cfg.CleanupDelete = true
				cfg.RetentionMs = -1
				cfg.SourceRetentionMs = c.millis
				cfg.SourceRetentionBytes = c.bytes
				p.cfg.Store(&cfg)
				for end := int64(0); end < 20; end += 2 {
					appendMirrored(t, p, 5, batchesAt(t, 1, end))
					must(t, p.Space().Roll(end, start))
					must(t, p.Mirror().Trim(end+2))
					must(t, p.applyRetention(start.Add(time.Hour)))
					time.Sleep(time.Minute)
				}
				kept := "/data/" + logdir.TruncatedDir
				entries, _ := disk.ReadDir(kept)
				if len(entries) != c.want {
					t.Fatalf("%d copies, want %d", len(entries), c.want)
				}
				for _, e := range entries {
					if files, _ := disk.ReadDir(kept + "/" + e.Name()); len(files) != 2 {
						t.Errorf("%s has %v, want a segment and the topic id", e.Name(), files)
					}
				}
				time.Sleep(25 * time.Hour)
				if entries, _ := disk.ReadDir(kept); len(entries) > 0 {
					t.Errorf("%d copies have not expired", len(entries))
				}
			})
		})
	}
}

func TestDeletedCopyIsSetAsideForTheGracePeriod(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := vfs.NewMem()
		wantCopies := func(after time.Duration, want int) {
			t.Helper()
			time.Sleep(after)
			synctest.Wait()
			entries, _ := disk.ReadDir("/data/" + logdir.TruncatedDir)
			if len(entries) != want {
				t.Fatalf("%d copies, want %d", len(entries), want)
			}
		}
		remove := func(release bool) {
			p := leadMirror(t, disk, 5)
			appendMirrored(t, p, 5, batchesAt(t, 1, 0))
			if release {
				p.Mirror().Release()
			}
			must(t, p.env.dir.Delete("t", 0))
			time.Sleep(time.Hour)
			must(t, p.env.dir.Close())
		}
		remove(false)
		remove(true)
		remove(false)
		open(t, disk, smallSegments(t))
		wantCopies(20*time.Hour, 2)
		wantCopies(2*time.Hour, 1)
		wantCopies(2*time.Hour, 0)
	})
}

// A promotion has ended the log below its horizon. Only a replica that is behind starts again.
func TestPromotedFollowerKeepsALogThatEndsBelowItsHorizon(t *testing.T) {
	for leaderHW, want := range map[int64]int64{6: 8, 8: 0} {
		p := leadMirror(t, vfs.NewMem(), 5)
		appendMirrored(t, p, 5, batchesAt(t, 1, 0))
		f := p.Mirror().Follower(5)
		_, err := f.Position()
		must(t, err)
		must(t, f.Recopy(0, 20, start))
		appendMirrored(t, p, 5, batchesAt(t, 1, 0, 4))
		end, err := follow(t, p, 6).Append(Fetched{
			Records: batchesAt(t, 6, 6), HW: leaderHW,
			Removals: protocol.Removals{Horizon: 6, Version: 1},
		}, start)
		if end != want || err != nil {
			t.Errorf("with a high watermark of %d, the log ends at %d: %v", leaderHW, end, err)
		}
	}
}
