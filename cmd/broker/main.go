package main

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"oncelog/internal/prose"
)

func main() {
	p := &process{
		name:   programName(os.Args[0]),
		env:    os.Environ(),
		stdin:  os.Stdin,
		stdout: prose.Guard(os.Stdout),
		stderr: prose.Guard(os.Stderr),
	}
	os.Exit(p.run(arguments(os.Args)))
}

// programName returns the name to use in messages: "oncelog" if the program runs under an installed
// name, and "broker" otherwise.
func programName(path string) string {
	name := strings.TrimSuffix(filepath.Base(path), ".sh")
	if name == "oncelog" || slices.Contains(toolNames(), name) {
		return "oncelog"
	}
	return "broker"
}

// process holds a command's environment and standard streams. Results go to stdout; errors and the
// log go to stderr.
type process struct {
	name           string // the program's name
	command        string // the running subcommand; "" if unknown or an implied serve
	env            []string
	stdin          io.Reader
	stdout, stderr io.Writer
}

// getenv returns the last value of an environment variable, or "".
func (p *process) getenv(name string) string {
	for _, e := range slices.Backward(p.env) {
		if v, ok := strings.CutPrefix(e, name+"="); ok {
			return v
		}
	}
	return ""
}

// fail prints err as one line and returns code.
func (p *process) fail(code int, err error) int {
	prefix := p.name
	if p.command != "" && p.command != "serve" {
		prefix += ": " + p.command
	}
	// Errors from other packages suggest commands as "broker ...". Substitute the actual name.
	suggestion := regexp.MustCompile(
		`\bbroker (import|check|dump|config|repair|secure|user|cluster|profile|invite|join|node)\b`)
	text := suggestion.ReplaceAllString(err.Error(), p.name+" $1")
	fmt.Fprintf(p.stderr, "%s: %s\n", prefix, prose.Text(strings.ReplaceAll(text, "\n", "; "), ""))
	return code
}

// notef prints a line to standard error.
func (p *process) notef(format string, args ...any) { printLine(p.stderr, format, args...) }

// usageError reports an invalid command line and returns its exit code.
func (p *process) usageError(format string, args ...any) int {
	help := strings.TrimSpace(p.name+" "+p.command) + " --help"
	return p.fail(2, fmt.Errorf("%s (see %s)", fmt.Sprintf(format, args...), help))
}
