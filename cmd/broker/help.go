package main

import (
	"flag"
	"fmt"
	"strings"
)

const (
	helpWidth  = 80
	helpColumn = 28 // where descriptions begin
)

func (p *process) printOverview() {
	fmt.Fprint(p.stdout,
		"Oncelog is a Kafka-compatible message broker with exactly-once transactions.\n\n")
	p.printCommands(commands())
	p.printRow(p.name+" help COMMAND", "explain a command; the same as COMMAND --help")
	p.printRow(p.name+" --version", "print version and commit")
	fmt.Fprintln(p.stdout)
	p.printHelp(serveCommand)
}

func (p *process) printCommands(cs []command) {
	fmt.Fprintln(p.stdout, "Commands:")
	for _, c := range cs {
		p.printRow(p.name+" "+c.name, c.summary)
	}
}

func (p *process) printHelp(c command) {
	fmt.Fprintf(p.stdout, "Usage: %s %s\n\n", p.name, strings.TrimSpace(c.name+" "+c.usage))
	fmt.Fprintf(p.stdout, "%s%s.\n", strings.ToUpper(c.summary[:1]), c.summary[1:])
	for i, f := range p.flagHelps(c) {
		if i == 0 {
			fmt.Fprint(p.stdout, "\nFlags:\n")
		}
		p.printRow(f.term(), f.usage)
	}
	if c.details != "" {
		fmt.Fprintf(p.stdout, "\n%s\n", strings.ReplaceAll(c.details, "PROGRAM", p.name))
	}
}

// A flagHelp describes a flag. short is "" unless it has an alias.
type flagHelp struct{ short, name, value, usage string }

func (f flagHelp) term() string {
	return strings.TrimSpace(strings.TrimPrefix(f.short+", ", ", ") + f.name + " " + f.value)
}

func (p *process) flagHelps(c command) (helps []flagHelp) {
	fs, _ := p.bind(c)
	shorts := map[string]string{}
	fs.VisitAll(func(f *flag.Flag) {
		if long, ok := strings.CutPrefix(f.Usage, aliasUsage); ok && len(f.Name) == 1 &&
			fs.Lookup(long) != nil {
			shorts[long] = dashed(f.Name)
			return
		}
		value, usage := flag.UnquoteUsage(f)
		helps = append(helps, flagHelp{name: dashed(f.Name), value: value, usage: usage})
	})
	for i, f := range helps {
		helps[i].short = shorts[strings.TrimLeft(f.name, "-")]
	}
	return helps
}

// printRow prints a term and its description, wrapped at helpWidth.
func (p *process) printRow(term, description string) {
	line := "    " + term
	if len(line) > helpColumn-2 {
		fmt.Fprintln(p.stdout, line)
		line = ""
	}
	for _, word := range strings.Fields(description) {
		if len(line)+1+len(word) > helpWidth {
			fmt.Fprintln(p.stdout, line)
			line = ""
		}
		line = fmt.Sprintf("%-*s %s", helpColumn-1, line, word)
	}
	fmt.Fprintln(p.stdout, line)
}
