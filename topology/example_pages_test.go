package topology_test

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const (
	manualPage    = "../docs/topologies.md"
	referencePage = "../docs/topologies-reference.md"
)

// excerpts returns the first group of each match of pattern in a file. There must be one.
func excerpts(t *testing.T, path, pattern string) (found []string) {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for _, match := range regexp.MustCompile(pattern).FindAllSubmatch(text, -1) {
		found = append(found, string(match[1]))
	}
	if len(found) == 0 {
		t.Fatalf("%s has no match for %s", path, pattern)
	}
	return found
}

// Each Go block must equal consecutive lines of the tested code, apart from indentation.
func TestManualShowsTestedCode(t *testing.T) {
	const (
		all    = `(?s)(.+)`
		fenced = "(?s)```go(\n.*?)```"
	)
	indent := regexp.MustCompile(`(?m)^(//$|//\t)?\t*`)
	code := ""
	sources := []string{"example_test.go", "example_run_test.go", "flow/example_test.go"}
	for _, path := range sources {
		code += excerpts(t, path, all)[0]
	}
	code = indent.ReplaceAllString(code, "")
	for path, pattern := range map[string]string{
		"../docs/start.md":  fenced,
		manualPage:          fenced,
		"../docs/stages.md": fenced,
		"doc.go":            `(\n//\t(?:type|func) .*\n(?://\t.*\n|//\n)*)`,
	} {
		for _, block := range excerpts(t, path, pattern) {
			if !strings.Contains(code, indent.ReplaceAllString(block, "")) {
				t.Errorf("%s: not in the examples:%s", path, block)
			}
		}
	}
}

func TestManualListsEveryMetric(t *testing.T) {
	listed := excerpts(t, referencePage, "(?m)^\\| `topology_(\\w+)`")
	if defined := excerpts(t, "metrics.go", `\{"(\w+)", "[A-Z]`); !slices.Equal(listed, defined) {
		t.Errorf("%s lists %v, want %v", referencePage, listed, defined)
	}
}
