package main

import (
	"fmt"
	"io"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"oncelog/internal/prose"
	"oncelog/survey/surveytest"
)

// openTerminal opens a pseudo-terminal. Output written to w can be read from r.
func openTerminal(t *testing.T) (r, w *os.File) {
	t.Helper()
	r, err := os.OpenFile("/dev/ptmx", os.O_RDWR, 0)
	if err != nil {
		t.Skip("no pseudo-terminal available: ", err)
	}
	t.Cleanup(func() { r.Close() })
	fd := int(r.Fd())
	if err := unix.IoctlSetPointerInt(fd, unix.TIOCSPTLCK, 0); err != nil {
		t.Skip("no pseudo-terminal available: ", err)
	}
	n, err := unix.IoctlGetInt(fd, unix.TIOCGPTN)
	if err == nil {
		w, err = os.OpenFile(fmt.Sprint("/dev/pts/", n), os.O_RDWR|unix.O_NOCTTY, 0)
	}
	if err != nil {
		t.Skip("no pseudo-terminal available: ", err)
	}
	t.Cleanup(func() { w.Close() })
	return r, w
}

func TestProgressIsABarOnlyOnATerminal(t *testing.T) {
	_, w := openTerminal(t)
	if !newProgress(w, "").terminal || newProgress(new(strings.Builder), "").terminal {
		t.Error("terminal detection is wrong")
	}
}

func TestNamesCannotControlATerminal(t *testing.T) {
	const name, shown = "\x1b[2J\u009b\nforged", `\x1b[2J\u009b\nforged`
	c := surveytest.Start(t)
	surveytest.NewTopics(t, c, 1, "orders")
	surveytest.Commit(t, c, name, ordersZero, 0)
	for _, line := range []string{
		"groups", "groups --json", "kafka-groups --list", "kafka-consumer-groups --list",
		"kafka-consumer-groups --describe --all-groups",
		"kafka-consumer-groups --reset-offsets --all-groups --all-topics --to-latest --export",
	} {
		args := append(strings.Fields(line), "--bootstrap-server", c.Addrs[0])
		r, w := openTerminal(t)
		go func() {
			defer w.Close()
			(&process{stdout: prose.Guard(w), stderr: prose.Guard(w)}).run(args)
		}()
		out, _ := io.ReadAll(r) // ends with EIO
		text := strings.ReplaceAll(string(out), `\u001b`, `\x1b`)
		if !strings.Contains(text, shown) || strings.ContainsAny(text, "\x1b\u009b") {
			t.Errorf("%s: %q", line, out)
		}
		_, piped, _ := execute(t, nil, args...)
		if line[0] == 'k' && !strings.Contains(piped, name) {
			t.Errorf("%s prints %q to a pipe", line, piped)
		}
	}
}
