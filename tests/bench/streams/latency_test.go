//go:build bench && linux

package streams

import (
	"slices"
	"strconv"
	"sync"
	"syscall"
	"testing"
	"time"

	"oncelog/tests/workload"
)

// onBothSides runs measure with the word count of the library, and with that of Kafka Streams.
func onBothSides[T any](t *testing.T, measure func(*testing.T, *bench, job) T) (ours, theirs T) {
	run := func(t *testing.T, j job) T {
		b := newBench(t, 4)
		return measure(t, b, b.prepare(t, j))
	}
	t.Run("library", func(t *testing.T) { ours = run(t, job{Program: "each"}) })
	t.Run("streams", func(t *testing.T) { theirs = run(t, job{Program: "words", Streams: true}) })
	return ours, theirs
}

// TestLatency sends a new word every millisecond. A latency starts when the word is due, so a late
// sender hides nothing.
func TestLatency(t *testing.T) {
	type percentiles struct{ p50, p99 float64 }
	ours, theirs := onBothSides(t, func(t *testing.T, b *bench, j job) percentiles {
		b.send(t, 100, uniqueWord)
		p := j.start(t)
		r := b.follow(t, j)
		began := r.await(b.records)
		n := int(window.Milliseconds())
		due := func(i int) time.Time { return began.Add(time.Duration(i) * time.Millisecond) }
		var millis []float64
		r.updated = func(key string) {
			if i, _ := strconv.Atoi(key); i >= n {
				millis = append(millis, time.Since(due(i)).Seconds()*1000)
			}
		}
		sum := b.records + 2*n
		var sender sync.WaitGroup
		defer sender.Wait()
		sender.Go(func() {
			b.send(t, 2*n, func(i int) string {
				workload.Wait(t.Context(), time.Until(due(i)))
				return strconv.Itoa(i)
			})
		})
		r.await(sum)
		sender.Wait()
		r.verify(b.words)
		p.stop(syscall.SIGTERM)
		slices.Sort(millis)
		return percentiles{millis[n/2], millis[n*99/100]}
	})
	compare("p50, ms", ours.p50, theirs.p50, goal{max: 0.1})
	compare("p99, ms", ours.p99, theirs.p99, goal{max: 0.2})
}

// restart stops p, sends words that the table already has, and starts the job again. It returns the
// time from that start to the first result.
func (b *bench) restart(p *process, s syscall.Signal, j job, r *result) (seconds float64) {
	r.await(b.records)
	p.stop(s)
	b.send(p.t, 100, uniqueWord)
	*p = *j.start(p.t)
	first := r.await(r.sum + 1)
	r.await(b.records)
	r.verify(b.words)
	return first.Sub(p.began).Seconds()
}

func TestKill(t *testing.T) {
	ours, theirs := onBothSides(t, func(t *testing.T, b *bench, j job) float64 {
		b.send(t, 100_000, uniqueWord)
		return b.restart(j.start(t), syscall.SIGKILL, j, b.follow(t, j))
	})
	compare("first result after kill -9, s", ours, theirs, goal{max: 0.2})
}
