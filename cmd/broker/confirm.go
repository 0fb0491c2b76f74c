package main

import (
	"bufio"
	"errors"
	"flag"
	"fmt"
	"os"
	"strings"

	"oncelog/internal/prose"
)

var errDeclined = errors.New("nothing has changed")

func yesFlag(fs *flag.FlagSet) *bool {
	yes := fs.Bool("yes", false, "do not ask for confirmation on a terminal")
	alias(fs, "y", "yes")
	return yes
}

// interactive reports whether a person can see a question and answer it.
func (p *process) interactive() bool {
	in, ok := p.stdin.(*os.File)
	return ok && prose.IsTerminal(in) && prose.IsTerminal(p.stderr)
}

// confirm returns errDeclined unless the user agrees. Without a terminal there is nobody to ask,
// and it returns nil.
func (p *process) confirm(format string, args ...any) error {
	if !p.interactive() {
		return nil
	}
	fmt.Fprint(p.stderr, prose.Sprintf(format, args...), " [y/N] ")
	answer, err := bufio.NewReader(p.stdin).ReadString('\n')
	answer = strings.ToLower(strings.TrimSpace(answer))
	if err != nil {
		fmt.Fprintln(p.stderr)
	} else if answer == "y" || answer == "yes" {
		return nil
	}
	return errDeclined
}

// defineDestructive is like define, for a command that calls [target.confirm].
func (t *target) defineDestructive(fs *flag.FlagSet) {
	t.define(fs)
	t.changes = true
	t.yes = yesFlag(fs)
}

// confirm is like [process.confirm], unless --yes was given.
func (t *target) confirm(p *process, format string, args ...any) error {
	if *t.yes {
		return nil
	}
	return p.confirm(format, args...)
}
