package partition

import (
	"errors"
	"io/fs"
	"log/slog"
	"strings"
	"syscall"
	"testing"

	"oncelog/internal/testenv"
	"oncelog/internal/vfs"
	"oncelog/log"
)

func TestStartupSummaryCoversAllDirectories(t *testing.T) {
	disk := vfs.NewMem()
	var logs testenv.LogBuffer
	var reports [][2]int64
	restart := func(want Startup) *LogDirs {
		t.Helper()
		reports = nil
		d, err := OpenLogDirs(Options{
			FS: disk, NodeID: 1, Config: brokerConfig(t),
			Logger:   slog.New(slog.NewTextHandler(&logs, nil)),
			Progress: func(done, total int64) { reports = append(reports, [2]int64{done, total}) },
		}, []string{"/a", "/b"}, start)
		if err != nil {
			t.Fatal(err)
		}
		got := d.Startup()
		got.Took = 0
		if got != want {
			t.Errorf("got %+v, want %+v", got, want)
		}
		return d
	}
	d := restart(Startup{})
	batch := spec{value: strings.Repeat("v", progressStep/2)}
	for i := range 2 {
		p := d.leadIn(t, i, "t", int32(i))
		p.setConfig(topicConfig(t))
		for range 5 {
			mustProduce(t, p, batch)
		}
		d.opened[i].Abandon()
	}
	torn := "/b/t-1/" + log.FileName(0, log.ExtLog)
	overwrite(t, disk, torn, cutBy(7)(readFile(t, disk, torn)))

	d = restart(Startup{
		Unclean: true, Partitions: 2, RecoveredBytes: 9 * int64(len(batch.build(t))), TailsCut: 1,
	})
	if n := len(reports); n != 6 || reports[n-1][0] != reports[n-1][1] {
		t.Errorf("progress %v, want two steps and the end of each partition", reports)
	}
	err := errors.Join(d.Close(), restart(Startup{Partitions: 2}).Close())
	if err != nil || logs.String() != "" {
		t.Errorf("ordinary starts: %v, logged:\n%s", err, &logs)
	}
	must(t, errors.Join(disk.Remove(torn), disk.Remove("/a/t-0/"+log.FileName(0, log.ExtIndex))))
	if err := restart(Startup{Partitions: 2, Offline: 1, IndexesRebuilt: 1}).Close(); err != nil {
		t.Error(err)
	}
}

func TestLossOfAcknowledgedRecordsWarns(t *testing.T) {
	for _, lost := range []int{7, len(spec{}.build(t))} {
		disk := vfs.NewMem()
		n := open(t, disk, topicConfig(t))
		p := n.lead()
		mustProduce(t, p, spec{})
		mustProduce(t, p, spec{})
		must(t, n.checkpointHighWatermarks())
		n.Abandon()
		name := p.path(0, log.ExtLog)
		overwrite(t, disk, name, cutBy(lost)(readFile(t, disk, name)))
		if logs := open(t, disk, n.topic).logs.String(); strings.Count(logs, "level=WARN") != 1 {
			t.Errorf("%d bytes lost, logged:\n%s", lost, logs)
		}
	}
}

func TestUnwritableDirectoryKeepsItsCause(t *testing.T) {
	for _, denied := range []vfs.Kind{vfs.OpMkdir, vfs.OpLock, vfs.OpCreate} {
		for _, paths := range [][]string{{"/a"}, {"/a", "/b"}} {
			_, err := openDirs(t, vfs.Inject(vfs.NewMem(), func(op vfs.Op) error {
				if op.Kind == denied {
					return syscall.EACCES
				}
				return nil
			}), paths...)
			_, ok := errors.AsType[*fs.PathError](err)
			if !ok || !errors.Is(err, fs.ErrPermission) {
				t.Errorf("%s in %v: %v", denied, paths, err)
			}
		}
	}
}
