package logdir

import (
	"syscall"
	"testing"

	"oncelog/internal/vfs"
)

func TestBootMarkerNeedsNoNewFile(t *testing.T) {
	disk := vfs.NewMem()
	if err := disk.MkdirAll("/d", 0o755); err != nil {
		t.Fatal(err)
	}
	var full, broken bool
	fsys := vfs.Inject(disk, func(op vfs.Op) error {
		if op.Kind == vfs.OpWrite && (broken || full && op.Name != "/d/"+BootFile) {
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
