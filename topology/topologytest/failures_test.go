package topologytest

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"oncelog/internal/testenv"
	"oncelog/topology"
)

// Which records are poison depends on the session, so owners and zombies disagree. Still each
// record has either one effect or one dead-letter record, and a repeated batch has the same
// records.
func TestOutsideEffectsAndDeadLettersHappenOnce(t *testing.T) {
	var repeats, stale, deadLetters int
	for seed := range testenv.Size(20, 600) {
		var effects [][]string // by batch id, from 1
		accepted := map[string]bool{}
		process := func(_ context.Context, b stringBatch) (keys []string, _ error) {
			for _, r := range b.Records {
				if !accepted[r.Key] && (r.Offset+b.Attempt.Claim)%5 == 0 {
					return nil, errors.New("poison")
				}
				keys = append(keys, r.Key)
			}
			for _, key := range keys {
				accepted[key] = true // a record of a sealed batch must not fail
			}
			return keys, nil
		}
		commit := func(tx *topology.Tx[topology.None], keys []string) error {
			if int(tx.ID) > len(effects) {
				effects = append(effects, keys)
			} else {
				repeats++
				if int(tx.ID) < len(effects) {
					stale++
				}
			}
			equal(t, keys, effects[tx.ID-1])
			return nil
		}
		RunSeed(t, seed, func() *topology.Topology {
			t := topology.New("app", topology.Options{Records: 4, Attempts: 1, DeadLetters: true})
			topology.Outside(t, "count", input, process, commit)
			return t
		}, func(d *Driver) {
			var want []string
			for i := range 90 {
				want = append(want, strconv.Itoa(10+i))
			}
			sendKeys(d, strings.Join(want, " "))
			d.Drain()
			got := slices.Concat(effects...)
			for _, letter := range d.DeadLetters("count") {
				got = append(got, letter.Key)
				deadLetters++
			}
			slices.Sort(got)
			equal(t, got, want)
		})
	}
	if repeats == 0 || deadLetters == 0 || stale == 0 && testenv.Exhaustive() {
		t.Errorf("only %d repeats, %d by late zombies, %d dead-letter records",
			repeats, stale, deadLetters)
	}
}

// The stage feeds its own input, refuses records to a stream, and meets undecodable ones.
func TestEachRecordEndsInExactlyOnePlace(t *testing.T) {
	numbers := topology.Topic[int](input.Name())
	Run(t, func() *topology.Topology {
		t := topology.New("app", topology.Options{Records: 2, DeadLetters: true})
		commit := func(tx intTx, b topology.Batch[int]) error {
			for _, r := range b.Records {
				if r.Value < 0 {
					output.Send(tx, r.Key, r.Value)
				} else if r.Value > 0 {
					tx.Put(r.Key, tx.Get(r.Key)+1)
					numbers.Send(tx, r.Key, r.Value-1)
				}
			}
			return nil
		}
		topology.Stage(t, "count", numbers, topology.Whole, commit)
		return t
	}, func(d *Driver) {
		sendKeys(d, strings.Repeat("3 x -1 ", 10))
		d.Drain()
		equal(t, Table[int](d, "count"), map[string]int{"3": 30})
		equal(t, len(Records(d, output)), 10)
		equal(t, len(d.DeadLetters("count")), 10)
	})
}

func TestStreamTimeNeverFalls(t *testing.T) {
	define := oneStage(topology.Options{Records: 1}, func(tx intTx, b stringBatch) error {
		tx.Put(b.Records[0].Key, int(tx.Time.Unix()))
		return nil
	})
	Run(t, define, func(d *Driver) {
		d.CreateTopic(input, 1)
		for _, second := range []int64{5, 3, 9, 7} {
			d.SendAt(input, fmt.Sprint(second), "", time.Unix(second, 0))
			d.Drain()
			d.Restart(define)
		}
		equal(t, Table[int](d, "count"), map[string]int{"5": 5, "3": 5, "9": 9, "7": 9})
	})
}

func TestTableRefusesWhatItCannotHold(t *testing.T) {
	for want, define := range map[string]func() *topology.Topology{
		"has no table":      putOnly(topology.None{}),
		"cannot be encoded": putOnly[any](func() {}),
	} {
		RunSeed(t, 1, define, func(d *Driver) {
			sendKeys(d, "a")
			wantError(t, d.TryDrain(), "stage count", "offsets 0 to", want)
		})
	}
	RunSeed(t, 1, putOnly(300), func(d *Driver) {
		sendKeys(d, "a")
		d.Drain()
		d.Restart(putOnly[int8](1))
		sendKeys(d, "a")
		wantError(t, d.TryDrain(), `key "k" does not fit`)
	})
}

func putOnly[S any](value S) func() *topology.Topology {
	return oneStage(topology.Options{}, func(tx *topology.Tx[S], _ stringBatch) error {
		tx.Put("k", value)
		return nil
	})
}

// A recorder collects the output of a test that is meant to fail.
type recorder struct {
	testing.TB
	failed bool
	lines  []string
}

func (r *recorder) Failed() bool { return r.failed }

func (r *recorder) Logf(format string, args ...any) {
	r.lines = append(r.lines, fmt.Sprintf(format, args...))
}

func (r *recorder) Fatalf(format string, args ...any) {
	r.Logf(format, args...)
	r.failed = true
	runtime.Goexit()
}

// The program depends on where batches are cut. The reported seed repeats its failure.
func TestFailureReportsItsSeed(t *testing.T) {
	define := oneStage(topology.Options{}, func(tx intTx, b stringBatch) error {
		tx.Put(fmt.Sprint(tx.ID), len(b.Records))
		return nil
	})
	run := func(seed string) (runs int, lines []string) {
		t.Setenv("TOPOLOGY_SEED", seed)
		r := &recorder{TB: t}
		var test sync.WaitGroup
		test.Go(func() {
			Run(r, define, func(d *Driver) {
				runs++
				sendKeys(d, strings.Repeat("a ", 50))
				d.Drain()
				if sizes := Table[int](d, "count"); sizes["1"]%4 == 0 {
					r.Fatalf("batches %v", sizes)
				}
			})
		})
		test.Wait()
		return runs, r.lines
	}
	seed, first := run("")
	equal(t, first[1:], []string{fmt.Sprint("failed with TOPOLOGY_SEED=", seed)})
	runs, again := run(strconv.Itoa(seed))
	equal(t, runs, 1)
	equal(t, again, first)
	_, lines := run("x")
	equal(t, lines, []string{`TOPOLOGY_SEED is "x"; use an integer`})
}

func TestOutsideThatNeverSucceedsEndsTheDrain(t *testing.T) {
	down := errors.New("the database is down")
	RunSeed(t, 1, func() *topology.Topology {
		t := topology.New("app", topology.Options{})
		topology.Outside(t, "export", topology.Topic[int]("in"), topology.Whole,
			func(*topology.Tx[int], topology.Batch[int]) error { return down })
		return t
	}, func(d *Driver) {
		d.Send(topology.Topic[int]("in"), "k", 1)
		if err := d.TryDrain(); !errors.Is(err, down) {
			t.Errorf("TryDrain returned %v, want %v", err, down)
		}
	})
}
