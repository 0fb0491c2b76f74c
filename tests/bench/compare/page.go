package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// writePage updates the generated section of a page and writes the chart and JSON files next to it.
func (r *report) writePage(name string) error {
	base := trimExt(name)
	if err := r.writeJSON(base + ".json"); err != nil {
		return err
	}
	if err := os.WriteFile(base+".svg", []byte(r.chart()), 0o644); err != nil {
		return err
	}
	return replaceSection(name, "measured", r.markdown(base+".svg"))
}

// mergePrevious adds the results in a JSON file for loads that r lacks, sorted in the order of all.
// It prefers the stored memory result, which was measured after a full run.
func (r *report) mergePrevious(name string, all []load) error {
	data, err := os.ReadFile(name)
	if err != nil {
		return err
	}
	var earlier report
	if err := json.Unmarshal(data, &earlier); err != nil {
		return err
	}
	if earlier.Machine != r.Machine {
		return fmt.Errorf("%s was measured on another machine: %s", name, earlier.Machine)
	}
	// Loads get even positions. The memory result sorts just before the first load that needs its
	// own broker process.
	firstCustom := slices.IndexFunc(all, func(l load) bool {
		return len(l.settings) > 0 || l.standalone != nil
	})
	order := map[string]int{memoryLoad: 2*firstCustom - 1}
	goals := map[string][]goal{memoryLoad: memoryGoals()}
	for i, l := range all {
		order[l.name] = 2 * i
		goals[l.name] = l.goals
	}
	for _, o := range earlier.Outcomes {
		if o.Name == memoryLoad {
			r.Outcomes = slices.DeleteFunc(r.Outcomes, func(n outcome) bool {
				return n.Name == memoryLoad
			})
		}
		if !slices.ContainsFunc(r.Outcomes, func(n outcome) bool { return n.Name == o.Name }) {
			o.goals = goals[o.Name]
			r.Outcomes = append(r.Outcomes, o)
		}
	}
	slices.SortStableFunc(r.Outcomes, func(a, b outcome) int {
		return cmp.Compare(order[a.Name], order[b.Name])
	})
	r.setRows()
	return nil
}

func trimExt(page string) string { return strings.TrimSuffix(page, filepath.Ext(page)) }

// replaceSection replaces the text between the markers of a generated section in the named file.
func replaceSection(name, section, text string) error {
	begin := "<!-- " + section + ": begin -->"
	end := "<!-- " + section + ": end -->"
	old, err := os.ReadFile(name)
	if err != nil {
		return err
	}
	before, rest, ok1 := strings.Cut(string(old), begin)
	_, after, ok2 := strings.Cut(rest, end)
	if !ok1 || !ok2 {
		return fmt.Errorf("%s lacks the markers %q and %q", name, begin, end)
	}
	return os.WriteFile(name, []byte(before+begin+"\n"+text+end+after), 0o644)
}

func (r *report) markdown(chart string) string {
	image := fmt.Sprintf("![Ratios, Oncelog to Kafka](%s)\n\n", filepath.Base(chart))
	return r.preamble() + image + r.table()
}

func (r *report) preamble() string {
	return fmt.Sprintf("Measured on %s. n is the number of pairs.\n\n", r.Machine)
}

// table returns all rows as Markdown.
func (r *report) table() string {
	var b strings.Builder
	headings := r.headings()
	b.WriteString("| " + strings.Join(headings, " | ") + " |\n|" +
		strings.Repeat("---|", len(headings)) + "\n")
	method := map[string]string{}
	for _, o := range r.Outcomes {
		method[o.Name] = fmt.Sprint("n=", len(o.Rounds))
		if theirs, ok := o.Warmups[r.peer]; ok {
			method[o.Name] += fmt.Sprint("; warm-up of Kafka ", theirs)
		}
		if ours, ok := o.Warmups["oncelog"]; ok {
			method[o.Name] += fmt.Sprint(", of Oncelog ", ours)
		}
	}
	last := ""
	for _, w := range r.rows {
		cells := w.cells(r.peer)
		if cells[0] == last {
			cells[0] = ""
		} else {
			last = w.load
			cells[0] = fmt.Sprintf("**%s** %s (%s)", w.load, w.about, method[w.load])
		}
		b.WriteString("| " + strings.Join(cells, " | ") + " |\n")
	}
	b.WriteString("\n")
	return b.String()
}

// headline selects rows for a summary.
type headline struct {
	load, about string
	figures     []string
}

var headlines = []headline{
	{"transactions/1", "one producer, one record each", []string{"commits/s", "CPU µs/commit"}},
	{"transactions/32", "32 such producers", []string{"commits/s"}},
	{"produce/1KiB", "bulk produce of 1 KiB records", []string{"MB/s", "CPU s/GB"}},
	{"consume/1KiB", "bulk consume of 1 KiB records", []string{"MB/s", "CPU s/GB"}},
	{"single/1", "one record at a time, `acks=all`", []string{"acks/s", "CPU µs/ack"}},
	{"flush/1", "the same with an fsync for each record", []string{"acks/s"}},
	{"latency/1000", "end to end, at 1,000 records/s", []string{"p50 ms", "p99 ms"}},
	{"share/1KiB", "a share group of four, 1 KiB records", []string{"records/s"}},
	{"start/empty", "from the start to the first ack", []string{"empty s", "killed s"}},
	{"idle/empty", "no topics, no clients", []string{"memory MiB"}},
	{"partitions/5000", "one topic of 5,000 partitions", []string{"memory MiB"}},
}

// writeSummary updates the generated section of a page with the main figures.
func (r *report) writeSummary(name string) error {
	return r.writeHeadlines(name, "measured", headlines)
}

// writeHeadlines fails if r lacks a figure, so that a partial run cannot shorten the table.
func (r *report) writeHeadlines(name, section string, list []headline) error {
	var b strings.Builder
	fmt.Fprintf(&b, "Measured on %s.\n\n", r.Machine)
	b.WriteString("| Load | Figure | Kafka | Oncelog | Ratio | Limit |\n")
	b.WriteString("|---|---|---|---|---|---|\n")
	for _, h := range list {
		load := fmt.Sprintf("`%s`: %s", h.load, h.about)
		for _, figure := range h.figures {
			i := slices.IndexFunc(r.rows, func(w row) bool {
				return w.load == h.load && w.figure == figure
			})
			if i < 0 {
				return fmt.Errorf("%s needs %s of %s: run that load, or pass -keep",
					name, figure, h.load)
			}
			cells := r.rows[i].cells(r.peer)[1:6]
			fmt.Fprintf(&b, "| %s | %s |\n", load, strings.Join(cells, " | "))
			load = ""
		}
	}
	return replaceSection(name, section, b.String()+"\n")
}
