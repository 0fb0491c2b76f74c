package docs

import (
	"bytes"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

const root = "../.."

var (
	fence    = regexp.MustCompile("(?ms)^[ \t]*```.*?^[ \t]*```[ \t]*$")
	codeSpan = regexp.MustCompile("`[^`]*`")
	heading  = regexp.MustCompile(`(?m)^#{1,6} +(.*)$`)
	linkText = regexp.MustCompile(`\[([^]]*)\]\([^)]*\)`)
	notSlug  = regexp.MustCompile(`[^\pL\pN_ -]`)

	// link matches the target of an inline link, a link definition or an HTML attribute.
	link = regexp.MustCompile(`(?m)(?:\]\(|^\[[^]]+\]: +|\b(?:src|href)=")([^\s)"]+)`)
	// mention matches a page's path in any text, with or without an anchor.
	mention = regexp.MustCompile(`\b(?:docs/[\w-]+|ARCHITECTURE|CHANGELOG)\.md(?:#[\w-]+)?`)
	// quotedHeading matches `"A heading" in page.md`, also across the lines of a comment.
	quotedHeading = regexp.MustCompile(`"(\w[^"]{0,70})"[\s/#]+in[\s/#]+(?:docs/)?([a-z-]+\.md)`)
)

func TestLinksResolve(t *testing.T) {
	for _, problem := range brokenLinks(t, os.DirFS(root)) {
		t.Error(problem)
	}
}

func TestBrokenLinksAreFound(t *testing.T) {
	tree := fstest.MapFS{}
	for name, text := range map[string]string{
		"docs/a.md": "# The `A` page: [one](b.md)\n## Twice\n## Twice\n" +
			"```sh\n# Code\n[x](no.md)\n```\n" +
			"[1](#the-a-page-one) [2](a.md#twice-1) `[3](no.md)` [4](../x.go) " +
			"[5](https://a.test/b)\n[6](#code) [7](a.md#twice-2)\n\n[8]: c.md\n<img src=\"d.png\">",
		"x.go": "// See docs/a.md#twice and \"Twice\" in\n// a.md.\n" +
			"// docs/e.md, \"Thrice\" in a.md",
		"rules": "url: file:///usr/share/doc/docs/a.md#once",
	} {
		tree[name] = &fstest.MapFile{Data: []byte(text)}
	}
	want := []string{
		"docs/a.md:1: docs/b.md does not exist",
		"docs/a.md:9: docs/a.md has no heading #code",
		"docs/a.md:9: docs/a.md has no heading #twice-2",
		"docs/a.md:11: docs/c.md does not exist",
		"docs/a.md:12: docs/d.png does not exist",
		"rules:1: docs/a.md has no heading #once",
		"x.go:3: docs/e.md does not exist",
		"x.go:3: docs/a.md has no heading #thrice",
	}
	if got := brokenLinks(t, tree); !slices.Equal(got, want) {
		t.Errorf("got:\n%s\nwant:\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

// brokenLinks returns a line for each reference in tree to a missing file or heading.
func brokenLinks(t *testing.T, tree fs.FS) (problems []string) {
	texts := readTexts(t, tree)
	headings := map[string][]string{}
	for name, text := range texts {
		if path.Ext(name) == ".md" {
			headings[name] = anchors(text)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(texts)) {
		for _, r := range references(name, texts[name]) {
			where := fmt.Sprintf("%s:%d: ", name, 1+strings.Count(texts[name][:r.position], "\n"))
			if _, err := fs.Stat(tree, r.file); err != nil {
				problems = append(problems, where+r.file+" does not exist")
			} else if r.anchor != "" && !slices.Contains(headings[r.file], r.anchor) {
				problems = append(problems, where+r.file+" has no heading #"+r.anchor)
			}
		}
	}
	return problems
}

// readTexts returns the Markdown files, and the other text files that name one.
func readTexts(t *testing.T, tree fs.FS) map[string]string {
	texts := map[string]string{}
	err := fs.WalkDir(tree, ".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && (slices.Contains([]string{"bin", "data", "dist"}, name) ||
			slices.Contains([]string{".git", ".venv", "node_modules", "target"}, d.Name())):
			return fs.SkipDir
		case !d.Type().IsRegular() || name == "tests/docs/links_test.go":
			return nil
		}
		data, err := fs.ReadFile(tree, name)
		if path.Ext(name) == ".md" ||
			bytes.Contains(data, []byte(".md")) && !bytes.Contains(data, []byte{0}) {
			texts[name] = string(data)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return texts
}

type reference struct {
	position     int    // in the text that contains the reference
	file, anchor string // the file's path is relative to the root
}

func references(name, text string) (refs []reference) {
	if path.Ext(name) == ".md" {
		prose := blank(codeSpan, blank(fence, text))
		for _, m := range link.FindAllStringSubmatchIndex(prose, -1) {
			file, anchor, _ := strings.Cut(prose[m[2]:m[3]], "#")
			switch {
			case file == "":
				refs = append(refs, reference{m[2], name, anchor})
			case !strings.Contains(file, ":"):
				refs = append(refs, reference{m[2], path.Join(path.Dir(name), file), anchor})
			}
		}
		text = blank(link, text)
	}
	for _, m := range mention.FindAllStringIndex(text, -1) {
		file, anchor, _ := strings.Cut(text[m[0]:m[1]], "#")
		refs = append(refs, reference{m[0], file, anchor})
	}
	for _, m := range quotedHeading.FindAllStringSubmatchIndex(text, -1) {
		title := strings.Join(strings.Fields(strings.ReplaceAll(text[m[2]:m[3]], "//", "")), " ")
		refs = append(refs, reference{m[0], "docs/" + text[m[4]:m[5]], slug(title)})
	}
	return refs
}

// blank replaces each match with spaces, so that positions stay the same.
func blank(pattern *regexp.Regexp, text string) string {
	return pattern.ReplaceAllStringFunc(text, func(match string) string {
		return strings.Repeat(" ", len(match)-1) + "\n"
	})
}

// anchors returns the anchors that GitHub gives to the headings of a page.
func anchors(page string) (all []string) {
	seen := map[string]int{}
	for _, m := range heading.FindAllStringSubmatch(blank(fence, page), -1) {
		anchor := slug(m[1])
		seen[anchor]++
		if seen[anchor] > 1 {
			anchor = fmt.Sprintf("%s-%d", anchor, seen[anchor]-1)
		}
		all = append(all, anchor)
	}
	return all
}

func slug(title string) string {
	title = notSlug.ReplaceAllString(linkText.ReplaceAllString(title, "$1"), "")
	return strings.ReplaceAll(strings.ToLower(title), " ", "-")
}
