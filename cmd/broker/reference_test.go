package main

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"oncelog/internal/docstest"
)

// sharedFlagUses is the number of commands from which a flag is described only once.
const sharedFlagUses = 5

func TestCommandsPage(t *testing.T) {
	all := slices.Concat(commands(), scriptCommands())
	uses := map[flagHelp]int{}
	var shared []flagHelp
	index := docstest.Header("Command", "Purpose")
	for _, c := range all {
		link := fmt.Sprintf("[%s](#%s)", c.name, strings.ReplaceAll(c.name, " ", "-"))
		index += docstest.Row(link, c.summary)
		for _, f := range flagHelps(c) {
			sameName := func(other flagHelp) bool { return other.name == f.name }
			if uses[f]++; uses[f] == sharedFlagUses && !slices.ContainsFunc(shared, sameName) {
				shared = append(shared, f)
			}
		}
	}
	slices.SortFunc(shared, func(a, b flagHelp) int { return strings.Compare(a.name, b.name) })
	page := index + "\n## Common flags\n" + flagTable(shared)
	for _, c := range all {
		page += commandSection(c, shared)
	}
	docstest.Section(t, "../../docs/commands.md", "commands", page)
}

func flagHelps(c command) []flagHelp { return (&process{name: "oncelog"}).flagHelps(c) }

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

func commandSection(c command, shared []flagHelp) string {
	text := fmt.Sprintf("\n## %s\n\n`%s`\n\n%s%s.\n", c.name,
		strings.TrimSpace("oncelog "+c.name+" "+c.usage),
		strings.ToUpper(c.summary[:1]), c.summary[1:])
	var own []flagHelp
	var common []string
	for _, f := range flagHelps(c) {
		if slices.Contains(shared, f) {
			common = append(common, f.name)
		} else {
			own = append(own, f)
		}
	}
	text += flagTable(own)
	if len(common) > 0 {
		text += "\n[Common flags](#common-flags): " + docstest.Code(common...) + ".\n"
	}
	if c.details != "" {
		text += "\n```text\n" + strings.ReplaceAll(c.details, "PROGRAM", "oncelog") + "\n```\n"
	}
	return text
}
