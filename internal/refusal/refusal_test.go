package refusal

import (
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"oncelog/internal/vfs"
	"oncelog/logdir"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func put(fsys vfs.FS, name, text string) error {
	if err := vfs.MakeDir(fsys, filepath.Dir(name)); err != nil {
		return err
	}
	return vfs.WriteFileAtomic(fsys, name, []byte(text))
}

func TestRefusalSurvivesACrash(t *testing.T) {
	disk := vfs.NewMem()
	must(t, Check(disk, "/d"))
	must(t, Write(disk, "/d", &Error{errors.New("two\nlines"), "c", 2, true}))
	got := Read(disk.CrashClone(nil), "/d")
	if !errors.Is(got, ErrRefused) || got.ClusterID != "c" || got.NodeID != 2 || !got.RanAlone ||
		got.Error() != "/d/refused.txt blocks the start: two; lines" {
		t.Errorf("got %#v", got)
	}
}

func TestDamagedFileRefusesAndNamesNoMember(t *testing.T) {
	for _, text := range []string{
		"", "\x1b", "r\ncluster.id=c", "r\ncluster.id=c\nnode.id=-1", "r\nc\nnode.id=1",
		strings.Repeat("r", maxFileBytes+1),
	} {
		disk := vfs.NewMem()
		must(t, put(disk, "/d/"+File, text))
		got := Read(disk, "/d")
		if got == nil || got.ClusterID != "" || strings.Contains(got.Error(), "\x1b") {
			t.Errorf("%.40q: got %#v", text, got)
		}
	}
}

// A join fails at each of its operations, the power fails, and the join is repeated.
func TestInterruptedJoinStaysRefusedAndLosesNothing(t *testing.T) {
	old := []string{"/d/member.json", "/d/raft/db", "/d/logs/t-0/log", "/e/.boot"}
	kept := []string{"/d/tls/cert.pem", "/e/lost+found/1"}
	join := func(fsys vfs.FS) error {
		dirs := []string{"/d/logs", "/e", "/missing"}
		if _, err := SetAside(fsys, "/d", dirs, kept[:1]); err != nil {
			return err
		}
		if err := put(fsys, "/d/member.json", "new"); err != nil {
			return err
		}
		return Lift(fsys, "/d")
	}
	for steps, done := 0, false; !done; steps++ {
		disk := vfs.NewMem()
		for _, name := range slices.Concat(old, kept) {
			must(t, put(disk, name, name))
		}
		must(t, Write(disk, "/d", &Error{Reason: errors.New("r")}))
		aside, err := asideName(disk, "/d")
		must(t, err)
		left := steps
		done = join(vfs.Inject(disk, func(vfs.Op) error {
			left--
			if left < 0 {
				return syscall.EIO
			}
			return nil
		})) == nil
		disk = disk.CrashClone(nil)
		if Read(disk, "/d") != nil {
			if done {
				t.Fatal("a crash has undone the join")
			}
			must(t, join(disk))
		}
		for name, want := range map[string]string{
			"/d/member.json": "new", kept[0]: kept[0], kept[1]: kept[1],
			"/d/" + aside + "/member.json": old[0], "/d/" + aside + "/raft/db": old[1],
			"/d/logs/" + aside + "/t-0/log": old[2], "/e/" + aside + "/.boot": old[3],
		} {
			if got, err := vfs.ReadFile(disk, name, 100); string(got) != want {
				t.Fatalf("after %d steps, %s has %q: %v", steps, name, got, err)
			}
		}
		for _, name := range append(old[1:], "/d/"+File) {
			if _, err := disk.Stat(name); err == nil {
				t.Fatalf("after %d steps, %s is left", steps, name)
			}
		}
	}
}

func TestHiddenDirectoriesOfOthersStay(t *testing.T) {
	foreign := []string{".snapshots/1", ".zfs/snapshot/1", ".Trash-1000/1"}
	own := []string{
		".boot", ".t-0/partition.metadata", ".truncated/1", ".import-t-0/1", ".restore-t-0/1",
	}
	disk := vfs.NewMem()
	for _, name := range slices.Concat(foreign, own) {
		must(t, put(disk, "/d/"+name, name))
	}
	must(t, Write(disk, "/d", &Error{Reason: errors.New("r")}))
	asides, err := SetAside(disk, "/d", nil, nil)
	must(t, err)
	for dir, names := range map[string][]string{"/d": foreign, asides[0]: own} {
		for _, name := range names {
			if _, err := disk.Stat(filepath.Join(dir, name)); err != nil {
				t.Error(err)
			}
		}
	}
}

func TestOnlyPartitionsCountAsTopics(t *testing.T) {
	disk := vfs.NewMem()
	for _, name := range []string{
		"/d/t-0/log", "/d/t-1/log", "/d/.u-0/partition.metadata", "/e/raft/db", "/e/file-1",
		"/e/__cluster_metadata-0/log", "/e/.refused-20260101-120000/v-0/log", "/e/w-0.1-delete/log",
	} {
		must(t, put(disk, name, ""))
	}
	got := DescribeTopics(disk, []string{"/d", "/e", "/missing"})
	if !strings.HasSuffix(got, " to 2 topics (.u, t) in /d") {
		t.Error(got)
	}
	if got := DescribeTopics(disk, []string{"/e"}); got != "" {
		t.Error(got)
	}
}

func TestDeletedTopicsCountAsTopics(t *testing.T) {
	disk := vfs.NewMem()
	name := logdir.SuffixedName("orders", 0, logdir.StraySuffix)
	must(t, put(disk, filepath.Join("/d", logdir.DeletedDir, name, logdir.KeptFile), "{}"))
	if got := Topics(disk, []string{"/d"}); !slices.Equal(got, []string{"orders"}) {
		t.Errorf("got %q", got)
	}
}
