package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// putPrograms writes a suite that tests programs.
func putPrograms(put func(name, text string)) {
	put("suites/exceptions", "")
	put("suites/python/suite.sh", "# Programs (1 min)\n")
	put("suites/python/programs.txt", "# comment\naio | A | 1.0 | reads\n"+
		"b | B | 2.0 | writes\n* | C | 3.0 | both\n")
	put("suites/python/expected.txt",
		"PASS aio/txn\nFAIL aio/old  # needs ZooKeeper\nPASS b/write\n")
	put("results/python.txt",
		"# revision abc1234\n# parts \nPASS aio/txn\nFAIL aio/old\nFAIL broker_main\n")
}

func TestProgramsAreListedWhateverTheirOutcome(t *testing.T) {
	put, generate := fixture(t)
	putPrograms(put)
	page := generate()
	for _, want := range []string{
		"| A | 1.0 | reads | python | 1 |\n",
		"| B | 2.0 | writes | python | 0 of 1 |\n",
		"| C | 3.0 | both | python | 1 of 3 |\n",
		"| python | `b/write` | not explained yet |",
		"| python | `broker_main` | not explained yet |",
		"| python | `aio/old` | needs ZooKeeper | fails |",
	} {
		if !strings.Contains(page, want) {
			t.Errorf("the page has no %q:\n%s", want, page)
		}
	}
}

func TestOnlyCompleteRunReplacesRows(t *testing.T) {
	put, generate := fixture(t)
	putPrograms(put)
	want := generate()
	for _, results := range []string{
		"", "# revision \nPASS b/write\n", "# revision def5678\n# parts b\nPASS b/write\n",
	} {
		put("results/python.txt", results)
		if got := generate(); got != want {
			t.Fatalf("results %q changed the page to\n%s\nfrom\n%s", results, got, want)
		}
	}
	put("results/python.txt", "# revision def5678\n# parts aio b\nPASS aio/txn\nPASS b/write\n")
	got := generate()
	if !strings.Contains(got, "| B | 2.0 | writes | python | 1 |") ||
		strings.Contains(got, "0 of 1") || strings.Contains(got, "not explained") {
		t.Errorf("the rows were not replaced:\n%s", got)
	}
}

// A renamed column, suite or client would drop rows of the committed page at the next generation.
func TestCommittedRowsSurviveWithoutResults(t *testing.T) {
	all, err := readSuites("..", t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(filepath.Join("../../..", page))
	if err != nil {
		t.Fatal(err)
	}
	previous, _, _ := strings.Cut(string(text), sectionEnd)
	_, previous, _ = strings.Cut(previous, sectionBegin)
	got := section(all, previous)
	for line := range strings.Lines(previous) {
		if !strings.Contains(got, line) {
			t.Errorf("lost: %s", line)
		}
	}
}

func TestProgramsArePinnedAndHaveSteps(t *testing.T) {
	all, err := readSuites("..", t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range all {
		files, _ := filepath.Glob(filepath.Join("..", s.name, "*"))
		nested, _ := filepath.Glob(filepath.Join("..", s.name, "*", "*"))
		for _, p := range s.programs {
			if !slices.ContainsFunc(slices.Concat(files, nested), func(file string) bool {
				text, _ := os.ReadFile(file)
				return filepath.Base(file) != "programs.txt" &&
					strings.Contains(string(text), p.version)
			}) {
				t.Errorf("%s: no file pins %s %s", s.name, p.name, p.version)
			}
			found := false
			for step := range s.kafka {
				found = found || strings.HasPrefix(step, p.prefix())
			}
			if !found {
				t.Errorf("%s: expected.txt has no step of %s", s.name, p.name)
			}
		}
	}
}
