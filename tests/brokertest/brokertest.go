package brokertest

import (
	"bufio"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"oncelog/internal/testenv"
)

const (
	readyTimeout = 30 * time.Second
	stopTimeout  = 30 * time.Second
)

// External returns the address in BOOTSTRAP, or "" if tests start their own brokers.
func External() string { return os.Getenv("BOOTSTRAP") }

// Broker controls a broker process. Its directory and port stay the same across restarts.
type Broker struct {
	t       testing.TB
	binary  string
	dir     string
	args    []string
	addr    string // host:port once known
	http    string // base URL, "" if HTTP is disabled
	process *process
}

// process is one run of the binary.
type process struct {
	cmd    *exec.Cmd
	ready  chan string // receives the ready line; closed if the process exits first
	exited chan struct{}
	log    testenv.LogBuffer // standard error
	err    error             // result of Wait, valid once exited is closed
	// errorsAllowed is set if the test expects the process to log errors. Owned by the test's
	// goroutine.
	errorsAllowed bool
}

// Start starts a broker on a free port and stops it when the test ends. Each setting has the form
// key=value. The test fails if the broker logs an error.
func Start(t testing.TB, settings ...string) *Broker {
	t.Helper()
	if addr := External(); addr != "" {
		return &Broker{t: t, addr: addr}
	}
	return StartIn(t, t.TempDir(), settings...)
}

// StartIn is like [Start], but uses dir/data as the log directory, which may already exist. It
// ignores [External].
func StartIn(t testing.TB, dir string, settings ...string) *Broker {
	t.Helper()
	b := &Broker{t: t, binary: Binary(t), dir: dir}
	for _, s := range settings {
		b.args = append(b.args, "--set", s)
	}
	b.start(FreeAddr(t)) // with port 0, another socket could take the port during a restart
	t.Cleanup(b.cleanup)
	return b
}

// NeedOwn skips the test if it would run against an external broker.
func NeedOwn(t testing.TB) {
	t.Helper()
	if External() != "" {
		t.Skip("cannot control the external broker in BOOTSTRAP")
	}
}

// Addr returns the address for Kafka clients.
func (b *Broker) Addr() string { return b.addr }

// URL returns the base URL of the HTTP server.
func (b *Broker) URL() string { return b.http }

// Dir returns the log directory.
func (b *Broker) Dir() string { return filepath.Join(b.dir, "data") }

// PID returns the id of the current process.
func (b *Broker) PID() int { return b.process.cmd.Process.Pid }

// Kill sends SIGKILL and waits for the process to exit.
func (b *Broker) Kill() {
	b.t.Helper()
	b.process.cmd.Process.Kill()
	<-b.process.exited
}

// Stop sends SIGTERM and fails the test unless the process exits cleanly.
func (b *Broker) Stop() {
	b.t.Helper()
	b.process.cmd.Process.Signal(syscall.SIGTERM)
	b.waitStopped()
}

func (b *Broker) waitStopped() {
	b.t.Helper()
	select {
	case <-b.process.exited:
		if b.process.err != nil {
			b.t.Errorf("the broker stopped with %v\n%s", b.process.err, b.Log())
		}
	case <-time.After(stopTimeout):
		b.process.cmd.Process.Signal(syscall.SIGQUIT) // dumps the goroutines
		<-b.process.exited
		b.t.Fatalf("the broker did not stop within %v\n%s", stopTimeout, tail(b.Log()))
	}
}

// Restart starts the broker again after Kill or Stop.
func (b *Broker) Restart() {
	b.t.Helper()
	b.checkLog()
	b.start(b.addr)
}

// Log returns the standard error of the current process.
func (b *Broker) Log() string { return b.process.log.String() }

func (p *process) running() bool {
	select {
	case <-p.exited:
		return false
	default:
		return true
	}
}

func (b *Broker) start(listen string) {
	b.t.Helper()
	// An empty config file selects Kafka's defaults instead of the quick-start defaults.
	b.launch(append([]string{"--config", os.DevNull, "--set", "node.id=1",
		"--set", "listeners=PLAINTEXT://" + listen, "--set", "log.dirs=" + b.Dir(),
		"--set", "http.listener=127.0.0.1:0"}, b.args...))
	b.waitReady()
}

// launch starts a process and does not wait for it.
func (b *Broker) launch(args []string) {
	b.t.Helper()
	cmd := exec.Command(b.binary, args...)
	cmd.Dir = b.dir
	stderr, err := cmd.StderrPipe()
	if err != nil {
		b.t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		b.t.Fatal(err)
	}
	p := &process{cmd: cmd, ready: make(chan string, 1), exited: make(chan struct{})}
	b.process = p
	go p.watch(stderr)
}

// waitReady blocks until the process has logged the ready line. Call it once per process.
func (b *Broker) waitReady() {
	b.t.Helper()
	p := b.process
	select {
	case line, ok := <-p.ready:
		if !ok {
			<-p.exited
			b.t.Fatalf("the broker exited before it was ready: %v\n%s", p.err, tail(b.Log()))
		}
		addr, url := parseReady(line)
		if addr == "" || b.addr != "" && addr != b.addr {
			b.t.Fatalf("unexpected address in the ready line %q", line)
		}
		b.http = url
		if b.addr == "" {
			b.addr = addr // written only once, because other goroutines read it
		}
	case <-time.After(readyTimeout):
		p.cmd.Process.Signal(syscall.SIGQUIT)
		<-p.exited
		b.t.Fatalf("the broker was not ready within %v\n%s", readyTimeout, tail(b.Log()))
	}
}

// watch collects the log, reports the ready line and waits for the process to exit.
func (p *process) watch(stderr io.Reader) {
	defer close(p.exited)
	lines := bufio.NewReader(stderr)
	found := false
	for {
		line, err := lines.ReadString('\n')
		io.WriteString(&p.log, line)
		if !found && strings.Contains(line, readyMark) {
			found = true
			p.ready <- line
		}
		if err != nil {
			break
		}
	}
	if !found {
		close(p.ready)
	}
	p.err = p.cmd.Wait()
}

const readyMark = "msg=ready "

var (
	readyKafka = regexp.MustCompile(`listeners=[A-Z_]+://([^\s,]+)`)
	readyHTTP  = regexp.MustCompile(`http=(\S+)`)
)

func parseReady(line string) (addr, url string) {
	if m := readyKafka.FindStringSubmatch(line); m != nil {
		addr = m[1]
	}
	if m := readyHTTP.FindStringSubmatch(line); m != nil {
		url = m[1]
	}
	return addr, url
}

func (b *Broker) cleanup() {
	if b.process.running() {
		b.Stop()
	}
	b.checkLog()
}

// checkLog fails the test if the process logged an error. It prints the log of a failed test.
func (b *Broker) checkLog() {
	log := b.Log()
	if hasError(log) {
		b.t.Errorf("the broker logged an error")
	}
	if b.t.Failed() {
		b.t.Logf("the broker's log:\n%s", tail(log))
	}
}

func hasError(log string) bool {
	return strings.Contains(log, "level=ERROR") || strings.Contains(log, "DATA RACE")
}

// tail returns the end of a long log.
func tail(log string) string {
	const maxBytes = 16 << 10
	if len(log) > maxBytes {
		return "...\n" + log[len(log)-maxBytes:]
	}
	return log
}
