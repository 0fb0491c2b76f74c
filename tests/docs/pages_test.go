package docs

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// read returns a file, given its path from the root of the repository.
func read(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(root, name))
	must(t, err)
	return string(text)
}

// matches returns the first group of each match of pattern.
func matches(pattern, text string) (groups []string) {
	for _, m := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
		groups = append(groups, m[1])
	}
	return groups
}

// blocks returns the contents of a page's code blocks in one language. There must be one.
func blocks(t *testing.T, language, page string) []string {
	t.Helper()
	found := matches("(?s)```"+language+"\n(.*?\n)```", page)
	if len(found) == 0 {
		t.Fatalf("no block of %s in %.40q", language, page)
	}
	return found
}

func TestIndexListsEveryPage(t *testing.T) {
	index := read(t, "docs/README.md")
	pages, err := filepath.Glob(root + "/docs/*.md")
	must(t, err)
	for _, page := range pages {
		name := filepath.Base(page)
		if name != "README.md" && !strings.Contains(index, "]("+name+") |") {
			t.Errorf("docs/README.md has no row for %s", name)
		}
	}
}
