package main

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

func main() {
	p := &process{name: programName(os.Args[0]), env: os.Environ(), stdin: os.Stdin, stdout: os.Stdout, stderr: os.Stderr}
	os.Exit(p.run(arguments(os.Args)))
}

// programName returns the name for messages: oncelog under the installed names, else broker.
func programName(path string) string {
	if name := strings.TrimSuffix(filepath.Base(path), ".sh"); name == "oncelog" || slices.Contains(toolNames(), name) {
		return "oncelog"
	}
	return "broker"
}

// process is what a command gets from the operating system. Results go to stdout, errors and the
// log to stderr.
type process struct {
	name           string // of the program
	command        string // the one that runs; "" before it is known, and for the implied serve
	env            []string
	stdin          io.Reader
	stdout, stderr io.Writer
}

// getenv returns a variable, or "". Of two with the same name the later wins.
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
	// Other packages suggest commands without knowing the program's name.
	suggestion := regexp.MustCompile(`\bbroker (import|check|dump|config|repair)\b`)
	text := suggestion.ReplaceAllString(err.Error(), p.name+" $1")
	fmt.Fprintf(p.stderr, "%s: %s\n", prefix, strings.ReplaceAll(text, "\n", "; "))
	return code
}

// misuse reports a command line that makes no sense.
func (p *process) misuse(format string, args ...any) int {
	help := strings.TrimSpace(p.name+" "+p.command) + " --help"
	return p.fail(2, fmt.Errorf("%s (see %s)", fmt.Sprintf(format, args...), help))
}
