package main

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"oncelog/internal/vfs"
)

// goldenCopy copies a log directory that Kafka wrote.
func goldenCopy(t *testing.T, set string) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "data")
	err := os.CopyFS(dir, os.DirFS(filepath.Join("../../tests/golden/testdata", set, "data")))
	if err != nil {
		t.Fatal(err)
	}
	return dir
}

func TestCheckCommand(t *testing.T) {
	good := goldenCopy(t, "txn")
	bad := goldenCopy(t, "txn")
	used := goldenCopy(t, "txn")
	if err := os.Truncate(filepath.Join(bad, "txn-1/00000000000000000003.log"), 10); err != nil {
		t.Fatal(err)
	}
	lock, err := vfs.OS.Lock(filepath.Join(used, ".lock"))
	if err != nil {
		t.Fatal(err)
	}
	defer lock.Close()
	for _, tt := range []struct {
		args     string
		code     int
		out, err string // expected substrings
	}{
		{"check " + good, 0,
			"2 partitions, 10 segments, 36 batches, 45 records, 3223 bytes: 0 errors, 0 warnings",
			""},
		{"check --quiet " + good, 0, "", ""},
		{"check " + bad, 1, "error txn-1/00000000000000000003.log: 10 bytes at the end", ""},
		{"check " + bad + " --json", 1, `"severity": "error"`, ""},
		{"check " + used, 2, "", "add --live"},
		{"check --live " + used, 0, "0 errors", ""},
		{"check " + filepath.Join(good, "nowhere"), 2, "", "no such file"},
		{"check", 2, "", "expected one directory"},
		{"check --help", 0, "The exit code is", ""},
	} {
		code, out, errs := execute(t, nil, strings.Fields(tt.args)...)
		if code != tt.code || !strings.Contains(out, tt.out) || !strings.Contains(errs, tt.err) {
			t.Errorf("%s: code %d\n%.600s%s", tt.args, code, out, errs)
		}
		if strings.Contains(tt.args, "--quiet") && out != "" {
			t.Errorf("%s: %s", tt.args, out)
		}
		var report struct {
			Partitions int
			Findings   []struct{ Severity, Path, What string }
		}
		if strings.Contains(tt.args, "--json") {
			err := json.Unmarshal([]byte(out), &report)
			if err != nil || report.Partitions != 2 || len(report.Findings) == 0 {
				t.Errorf("%v: %s", err, out)
			}
		}
	}
}
