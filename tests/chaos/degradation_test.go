//go:build chaos

package chaos

import (
	"fmt"
	"os/exec"
	"time"

	"oncelog/tests/brokertest"
)

// A degradation is a fault that leaves the process of node a running. b is another node.
type degradation struct {
	name   string
	weight int // among the random faults
	begin  func(r *run, a, b *brokertest.Node) (end func())
}

var degradations = []degradation{
	{"pause", 3, func(_ *run, a, _ *brokertest.Node) func() {
		a.Pause()
		return a.Resume
	}},
	{"isolate", 3, cutting(0, func(l *link, a, _ int32) bool {
		return l.from() != client && (l.from() == a) != (l.to == a)
	})},
	{"cut", 2, cutting(0, between)},
	{"cut-one-way", 1, cutting(0, func(l *link, a, b int32) bool {
		return l.to == b && l.from() == a
	})},
	{"slow-link", 1, cutting(50*time.Millisecond, between)},
	{"broker-port", 1, cutting(0, func(l *link, a, _ int32) bool {
		return l.to == a && l.port == brokerPort
	})},
	{"controller-port", 1, cutting(0, func(l *link, a, _ int32) bool {
		return l.to == a && l.port == controllerPort
	})},
	{"misdirect", 1, func(r *run, a, b *brokertest.Node) func() {
		r.network.misdirect(a.ID(), b.ID())
		return r.network.heal
	}},
	{"hung-disk", 2, straceFault("pwrite64,fsync,fdatasync", "delay_enter=600s")},
	{"slow-disk", 1, straceFault("pwrite64,fsync,fdatasync", "delay_enter=300ms")},
	{"full-disk", 0, failing("pwrite64", "ENOSPC")},
	{"writes-fail", 0, failing("pwrite64", "EIO")},
	{"reads-fail", 0, failing("pread64,sendfile", "EIO")},
}

func failing(calls, errno string) func(*run, *brokertest.Node, *brokertest.Node) func() {
	return func(r *run, a, b *brokertest.Node) func() {
		a.AllowErrors()
		return straceFault(calls, "error="+errno)(r, a, b)
	}
}

func between(l *link, a, b int32) bool {
	return l.to == a && l.from() == b || l.to == b && l.from() == a
}

// cutting delays the links that match, or holds them for a delay of 0.
func cutting(
	delay time.Duration, match func(l *link, a, b int32) bool,
) func(*run, *brokertest.Node, *brokertest.Node) func() {
	return func(r *run, a, b *brokertest.Node) func() {
		r.network.slow(delay, func(l *link) bool { return match(l, a.ID(), b.ID()) })
		return r.network.heal
	}
}

// straceFault makes strace delay or fail a node's system calls.
func straceFault(calls, how string) func(*run, *brokertest.Node, *brokertest.Node) func() {
	return func(r *run, a, _ *brokertest.Node) func() {
		cmd := exec.Command("strace", "-f", "-qq", "-o", "/dev/null", "-e", "trace="+calls,
			"-e", "inject="+calls+":"+how, "-p", fmt.Sprint(a.PID()))
		if err := cmd.Start(); err != nil {
			r.t.Fatal(err)
		}
		return func() {
			cmd.Process.Kill()
			cmd.Wait()
			if cmd.ProcessState.ExitCode() > 0 {
				r.t.Errorf("strace could not attach to node %d", a.ID())
			}
		}
	}
}

func degradationFaults() (all []fault) {
	for _, s := range degradations {
		apply := func(r *run, nodes []*brokertest.Node, d time.Duration) {
			defer s.begin(r, nodes[0], nodes[1])()
			r.wait(d)
		}
		all = append(all, fault{s.name, s.weight, apply})
	}
	return all
}
