package main

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"oncelog/internal/docstest"
)

func TestCommandsPage(t *testing.T) {
	all := slices.Concat(commands(), scriptCommands())
	p := &process{}
	shared := p.sharedFlags(all)
	index := docstest.Header("Command", "Purpose")
	var sections [][]command
	for _, c := range all {
		i := slices.IndexFunc(sections, func(s []command) bool { return p.isVariant(c, s[0]) })
		if i >= 0 {
			sections[i] = append(sections[i], c)
			continue
		}
		sections = append(sections, []command{c})
		index += docstest.Row(commandLink(c.name), c.summary)
	}
	page := index + "\n## Common flags\n" + flagTable(shared) + "\n"
	for _, set := range flagSets {
		page += fmt.Sprintf("- *%s* stands for %s.\n", set.name, docstest.Code(set.flags...))
	}
	for _, section := range sections {
		page += p.commandSection(section, shared)
	}
	docstest.Section(t, "../../docs/commands.md", "commands", page)
}

// flagSets name the common flags that commands take together. A set precedes its subsets.
var flagSets = []struct {
	name  string
	flags []string
}{
	{"connection", []string{
		"--bootstrap-server", "--command-config", "--config", "--override", "--profile", "--set",
	}},
	{"server", []string{
		"--config", "--log-format", "--log-level", "--override", "--ready-fd", "--set",
	}},
	{"settings", []string{"--config", "--override", "--set"}},
}

func commonFlagsLine(flags []string) string {
	var terms []string
	for _, set := range flagSets {
		rest := slices.DeleteFunc(slices.Clone(flags),
			func(name string) bool { return slices.Contains(set.flags, name) })
		if len(rest)+len(set.flags) == len(flags) {
			terms = append(terms, "*"+set.name+"*")
			flags = rest
		}
	}
	if len(flags) > 0 {
		terms = append(terms, docstest.Code(flags...))
	}
	return "\nCommon flags: " + strings.Join(terms, ", ") + ".\n"
}

// isVariant reports whether c has the flags and the notes of first, and so shares its section.
func (p *process) isVariant(c, first command) bool {
	sameNotes := c.details != "" && c.details == first.details ||
		c.details == `See "oncelog help `+first.name+`".`
	return sameNotes && slices.Equal(p.flagHelps(c), p.flagHelps(first))
}

func commandLink(name string) string {
	return fmt.Sprintf("[%s](#%s)", name, strings.ReplaceAll(name, " ", "-"))
}

func flagTable(flags []flagHelp) string {
	if len(flags) == 0 {
		return ""
	}
	table := "\n" + docstest.Header("Flag", "Meaning")
	for _, f := range flags {
		table += docstest.Row(docstest.Code(f.term()),
			strings.NewReplacer("*", `\*`, "<", `\<`).Replace(f.usage))
	}
	return table
}

// commandSection lists a command's variants and flags. The notes and examples are in its help.
func (p *process) commandSection(variants []command, shared []flagHelp) string {
	text := "\n## " + variants[0].name + "\n"
	for _, v := range variants {
		text += fmt.Sprintf("\n`%s`: %s.\n",
			strings.TrimSpace("oncelog "+v.name+" "+v.usage), v.summary)
	}
	own, common := p.splitFlags(variants[0], shared)
	text += flagTable(own)
	if len(common) > 0 {
		text += commonFlagsLine(common)
	}
	return text
}

// kafkaScript matches the names of the scripts in Kafka's distribution, and any other like them.
var kafkaScript = regexp.MustCompile(`\bkafka-(?:[a-z-]+\.sh|(?:acls|broker-api-versions|` +
	`client-metrics|configs|console-[a-z-]+er|consumer-groups|delegation-tokens|delete-records|` +
	`dump-log|e2e-latency|features|get-offsets|groups|jmx|leader-election|log-dirs|` +
	`metadata-(?:quorum|shell)|[a-z-]+-perf-test|reassign-partitions|replica-verification|` +
	`run-class|server-st[a-z]+|share-groups|storage|streams-(?:application-reset|groups)|topics|` +
	`transactions|verifiable-[a-z-]+)\b)`)

// The guides, the alerts and the program's messages must not need Kafka's distribution.
func TestAdviceNamesOnlyBuiltInTools(t *testing.T) {
	comparisons := []string{"CHANGELOG.md", "compatibility.md", "differences.md", "performance.md"}
	built := toolNames()
	seen := 0
	err := filepath.WalkDir("../..", func(name string, e fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case e.IsDir() && slices.Contains([]string{".git", "tests", "testdata"}, e.Name()):
			return fs.SkipDir
		case !slices.Contains([]string{".md", ".go", ".yaml"}, filepath.Ext(name)),
			strings.HasSuffix(name, "_test.go"), slices.Contains(comparisons, e.Name()):
			return nil
		}
		text, err := os.ReadFile(name)
		for _, tool := range kafkaScript.FindAllString(string(text), -1) {
			seen++
			if !slices.Contains(built, strings.TrimSuffix(tool, ".sh")) {
				t.Errorf("%s names %s, which is not built in", name, tool)
			}
		}
		return err
	})
	if err != nil || seen == 0 {
		t.Errorf("found %d names: %v", seen, err)
	}
}
