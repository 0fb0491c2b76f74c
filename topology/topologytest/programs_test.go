package topologytest

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"oncelog/topology"
)

var (
	input  = topology.Topic[string]("input")
	output = topology.Topic[int]("output")
)

type (
	stringBatch = topology.Batch[string]
	intTx       = *topology.Tx[int]
)

// oneStage defines the topology "app", whose stage "count" reads input.
func oneStage[S any](
	o topology.Options, commit func(*topology.Tx[S], stringBatch) error,
) func() *topology.Topology {
	return func() *topology.Topology {
		t := topology.New("app", o)
		topology.Stage(t, "count", input, topology.Whole, commit)
		return t
	}
}

func wordCount() *topology.Topology {
	t := topology.New("words", topology.Options{})
	deltas := topology.Between[int](t, "deltas", 4)
	topology.Stage(t, "split", input,
		func(_ context.Context, b stringBatch) (map[string]int, error) {
			counts := map[string]int{}
			for _, r := range b.Records {
				for word := range strings.FieldsSeq(r.Value) {
					counts[word]++
				}
			}
			return counts, nil
		},
		func(tx *topology.Tx[topology.None], counts map[string]int) error {
			for word, n := range counts {
				deltas.Send(tx, word, n)
			}
			return nil
		})
	topology.Stage(t, "counts", deltas, topology.Whole,
		func(tx intTx, b topology.Batch[int]) error {
			for _, r := range b.Records {
				tx.Put(r.Key, tx.Get(r.Key)+r.Value)
			}
			return nil
		})
	return t
}

func runWordCount(t testing.TB, records int) {
	sentences := make([]string, records)
	want := map[string]int{}
	for i := range sentences {
		sentences[i] = fmt.Sprintf("the w%d of w%d", i%7, i%101)
		for word := range strings.FieldsSeq(sentences[i]) {
			want[word]++
		}
	}
	Run(t, wordCount, func(d *Driver) {
		for i, sentence := range sentences {
			d.Send(input, strconv.Itoa(i), sentence)
		}
		d.Drain()
		equal(t, Table[int](d, "counts"), want)
	})
}

func TestWordCountIsExact(t *testing.T) { runWordCount(t, 1000) }

// One iteration runs 10,000 records through two stages with each of the 20 seeds.
func BenchmarkWordCount(b *testing.B) {
	for b.Loop() {
		runWordCount(b, 10_000)
	}
}

func equal[T any](t testing.TB, got, want T) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Fatalf("got  %v\nwant %v", got, want)
	}
}

func wantError(t testing.TB, err error, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if err == nil || !strings.Contains(err.Error(), part) {
			t.Fatalf("error %v, want one with %q", err, part)
		}
	}
}

// sendKeys creates the input with one partition and sends a record for each key.
func sendKeys(d *Driver, keys string) {
	d.CreateTopic(input, 1)
	for key := range strings.FieldsSeq(keys) {
		d.Send(input, key, key)
	}
}

// Tx agrees with a plain map under random operations, whatever the batches and groups are.
func TestTxBehavesLikeAnOrderedMap(t *testing.T) {
	commit := func(tx intTx, b stringBatch) error {
		for _, r := range b.Records {
			switch r.Value {
			case "put":
				tx.Put(r.Key, tx.Get(r.Key)+1)
			case "delete":
				tx.Delete(r.Key)
			case "scan":
				for key, n := range tx.All(r.Key[:1]) {
					output.Send(tx, key, n)
					tx.Delete(key)
					tx.Put(key[:1]+"9", n)
					if n == 2 {
						break
					}
				}
			}
		}
		return nil
	}
	Run(t, oneStage(topology.Options{Records: 7}, commit), func(d *Driver) {
		d.CreateTopic(input, 1)
		d.CreateTopic(output, 1)
		model := map[string]int{}
		random := d.broker.rand
		var want, got []string
		for range 300 {
			key := strconv.Itoa(10 + random.IntN(30))
			op := []string{"put", "put", "put", "put", "delete", "scan"}[random.IntN(6)]
			d.Send(input, key, op)
			switch op {
			case "put":
				model[key]++
			case "delete":
				delete(model, key)
			case "scan":
				for _, k := range slices.Sorted(maps.Keys(model)) {
					n := model[k]
					if k[0] == key[0] {
						want = append(want, fmt.Sprint(k, "=", n))
						delete(model, k)
						model[k[:1]+"9"] = n
						if n == 2 {
							break
						}
					}
				}
			}
		}
		d.Drain()
		for _, r := range Records(d, output) {
			got = append(got, fmt.Sprint(r.Key, "=", r.Value))
		}
		equal(t, got, want)
		equal(t, Table[int](d, "count"), model)
	})
}

func TestImpureCommitIsCaught(t *testing.T) {
	type tx = *topology.Tx[[]int64]
	for _, c := range []struct {
		want   string
		commit func(tx)
	}{
		{"different effects", func(tx tx) { tx.Put("k", []int64{time.Now().UnixNano()}) }},
		{"different effects", func(tx tx) { output.Send(tx, "k", rand.Int()) }},
		{"in place", func(tx tx) {
			list := append(tx.Get("k"), 0)[:1]
			if old := tx.Get("k"); old != nil {
				old[0]++
			}
			tx.Put("k", list)
		}},
	} {
		define := oneStage(topology.Options{Records: 1}, func(tx tx, _ stringBatch) error {
			c.commit(tx)
			return nil
		})
		Run(t, define, func(d *Driver) {
			sendKeys(d, strings.Repeat("a ", 200))
			wantError(t, d.TryDrain(), c.want)
		})
	}
}
