package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"
)

// report holds the results of all loads and the table rows derived from them.
type report struct {
	Machine  string
	Outcomes []outcome
	peer     string
	rows     []row
}

// row compares one figure of one load across brokers.
type row struct {
	load, about, figure string
	values              map[string]float64 // median by broker name
	ratio               float64            // Oncelog / peer; NaN without a peer
	limit               float64            // Oncelog / limit; NaN without a limit
	goals               []goal
}

// newReport stamps the results with the date, load average and scale, and builds the rows.
func newReport(all []outcome, peer, loadAvg string, scale float64) *report {
	r := &report{Machine: machine(), Outcomes: all, peer: peer}
	for i := range all {
		all[i].When = fmt.Sprintf("%s, load average %s, scale %g",
			time.Now().Format(time.DateOnly), loadAvg, scale)
	}
	r.setRows()
	return r
}

func (r *report) setRows() {
	r.rows = nil
	for _, o := range r.Outcomes {
		for _, figure := range o.reportedFigures() {
			r.rows = append(r.rows, o.row(figure, r.peer))
		}
	}
}

// loadAverage returns the system's 15-minute load average.
func loadAverage() string {
	text, _ := os.ReadFile("/proc/loadavg")
	fields := strings.Fields(string(text))
	if len(fields) < 3 {
		return "unknown"
	}
	return fields[2]
}

func machine() string {
	text, _ := os.ReadFile("/proc/cpuinfo")
	model := "unknown processor"
	for line := range strings.Lines(string(text)) {
		if name, value, _ := strings.Cut(line, ":"); strings.TrimSpace(name) == "model name" {
			model = strings.TrimSpace(value)
			break
		}
	}
	return fmt.Sprintf("%d cores of %s, %s, %s",
		runtime.NumCPU(), model, runtime.GOOS, runtime.Version())
}

// reportedFigures returns the names of the figures that get a table row, in order.
func (o outcome) reportedFigures() (list []string) {
	if len(o.Rounds) == 0 {
		return nil
	}
	first, ok := o.Rounds[0]["oncelog"]
	if !ok {
		first = o.Rounds[0][sortedKeys(o.Rounds[0])[0]]
	}
	order := []string{cpuCost, overOneNode, rate, p50, p99, p999}
	if _, ok := first[cpuCost]; !ok {
		return sortedKeys(first)
	}
	for _, name := range order {
		if _, ok := first[name]; ok {
			list = append(list, name)
		}
	}
	return list
}

func (o outcome) row(figure, peer string) row {
	w := row{load: o.Name, about: o.About, figure: o.label(figure), values: map[string]float64{}}
	for _, broker := range []string{peer, "oncelog", "limit"} {
		if v := o.series(figure, broker); len(v) > 0 {
			w.values[broker] = median(v) * o.factor(figure)
		}
	}
	w.ratio = o.ratio(figure, peer)
	w.limit = o.ratio(figure, "limit")
	for _, g := range o.goals {
		versus := cmp.Or(g.versus, peerKafka)
		if g.figure == figure && (versus == peer || versus == "limit" || versus == absolute) {
			w.goals = append(w.goals, g)
		}
	}
	return w
}

// label returns the display name of a figure, including its unit.
func (o outcome) label(figure string) string {
	switch {
	case figure == cpuCost && o.Unit == "GB":
		return "CPU s/GB"
	case figure == cpuCost:
		return "CPU µs/" + o.Unit
	case figure == rate && o.Unit == "GB":
		return "MB/s"
	case figure == rate:
		return o.Unit + "s/s"
	}
	return figure
}

func (o outcome) factor(figure string) float64 {
	switch {
	case figure == cpuCost && o.Unit != "GB":
		return 1e6
	case figure == rate && o.Unit == "GB":
		return 1e3
	}
	return 1
}

func (o outcome) series(figure, broker string) (list []float64) {
	for _, round := range o.Rounds {
		if v, ok := round[broker][figure]; ok {
			list = append(list, v)
		}
	}
	return list
}

// ratio returns the median over all rounds of Oncelog's figure divided by other's.
func (o outcome) ratio(figure, other string) float64 {
	var list []float64
	for _, round := range o.Rounds {
		ours, ok1 := round["oncelog"][figure]
		theirs, ok2 := round[other][figure]
		if ok1 && ok2 && theirs > 0 {
			list = append(list, ours/theirs)
		}
	}
	return median(list)
}

func median(list []float64) float64 {
	if len(list) == 0 {
		return math.NaN()
	}
	list = slices.Sorted(slices.Values(list))
	return (list[(len(list)-1)/2] + list[len(list)/2]) / 2
}

func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }

// checkGoals formats the row's goals and reports whether all of them are met.
func (w row) checkGoals() (text string, all bool) {
	var parts []string
	all = true
	for _, g := range w.goals {
		ratio := w.ratio
		versus := ""
		if g.versus == "limit" {
			ratio = w.limit
			versus = " of the limit"
		}
		if g.versus == absolute {
			value, ok := w.values["oncelog"]
			if !ok {
				continue
			}
			ratio = value
			versus = " (absolute)"
		}
		bound := fmt.Sprintf("<= %s", formatNumber(g.max))
		ok := ratio <= g.max
		if g.min > 0 {
			bound = fmt.Sprintf(">= %s", formatNumber(g.min))
			ok = ratio >= g.min
		}
		if math.IsNaN(ratio) {
			continue
		}
		if !ok {
			bound += " missed"
			all = false
		}
		parts = append(parts, bound+versus)
	}
	return strings.Join(parts, ", "), all
}

// formatNumber formats v with at least three significant digits, and NaN as the empty string.
func formatNumber(v float64) string {
	switch {
	case math.IsNaN(v):
		return ""
	case v == 0:
		return "0"
	case math.Abs(v) >= 100:
		return strconv.FormatFloat(v, 'f', 0, 64)
	}
	return strconv.FormatFloat(v, 'g', 3, 64)
}

// cells returns the row's values in the order of the table headings.
func (w row) cells(peer string) []string {
	value := func(broker string) string {
		if v, ok := w.values[broker]; ok {
			return formatNumber(v)
		}
		return ""
	}
	goals, _ := w.checkGoals()
	return []string{
		w.load, w.figure, value(peer), value("oncelog"), formatNumber(w.ratio), value("limit"),
		formatNumber(w.limit), goals,
	}
}

func (r *report) headings() []string {
	peer := r.peer
	if peer == peerKafka {
		peer = "Kafka"
	}
	return []string{"load", "figure", peer, "Oncelog", "ratio", "limit", "ratio to limit", "goal"}
}

func (r *report) text() string {
	var b strings.Builder
	t := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	fmt.Fprintln(t, strings.Join(r.headings(), "\t"))
	for _, w := range r.rows {
		fmt.Fprintln(t, strings.Join(w.cells(r.peer), "\t"))
	}
	t.Flush()
	return b.String()
}

// write saves the JSON results, the table and the chart in dir.
func (r *report) write(dir string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	return errors.Join(r.writeJSON(filepath.Join(dir, "results.json")),
		os.WriteFile(filepath.Join(dir, "table.txt"), []byte(r.text()), 0o644),
		os.WriteFile(filepath.Join(dir, "chart.svg"), []byte(r.chart()), 0o644))
}

func (r *report) writeJSON(name string) error {
	data, err := json.MarshalIndent(r, "", " ")
	if err != nil {
		return err
	}
	return os.WriteFile(name, append(data, '\n'), 0o644)
}
