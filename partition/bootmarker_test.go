package partition

import (
	"errors"
	"sync"
	"testing"
	"testing/synctest"

	"oncelog/config"
	"oncelog/internal/vfs"
	"oncelog/logdir"
)

func clusteredConfig(t *testing.T) *config.Broker {
	return brokerConfig(t, "node.id=1", "process.roles=broker,controller",
		"listeners=PLAINTEXT://127.0.0.1:1,CONTROLLER://127.0.0.1:2",
		"controller.listener.names=CONTROLLER",
		"controller.quorum.voters=1@127.0.0.1:2,2@127.0.0.1:3,3@127.0.0.1:4")
}

// A kill loses no records, so it keeps the previous epoch, however often it is repeated before the
// next registration. A restart of the machine or a torn log voids it, as lastingly.
func TestPreviousEpochAfterAKill(t *testing.T) {
	cfg := clusteredConfig(t)
	open := func(disk *vfs.Mem) *LogDirs {
		d, err := OpenLogDirs(Options{FS: disk, NodeID: 1, Config: cfg}, []string{"/a"}, start)
		must(t, err)
		t.Cleanup(func() { d.Close() })
		return d
	}
	running := vfs.NewMem()
	d := open(running)
	d.Registered(7)
	batches := batchesAt(t, 1, 0, 2)
	mustCopy(t, follow(t, createIn(t, d, 0), 1), batches, 4)
	torn := running.Clone()
	must(t, writeFile(torn, "/a/t-0/00000000000000000000.log", batches[:len(batches)-1]))

	for name, c := range map[string]struct {
		disk *vfs.Mem
		want int64
	}{"kill": {running.Clone(), 7}, "reboot": {running.CrashClone(nil), -1}, "torn": {torn, -1}} {
		for disk, i := c.disk, 0; i < 2; disk, i = disk.Clone(), i+1 {
			if got := open(disk).PreviousEpoch(); got != c.want {
				t.Errorf("%s, start %d: previous epoch %d, want %d", name, i, got, c.want)
			}
		}
	}
}

// Whichever step of a start is the last, the next start reports the loss, until it is registered.
func TestLossSurvivesAKillAtAnyStep(t *testing.T) {
	const segment = "/a/t-0/00000000000000000000.log"
	cfg := clusteredConfig(t)
	open := func(disk vfs.FS) *LogDirs {
		d, err := OpenLogDirs(Options{FS: disk, NodeID: 1, Config: cfg}, []string{"/a"}, start)
		must(t, err)
		return d
	}
	batches := batchesAt(t, 1, 0, 2, 4)
	for name, c := range map[string]struct {
		change func(*LogDirs, *vfs.Mem) error
		lost   bool
	}{
		"short": {func(_ *LogDirs, m *vfs.Mem) error { return writeFile(m, segment, nil) }, true},
		"torn": {func(_ *LogDirs, m *vfs.Mem) error {
			return writeFile(m, segment, batches[:len(batches)-1])
		}, true},
		"missing": {func(_ *LogDirs, m *vfs.Mem) error { return m.RemoveAll("/a/t-0") }, true},
		"deleted": {func(d *LogDirs, _ *vfs.Mem) error { return d.Delete("t", 0) }, false},
		"deleted and removed": {func(d *LogDirs, _ *vfs.Mem) error {
			d.Get("t", 0).cfg.Store(topicConfig(t, "file.delete.delay.ms", "0"))
			defer synctest.Wait()
			return d.Delete("t", 0)
		}, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			running := vfs.NewMem()
			d := open(running)
			d.Registered(7)
			mustCopy(t, follow(t, createIn(t, d, 0), 1), batches, 4)
			synctest.Wait()
			must(t, d.opened[0].checkpointHighWatermarks())
			must(t, c.change(d, running))
			disk := running.Clone()
			d.opened[0].Abandon()

			var mu sync.Mutex
			var killed []*vfs.Mem
			d = open(vfs.Inject(disk, func(vfs.Op) error {
				mu.Lock()
				defer mu.Unlock()
				killed = append(killed, disk.Clone())
				return nil
			}))
			synctest.Wait()
			killed = append(killed, disk.Clone(), disk.CrashClone(nil))
			steps := killed
			d.Registered(9)
			registered := open(disk.Clone())
			if got := registered.Integrity(); got != (logdir.Integrity{Epoch: 9}) {
				t.Errorf("%s: %+v after a registration", name, got)
			}
			must(t, errors.Join(registered.Close(), d.Close()))
			for i, disk := range steps {
				d := open(disk)
				if got := d.Integrity(); got.Lost != c.lost || got.Lost && got.Epoch != -1 {
					t.Errorf("%s: %+v after step %d", name, got, i)
				}
				must(t, d.Close())
			}
		})
	}
}
