package partition

import (
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"oncelog/internal/vfs"
)

func TestDeletedRecordsAreKeptWhereverTheNodeStops(t *testing.T) {
	for name, remove := range map[string]func(*Partition) error{
		"trim": func(p *Partition) error { return p.Mirror().Trim(2) },
		"skip": func(p *Partition) error {
			f := p.Mirror().Follower(5)
			_, err := f.Position()
			must(t, err)
			return f.Restart(9, time.Now())
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				for step, disk := range stopsDuring(t, remove) {
					cfg := smallSegments(t)
					d := open(t, disk, cfg)
					p := d.Get("t", 0)
					inLog := p.log != nil && p.log.First() == 0 && p.log.Size() > 0
					time.Sleep(2 * time.Minute)
					if !inLog && p.Mirror().KeptAt().IsZero() {
						t.Errorf("after the stop %d, the records are gone or unnamed", step)
					}
					must(t, d.Close())
				}
			})
		})
	}
}

// stopsDuring returns what a kill and a power failure leave before each operation of a removal.
func stopsDuring(t *testing.T, remove func(*Partition) error) (disks []*vfs.Mem) {
	var mu sync.Mutex
	recording := false
	disk := vfs.NewMem()
	rng := rand.New(rand.NewPCG(1, 2))
	p := leadMirror(t, vfs.Inject(disk, func(op vfs.Op) error {
		mu.Lock()
		defer mu.Unlock()
		if recording && op.Kind.Changes() {
			disks = append(disks, disk.CrashClone(nil), disk.CrashClone(rng), disk.CrashClone(rng))
		}
		return nil
	}), 5)
	record := func(on bool) {
		mu.Lock()
		defer mu.Unlock()
		recording = on
	}
	cfg := *p.Config()
	cfg.SourceRetentionMs = -1
	cfg.SourceRetentionBytes = -1
	p.cfg.Store(&cfg)
	appendMirrored(t, p, 5, batchesAt(t, 1, 0))
	must(t, p.Sync())
	time.Sleep(time.Minute)
	record(true)
	must(t, remove(p))
	time.Sleep(time.Second)
	record(false)
	wantAside(t, p, deletedRecords, 1)
	return disks
}
