package main

import (
	"cmp"
	"maps"
	"slices"
	"strings"
)

const introduction = `## Tested software

[tests/suites](../tests/suites/README.md) runs each of these against one node of Oncelog and of Apache Kafka 4.4. A
number counts the steps that pass on Kafka. If fewer pass on Oncelog, it reads "18 of 20", and the exceptions below name
the missing steps.
`

// table is one table of the section. Each of its rows belongs to one suite.
type table struct {
	caption string
	columns []string // also identify the table in the previous page
	rows    func(suite) []string
	// owns reports whether a row of the previous page belongs to the suite.
	owns func(s suite, cells []string) bool
}

func tables() []table {
	inColumn := func(i int) func(suite, []string) bool {
		return func(s suite, cells []string) bool { return i < len(cells) && cells[i] == s.name }
	}
	hasClient := func(s suite, cells []string) bool {
		return slices.Contains(slices.Collect(maps.Values(clientNames[s.name])), cells[0])
	}
	byArea := []string{"Client"}
	for _, a := range areas {
		byArea = append(byArea, a.name)
	}
	return []table{
		{"Client libraries", byArea, clientRows, hasClient},
		{"Programs and frameworks",
			[]string{"Program", "Version", "What is tested", "Suite", "Steps"},
			programRows, inColumn(3)},
		{"Test suites and workloads", []string{"Suite", "What it runs", "Steps"},
			suiteRows, inColumn(0)},
		{"Exceptions", []string{"Suite", "Steps", "Why they fail on Oncelog"},
			exceptionRows, inColumn(0)},
		{"Steps that fail on Apache Kafka",
			[]string{"Suite", "Step", "Why", "On Oncelog"}, kafkaFailureRows, inColumn(0)},
	}
}

// section renders the tables. A suite without results keeps its rows of the previous section.
func section(all []suite, previous string) string {
	text := introduction
	for _, t := range tables() {
		head := row(t.columns...) + strings.Repeat("|---", len(t.columns)) + "|\n"
		_, old, _ := strings.Cut(previous, head)
		var rows []string
		for _, s := range all {
			if s.revision != "" {
				rows = append(rows, t.rows(s)...)
				continue
			}
			for line := range strings.Lines(old) {
				if !strings.HasPrefix(line, "|") {
					break
				}
				if t.owns(s, cells(line)) {
					rows = append(rows, line)
				}
			}
		}
		if len(rows) > 0 {
			text += "\n### " + t.caption + "\n\n" + head + strings.Join(rows, "")
		}
	}
	return text
}

func row(cells ...string) string { return "| " + strings.Join(cells, " | ") + " |\n" }

// cells splits a line at its bars.
func cells(line string) []string {
	list := strings.Split(strings.Trim(line, "|\n"), "|")
	for i := range list {
		list[i] = strings.TrimSpace(list[i])
	}
	return list
}

func programRows(s suite) (rows []string) {
	for _, p := range s.programs {
		rows = append(rows, row(p.name, p.version, p.about, s.name, s.count(p.prefix()).String()))
	}
	return rows
}

// suiteRows omits a suite that has rows in the table of programs, and the duration of any other.
func suiteRows(s suite) []string {
	if len(s.programs) > 0 {
		return nil
	}
	about := s.about
	if i := strings.LastIndex(about, " ("); i >= 0 {
		about = about[:i]
	}
	return []string{row(s.name, about, s.count("").String())}
}

func clientRows(s suite) (rows []string) {
	for _, c := range s.clients() {
		list := []string{c.name}
		for _, a := range areas {
			list = append(list, s.countArea(c.part, a.name).String())
		}
		rows = append(rows, row(list...))
	}
	return rows
}

// exceptionRows lists each exception with the steps that it covers, then the other failures.
func exceptionRows(s suite) (rows []string) {
	for _, e := range s.exceptions {
		var covered []string
		for _, step := range slices.Sorted(maps.Keys(s.ours)) {
			if s.ours[step] != "PASS" && s.kafka[step] != "FAIL" && s.excusedBy(step) == e.text {
				covered = append(covered, "`"+step+"`")
			}
		}
		if len(covered) > 0 {
			rows = append(rows, row(s.name, strings.Join(covered, ", "), e.reason))
		}
	}
	steps := maps.Clone(s.kafka)
	maps.Copy(steps, s.ours)
	for _, step := range slices.Sorted(maps.Keys(steps)) {
		counted := s.kafka[step] == "" || s.kafka[step] == "PASS" && s.ran(step)
		if counted && s.ours[step] != "PASS" && s.excusedBy(step) == "" {
			rows = append(rows, row(s.name, "`"+step+"`", "not explained yet"))
		}
	}
	return rows
}

func kafkaFailureRows(s suite) (rows []string) {
	words := map[string]string{"PASS": "passes", "FAIL": "fails"}
	for _, step := range slices.Sorted(maps.Keys(s.kafka)) {
		if len(s.programs) > 0 && s.kafka[step] == "FAIL" {
			rows = append(rows, row(s.name, "`"+step+"`", s.kafkaReasons[step],
				cmp.Or(words[s.ours[step]], "not run")))
		}
	}
	return rows
}
