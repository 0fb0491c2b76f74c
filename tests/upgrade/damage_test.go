package upgrade

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"oncelog/internal/testenv"
	"oncelog/tests/brokertest"
)

const (
	stopped = "testdata/v0.1.0-stopped.zip"
	killed  = "testdata/v0.1.0-killed.zip"
	store   = "data/raft/metadata.db"
	advice  = ` repair" with` // follows the name of the binary
)

// run runs a command of the binary on the fixture in dir. A crash or a hang fails the test.
func run(t *testing.T, dir string, args ...string) (output string, ok bool) {
	t.Helper()
	if args[0] != "check" {
		for _, s := range append([]string{
			"log.dirs=data", "listeners=PLAINTEXT://127.0.0.1:0", "http.listener=127.0.0.1:0",
		}, settings...) {
			args = append(args, "--set", s)
		}
	}
	binary := brokertest.Binary(t)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, binary, args...)
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	if err != nil && cmd.ProcessState.ExitCode() != 1 {
		t.Fatalf("%s: %v\n%s", args[0], err, out)
	}
	return string(out), err == nil
}

// mustSuggestRepair checks that a command fails, and that its last line names path and the repair
// command.
func mustSuggestRepair(t *testing.T, dir, path string, args ...string) {
	t.Helper()
	out, ok := run(t, dir, args...)
	lines := strings.Split(strings.TrimSpace(out), "\n")
	last := lines[len(lines)-1]
	if ok || !strings.Contains(last, path) || !strings.Contains(last, advice) ||
		strings.Contains(out, "ERROR") {
		t.Fatalf("%s: %s", args[0], out)
	}
}

// repairAndServe runs repair, checks the data that the broker then serves, and returns the report.
func repairAndServe(t *testing.T, dir string) string {
	report, ok := run(t, dir, "repair")
	if !ok {
		t.Fatal(report)
	}
	b := start(t, dir)
	cl := client(t, b)
	got := describeSettings(t, cl)
	if strings.Contains(report, "nothing is lost") {
		compare(t, dir, "settings.txt", got)
	} else if strings.Count(got, " retention.ms=-1") != len(topics) ||
		strings.Count(got, " retention.bytes=-1") != len(topics) ||
		!strings.Contains(report, "retention is off") {
		t.Errorf("settings:\n%safter:\n%s", got, report)
	}
	compare(t, dir, "data.txt", describeData(t, cl))
	checkTransactions(t, b)
	if out, ok := run(t, dir, "repair"); ok || !strings.Contains(out, "running") {
		t.Errorf("repair while the broker runs: %s", out)
	}
	return report
}

func edit(name string, change func([]byte) []byte) error {
	data, err := os.ReadFile(name)
	if err != nil {
		return err
	}
	return os.WriteFile(name, change(data), 0o644)
}

func TestRepairRestoresBroker(t *testing.T) {
	t.Parallel()
	replace := func(old, with string) func(string) error {
		return func(name string) error {
			return edit(name, func(b []byte) []byte {
				return bytes.ReplaceAll(b, []byte(old), []byte(with))
			})
		}
	}
	for _, tt := range []struct {
		name   string
		damage func(store string) error
		report string
	}{
		{"emptied", func(name string) error { return os.Truncate(name, 0) },
			"retention.ms=9000000000000; now"},
		{"all removed", func(name string) error { return os.RemoveAll(filepath.Dir(name)) },
			"orders: 3 partitions; last known settings: none"},
		{"entry of a topic", replace("payments", "pAyments"),
			"last: 1 partitions; last known settings: retention.ms=-1"},
		{"entry before the snapshot", replace("1002090", "1002091"), "nothing is lost"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			dir := unpack(t, killed)
			start(t, dir).Kill()
			out, ok := run(t, dir, "repair")
			if !ok || !strings.Contains(out, "nothing to repair") {
				t.Fatal(out)
			}
			noError(t, tt.damage(filepath.Join(dir, store)))
			mustSuggestRepair(t, dir, store, "serve")
			if out, ok := run(t, dir, "repair", "--dry-run"); !ok {
				t.Fatal(out)
			}
			mustSuggestRepair(t, dir, store, "serve")
			if report := repairAndServe(t, dir); !strings.Contains(report, tt.report) {
				t.Error(report)
			}
		})
	}
}

// TestBitFlips flips one random bit in the metadata of this or an earlier release. Either the
// broker still serves everything, or check, import and serve suggest a repair that works.
func TestBitFlips(t *testing.T) {
	t.Parallel()
	n, err := strconv.Atoi(os.Getenv("ONCELOG_FLIPS"))
	if err != nil {
		n = testenv.Size(2, 10)
	}
	for seed := range n {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			rng := rand.New(rand.NewPCG(uint64(seed), 1))
			dir := unpack(t, []string{stopped, killed}[rng.IntN(2)])
			if rng.IntN(2) == 0 {
				start(t, dir).Stop()
			}
			name := filepath.Join(dir, store)
			path := store
			if seed%10 == 9 {
				path = "data/raft/snapshots"
				files, _ := filepath.Glob(filepath.Join(dir, path, "*", "*"))
				name = files[rng.IntN(len(files))]
			}
			noError(t, edit(name, func(b []byte) []byte {
				b[pickOffset(rng, b)] ^= 1 << rng.IntN(8)
				return b
			}))
			if out, _ := run(t, dir, "check", "data"); strings.Contains(out, advice) {
				mustSuggestRepair(t, dir, path, "import", "data")
				mustSuggestRepair(t, dir, path, "serve")
				t.Log(repairAndServe(t, dir))
				return
			}
			out, _ := run(t, dir, "import", "--dry-run", "data")
			if !strings.Contains(out, "import 0 topics") {
				t.Error(out)
			}
			cl := client(t, start(t, dir))
			compare(t, dir, "settings.txt", describeSettings(t, cl))
			compare(t, dir, "data.txt", describeData(t, cl))
		})
	}
}

// pickOffset returns a random offset in file. In a store it favors the headers of the first and
// last pages, because compaction has freed most of the others.
func pickOffset(rng *rand.Rand, file []byte) int {
	const pageSize = 4096
	pages := len(bytes.TrimRight(file, "\x00"))/pageSize + 1
	if pages < 12 {
		return rng.IntN(len(file))
	}
	page := []int{
		rng.IntN(2), rng.IntN(8), pages - 1 - rng.IntN(12), pages - 1 - rng.IntN(12),
		rng.IntN(pages),
	}[rng.IntN(5)]
	return page*pageSize + rng.IntN([]int{32, 80, pageSize}[rng.IntN(3)])
}
