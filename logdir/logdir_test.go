package logdir

import (
	"errors"
	"math/rand/v2"
	"strings"
	"syscall"
	"testing"

	"oncelog/internal/vfs"
	"oncelog/protocol"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func readFile(t *testing.T, fsys vfs.FS, name string) []byte {
	t.Helper()
	data, err := vfs.ReadFile(fsys, name, maxMetadataBytes)
	must(t, err)
	return data
}

func overwrite(t *testing.T, fsys vfs.FS, name string, data []byte) {
	t.Helper()
	must(t, vfs.WriteFileAtomic(fsys, name, data))
}

// formatted returns a disk with the log directory /d of node 1 in cluster "c".
func formatted(t *testing.T) *vfs.Mem {
	t.Helper()
	disk := vfs.NewMem()
	must(t, Format(disk, []string{"/d"}, "c", 1))
	return disk
}

// failUnder returns a file system that fails every operation in dir.
func failUnder(fsys vfs.FS, dir string) vfs.FS {
	return vfs.Inject(fsys, func(op vfs.Op) error {
		if strings.HasPrefix(op.Name, dir) {
			return syscall.EIO
		}
		return nil
	})
}

func TestLockIsExclusive(t *testing.T) {
	disk := formatted(t)
	if _, err := Acquire(disk, "/d", 2); !errors.Is(err, ErrProperties) {
		t.Errorf("Acquire by another node: %v", err)
	}
	lock, err := Acquire(disk, "/d", 1)
	must(t, err)
	if _, err := Acquire(disk, "/d", 1); !errors.Is(err, vfs.ErrLocked) {
		t.Errorf("second Acquire: %v", err)
	}
	must(t, lock.Release())
	_, err = Acquire(disk, "/d", 1)
	must(t, err)
}

func TestNewDirectorySurvivesPowerFailure(t *testing.T) {
	disk := vfs.NewMem()
	lock, err := Acquire(disk, "/a/b/c", 1)
	must(t, err)
	for seed := range uint64(20) {
		got, err := ReadProperties(disk.CrashClone(rand.New(rand.NewPCG(seed, 1))), "/a/b/c")
		if err != nil || got != lock.Properties {
			t.Fatalf("seed %d: got %+v, %v, want %+v", seed, got, err, lock.Properties)
		}
	}
}

func TestFormatKeepsOneClusterID(t *testing.T) {
	disk := formatted(t)
	paths := []string{"/new", "/broken", "/d"}
	if err := Format(disk, paths, "other", 1); !errors.Is(err, ErrProperties) {
		t.Errorf("Format for another cluster: %v", err)
	}
	failed, err := FormatEach(failUnder(disk, "/broken"), paths, "", 1)
	if err != nil || len(failed) != 1 || !IsStorageError(failed["/broken"]) {
		t.Errorf("got %v, %v, want only /broken to fail", failed, err)
	}
	if p, err := ReadProperties(disk, "/new"); err != nil || p.ClusterID != "c" {
		t.Errorf("got %+v, %v, want cluster c", p, err)
	}
}

func TestShutdownMarkerIsTakenOnce(t *testing.T) {
	disk := formatted(t)
	take := func(wantEpoch int64, wantClean bool) {
		t.Helper()
		epoch, clean, err := TakeShutdownMarker(disk, "/d")
		if err != nil || epoch != wantEpoch || clean != wantClean {
			t.Errorf("got %d, %v, %v, want %d, %v", epoch, clean, err, wantEpoch, wantClean)
		}
	}
	must(t, WriteShutdownMarker(disk, "/d", 7))
	take(7, true)
	take(-1, false)
	overwrite(t, disk, "/d/"+CleanShutdownFile, nil)
	take(-1, true)
}

func TestRestoreTopicIDKeepsUnreadableFile(t *testing.T) {
	disk := formatted(t)
	id := protocol.UUID{1}
	overwrite(t, disk, "/d/"+MetadataFile, []byte("garbage"))
	must(t, RestoreTopicID(disk, "/d", id))
	if got, err := ReadTopicID(disk, "/d"); err != nil || got != id {
		t.Errorf("got %v, %v, want %v", got, err, id)
	}
	if got := readFile(t, disk, "/d/"+MetadataFile+badSuffix); string(got) != "garbage" {
		t.Errorf("the old file contains %q", got)
	}
}

func TestProbe(t *testing.T) {
	disk := formatted(t)
	must(t, Probe(disk, "/d"))
	if files, err := disk.ReadDir("/d"); err != nil || len(files) != 1 {
		t.Errorf("got %v, %v, want only meta.properties", files, err)
	}
	if err := Probe(failUnder(disk, "/d"), "/d"); !errors.Is(err, syscall.EIO) {
		t.Errorf("Probe on a failed disk: %v", err)
	}
}
