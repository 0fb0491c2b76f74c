package main

import (
	"os/exec"
	"slices"
	"strings"
	"testing"
)

func TestHelpIsConsistentAndFitsWidth(t *testing.T) {
	help := func(line string) string {
		t.Helper()
		var out, errs strings.Builder
		p := &process{stdout: &out, stderr: &errs}
		if code := p.run(strings.Fields(line)); code != 0 || out.Len() == 0 || errs.Len() > 0 {
			t.Errorf("%s: code %d, %s", line, code, errs.String())
		}
		return out.String()
	}
	names := slices.Concat([]string{""}, commandWords(), namesOf(commands()),
		namesOf(scriptCommands()))
	for _, name := range names {
		text := help("help " + name)
		if help(name+" --help") != text || help(name+" -h") != text {
			t.Errorf("%q: help, --help and -h differ", name)
		}
		for line := range strings.SplitSeq(text, "\n") {
			if len(line) > helpWidth {
				t.Errorf("%q: too wide: %s", name, line)
			}
		}
	}
	for _, name := range namesOf(slices.Concat(commands(), scriptCommands())) {
		code, stdout, stderr := execute(t, nil, strings.Fields(name+" --bogus")...)
		if code != 2 || stdout != "" ||
			!strings.HasSuffix(stderr, "unknown flag --bogus (see oncelog "+name+" --help)\n") {
			t.Errorf("%s --bogus: code %d, %s%s", name, code, stdout, stderr)
		}
	}
}

func TestOverviewHasEveryCommandOnOneScreen(t *testing.T) {
	_, text, _ := execute(t, nil, "--help")
	if lines := strings.Count(text, "\n"); lines > 23 { // the prompt needs one
		t.Errorf("%d lines:\n%s", lines, text)
	}
	var placed []string
	for _, group := range tasks {
		for _, row := range group.rows {
			placed = append(placed, strings.Split(row.words, "|")...)
		}
	}
	words := firstWords(commands())
	slices.Sort(placed)
	if !slices.Equal(placed, slices.Sorted(slices.Values(words))) {
		t.Errorf("the tasks have %q, but the commands are %q", placed, words)
	}
}

func TestManPage(t *testing.T) {
	_, page, _ := execute(t, []string{"SOURCE_DATE_EPOCH=86400"}, "man")
	names := strings.ReplaceAll(strings.Join(namesOf(commands()), ","), "-", `\-`)
	for _, want := range append(strings.Split(names, ","), "1970-01-02", `\-p, \-\-partitions N`) {
		if !strings.Contains(page, want) {
			t.Errorf("the page lacks %s", want)
		}
	}
	for _, checker := range []string{"mandoc -Tlint -Wwarning", "groff -man -ww -z"} {
		words := strings.Fields(checker)
		cmd := exec.Command(words[0], words[1:]...)
		cmd.Stdin = strings.NewReader(page)
		if out, _ := cmd.CombinedOutput(); len(out) > 0 { // a missing checker prints nothing
			t.Errorf("%s:\n%s", checker, out)
		}
	}
}
