package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	startTimeout = 2 * time.Minute
	stopTimeout  = time.Minute
	pollInterval = time.Millisecond
)

// brokerSpec describes how to start one of the brokers under comparison.
type brokerSpec struct {
	name    string
	command string
	port    int
	acls    int // if positive, the authorizer is on, with this many ACLs
}

// broker is a running broker process.
type broker struct {
	brokerSpec
	dir     string
	pid     int
	command *exec.Cmd
	exited  chan struct{} // closed when command has exited
}

func (c brokerSpec) address() string { return net.JoinHostPort("127.0.0.1", strconv.Itoa(c.port)) }

// start runs the broker with its data in dir and blocks until its port accepts connections.
func (c brokerSpec) start(ctx context.Context, dir string, settings []string) (*broker, error) {
	// A process that already holds the port would be mistaken for the broker, and later killed.
	l, err := net.Listen("tcp", c.address())
	if err != nil {
		return nil, fmt.Errorf("%s: %w; choose another -port", c.name, err)
	}
	l.Close()
	if c.acls > 0 {
		settings = append(authorizerSettings(), settings...)
	}
	var set strings.Builder
	for _, s := range settings {
		set.WriteString(" --set " + s)
	}
	text := strings.NewReplacer("{dir}", dir, "{port}", strconv.Itoa(c.port),
		"{settings}", set.String()).Replace(c.command)
	b := &broker{
		brokerSpec: c, dir: dir, command: exec.Command("sh", "-c", "exec "+text),
		exited: make(chan struct{}),
	}
	out, err := os.Create(filepath.Join(dir, "output"))
	if err != nil {
		return nil, err
	}
	defer out.Close()
	b.command.Stdout = out
	b.command.Stderr = out
	b.command.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if err := b.command.Start(); err != nil {
		return nil, err
	}
	go func() {
		b.command.Wait()
		close(b.exited)
	}()
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	for {
		if conn, err := net.Dial("tcp", c.address()); err == nil {
			conn.Close()
			b.pid, err = listenerPID(c.port)
			if err == nil {
				return b, nil
			}
		}
		err := pause(ctx, pollInterval)
		if b.failed() {
			err = errors.New("command failed")
		}
		if err != nil {
			syscall.Kill(-b.command.Process.Pid, syscall.SIGKILL)
			<-b.exited
			output, _ := os.ReadFile(out.Name())
			return nil, fmt.Errorf("%s is not listening on port %d: %w\n%s",
				c.name, c.port, err, output)
		}
	}
}

// failed reports whether the command has exited with an error.
func (b *broker) failed() bool {
	select {
	case <-b.exited:
		return !b.command.ProcessState.Success()
	default:
		return false
	}
}

// stop sends s to the broker and blocks until it has exited.
func (b *broker) stop(s syscall.Signal) error {
	if b == nil {
		return nil
	}
	if err := syscall.Kill(b.pid, s); err != nil && !errors.Is(err, syscall.ESRCH) {
		return err
	}
	if s == syscall.SIGKILL && b.command.Process.Pid != b.pid {
		syscall.Kill(-b.command.Process.Pid, s)
	}
	ctx, cancel := context.WithTimeout(context.Background(), stopTimeout)
	defer cancel()
	for alive(b.pid) {
		if err := pause(ctx, pollInterval); err != nil {
			return fmt.Errorf("%s did not stop: %w", b.name, err)
		}
	}
	<-b.exited
	return nil
}

// alive reports whether a process is running. A zombie counts until its last thread has exited.
func alive(pid int) bool {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return false
	}
	_, state, _ := strings.Cut(string(stat), ") ")
	threads, _ := os.ReadDir(fmt.Sprintf("/proc/%d/task", pid))
	return !strings.HasPrefix(state, "Z") || len(threads) > 1
}

// sample is the cumulative resource usage of a process.
type sample struct {
	at      time.Time
	cpu     time.Duration
	written int64 // bytes passed to write calls, sockets included
	disk    int64 // bytes written or scheduled to be written to disk
}

func (b *broker) sample() (s sample, err error) {
	var t unix.Timespec
	// The clock id is computed as in clock_getcpuclockid.
	const schedulerClock = 2
	if err := unix.ClockGettime(int32(^b.pid<<3|schedulerClock), &t); err != nil {
		return s, fmt.Errorf("read CPU time of %s: %w", b.name, err)
	}
	s.at = time.Now()
	s.cpu = time.Duration(t.Nano())
	fields, err := b.readProc("io")
	s.written = fields["wchar"]
	s.disk = fields["write_bytes"]
	return s, err
}

// readProc parses the "name: number" lines of a file in the broker's /proc directory.
func (b *broker) readProc(file string) (map[string]int64, error) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/%s", b.pid, file))
	if err != nil {
		return nil, err
	}
	fields := make(map[string]int64)
	for line := range strings.Lines(string(text)) {
		name, value, _ := strings.Cut(line, ":")
		value = strings.TrimSuffix(strings.TrimSpace(value), " kB")
		if n, err := strconv.ParseInt(value, 10, 64); err == nil {
			fields[name] = n
		}
	}
	return fields, nil
}

// memory returns the current and peak resident memory in MiB.
func (b *broker) memory() (now, peak float64, err error) {
	fields, err := b.readProc("status")
	return float64(fields["VmRSS"]) / 1024, float64(fields["VmHWM"]) / 1024, err
}

// descriptors returns the number of open file descriptors.
func (b *broker) descriptors() (int, error) {
	list, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", b.pid))
	return len(list), err
}

// listenerPID returns the id of the process that listens on port.
func listenerPID(port int) (pid int, err error) {
	var inodes []string
	for _, name := range []string{"/proc/net/tcp", "/proc/net/tcp6"} {
		text, err := os.ReadFile(name)
		if err != nil {
			continue // no IPv6
		}
		for line := range strings.Lines(string(text)) {
			f := strings.Fields(line)
			const listening = "0A"
			if len(f) > 9 && f[3] == listening &&
				strings.HasSuffix(f[1], fmt.Sprintf(":%04X", port)) {
				inodes = append(inodes, "socket:["+f[9]+"]")
			}
		}
	}
	links, err := filepath.Glob("/proc/[0-9]*/fd/[0-9]*")
	if err != nil {
		return 0, err
	}
	for _, link := range links {
		if target, err := os.Readlink(link); err == nil && slices.Contains(inodes, target) {
			return strconv.Atoi(strings.Split(link, "/")[2])
		}
	}
	return 0, fmt.Errorf("no process found listening on port %d", port)
}

// pause sleeps for d or until ctx is done.
func pause(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
