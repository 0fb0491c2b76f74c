//go:build bench && linux

package streams

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"path/filepath"
	"runtime"
	"runtime/pprof"
	"strconv"
	"strings"
	"syscall"

	"oncelog/topology"
)

// A job is one program on one input. Those of this file count into the table of a stage named
// counts.
type job struct {
	Program string // a key of programs
	Streams bool   // run Count.java or Windows.java instead

	// See topology.Options.
	Depth, Records int
	OnDisk         bool

	// For keyCount.
	ValueBytes int // counts are padded to this size
	Copies     int // further stages that do the same

	// Set by bench.prepare.
	Name, Broker, Dir, Profiles string
	Partitions                  int
}

var input = topology.Topic[string]("input")

type (
	sentences = topology.Batch[string]
	stateless = *topology.Tx[topology.None]
)

var programs = map[string]func(*topology.Topology, job){
	"global": globalCount, "words": wordCount, "each": eachWord, "keys": keyCount,
	"window": windowedCount, "join": windowedJoin,
}

func globalCount(t *topology.Topology, _ job) {
	deltas := sumStage(t, 1)
	topology.Stage(t, "partial", input, func(_ context.Context, b sentences) (int, error) {
		return len(b.Records), nil
	}, func(tx stateless, n int) error {
		deltas.Send(tx, "all", n)
		return nil
	})
}

// wordCount sends one record for each distinct word of a batch.
func wordCount(t *topology.Topology, j job) {
	deltas := sumStage(t, j.Partitions)
	topology.Stage(t, "split", input, func(_ context.Context, b sentences) (map[string]int, error) {
		counts := map[string]int{}
		for _, r := range b.Records {
			for word := range strings.FieldsSeq(r.Value) {
				counts[word]++
			}
		}
		return counts, nil
	}, func(tx stateless, counts map[string]int) error {
		for word, n := range counts {
			deltas.Send(tx, word, n)
		}
		return nil
	})
}

// eachWord sends one record for each word, as Kafka Streams does.
func eachWord(t *topology.Topology, j job) {
	deltas := sumStage(t, j.Partitions)
	topology.Stage(t, "split", input, topology.Whole, func(tx stateless, b sentences) error {
		for _, r := range b.Records {
			for word := range strings.FieldsSeq(r.Value) {
				deltas.Send(tx, word, 1)
			}
		}
		return nil
	})
}

// sumStage adds the stage that sums by key, and returns its input.
func sumStage(t *topology.Topology, partitions int) topology.Stream[int] {
	deltas := topology.Between[int](t, "deltas", partitions)
	topology.Stage(t, "counts", deltas, topology.Whole,
		func(tx *topology.Tx[int], b topology.Batch[int]) error {
			for _, r := range b.Records {
				tx.Put(r.Key, tx.Get(r.Key)+r.Value)
			}
			return nil
		})
	return deltas
}

// keyCount counts whole values in a single stage.
func keyCount(t *topology.Topology, j job) {
	commit := func(tx *topology.Tx[string], b sentences) error {
		for _, r := range b.Records {
			n, err := strconv.Atoi(cmp.Or(tx.Get(r.Value), "0"))
			if err != nil {
				return err
			}
			tx.Put(r.Value, fmt.Sprintf("%0*d", j.ValueBytes, n+1))
		}
		return nil
	}
	for i := range 1 + j.Copies {
		topology.Stage(t, strings.Repeat("copy-", i)+"counts", input, topology.Whole, commit)
	}
}

// class returns the name of the job's Java class.
func (j job) class() string {
	if j.Program == "window" || j.Program == "join" {
		return "Windows"
	}
	return "Count"
}

// run runs the library's program until SIGTERM.
func (j job) run() error {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	if j.Profiles != "" {
		cpu, cpuErr := os.Create(filepath.Join(j.Profiles, j.Program+".cpu"))
		heap, heapErr := os.Create(filepath.Join(j.Profiles, j.Program+".heap"))
		if err := cmp.Or(cpuErr, heapErr, pprof.StartCPUProfile(cpu)); err != nil {
			return err
		}
		// The lanes stop only after the heap profile is written.
		profiled, cancel := context.WithCancel(context.Background())
		context.AfterFunc(ctx, func() {
			pprof.StopCPUProfile()
			runtime.GC()
			pprof.WriteHeapProfile(heap)
			cancel()
		})
		ctx = profiled
	}
	slog.SetLogLoggerLevel(slog.LevelWarn)
	t := topology.New(j.Name, topology.Options{
		Brokers: []string{j.Broker}, Instance: "only", Dir: j.Dir,
		Depth: j.Depth, Records: j.Records, OnDisk: j.OnDisk,
	})
	programs[j.Program](t, j)
	return t.Run(ctx)
}
