package partition

import (
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"

	"oncelog/config"
	"oncelog/internal/vfs"
	"oncelog/logdir"
	"oncelog/protocol"
)

func clusteredConfig(t *testing.T) *config.Broker {
	return brokerConfig(t, "node.id=1", "process.roles=broker,controller",
		"listeners=PLAINTEXT://127.0.0.1:1,CONTROLLER://127.0.0.1:2",
		"controller.listener.names=CONTROLLER",
		"controller.quorum.voters=1@127.0.0.1:2,2@127.0.0.1:3,3@127.0.0.1:4")
}

// A snapshot of a running node looks like a kill, so only a clean stop keeps the previous epoch.
// The last registration outlives any number of crashes.
func TestPreviousEpochNeedsACleanStop(t *testing.T) {
	cfg := clusteredConfig(t)
	open := func(disk *vfs.Mem) *LogDirs {
		d, err := OpenLogDirs(Options{
			FS: disk, NodeID: 1, Config: cfg, BrokerEpoch: func() int64 { return 7 },
		}, []string{"/a"}, start)
		must(t, err)
		return d
	}
	last := logdir.Registration{Epoch: 7, Incarnation: protocol.NewUUID()}
	running := vfs.NewMem()
	d := open(running)
	d.SetIntegrity(logdir.Integrity{Epoch: 7, Last: last})
	mustCopy(t, follow(t, createIn(t, d, 0), 1), batchesAt(t, 1, 0, 2), 4)
	killed := running.Clone()
	must(t, d.Close())
	for name, c := range map[string]struct {
		disk *vfs.Mem
		want int64
	}{"kill": {killed, -1}, "stop": {running, 7}} {
		for range 2 {
			d := open(c.disk)
			if got := d.Integrity(); got.Epoch != c.want || got.Last != last {
				t.Errorf("%s: %+v, want the epoch %d", name, got, c.want)
			}
			c.disk = c.disk.Clone()
			c.want = -1
			must(t, d.Close())
		}
	}
}

// The next start would take a directory with the marker of an earlier process for an old copy.
func TestDirectoryThatCannotRecordARegistrationGoesOffline(t *testing.T) {
	var broken atomic.Bool
	disk := vfs.Inject(vfs.NewMem(), func(op vfs.Op) error {
		if broken.Load() && strings.HasPrefix(op.Name, "/b/") {
			return syscall.EIO
		}
		return nil
	})
	d, err := OpenLogDirs(Options{FS: disk, NodeID: 1, Config: clusteredConfig(t)},
		[]string{"/a", "/b"}, start)
	must(t, err)
	defer d.Close()
	broken.Store(true)
	d.SetIntegrity(logdir.Integrity{Epoch: -1, Pending: protocol.NewUUID()})
	if pasts := d.Pasts(); len(pasts) != 1 || pasts[0].Path != "/a" {
		t.Errorf("online: %+v", pasts)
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
			if got := registered.Integrity(); got.Lost || got.Last.Epoch != 9 {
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

// An I/O error shows no loss, and hides none from the start that can read the replica.
func TestReplicaThatCannotBeLoadedCountsAsAnUncleanStop(t *testing.T) {
	const segment = "/a/t-0/00000000000000000000.log"
	open := func(disk vfs.FS) *LogDirs {
		d, err := OpenLogDirs(Options{
			FS: disk, NodeID: 1, Config: clusteredConfig(t), BrokerEpoch: func() int64 { return 7 },
		}, []string{"/a"}, start)
		must(t, err)
		return d
	}
	for _, lost := range []bool{false, true} {
		disk := vfs.NewMem()
		d := open(disk)
		d.Registered(7)
		mustCopy(t, follow(t, createIn(t, d, 0), 1), batchesAt(t, 1, 0, 2), 4)
		must(t, d.Close())
		if lost {
			must(t, writeFile(disk, segment, nil))
		}
		d = open(vfs.Inject(disk, func(op vfs.Op) error {
			if op.Name == segment {
				return syscall.EIO
			}
			return nil
		}))
		if p := d.Get("t", 0); p.Err() == nil {
			t.Fatal("the replica is online")
		}
		if got := d.Integrity(); !lost && got.Lost || got.Epoch != -1 {
			t.Errorf("after an I/O error: %+v", got)
		}
		d.Registered(9)
		_ = d.Close() // It may report the offline replica.
		d = open(disk)
		if got := d.Integrity(); got.Lost != lost {
			t.Errorf("after the next start: %+v, want lost %t", got, lost)
		}
		must(t, d.Close())
	}
}
