package topologytest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"oncelog/topology"
)

type noneTx = *topology.Tx[topology.None]

var (
	lines  = topology.Topic[string]("lines")
	echoes = topology.Topic[string]("echoes")
)

// bundledWords passes each word of a line through a bundled stream, with itself as its key. A word
// that starts with "*" is broadcast, and one with "-" is a tombstone.
func bundledWords(
	process func(context.Context, topology.Batch[string]) (topology.Batch[string], error),
) func() *topology.Topology {
	return func() *topology.Topology {
		t := topology.New("app", topology.Options{Records: 4, DeadLetters: true, Attempts: 1})
		words := topology.Bundled[string](t, "words", 2)
		topology.Stage(t, "split", lines, topology.Whole,
			func(tx noneTx, b topology.Batch[string]) error {
				for _, r := range b.Records {
					for word := range strings.FieldsSeq(r.Value) {
						r.Key = word
						r.Value = word
						r.Tombstone = word[0] == '-'
						if word[0] == '*' {
							words.Broadcast(tx, word, word)
						} else {
							words.SendRecord(tx, r)
						}
					}
				}
				return nil
			})
		topology.Stage(t, "echo", words, process, func(tx noneTx, b topology.Batch[string]) error {
			if len(b.Records) > 4 {
				return fmt.Errorf("a batch has %d records", len(b.Records))
			}
			for _, r := range b.Records {
				echoes.SendRecord(tx, r)
			}
			return nil
		})
		return t
	}
}

func echoedKeys(d *Driver) (keys []string) {
	for _, r := range Records(d, echoes) {
		keys = append(keys, r.Key)
	}
	slices.Sort(keys)
	return keys
}

func TestBundledStreamPassesEachRecordAsItWasSent(t *testing.T) {
	Run(t, bundledWords(topology.Whole), func(d *Driver) {
		words := []string{"\x00bundle", "\x00watermark", "-a", strings.Repeat("b", 40_000)}
		for i := range 30 {
			words = append(words, fmt.Sprint("c", 10+i))
		}
		line := topology.Record[string]{
			Value: strings.Join(words, " "), Time: time.UnixMilli(7).UTC(),
			Headers: topology.Headers{}.With("trace", []byte("1")),
		}
		SendRecord(d, lines, line)
		d.Drain()
		got := Records(d, topology.Topic[string]("app-words-bundles"))
		slices.SortFunc(got, func(a, b topology.Record[string]) int {
			return strings.Compare(a.Key, b.Key)
		})
		equal(t, len(got), len(words))
		for i, r := range got {
			want := line
			want.Key = words[i]
			want.Value = strings.TrimPrefix(words[i], "-a")
			want.Tombstone = want.Value == ""
			want.Offset = r.Offset
			equal(t, r, want)
		}
		// The output is no bundled stream, so its reader hides the watermark's key.
		equal(t, echoedKeys(d), slices.Delete(words, 1, 2))
	})
}

func TestBroadcastReachesEachBundle(t *testing.T) {
	Run(t, bundledWords(topology.Whole), func(d *Driver) {
		d.Send(lines, "", "a *b c")
		d.Drain()
		equal(t, echoedKeys(d), []string{"*b", "*b", "a", "c"})
	})
}

func TestBadRecordLeavesTheRestOfItsBundle(t *testing.T) {
	refuseOdd := func(_ context.Context, b topology.Batch[string]) (topology.Batch[string], error) {
		for _, r := range b.Records {
			if r.Key[0]%2 == 1 {
				return b, errors.New("odd")
			}
		}
		return b, nil
	}
	Run(t, bundledWords(refuseOdd), func(d *Driver) {
		d.Send(lines, "", "0 1 2 3 4 5 6 7 8 9 0 2")
		d.Drain()
		equal(t, echoedKeys(d), strings.Fields("0 0 2 2 4 6 8"))
		equal(t, len(d.DeadLetters("echo")), 5)
	})
}

// remember returns the function that takes the partitions of topics back to their present state.
func remember(d *Driver, topics ...string) (goBack func()) {
	saved := map[*partition]partition{}
	for _, topic := range topics {
		for _, p := range d.broker.topics[topic] {
			saved[p] = partition{records: slices.Clone(p.records), end: p.end}
		}
	}
	return func() {
		for p, state := range saved {
			*p = state
		}
		d.lanes = nil
	}
}

func TestReaderNoticesWhatWentBackAlone(t *testing.T) {
	for want, topics := range map[string][]string{
		"records would count twice": {"app-split"},
		"are missing before offset": {"app-words-bundles", "app-echo"},
	} {
		Run(t, bundledWords(topology.Whole), func(d *Driver) {
			d.Send(lines, "", "a")
			d.Drain()
			goBack := remember(d, topics...)
			d.Send(lines, "", "a")
			d.Drain()
			goBack()
			d.Send(lines, "", "a")
			wantError(t, d.TryDrain(), want, "lane split/", "Options.SkipDeleted")
		})
	}
}

func TestStageThatWasLeftOutOfAProgramStops(t *testing.T) {
	without := func() *topology.Topology {
		t := topology.New("app", topology.Options{})
		topology.Stage(t, "split", lines, topology.Whole,
			func(noneTx, topology.Batch[string]) error { return nil })
		return t
	}
	Run(t, bundledWords(topology.Whole), func(d *Driver) {
		send := func(define func() *topology.Topology, word string) error {
			d.Restart(define)
			d.Send(lines, "", word)
			return d.TryDrain()
		}
		equal(t, send(bundledWords(topology.Whole), "a"), nil)
		equal(t, send(without, "b"), nil)
		wantError(t, send(bundledWords(topology.Whole), "c"), "in a program without this stage")
		t.Setenv("TOPOLOGY_SKIP_DELETED", "true")
		equal(t, send(bundledWords(topology.Whole), "a"), nil)
		t.Setenv("TOPOLOGY_SKIP_DELETED", "")
		equal(t, send(bundledWords(topology.Whole), "d"), nil)
		equal(t, echoedKeys(d), strings.Fields("a a c d"))
	})
}

func TestLowerLimitShrinksBatchesInFlight(t *testing.T) {
	define := func(limit int) func() *topology.Topology {
		return func() *topology.Topology {
			t := topology.New("app", topology.Options{Attempts: 1})
			words := topology.Bundled[string](t, "words", 1)
			topology.Stage(t, "split", lines, topology.Whole,
				func(tx noneTx, _ topology.Batch[string]) error {
					for range 2000 {
						words.Send(tx, "", "")
					}
					return nil
				})
			topology.Stage(t, "count", words, topology.Whole,
				func(tx intTx, b topology.Batch[string]) error {
					tx.Put("", tx.Get("")+len(b.Records))
					if len(b.Records) > 100 && b.ID > 1 {
						return errors.New("too large")
					}
					return nil
				})
			t.LimitBatches("count", limit)
			return t
		}
	}
	Run(t, define(500), func(d *Driver) {
		d.Send(lines, "", "")
		wantError(t, d.TryDrain(), "too large")
		d.Restart(define(1))
		d.Drain()
		equal(t, Table[int](d, "count")[""], 2000)
	})
}
