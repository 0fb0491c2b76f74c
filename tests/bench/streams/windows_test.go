//go:build bench && linux

package streams

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/topology"
	"oncelog/topology/flow"
)

// The programs of Windows.java. Windows, joins and grace periods are one second long.

func windowedCount(t *topology.Topology, j job) {
	seconds := flow.Tumbling(time.Second).Grace(time.Second)
	counts := flow.Window(flowOf(t, "left"), "counts", seconds, flow.Count[string]())
	flow.Map(counts, func(w flow.Windowed[int]) string {
		return fmt.Sprint(w.Start.UnixMilli(), w.Value)
	}).To(topology.Topic[string](j.Name + "-results"))
}

func windowedJoin(t *topology.Topology, j job) {
	joined := flow.Join(flowOf(t, "left"), flowOf(t, "right"), "join", time.Second, time.Second)
	flow.Map(joined.Pairs,
		func(p flow.Pair[string, string]) string { return p.Left + " " + p.Right }).
		To(topology.Topic[string](j.Name + "-results"))
}

func flowOf(t *topology.Topology, topic string) *flow.Flow[string] {
	return flow.From(t, topic, topology.Topic[string](topic))
}

// A timed input has 10,000 records in each second of event time, out of order by up to half of one.
type timedInput struct {
	client  *kgo.Client
	written kgo.FirstErrPromise
	rng     *rand.Rand
	epoch   int64
}

func (in *timedInput) send(topic, key, value string, millis int64) {
	in.client.Produce(context.Background(), &kgo.Record{
		Topic: topic, Key: []byte(key), Value: []byte(value), Timestamp: time.UnixMilli(millis),
	}, in.written.Promise())
}

func (in *timedInput) timeOf(i int) int64 { return in.epoch + int64(i/10) - in.rng.Int64N(500) }

// forWindows writes n records of 1,000 keys, and returns the results, each as "KEY VALUE".
func (in *timedInput) forWindows(n int) map[string]int {
	counts := map[string]int{}
	for i := range n {
		key := fmt.Sprint("page-", in.rng.IntN(1000))
		at := in.timeOf(i)
		in.send("left", key, "visit", at)
		counts[fmt.Sprint(key, " ", at/1000*1000)]++
	}
	// These close the last windows in each partition, and stay in an open one.
	for i := range 100 {
		in.send("left", fmt.Sprint("end-", i), "", in.timeOf(n)+time.Hour.Milliseconds())
	}
	results := map[string]int{}
	for window, count := range counts {
		results[fmt.Sprint(window, " ", count)] = 1
	}
	return results
}

// forJoins writes n records, half of them on each side. A fifth of the pairs are too far apart.
func (in *timedInput) forJoins(n int) map[string]int {
	results := map[string]int{}
	for i := 0; i < n; i += 2 {
		id := strconv.Itoa(i)
		left := in.timeOf(i)
		right := in.timeOf(i) + 820
		in.send("left", "order-"+id, "l"+id, left)
		in.send("right", "order-"+id, "r"+id, right)
		if right-left <= 1000 {
			results["order-"+id+" l"+id+" r"+id] = 1
		}
	}
	return results
}

// collect runs a job until it has as many results as want, and fails unless they are those.
func (b *bench) collect(t *testing.T, j job, want map[string]int) sample {
	j = b.prepare(t, j)
	topic := j.Name + "-results"
	_, err := kadm.NewClient(b.client).CreateTopic(t.Context(), 4, 1, nil, topic)
	check(t, err)
	client, err := kgo.NewClient(kgo.SeedBrokers(b.addr), kgo.ConsumeTopics(topic),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	check(t, err)
	defer client.Close()
	p := j.start(t)
	var records []*kgo.Record
	var first, last time.Time
	for wait := stallTimeout; ; {
		ctx, cancel := context.WithTimeout(t.Context(), wait)
		fetched := client.PollFetches(ctx).Records()
		cancel()
		if len(fetched) == 0 {
			break
		}
		records = append(records, fetched...)
		last = time.Now()
		first = cmp.Or(first, last)
		if len(records) >= len(want) {
			wait = 500 * time.Millisecond // a duplicate may arrive late
		}
	}
	s := sample{
		rate:         float64(*timedCount) / 1000 / last.Sub(p.began).Seconds(),
		firstSeconds: first.Sub(p.began).Seconds(), peakMiB: p.memoryMiB("VmHWM"),
	}
	s.cpuSeconds = p.stop(j.stopSignal()).Seconds()
	got := map[string]int{}
	for _, r := range records {
		got[string(r.Key)+" "+string(r.Value)]++
	}
	if !maps.Equal(got, want) {
		t.Fatalf("%d results differ from the %d of a plain computation", len(records), len(want))
	}
	return s
}

// Both sides must give exactly the results of a plain computation, and so the same.
func TestWindowsAndJoins(t *testing.T) {
	inputs := map[string]func(*timedInput, int) map[string]int{
		"window": (*timedInput).forWindows, "join": (*timedInput).forJoins,
	}
	for _, program := range []string{"window", "join"} {
		t.Run(program, func(t *testing.T) {
			b := newBench(t, 4)
			_, err := kadm.NewClient(b.client).CreateTopics(t.Context(), 4, 1, nil, "left", "right")
			check(t, err)
			client, err := kgo.NewClient(kgo.SeedBrokers(b.addr),
				kgo.ProducerBatchCompression(kgo.NoCompression()))
			check(t, err)
			defer client.Close()
			in := &timedInput{
				client: client, rng: rand.New(rand.NewPCG(1, 2)),
				epoch: time.Now().Add(-12 * time.Hour).UnixMilli(),
			}
			want := inputs[program](in, *timedCount)
			check(t, in.written.Err())
			var theirs sample
			t.Run("streams", func(t *testing.T) {
				theirs = b.collect(t, job{Program: program, Streams: true}, want)
			})
			var runs []sample
			for range 3 {
				runs = append(runs, b.collect(t, job{Program: program}, want))
			}
			slices.SortFunc(runs, func(a, b sample) int { return cmp.Compare(a.rate, b.rate) })
			t.Logf("all runs: %.2f", runs)
			load{rate: goal{min: 10}}.compare(runs[1], theirs)
		})
	}
}
