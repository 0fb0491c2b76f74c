package main

import (
	"os"
	"slices"
	"strings"
)

// report is the outcome of one run of a suite: a results file, or expected.txt.
type report struct {
	revision        string
	parts           []string // the selected parts; empty for all
	steps           []string // in order
	outcome, reason map[string]string
}

// readReport reads lines of 'PASS|FAIL|SKIP step  # reason', '# revision R' and '# parts P...'.
// The last line of a step counts.
func readReport(file string) (report, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return report{}, err
	}
	r := report{outcome: map[string]string{}, reason: map[string]string{}}
	for line := range strings.Lines(string(text)) {
		switch f := strings.Fields(line); {
		case len(f) < 2:
		case f[0] == "#" && f[1] == "revision":
			r.revision = strings.Join(f[2:], " ")
		case f[0] == "#" && f[1] == "parts":
			r.parts = f[2:]
		case f[0] == "PASS" || f[0] == "FAIL" || f[0] == "SKIP":
			if _, ok := r.outcome[f[1]]; !ok {
				r.steps = append(r.steps, f[1])
			}
			_, reason, _ := strings.Cut(line, " # ")
			r.outcome[f[1]] = f[0]
			r.reason[f[1]] = strings.TrimSpace(reason)
		}
	}
	return r, nil
}

// covers reports whether the run included every part of expected.
func (r report) covers(expected report) bool {
	return len(r.parts) == 0 || !slices.ContainsFunc(expected.steps, func(step string) bool {
		part, _, ok := strings.Cut(step, "/")
		return ok && !slices.Contains(r.parts, part)
	})
}
