package objstore

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"strings"
	"testing"

	"oncelog/internal/vfs"
)

func TestDirCrashLeavesAnObjectWholeOrAbsent(t *testing.T) {
	const key = "a/b/object"
	disk, data := vfs.NewMem(), bytes.Repeat([]byte("0123456789"), copyStep/4)
	if err := vfs.MakeDir(disk, "/bucket"); err != nil {
		t.Fatal(err)
	}
	rng := rand.New(rand.NewPCG(1, 2))
	crash := func() (present, absent int) {
		for range 10 {
			got, err := ReadAll(t.Context(), Dir{disk.CrashClone(rng), "/bucket"}, key, 1<<30)
			if errors.Is(err, ErrMissing) {
				absent++
			} else if present++; !bytes.Equal(got, data) {
				t.Fatalf("%d of %d bytes: %v", len(got), len(data), err)
			}
		}
		return present, absent
	}
	d := Dir{vfs.Inject(disk, func(vfs.Op) error { crash(); return nil }), "/bucket"}
	err := PutBytes(t.Context(), d, key, data)
	if _, absent := crash(); err != nil || absent > 0 {
		t.Fatalf("the object is not durable: %v", err)
	}
	err = d.Delete(t.Context(), key)
	if present, _ := crash(); err != nil || present > 0 {
		t.Fatalf("the deletion is not durable: %v", err)
	}
	if left, _ := disk.ReadDir("/bucket"); len(left) > 0 {
		t.Errorf("%s is left", left[0].Name())
	}
}

// A missing mount must look like neither an empty bucket nor a damaged one.
func TestDirWithoutItsRoot(t *testing.T) {
	ctx, d := t.Context(), Dir{vfs.NewMem(), "/bucket"}
	_, read := ReadAll(ctx, d, "a/b", 1)
	_, dirs := d.Dirs(ctx)
	var list error
	for _, list = range d.List(ctx, "a/") {
	}
	put := PutBytes(ctx, d, "a/b", nil)
	for i, err := range []error{put, read, dirs, list, d.Delete(ctx, "a")} {
		if err == nil || errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), "mount it") {
			t.Errorf("call %d: %v", i, err)
		}
	}
}

func TestDirKeysStayInside(t *testing.T) {
	d := Dir{vfs.NewMem(), "/"}
	for _, key := range []string{"../a", "/a", "a/../../b", ""} {
		if err := PutBytes(t.Context(), d, key, nil); !errors.Is(err, ErrDamaged) {
			t.Errorf("%q: %v", key, err)
		}
	}
}
