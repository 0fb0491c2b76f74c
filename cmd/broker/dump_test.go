package main

import (
	"strings"
	"testing"
)

func TestDumpCommand(t *testing.T) {
	const file = "../../tests/golden/testdata/txn/data/txn-1/00000000000000000000.log"
	for _, tt := range []struct {
		args     string
		code     int
		out, err string // expected substrings
	}{
		{"dump " + file + " --deep-iteration", 0, "| offset: 0 ", ""},
		{"dump --print-data-log --files " + file, 0, " payload: ", ""},
		{"dump --transaction-log-decoder " + file, 0, " skipping.", ""},
		{"dump", 2, "", "no files"},
		{"dump --nonsense x", 2, "", "see oncelog dump --help"},
		{"dump --help", 0, "--offsets-decoder", ""},
		{"dump /nowhere/00000000000000000000.log", 1, "Dumping /nowhere", "no such file"},
	} {
		code, out, errs := execute(t, nil, strings.Fields(tt.args)...)
		if code != tt.code || !strings.Contains(out, tt.out) || !strings.Contains(errs, tt.err) {
			t.Errorf("%s: code %d\n%.300s%s", tt.args, code, out, errs)
		}
	}
}
