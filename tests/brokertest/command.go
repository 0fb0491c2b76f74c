package brokertest

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"oncelog/internal/testenv"
)

// AnyCode matches every exit code in [Command.Try].
const AnyCode = -1

// A Command is one call of the broker binary as a tool.
type Command struct {
	Line    string   // the arguments, except that a word which begins with < is a line of input
	Args    []string // further arguments, which may contain spaces
	Input   string
	Dir     string
	Timeout time.Duration
}

// Try returns the output of the command, and an error unless it has the exit code and a match for
// each pattern. With --json it returns only standard output, since a slow command also prints its
// progress.
func (c Command) Try(t testing.TB, code int, patterns ...string) (string, error) {
	var args []string
	for word := range strings.FieldsSeq(c.Line) {
		if text, ok := strings.CutPrefix(word, "<"); ok {
			c.Input += text + "\n"
		} else {
			args = append(args, word)
		}
	}
	binary := Binary(t) // the first call builds it
	ctx, cancel := context.WithTimeout(t.Context(), c.Timeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, binary, append(args, c.Args...)...)
	cmd.Dir = c.Dir
	cmd.Stdin = strings.NewReader(c.Input)
	cmd.Env = append(os.Environ(), "GORACE=atexit_sleep_ms=0")
	all := new(testenv.LogBuffer)
	out := all
	cmd.Stdout = all
	cmd.Stderr = all
	if slices.Contains(args, "--json") {
		out = new(testenv.LogBuffer)
		cmd.Stdout = io.MultiWriter(out, all)
	}
	cmd.Run()
	if ctx.Err() != nil && code != AnyCode {
		return out.String(), fmt.Errorf("%s: did not end within %v\n%s", c.Line, c.Timeout, all)
	}
	if got := cmd.ProcessState.ExitCode(); got != code && code != AnyCode {
		return out.String(), fmt.Errorf("%s: exit code %d, want %d\n%s", c.Line, got, code, all)
	}
	for _, pattern := range patterns {
		if !regexp.MustCompile(pattern).MatchString(out.String()) {
			return out.String(), fmt.Errorf("%s: no match for %q in\n%s", c.Line, pattern, all)
		}
	}
	return out.String(), nil
}
