package main

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
)

var clusterHeadlines = []headline{
	{"transactions/1", "one producer, one record each", []string{"commits/s", "CPU µs/commit"}},
	{"transactions/32", "32 such producers", []string{"commits/s", "CPU µs/commit"}},
	{"distance/acks", "`acks=all`, 8 clients, distant nodes", []string{p90Trips}},
	{"distance/commit", "a transaction over three distant leaders", []string{p50Trips}},
}

// clusterTable returns the results as a Markdown table.
func (r *report) clusterTable() string { return r.preamble() + r.table() }

// save writes the files of -out, -page and -summary.
func (o clusterOptions) save(r *report) (err error) {
	if o.out != "" {
		err = errors.Join(os.MkdirAll(o.out, 0o755),
			r.writeJSON(filepath.Join(o.out, "results.json")),
			os.WriteFile(filepath.Join(o.out, "table.md"), []byte(r.clusterTable()), 0o644))
	}
	if o.page == "" {
		return err
	}
	if o.keep {
		err = errors.Join(err, o.mergePrevious(r, o.page))
	}
	if o.summary != "" {
		err = errors.Join(err, r.writeClusterSummary(o.summary))
	}
	return errors.Join(err, r.writeClusterPage(o.page))
}

// clusterJSON returns the name of the file that stores a page's results for three nodes.
func clusterJSON(page string) string { return trimExt(page) + "-cluster.json" }

func (o clusterOptions) mergePrevious(r *report, page string) error {
	var all []load
	for _, l := range o.allLoads() {
		all = append(all, l.load)
	}
	return r.mergePrevious(clusterJSON(page), all)
}

func (r *report) writeClusterSummary(name string) error {
	return r.writeHeadlines(name, "cluster", clusterHeadlines)
}

// writeClusterPage updates each section of a page for which r has results. The moves and the
// distance loads have their own sections.
func (r *report) writeClusterPage(name string) error {
	sections := map[string][]outcome{}
	for _, o := range r.Outcomes {
		section, _, _ := strings.Cut(o.Name, "/")
		if section != "move" && section != "distance" {
			section = "cluster"
		}
		sections[section] = append(sections[section], o)
	}
	err := r.writeJSON(clusterJSON(name))
	for section, outcomes := range sections {
		part := report{Machine: r.Machine, Outcomes: outcomes, peer: r.peer}
		part.setRows()
		err = errors.Join(err, replaceSection(name, section, part.clusterTable()))
	}
	return err
}
