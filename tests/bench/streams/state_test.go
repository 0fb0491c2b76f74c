//go:build bench && linux

package streams

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"oncelog/tests/workload"
)

func TestMillionKeys(t *testing.T) {
	b := newBench(t, 1)
	b.send(t, 1_000_000, uniqueWord)
	j := b.prepare(t, job{Program: "keys"})
	p := j.start(t)
	r := b.follow(t, j)
	second := goal{max: 1}
	report("kill -9 right after the load, s", b.restart(p, syscall.SIGKILL, j, r), second)
	report("clean stop, s", b.restart(p, syscall.SIGTERM, j, r), second)
	b.send(t, 100_000, uniqueWord)
	report("kill -9 after 100,000 updates, s", b.restart(p, syscall.SIGKILL, j, r), second)
	j.Dir = t.TempDir()
	report("no snapshot, s", b.restart(p, syscall.SIGKILL, j, r), goal{})
}

// TestOnDisk counts anonymous memory only, because the kernel can evict the pages of a mapped file.
func TestOnDisk(t *testing.T) {
	const (
		limitMiB   = 128
		valueBytes = 1024
	)
	const keys = 4 * limitMiB << 20 / valueBytes
	b := newBench(t, 1)
	b.send(t, keys, uniqueWord)
	j := b.prepare(t, job{Program: "keys", ValueBytes: valueBytes, OnDisk: true})
	p := j.start(t, fmt.Sprintf("GOMEMLIMIT=%dMiB", limitMiB*3/4))
	r := b.follow(t, j)
	var peak float64
	if !poll(time.Millisecond, 5*time.Minute, func() bool {
		r.read(5 * time.Millisecond)
		peak = max(peak, p.memoryMiB("RssAnon"))
		return r.sum >= keys
	}) {
		t.Fatalf("the table has %d of %d keys", r.sum, keys)
	}
	report("thousand keys/s", keys/time.Since(p.began).Seconds()/1000, goal{})
	report("peak anonymous memory, MiB", peak, goal{max: limitMiB})
	report("first result after kill -9, s", b.restart(p, syscall.SIGKILL, j, r), goal{})
}

// TestIdleLanes divides all that the process holds by the number of its lanes. The client of a lane
// holds metadata for every partition of its topics, so the width of the topics matters.
func TestIdleLanes(t *testing.T) {
	const (
		lanes    = 500
		idleTime = 21 * time.Second // twice the idle timeout of a connection
	)
	for _, stages := range []int{10, 1} {
		name := fmt.Sprintf("%dx%d", stages, lanes/stages)
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := newBench(t, lanes/stages)
			b.send(t, 10*lanes, uniqueWord)
			j := b.prepare(t, job{Program: "keys", Copies: stages - 1})
			p := j.start(t)
			for i := range stages {
				r := b.follow(t, job{Name: j.Name + strings.Repeat("-copy", i)})
				r.await(b.records)
				r.verify(b.words)
			}
			report(name+": connections per busy lane", float64(p.sockets())/lanes, goal{})
			workload.Wait(t.Context(), idleTime)
			report(name+": connections per idle lane", float64(p.sockets())/lanes, goal{max: 3})
			report(name+": MB per idle lane", p.memoryMiB("VmRSS")*(1<<20)/1e6/lanes, goal{max: 1})
			p.stop(syscall.SIGTERM)
		})
	}
}
