package main

import (
	"flag"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

// sharedFlagUses is the number of commands from which a reference describes a flag only once.
const sharedFlagUses = 5

// sharedFlags returns the flags that many commands have, sorted by name.
func (p *process) sharedFlags(all []command) (shared []flagHelp) {
	uses := map[flagHelp]int{}
	for _, c := range all {
		for _, f := range p.flagHelps(c) {
			sameName := func(other flagHelp) bool { return other.name == f.name }
			uses[f]++
			if uses[f] == sharedFlagUses && !slices.ContainsFunc(shared, sameName) {
				shared = append(shared, f)
			}
		}
	}
	slices.SortFunc(shared, func(a, b flagHelp) int { return strings.Compare(a.name, b.name) })
	return shared
}

// splitFlags returns the flags of c that are not shared, and the names of those that are.
func (p *process) splitFlags(c command, shared []flagHelp) (own []flagHelp, common []string) {
	for _, f := range p.flagHelps(c) {
		if slices.Contains(shared, f) {
			common = append(common, f.name)
		} else {
			own = append(own, f)
		}
	}
	return own, common
}

func manCommand() command {
	return command{
		name:    "man",
		summary: "print the manual page, which the packages install",
		details: "Example:\n    oncelog man | man -l -",
		setup: func(p *process, _ *flag.FlagSet) func([]string) int {
			return func([]string) int {
				epoch, err := strconv.ParseInt(p.getenv("SOURCE_DATE_EPOCH"), 10, 64)
				if err != nil { // a release sets it, to be reproducible
					epoch = time.Now().Unix()
				}
				fmt.Fprint(p.stdout, p.manPage(time.Unix(epoch, 0)))
				return 0
			}
		},
	}
}

// roff escapes text so that it appears as it is, and can be pasted into a shell.
func roff(text string) string {
	text = strings.NewReplacer(`\`, `\e`, "-", `\-`, "'", `\(aq`, "`", `\(ga`, `"`, `\(dq`,
		"~", `\(ti`, "^", `\(ha`).Replace(text)
	if strings.HasPrefix(text, ".") {
		return `\&` + text
	}
	return text
}

const manHead = `.TH ONCELOG 1 %s "Oncelog %s" "User Commands"
.nh
.ad l
.SH NAME
oncelog \- Kafka\-compatible message broker with exactly\-once transactions
.SH SYNOPSIS
.B oncelog
[\fICOMMAND\fR] [\fIARGUMENT\fR...] [\fIFLAG\fR...]
.SH DESCRIPTION
Without a command, oncelog runs the broker.
Flags may come before or after the arguments, and \-\- ends them.
`

const manTail = `.SH EXIT STATUS
Unless a command says otherwise: 0 for success, 1 for a failure
and 2 for a usage error.
.SH SEE ALSO
The manual is installed in share/doc/oncelog/docs.
Each Kafka tool that \fBoncelog tools\fR lists has its own \-\-help.
`

func (p *process) manPage(date time.Time) string {
	var b strings.Builder
	item := func(term, text string) { fmt.Fprintf(&b, ".TP\n.B %s\n%s\n", roff(term), roff(text)) }
	fmt.Fprintf(&b, manHead, date.UTC().Format(time.DateOnly), version)
	for _, group := range tasks {
		fmt.Fprintf(&b, ".SS %s\n", roff(group.title))
		for _, row := range group.rows {
			item(strings.ReplaceAll(row.words, "|", ", "), row.summary)
		}
	}
	all := slices.Concat(commands(), scriptCommands())
	shared := p.sharedFlags(all)
	b.WriteString(".SH COMMON FLAGS\n")
	for _, f := range shared {
		item(f.term(), f.usage)
	}
	b.WriteString(".SH COMMANDS\n")
	for _, c := range all {
		fmt.Fprintf(&b, ".SS \"%s\"\n%s\n", roff(strings.TrimSpace(c.name+" "+c.usage)),
			roff(c.sentence()))
		own, common := p.splitFlags(c, shared)
		for _, f := range own {
			item(f.term(), f.usage)
		}
		if common != nil {
			fmt.Fprintf(&b, ".PP\nCommon flags: %s.\n", roff(strings.Join(common, ", ")))
		}
		b.WriteString(manDetails(c.details))
	}
	return b.String() + manTail
}

// manDetails lets the formatter fill the paragraphs, and keeps the layout of indented lines.
func manDetails(details string) (text string) {
	for paragraph := range strings.SplitSeq(details, "\n\n") {
		literal := false
		for i, line := range slices.Collect(strings.Lines(paragraph)) {
			if i == 0 {
				text += ".PP\n"
			}
			line, indented := strings.CutPrefix(strings.TrimSuffix(line, "\n"), "    ")
			if indented != literal {
				text += map[bool]string{true: ".EX\n", false: ".EE\n"}[indented]
			}
			text = text + roff(line) + "\n"
			literal = indented
		}
		if literal {
			text += ".EE\n"
		}
	}
	return text
}
