package docs

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// The first entry of the changelog is the version in the source. Each of the others has its commit
// in the table of releases.
func TestChangelogMatchesVersions(t *testing.T) {
	source := matches(`(?m)^var version = "(.*)"$`, read(t, "cmd/broker/version.go"))
	earlier := matches(`(?m)^(v\S+) [0-9a-f]{40}$`, read(t, "tests/upgrade/releases"))
	slices.Reverse(earlier)

	title := regexp.MustCompile(`^(v\d+\.\d+\.\d+(?:-rc\d+)?) \((unreleased|\d{4}-\d\d-\d\d)\)\n`)
	lists := regexp.MustCompile(`^(Before you upgrade,)?(Added,)?(Changed,)?(Fixed,)?$`)
	var listed []string
	for _, entry := range strings.Split(read(t, "CHANGELOG.md"), "\n## ")[1:] {
		m := title.FindStringSubmatch(entry)
		if m == nil {
			t.Fatalf("the entry %.30q lacks a version or a date", entry)
		}
		if m[2] == "unreleased" {
			m[1] += "-dev"
		}
		listed = append(listed, m[1])
		got := strings.Join(append(matches(`(?m)^### (.*)`, entry), ""), ",")
		if !lists.MatchString(got) {
			t.Errorf("%s has the lists %s, want %s", m[1], got, lists)
		}
	}
	if want := slices.Concat(source, earlier); !slices.Equal(listed, want) {
		t.Errorf("CHANGELOG.md has %v; version.go and tests/upgrade/releases have %v", listed, want)
	}
}

// Pages name releases by version. A commit hash means nothing to a reader without the history.
func TestPagesNameNoCommit(t *testing.T) {
	for name, text := range readTexts(t, os.DirFS(root)) {
		if filepath.Ext(name) != ".md" {
			continue
		}
		for _, word := range matches("[\\s`(]([0-9a-f]{7}|[0-9a-f]{40})\\b", blank(fence, text)) {
			if strings.ContainsAny(word, "abcdef") && strings.ContainsAny(word, "0123456789") {
				t.Errorf("%s names the commit %s", name, word)
			}
		}
	}
}
