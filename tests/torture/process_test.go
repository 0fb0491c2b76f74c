//go:build torture && linux

package torture

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"oncelog/tests/brokertest"
)

// A fault is a signal, and the time until the process is continued or started again.
type fault struct {
	name   string
	signal syscall.Signal
	away   time.Duration
}

// A process is one member of an example, across its restarts.
type process struct {
	t         *testing.T
	name, dir string
	args, env []string
	log       *os.File

	faults   chan fault    // unbuffered
	recalled chan struct{} // receives once, to cut the last fault short
	away     atomic.Bool
}

func startProcesses(t *testing.T, dir string, b *broker, index int) (processes []*process) {
	example := examples[index].name
	binary, err := brokertest.Build("oncelog/examples/"+example, dir)
	must(t, err)
	for i := range 3 {
		kind := []string{"static-dir", "dynamic", "dynamic-dir", "static"}[(index+i)%4]
		name := example + "-" + kind
		instance := ""
		state := ""
		if strings.HasPrefix(kind, "static") {
			instance = name
		}
		if strings.HasSuffix(kind, "dir") {
			state = filepath.Join(dir, name)
		}
		p := &process{
			t: t, name: name, dir: dir, args: []string{binary}, log: createLog(t, dir, name),
			env: append(os.Environ(),
				"TOPOLOGY_BROKERS="+b.addr, "TOPOLOGY_INSTANCE="+instance, "TOPOLOGY_DIR="+state),
			faults: make(chan fault), recalled: make(chan struct{}, 1),
		}
		if example == "globalcount" {
			p.args = append(p.args, "-brokers", b.addr, "-name", instance, "-partitions=3",
				fmt.Sprint("-on-disk=", state != ""), "work")
		}
		background(t, func(ctx context.Context) {
			for ctx.Err() == nil {
				p.wait(ctx, p.live(ctx))
			}
		})
		processes = append(processes, p)
	}
	return processes
}

// live runs the program once, and returns the delay before the next start.
func (p *process) live(ctx context.Context) time.Duration {
	cmd := exec.CommandContext(ctx, p.args[0], p.args[1:]...)
	cmd.Dir = p.dir
	cmd.Env = p.env
	cmd.Stdout = p.log
	cmd.Stderr = p.log
	// A group of its own, because the kernel hangs up an orphaned group with a paused member.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	exited := make(chan error, 1)
	if err := cmd.Start(); err != nil {
		exited <- err
	} else {
		go func() { exited <- cmd.Wait() }()
	}
	for {
		fmt.Fprintln(p.log, "---", stamp(), "running")
		p.away.Store(cmd.Process == nil)
		select {
		case err := <-exited:
			if ctx.Err() == nil {
				violation(p.t, "%s exited by itself: %v", p.name, err)
			}
			return time.Second
		case f := <-p.faults:
			cmd.Process.Signal(f.signal)
			p.away.Store(true)
			fmt.Fprintln(p.log, "---", stamp(), f.name)
			logf(p.t, "%s: %s, back in %v", p.name, f.name, f.away.Round(time.Millisecond))
			if f.signal != syscall.SIGSTOP {
				p.awaitExit(cmd, exited)
				return f.away
			}
			p.wait(ctx, f.away)
			cmd.Process.Signal(syscall.SIGCONT)
		}
	}
}

func (p *process) awaitExit(cmd *exec.Cmd, exited <-chan error) {
	select {
	case <-exited:
	case <-time.After(maxIdle):
		violation(p.t, "%s did not stop within %v", p.name, maxIdle)
		cmd.Process.Signal(syscall.SIGQUIT) // dumps the goroutines
		<-exited
	}
}

func (p *process) wait(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-p.recalled:
	case <-ctx.Done():
	}
}

func (p *process) inject(f fault) { p.faults <- f }
func (p *process) isAway() bool   { return p.away.Load() }
func (p *process) recall()        { p.recalled <- struct{}{} }
