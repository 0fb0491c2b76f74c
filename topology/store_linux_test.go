package topology

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"oncelog/tests/brokertest"
)

// A limit on the size of files stands in for a full disk. It applies to the whole process, so the
// test runs in one of its own.
func TestFullDiskCostsOnlyTime(t *testing.T) {
	if os.Getenv("TOPOLOGY_TEST_CHILD") == "" {
		t.Parallel()
		cmd := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
		cmd.Env = append(os.Environ(), "TOPOLOGY_TEST_CHILD=1")
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		return
	}
	var usual syscall.Rlimit
	check(t, syscall.Getrlimit(syscall.RLIMIT_FSIZE, &usual))
	eachStore(t, func(t *testing.T, o Options, file string) {
		f := newFakeTransport()
		runLane(t, f, o, "a")
		r := newRig(t, f, o, Whole, countKeys).begin(t)
		check(t, syscall.Setrlimit(syscall.RLIMIT_FSIZE, &syscall.Rlimit{Cur: 50, Max: usual.Max}))
		var words strings.Builder
		for _, c := range numbered(minSnapshotRecords, "") {
			words.WriteString(c.Key + " ")
		}
		f.send(words.String() + "a")
		r.after(time.Second)
		check(t, syscall.Setrlimit(syscall.RLIMIT_FSIZE, &usual))
		equal(t, r.log.Count("file too large") > 0, true)
		r.after(time.Minute)
		check(t, r.stop())
		files, _ := os.ReadDir(filepath.Dir(file))
		equal(t, len(files), 1)
		// It reads the last progress, and the claims that have followed it.
		equal(t, runLane(t, f, o, "a").stats.load().restored,
			map[bool]int{false: 2, true: 6}[o.OnDisk])
		equal(t, f.committed("a"), "3")
	})
}

// The directory is copied while the lane runs, as kill -9 would leave it. The log is then ahead of
// the snapshot by nearly as much as an idle lane allows.
func TestRestoreAfterACrashReadsOnlyTheLogsTail(t *testing.T) {
	slow(t)
	if brokertest.Race {
		t.Skip("too large for the race detector")
	}
	s := newSiteOn(t, startBroker(t), 1)
	define := func(t *Topology) { Stage(t, "count", s.in, Whole, addKeys(100_000, 8)) }
	o := Options{Records: 1, Dir: t.TempDir()}
	s.send(0, strings.Repeat("a ", 9))
	p := s.start(o, define)
	p.wantMetric("table_keys", 900_000)
	p.stop()
	s.send(0, "a")
	p = s.start(o, define)
	p.wantMetric("table_keys", 1e6)
	crashed := t.TempDir()
	check(t, os.CopyFS(crashed, os.DirFS(o.Dir)))
	p.stop()
	o.Dir = crashed
	s.start(o, define).wantLog("keys=1000000 restored=1000")
}
