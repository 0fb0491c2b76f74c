package main

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// fixture returns functions that write a file of a scratch tree, and regenerate and return its
// page.
func fixture(t *testing.T) (put func(name, text string), generate func() string) {
	dir := t.TempDir()
	put = func(name, text string) {
		t.Helper()
		file := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	put("page.md", "before\n"+sectionBegin+"old\n"+sectionEnd+"after\n")
	return put, func() string {
		t.Helper()
		err := write(filepath.Join(dir, "page.md"), filepath.Join(dir, "suites"),
			filepath.Join(dir, "results"))
		if err != nil {
			t.Fatal(err)
		}
		text, err := os.ReadFile(filepath.Join(dir, "page.md"))
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
}

// The step counts, client areas and exceptions on the page are derived from the results.
func TestSectionFromResults(t *testing.T) {
	put, generate := fixture(t)
	put("suites/exceptions",
		"# why\n\npython aio/group_x|aio/group_y  # groups are not served yet\n"+
			"python aio/gone  # fixed long ago\n")
	put("suites/python/suite.sh", "# Python clients\n#   (4 min)\n# A note.\nneed python3\n")
	put("suites/python/expected.txt", "# Kafka\nPASS aio/produce_none\nPASS aio/group_x\n"+
		"PASS aio/txn_commit\nPASS aio/txn_lost\nFAIL aio/admin_x  # its own fault\n"+
		"PASS kafka_python/produce_none\n")
	put("results/python.txt", "# revision abc1234\nPASS aio/produce_none\n"+
		"FAIL aio/group_x  # no such API\nPASS aio/txn_commit\nFAIL aio/admin_x\n")
	page := generate()
	if !strings.HasPrefix(page, "before\n"+sectionBegin) ||
		!strings.HasSuffix(page, sectionEnd+"after\n") || strings.Contains(page, "old") {
		t.Errorf("not only the section was replaced:\n%s", page)
	}
	for _, want := range []string{
		"| python | Python clients | 2 of 4 |\n",
		"| Python, aiokafka 0.15.0 | 1 | – | – | – | 0 of 1 | 1 of 2 | – |",
		"| python | `aio/group_x` | groups are not served yet |",
		"| python | `aio/txn_lost` | not explained yet |",
	} {
		if !strings.Contains(page, want) {
			t.Errorf("the page has no %q:\n%s", want, page)
		}
	}
	if strings.Contains(page, "fixed long ago") || strings.Contains(page, "kafka-python") {
		t.Errorf("the page lists steps that did not run:\n%s", page)
	}
}

// Each suite has a description and expected results. Each exception matches a step that passes on
// Kafka.
func TestSuitesAreComplete(t *testing.T) {
	all, err := readSuites("..", t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	rules, err := readExceptions("../exceptions")
	if err != nil {
		t.Fatal(err)
	}
	about := regexp.MustCompile(`^[A-Z0-9a-z].*min`)
	for _, s := range all {
		if !about.MatchString(s.about) {
			t.Errorf("%s: first line %q lacks a description or duration", s.name, s.about)
		}
		for _, e := range s.exceptions {
			if !anyPasses(s.kafka, e.steps) {
				t.Errorf("%s: no step that passes on Kafka matches %q", s.name, e.steps)
			}
		}
		rules = without(rules, s.name)
	}
	for _, e := range rules {
		t.Errorf("an exception names the unknown suite %s", e.suite)
	}
}

func anyPasses(outcome map[string]string, steps *regexp.Regexp) bool {
	for step, o := range outcome {
		if o == "PASS" && steps.MatchString(step) {
			return true
		}
	}
	return false
}

func without(list []exception, suite string) []exception {
	var rest []exception
	for _, e := range list {
		if e.suite != suite {
			rest = append(rest, e)
		}
	}
	return rest
}

// A malformed exception is an error rather than being ignored.
func TestExceptionsNeedReasons(t *testing.T) {
	for _, line := range []string{"kgo TestX", "kgo  # why", "kgo TestX|(  # why"} {
		file := filepath.Join(t.TempDir(), "exceptions")
		if err := os.WriteFile(file, []byte(line+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
		if _, err := readExceptions(file); err == nil {
			t.Errorf("%q was accepted", line)
		}
	}
}

func TestAreas(t *testing.T) {
	for step, want := range map[string]string{
		"produce_gzip":             "produce",
		"topic_codec_lz4":          "produce",
		"offsets_by_time":          "read, offsets",
		"consume_long_poll":        "read, offsets",
		"classic_rebalance":        "classic groups",
		"group_static":             "classic groups",
		"group_rebalance_consumer": "KIP-848 groups",
		"consumer_protocol_txn":    "KIP-848 groups",
		"txn":                      "transactions",
		"txn_fencing":              "transactions",
		"admin":                    "admin",
		"admin_share_groups":       "share groups",
		"something_else":           "",
	} {
		if got := areaOf(step); got != want {
			t.Errorf("%s is %q, want %q", step, got, want)
		}
	}
}
