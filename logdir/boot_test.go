package logdir

import (
	"math"
	"syscall"
	"testing"

	"oncelog/internal/vfs"
	"oncelog/protocol"
)

func TestBootMarkerNeedsNoNewFile(t *testing.T) {
	disk := vfs.NewMem()
	if err := disk.MkdirAll("/d", 0o755); err != nil {
		t.Fatal(err)
	}
	var full, broken bool
	fsys := vfs.Inject(disk, func(op vfs.Op) error {
		if op.Kind == vfs.OpWrite && (broken || full && op.Name != "/d/"+RegistrationFile) {
			return syscall.ENOSPC
		}
		return nil
	})
	for _, epoch := range []int64{123456789, 7, -1, 8} {
		err := WriteBootMarker(fsys, "/d", epoch)
		if got := ReadBootMarker(fsys, "/d"); err != nil || got != epoch {
			t.Errorf("wrote %d, read %d: %v", epoch, got, err)
		}
		full = true
	}
	broken = true
	if WriteBootMarker(fsys, "/d", -1) == nil || ReadBootMarker(fsys, "/d") != -1 {
		t.Error("a marker outlives its failed withdrawal")
	}
}

func TestMemberShutdownNeedsBothMarkers(t *testing.T) {
	const (
		paired  = `{"version":0,"brokerEpoch":7,"paired":true}`
		alone   = `{"version":0,"brokerEpoch":7}`
		running = `{"brokerEpoch":7}`
		stopped = `{"brokerEpoch":7,"stopped":7}`
		older   = `{"brokerEpoch":5,"stopped":5}`
	)
	for name, c := range map[string]struct {
		shutdown, registration, boot string
		clean                        bool
	}{
		"stop":                            {paired, stopped, "", true},
		"Kafka or a single node":          {alone, "", "", true},
		"earlier release":                 {alone, "", running, true},
		"downgrade":                       {alone, older, running, true},
		"crash between the markers":       {"", stopped, "", false},
		"hot copy":                        {paired, running, "", false},
		"cold copy":                       {paired, older, "", false},
		"copy without a marker":           {paired, "", "", false},
		"copy of an earlier release":      {paired, stopped, running, false},
		"hot copy where a single has run": {alone, running, "", false},
	} {
		disk := vfs.NewMem()
		for file, text := range map[string]string{
			CleanShutdownFile: c.shutdown, RegistrationFile: c.registration, BootFile: c.boot,
		} {
			if text != "" {
				must(t, vfs.WriteFileAtomic(disk, file, []byte(text)))
			}
		}
		epoch, clean, err := TakeMemberShutdown(disk, ".")
		if err != nil || clean != c.clean || (epoch == 7) != c.clean {
			t.Errorf("%s: epoch %d, clean %v, %v", name, epoch, clean, err)
		}
	}
}

// A node that has crashed and not registered since stops with the epoch -1.
// The backup is of a release without a visible boot marker, so both markers survive it.
func TestBackupThatIsCopiedOverACleanStopIsNotClean(t *testing.T) {
	for _, restored := range []bool{false, true} {
		disk := vfs.NewMem()
		must(t, vfs.WriteFileAtomic(disk, RecoveryPointFile, []byte("0\n1\nt 0 9\n")))
		must(t, WriteMemberShutdown(disk, ".", 7, Integrity{Epoch: 7}))
		if restored {
			must(t, vfs.WriteFileAtomic(disk, RecoveryPointFile, []byte("0\n1\nt 0 3\n")))
		}
		if _, clean, err := TakeMemberShutdown(disk, "."); clean == restored || err != nil {
			t.Errorf("restored: %t, clean: %t, %v", restored, clean, err)
		}
	}
}

func TestMemberShutdownKeepsTheBootMarker(t *testing.T) {
	id := protocol.NewUUID()
	want := Integrity{Epoch: -1, Pending: id, Lost: true, Last: Registration{math.MaxInt64, id}}
	for _, stopped := range []int64{-1, math.MaxInt64} {
		disk := vfs.NewMem()
		must(t, WriteMemberShutdown(disk, ".", stopped, want))
		disk = disk.CrashClone(nil)
		epoch, clean, err := TakeMemberShutdown(disk, ".")
		must(t, err)
		if got := ReadIntegrity(disk, ".", clean, epoch); epoch != stopped || got != want {
			t.Errorf("stopped at %d: epoch %d, %+v", stopped, epoch, got)
		}
		must(t, WriteBootMarker(disk, ".", 8))
		if got := ReadBootMarker(disk, "."); got != 8 {
			t.Errorf("a shorter marker has the epoch %d", got)
		}
	}
}
