package main

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"oncelog/internal/prose"
)

func main() {
	p := &process{
		installed: isInstalledName(os.Args[0]),
		env:       os.Environ(),
		stdin:     os.Stdin,
		stdout:    prose.Guard(os.Stdout),
		stderr:    prose.Guard(os.Stderr),
	}
	os.Exit(p.run(arguments(os.Args)))
}

// isInstalledName reports whether the program runs as "oncelog" or as one of Kafka's tools. Under
// any other name, such as "broker", it ignores the files of an installed package.
func isInstalledName(path string) bool {
	name := strings.TrimSuffix(filepath.Base(path), ".sh")
	return name == "oncelog" || slices.Contains(toolNames(), name)
}

// process holds a command's environment and standard streams. Results go to stdout; errors and the
// log go to stderr.
type process struct {
	installed      bool   // see isInstalledName
	command        string // the running subcommand; "" if unknown or an implied serve
	env            []string
	times          []string // see printTimes
	stdin          io.Reader
	stdout, stderr io.Writer
}

// executableName returns the name under which a shell or a child process knows this program.
// Messages always say "oncelog".
func (p *process) executableName() string {
	if p.installed {
		return "oncelog"
	}
	return "broker"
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
	prefix := "oncelog"
	if p.command != "" && p.command != "serve" {
		prefix += ": " + p.command
	}
	text := strings.ReplaceAll(err.Error(), "\n", "; ")
	fmt.Fprintf(p.stderr, "%s: %s\n", prefix, prose.Text(text, ""))
	return code
}

// notef prints a line to standard error.
func (p *process) notef(format string, args ...any) { printLine(p.stderr, format, args...) }

// usageError reports an invalid command line and returns its exit code.
func (p *process) usageError(format string, args ...any) int {
	help := strings.TrimSpace("oncelog "+p.command) + " --help"
	return p.fail(2, fmt.Errorf("%s (see %s)", fmt.Sprintf(format, args...), help))
}
