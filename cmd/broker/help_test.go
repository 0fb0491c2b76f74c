package main

import (
	"slices"
	"strings"
	"testing"
)

func TestHelpIsConsistentAndFitsWidth(t *testing.T) {
	help := func(line string) string {
		t.Helper()
		var out, errs strings.Builder
		p := &process{name: "oncelog", stdout: &out, stderr: &errs}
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
			!strings.HasSuffix(stderr, "unknown flag --bogus (see broker "+name+" --help)\n") {
			t.Errorf("%s --bogus: code %d, %s%s", name, code, stdout, stderr)
		}
	}
}

func TestCompletion(t *testing.T) {
	for line, want := range map[string]string{
		"": "health", "help": "kafka-topics", "config": "check", "config check x": "--all",
		"check": "--live", "secure": "renew", "secure close": "--force", "allow alice": "read",
		"--set": "log.dirs=", "--set a=b": "--log-level", "config get": "listeners",
	} {
		_, stdout, _ := execute(t, nil, strings.Fields("completion --words -- "+line)...)
		if !slices.Contains(strings.Fields(stdout), want) {
			t.Errorf("%q lacks %s:\n%s", line, want, stdout)
		}
	}
}
