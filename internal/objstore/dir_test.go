package objstore

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"

	"oncelog/internal/vfs"
)

func TestDirCrashLeavesAnObjectWholeOrAbsent(t *testing.T) {
	const key = "a/b/object"
	disk := vfs.NewMem()
	data := bytes.Repeat([]byte("0123456789"), copyStep/8)
	if err := vfs.MakeDir(disk, "/bucket/a"); err != nil {
		t.Fatal(err)
	}
	rng := rand.New(rand.NewPCG(1, 2))
	crash := func() (present, absent int) {
		for range 10 {
			got, err := ReadAll(t.Context(), Dir{disk.CrashClone(rng), "/bucket"}, key, 1<<30)
			if errors.Is(err, ErrMissing) {
				absent++
			} else {
				present++
				if !bytes.Equal(got, data) {
					t.Fatalf("%d of %d bytes: %v", len(got), len(data), err)
				}
			}
		}
		return present, absent
	}
	d := Dir{vfs.Inject(disk, func(vfs.Op) error {
		crash()
		return nil
	}), "/bucket"}
	err := PutBytes(t.Context(), d, key, data)
	if _, absent := crash(); err != nil || absent > 0 {
		t.Fatalf("the object is not durable: %v", err)
	}
	err = d.Delete(t.Context(), key)
	if present, _ := crash(); err != nil || present > 0 {
		t.Fatalf("the deletion is not durable: %v", err)
	}
	if left, _ := disk.ReadDir("/bucket/a"); len(left) > 0 {
		t.Errorf("%s is left", left[0].Name())
	}
}

// A missing mount must look like neither an empty bucket nor a damaged one.
func TestDirThatIsNotMounted(t *testing.T) {
	ctx := t.Context()
	disk := vfs.NewMem()
	check := func(root string, errs ...error) {
		d := Dir{disk, root}
		_, read := ReadAll(ctx, d, "a/b", 1)
		var list error
		for _, list = range d.List(ctx, "a/") {
		}
		put := PutBytes(ctx, d, "a/b", nil)
		for i, err := range append(errs, put, read, list, d.Delete(ctx, "a/b")) {
			if errors.Is(err, ErrDamaged) || !strings.Contains(fmt.Sprint(err), "mount it") {
				t.Errorf("%s: call %d: %v", root, i, err)
			}
		}
	}
	_, dirs := Dir{disk, "/missing"}.Dirs(ctx)
	check("/missing", dirs, Dir{disk, "/missing"}.MakeDir("a/"))
	if err := vfs.MakeDir(disk, "/stray"); err != nil {
		t.Fatal(err)
	}
	check("/")
	if left, _ := disk.ReadDir("/"); len(left) != 1 {
		t.Errorf("the mount point has %v", left)
	}
}

func TestDirThatIsUnmountedDuringAPut(t *testing.T) {
	for at, reached := 1, true; reached; at++ {
		disk := vfs.NewMem()
		ops := 0
		if err := vfs.MakeDir(disk, "/a"); err != nil {
			t.Fatal(err)
		}
		d := Dir{vfs.Inject(disk, func(vfs.Op) error {
			ops++
			if ops == at {
				return disk.RemoveAll("/a")
			}
			return nil
		}), "/"}
		err := PutBytes(t.Context(), d, "a/b/c/object", []byte("data"))
		left, _ := disk.ReadDir("/")
		reached = ops >= at
		if reached && (len(left) > 0 || !errors.Is(err, ErrNoDir)) {
			t.Errorf("at call %d: %v; the mount point has %v", at, err, left)
		}
	}
}

// Whole steps bypass the page cache, and the rest does not.
func TestDirWritesALargeObject(t *testing.T) {
	d := Dir{vfs.OS, t.TempDir()}
	data := make([]byte, 2*copyStep+1)
	rand.NewChaCha8([32]byte{}).Read(data)
	err := PutBytes(t.Context(), d, "object", data)
	if got, _ := ReadAll(t.Context(), d, "object", 1<<30); !bytes.Equal(got, data) {
		t.Errorf("%d of %d bytes: %v", len(got), len(data), err)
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

func TestDirFollowsLinks(t *testing.T) {
	root := t.TempDir()
	target := t.TempDir()
	d := Dir{FS: vfs.OS, Root: root}
	err := errors.Join(os.Symlink(target, root+"/moved"), os.Mkdir(root+"/.Trash-1000", 0o700),
		PutBytes(t.Context(), d, "moved/a/key", nil))
	names, failed := d.Dirs(t.Context())
	if err != nil || failed != nil || !slices.Equal(names, []string{"moved"}) {
		t.Fatalf("%v, %v, %v", names, err, failed)
	}
	if err := os.RemoveAll(target); err != nil {
		t.Fatal(err)
	}
	if names, err := d.Dirs(t.Context()); err == nil {
		t.Errorf("%v, although a link leads nowhere", names)
	}
}
