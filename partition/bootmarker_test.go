package partition

import (
	"testing"

	"oncelog/internal/vfs"
)

// A kill loses no records, so it keeps the previous epoch, however often it is repeated before the
// next registration. A restart of the machine or a torn log voids it, as lastingly.
func TestPreviousEpochAfterAKill(t *testing.T) {
	cfg := brokerConfig(t, "node.id=1", "process.roles=broker,controller",
		"listeners=PLAINTEXT://127.0.0.1:1,CONTROLLER://127.0.0.1:2",
		"controller.listener.names=CONTROLLER",
		"controller.quorum.voters=1@127.0.0.1:2,2@127.0.0.1:3,3@127.0.0.1:4")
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
