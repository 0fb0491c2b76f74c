//go:build bench && linux

package streams

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"syscall"
	"testing"
	"time"
)

// A sample holds the figures of one run over the whole input.
type sample struct {
	rate float64 // thousand sentences per second, start-up included

	firstSeconds, cpuSeconds, peakMiB float64
}

func (b *bench) measure(t *testing.T, j job) sample {
	want := b.words
	sum := 10 * b.records
	if j.Program == "global" {
		want = map[string]int{"all": b.records}
		sum = b.records
	}
	j = b.prepare(t, j)
	p := j.start(t)
	r := b.follow(t, j)
	first := r.await(1)
	last := r.await(sum)
	r.verify(want)
	thousands := float64(b.records) / 1000
	return sample{
		rate:         thousands / last.Sub(p.began).Seconds(),
		firstSeconds: first.Sub(p.began).Seconds(),
		peakMiB:      p.memoryMiB("VmHWM"),
		cpuSeconds:   p.stop(j.stopSignal()).Seconds(),
	}
}

// stopSignal kills the process unless it must save profiles. Stopping is not measured.
func (j job) stopSignal() syscall.Signal {
	if j.Profiles != "" && !j.Streams {
		return syscall.SIGTERM
	}
	return syscall.SIGKILL
}

// A load is a program of the library with its goals, as ratios to a program of Count.java.
type load struct {
	program, peer     string
	rate, cpu, memory goal
}

var loads = []load{
	{"global", "global", goal{min: 20}, goal{}, goal{max: 0.2}},
	{"words", "words", goal{min: 20}, goal{max: 0.05}, goal{max: 0.2}},
	{"each", "words", goal{min: 4}, goal{max: 0.25}, goal{max: 0.2}},
}

func (l load) compare(ours, theirs sample) {
	compare("thousand records/s", ours.rate, theirs.rate, l.rate)
	compare("CPU time, s", ours.cpuSeconds, theirs.cpuSeconds, l.cpu)
	compare("peak memory, MiB", ours.peakMiB, theirs.peakMiB, l.memory)
	compare("first result, s", ours.firstSeconds, theirs.firstSeconds, goal{})
}

func (b *bench) measureStreams(t *testing.T) map[string]sample {
	samples := map[string]sample{}
	for _, program := range []string{"global", "words"} {
		t.Run("streams-"+program, func(t *testing.T) {
			samples[program] = b.measure(t, job{Program: program, Streams: true})
		})
	}
	return samples
}

func TestThroughput(t *testing.T) {
	b := newBench(t, 4)
	b.send(t, *sentenceCount, sentence)
	theirs := b.measureStreams(t)
	for _, l := range loads {
		t.Run(l.program, func(t *testing.T) {
			var runs []sample
			for began := time.Now(); len(runs)%2 == 0 || time.Since(began) < *repeat; {
				runs = append(runs, b.measure(t, job{Program: l.program}))
			}
			slices.SortFunc(runs, func(a, b sample) int { return cmp.Compare(a.rate, b.rate) })
			t.Logf("all runs: %.2f", runs)
			l.compare(runs[len(runs)/2], theirs[l.peer])
		})
		for _, depth := range []int{1, 16} {
			t.Run(fmt.Sprint(l.program, "-depth", depth), func(t *testing.T) {
				load{}.compare(b.measure(t, job{Program: l.program, Depth: depth}), theirs[l.peer])
			})
		}
	}
}

func TestPartitions(t *testing.T) {
	for _, partitions := range []int{1, 16, 128} {
		t.Run(strconv.Itoa(partitions), func(t *testing.T) {
			b := newBench(t, partitions)
			b.send(t, *sweepCount, sentence)
			theirs := b.measureStreams(t)
			for _, l := range loads {
				t.Run(l.program, func(t *testing.T) {
					load{}.compare(b.measure(t, job{Program: l.program}), theirs[l.peer])
				})
			}
		})
	}
}
