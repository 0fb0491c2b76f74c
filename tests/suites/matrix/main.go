package main

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

const page = "docs/compatibility.md"

// The markers around the generated section.
const (
	sectionBegin = "<!-- clients: written by go run ./tests/suites/matrix -->\n"
	sectionEnd   = "<!-- end of clients -->\n"
)

func main() {
	flag.Parse()
	dir := flag.Arg(0)
	var err error
	if dir == "" {
		dir, err = os.UserCacheDir()
		dir = filepath.Join(dir, "oncelog", "suites", "results")
	}
	if err == nil {
		err = write(page, "tests/suites", dir)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func write(page, suites, results string) error {
	all, err := readSuites(suites, results)
	if err != nil {
		return err
	}
	old, err := os.ReadFile(page)
	if err != nil {
		return err
	}
	before, rest, ok := strings.Cut(string(old), sectionBegin)
	previous, after, ok2 := strings.Cut(rest, sectionEnd)
	if !ok || !ok2 {
		return fmt.Errorf("%s has no section for clients", page)
	}
	return os.WriteFile(page, []byte(before+sectionBegin+section(all, previous)+sectionEnd+after),
		0o644)
}

// suite holds a suite's latest results on Oncelog and its expected results on Apache Kafka.
type suite struct {
	name, about  string
	steps        []string          // steps run on Oncelog, in order
	ours, kafka  map[string]string // PASS, FAIL or SKIP of each step
	kafkaReasons map[string]string
	exceptions   []exception
	programs     []program
	revision     string // the tested revision; empty if there are no usable results
}

func readSuites(dir, results string) ([]suite, error) {
	rules, err := readExceptions(filepath.Join(dir, "exceptions"))
	if err != nil {
		return nil, err
	}
	scripts, err := filepath.Glob(filepath.Join(dir, "*", "suite.sh"))
	if err != nil {
		return nil, err
	}
	var all []suite
	for _, script := range scripts {
		s := suite{name: filepath.Base(filepath.Dir(script))}
		for _, e := range rules {
			if e.suite == s.name {
				s.exceptions = append(s.exceptions, e)
			}
		}
		text, err := os.ReadFile(script)
		if err != nil {
			return nil, err
		}
		// Indented comment lines continue the first line.
		first, _, _ := strings.Cut(strings.ReplaceAll(string(text), "\n#   ", " "), "\n")
		s.about = strings.TrimPrefix(first, "# ")
		expected, err := readReport(filepath.Join(dir, s.name, "expected.txt"))
		if err != nil {
			return nil, err
		}
		s.kafka = expected.outcome
		s.kafkaReasons = expected.reason
		s.programs, err = readPrograms(filepath.Join(dir, s.name, "programs.txt"))
		if err != nil {
			return nil, err
		}
		last, err := readReport(filepath.Join(results, s.name+".txt"))
		if err != nil && !os.IsNotExist(err) {
			return nil, err
		}
		if last.revision != "" && last.covers(expected) {
			s.steps = last.steps
			s.ours = last.outcome
			s.revision = last.revision
		} else {
			fmt.Fprintf(os.Stderr,
				"%s keeps its rows: no run of all its parts on a known revision\n", s.name)
		}
		all = append(all, s)
	}
	return all, nil
}

// passCount counts the steps that also pass on Apache Kafka, and those of them that pass here.
type passCount struct{ pass, want int }

func (t passCount) String() string {
	switch {
	case t.want == 0:
		return "–"
	case t.pass == t.want:
		return fmt.Sprint(t.pass)
	}
	return fmt.Sprintf("%d of %d", t.pass, t.want)
}

// ran reports whether the part that contains step was run. If so, a missing result is a failure.
func (s suite) ran(step string) bool {
	if len(s.programs) > 0 {
		return true // a program that recorded no step has failed
	}
	part, _, parts := strings.Cut(step, "/")
	for _, other := range s.steps {
		if !parts || strings.HasPrefix(other, part+"/") {
			return true
		}
	}
	return false
}

// count counts the steps under a prefix.
func (s suite) count(prefix string) (t passCount) {
	for step, outcome := range s.kafka {
		if outcome == "PASS" && strings.HasPrefix(step, prefix) && s.ran(step) {
			t.want++
			if s.ours[step] == "PASS" {
				t.pass++
			}
		}
	}
	// Steps that do not run on Apache Kafka, such as broker kills, must also pass.
	for step, outcome := range s.ours {
		if s.kafka[step] == "" && strings.HasPrefix(step, prefix) {
			t.want++
			if outcome == "PASS" {
				t.pass++
			}
		}
	}
	return t
}

func (s suite) countArea(part, area string) (t passCount) {
	for step, outcome := range s.kafka {
		rest, ok := strings.CutPrefix(step, part+"/")
		if ok && outcome == "PASS" && s.ran(step) && areaOf(rest) == area {
			t.want++
			if s.ours[step] == "PASS" {
				t.pass++
			}
		}
	}
	return t
}

// excusedBy returns the text of the first exception that covers step.
func (s suite) excusedBy(step string) string {
	for _, e := range s.exceptions {
		if e.steps.MatchString(step) {
			return e.text
		}
	}
	return ""
}
