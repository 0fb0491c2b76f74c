package main

import (
	"encoding/json"
	"errors"
	"flag"
	"os"
	"path/filepath"
	"testing"
)

var updatePages = flag.Bool("update", false, "rewrite the pages from the stored results")

const (
	resultsPage = "../results.md"
	summaryPage = "../../../docs/performance.md"
)

// Writing the stored results again changes neither page.
func TestPagesShowTheStoredResults(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	read := func(name string) []byte {
		t.Helper()
		data, err := os.ReadFile(name)
		must(err)
		return data
	}
	var growth growthReport
	must(json.Unmarshal(read("../results-growth.json"), &growth))
	r := &report{peer: peerKafka}
	must(json.Unmarshal(read("../results.json"), r))
	r.Outcomes = nil // mergePrevious restores them with their goals
	must(r.mergePrevious("../results.json", allLoads()))
	three := &report{peer: peerKafka}
	type writer struct {
		page  string
		write func(name string) error
	}
	writers := []writer{
		{resultsPage, r.writePage}, {resultsPage, growth.writePage}, {summaryPage, r.writeSummary},
		{resultsPage, three.writeClusterPage},
	}
	if data, err := os.ReadFile(clusterJSON(resultsPage)); !os.IsNotExist(err) {
		must(errors.Join(err, json.Unmarshal(data, three))) // it may have another machine
		three.Outcomes = nil
		must(new(clusterOptions).mergePrevious(three, resultsPage))
		writers = append(writers, writer{summaryPage, three.writeClusterSummary})
	}

	for _, c := range writers {
		scratch := filepath.Join(t.TempDir(), filepath.Base(c.page))
		must(os.WriteFile(scratch, read(c.page), 0o644))
		must(c.write(scratch))
		if *updatePages {
			must(os.WriteFile(c.page, read(scratch), 0o644))
		}
		if string(read(scratch)) != string(read(c.page)) {
			t.Errorf("%s differs from the stored results; run this test with -update", c.page)
		}
	}
	if err := new(report).writeSummary(filepath.Join(t.TempDir(), "none.md")); err == nil ||
		os.IsNotExist(err) {
		t.Errorf("summary without results: error = %v, want one that names the missing load", err)
	}
}
