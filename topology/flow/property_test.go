package flow_test

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
	"time"

	"oncelog/internal/testenv"
	"oncelog/topology"
	"oncelog/topology/flow"
	"oncelog/topology/topologytest"
)

// An event knows its key and time, so that results can be checked from their values.
type event struct {
	ID     int
	Key    string
	Millis int64
}

var (
	lefts  = topology.Topic[event]("lefts")
	rights = topology.Topic[event]("rights")
)

func equal[T any](t *testing.T, got, want T) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Fatalf("\ngot  %v\nwant %v", got, want)
	}
}

// A trial is one seeded input. Its events are in the order of their times but for up to disorder.
type trial struct {
	*testing.T
	rng             *rand.Rand
	options         topology.Options
	span            int64 // of a window or a join
	grace, disorder int64
	events          []event
}

func millis(n int64) time.Duration { return time.Duration(n) * time.Millisecond }

// explore calls check for many trials, and requires that some had late records.
func explore(
	t *testing.T, define func(*trial, *topology.Topology),
	check func(*trial, *topologytest.Driver) int,
) {
	late := 0
	for seed := range testenv.Size(24, 1500) {
		rng := rand.New(rand.NewPCG(uint64(seed), 1))
		tr := &trial{T: t, rng: rng, span: 1 + rng.Int64N(40), grace: rng.Int64N(3) * 8}
		tr.disorder = []int64{0, tr.grace, 60}[rng.IntN(3)]
		tr.options = topology.Options{Records: 1 + rng.IntN(20), Depth: 1 + rng.IntN(4)}
		now := int64(100)
		for id := range 150 {
			now += rng.Int64N(4) * rng.Int64N(4)
			key := []string{"a", "b", "", "\x00c", "1:a"}[rng.IntN(5)]
			tr.events = append(tr.events, event{id, key, now - rng.Int64N(tr.disorder+1)})
		}
		topologytest.RunSeed(t, seed, func() *topology.Topology {
			top := topology.New("app", tr.options)
			define(tr, top)
			return top
		}, func(d *topologytest.Driver) {
			tr.send(d)
			n := check(tr, d)
			if n > 0 && tr.disorder <= tr.grace {
				t.Fatalf("%d records are late, and none was behind by more than the grace", n)
			}
			late += n
		})
	}
	if late == 0 {
		t.Error("no record was late")
	}
}

// send deals the events out to the partitions of both topics, as a backlog or in portions.
func (tr *trial) send(d *topologytest.Driver) {
	portion := []int{5, 40, 1000}[tr.rng.IntN(3)]
	for _, e := range tr.events {
		to := []topology.Stream[event]{lefts, rights}[e.ID%2]
		d.SendAt(to, fmt.Sprint(tr.rng.IntN(20)), e, time.UnixMilli(e.Millis))
		if tr.rng.IntN(portion) == 0 {
			d.Drain()
		}
	}
	d.Advance(time.Hour)
}

func keyed(t *topology.Topology, s topology.Stream[event]) *flow.Flow[event] {
	return flow.From(t, s.Name(), s).GroupBy(func(e event) string { return e.Key }).Partitions(2)
}

// merged returns both topics as one flow, behind two stages that overtake each other.
func merged(t *topology.Topology) *flow.Flow[event] {
	both := topology.Between[event](t, "both", 2)
	keyed(t, lefts).To(both)
	keyed(t, rights).To(both)
	return flow.From(t, "merged", both).Partitions(2)
}

// onTime returns the events that are not in the topics of late records.
func (tr *trial) onTime(d *topologytest.Driver, topics ...string) []event {
	events := slices.Clone(tr.events)
	for _, topic := range topics {
		for _, r := range topologytest.Records(d, topology.Topic[event](topic)) {
			i := slices.Index(events, r.Value)
			at, _ := time.Parse(time.RFC3339Nano, string(r.Headers.Get("event-time")))
			if i < 0 || at.UnixMilli() != r.Value.Millis || r.Key != r.Value.Key {
				tr.Fatalf("the late record %v is repeated or changed", r)
			}
			events = slices.Delete(events, i, i+1)
		}
	}
	return events
}

// ids collects the ids of events, sorted.
var ids = flow.Aggregator[event, []int]{
	Add: func(s []int,
		e event) []int {
		return slices.Sorted(slices.Values(append(slices.Clip(s), e.ID)))
	},
	Merge: func(a, b []int) []int { return slices.Sorted(slices.Values(slices.Concat(a, b))) },
}

var windowed = topology.Topic[flow.Windowed[[]int]]("windowed")

type window struct {
	key        string
	start, end int64
}

func (tr *trial) windows(d *topologytest.Driver) map[window][]int {
	all := map[window][]int{}
	for _, r := range topologytest.Records(d, windowed) {
		w := window{r.Key, r.Value.Start.UnixMilli(), r.Value.End.UnixMilli()}
		if all[w] != nil || r.Time.UnixMilli() != w.end-1 {
			tr.Fatalf("%v is repeated, or has the time %v", w, r.Time)
		}
		all[w] = r.Value.Value
	}
	equal(tr.T, len(topologytest.Table[[]byte](d, "windows")), 0)
	return all
}

func TestFixedWindowsEqualAPlainComputation(t *testing.T) {
	for name, hops := range map[string]int64{"tumbling": 1, "hopping": 3} {
		t.Run(name, func(t *testing.T) {
			every := func(tr *trial) int64 { return (tr.span + hops - 1) / hops }
			explore(t, func(tr *trial, t *topology.Topology) {
				w := flow.Hopping(millis(tr.span), millis(every(tr))).Grace(millis(tr.grace))
				flow.Window(merged(t), "windows", w, ids).To(windowed)
			}, func(tr *trial, d *topologytest.Driver) int {
				events := tr.onTime(d, "app-windows-late")
				want := map[window][]int{}
				for _, e := range events {
					for start := int64(0); start <= e.Millis; start += every(tr) {
						if w := (window{e.Key, start, start + tr.span}); e.Millis < w.end {
							want[w] = append(want[w], e.ID)
						}
					}
				}
				equal(tr.T, tr.windows(d), want)
				return len(tr.events) - len(events)
			})
		})
	}
}

func plainSessions(events []event, gap int64) map[window][]int {
	sorted := slices.SortedFunc(slices.Values(events), func(a, b event) int {
		return cmp.Or(cmp.Compare(a.Key, b.Key), cmp.Compare(a.Millis, b.Millis))
	})
	all := map[window][]int{}
	for len(sorted) > 0 {
		n := 1
		for n < len(sorted) && sorted[n].Key == sorted[0].Key &&
			sorted[n].Millis-sorted[n-1].Millis <= gap {
			n++
		}
		w := window{sorted[0].Key, sorted[0].Millis, sorted[n-1].Millis + 1}
		for _, e := range sorted[:n] {
			all[w] = ids.Add(all[w], e)
		}
		sorted = sorted[n:]
	}
	return all
}

func TestSessionsEqualAPlainComputation(t *testing.T) {
	explore(t, func(tr *trial, t *topology.Topology) {
		w := flow.Sessions(millis(tr.span)).Grace(millis(tr.grace))
		flow.Window(merged(t), "windows", w, ids).To(windowed)
	}, func(tr *trial, d *topologytest.Driver) int {
		events := tr.onTime(d, "app-windows-late")
		equal(tr.T, tr.windows(d), plainSessions(events, tr.span))
		return len(tr.events) - len(events)
	})
}

var (
	pairs = topology.Topic[flow.Pair[event, event]]("pairs")
	alone = topology.Topic[event]("alone")
)

func TestJoinEqualsAPlainComputation(t *testing.T) {
	explore(t, func(tr *trial, t *topology.Topology) {
		j := flow.Join(keyed(t, lefts), keyed(t, rights), "join", millis(tr.span), millis(tr.grace))
		j.Pairs.To(pairs)
		j.LeftOnly.To(alone)
		j.RightOnly.To(alone)
	}, func(tr *trial, d *topologytest.Driver) int {
		events := tr.onTime(d, "app-join-late-left", "app-join-late-right")
		want := map[flow.Pair[event, event]]int{}
		wantAlone := map[event]int{}
		for _, e := range events {
			wantAlone[e] = 1
		}
		for _, l := range events {
			for _, r := range events {
				if l.ID%2 == 0 && r.ID%2 == 1 && l.Key == r.Key && l.Key != "" &&
					max(l.Millis-r.Millis, r.Millis-l.Millis) <= tr.span {
					want[flow.Pair[event, event]{Left: l, Right: r}] = 1
					delete(wantAlone, l)
					delete(wantAlone, r)
				}
			}
		}
		got := map[flow.Pair[event, event]]int{}
		for _, r := range topologytest.Records(d, pairs) {
			got[r.Value]++
			equal(tr.T, r.Time.UnixMilli(), max(r.Value.Left.Millis, r.Value.Right.Millis))
		}
		gotAlone := map[event]int{}
		for _, r := range topologytest.Records(d, alone) {
			gotAlone[r.Value]++
			equal(tr.T, r.Time.UnixMilli(), r.Value.Millis+tr.span)
		}
		equal(tr.T, got, want)
		equal(tr.T, gotAlone, wantAlone)
		equal(tr.T, len(topologytest.Table[[]byte](d, "join")), 0)
		return len(tr.events) - len(events)
	})
}

// Whatever a stage sends after its watermark has moved must still be on time for the next one, even
// if that has no grace period.
func TestResultsAreNeverLateInTheNextStage(t *testing.T) {
	counts := topology.Topic[flow.Windowed[int]]("counts")
	count := func(f *flow.Flow[event], name string) {
		f.To(alone)
		flow.Window(f, name, flow.Sessions(time.Millisecond), flow.Count[event]()).To(counts)
	}
	first := func(w flow.Windowed[[]int]) event { return event{ID: w.Value[0]} }
	explore(t, func(tr *trial, t *topology.Topology) {
		span := millis(tr.span)
		grace := millis(tr.grace)
		l := keyed(t, lefts)
		j := flow.Join(l, keyed(t, rights), "join", span, grace)
		count(j.LeftOnly, "next1")
		count(flow.Map(j.Pairs, func(p flow.Pair[event, event]) event { return p.Left }), "next2")
		count(flow.Map(flow.Window(l, "a", flow.Tumbling(span).Grace(grace), ids), first), "next3")
		count(flow.Map(flow.Window(l, "b", flow.Sessions(span).Grace(grace), ids), first), "next4")
	}, func(tr *trial, d *topologytest.Driver) int {
		total := 0
		for _, r := range topologytest.Records(d, counts) {
			total += r.Value.Value
		}
		for i := 1; i <= 4; i++ {
			equal(tr.T, topologytest.Records(d,
				topology.Topic[event](fmt.Sprint("app-next", i, "-late"))), nil)
		}
		equal(tr.T, total, len(topologytest.Records(d, alone)))
		return len(tr.events) - len(tr.onTime(d, "app-join-late-left"))
	})
}

func TestAggregateEqualsAPlainComputation(t *testing.T) {
	updates := topology.Topic[int]("updates")
	words := topology.Topic[int]("numbers")
	topologytest.Run(t, func() *topology.Topology {
		top := topology.New("app", topology.Options{Records: 7})
		odd := flow.From(top, "numbers", words).Filter(func(n int) bool { return n%2 == 1 })
		doubled := flow.Map(odd, func(n int) int { return 2 * n })
		flow.Aggregate(doubled, "sums", flow.Sum(func(n int) int { return n })).To(updates)
		return top
	}, func(d *topologytest.Driver) {
		want := map[string]int{}
		for i := range 100 {
			key := fmt.Sprint(i % 7)
			switch {
			case i%11 == 0:
				d.Send(words, key, nil)
				delete(want, key)
			case i%2 == 1:
				want[key] += 2 * i
				fallthrough
			default:
				d.Send(words, key, i)
			}
		}
		d.Drain()
		equal(t, topologytest.Table[int](d, "sums"), want)
		last := map[string]int{}
		for _, r := range topologytest.Records(d, updates) {
			last[r.Key] = r.Value
			equal(t, r.Tombstone, r.Value == 0)
		}
		maps.DeleteFunc(last, func(_ string, n int) bool { return n == 0 })
		equal(t, last, want)
	})
}

// One call of a timer function takes only some of the entries that are due.
func TestManyEntriesEndAtOnce(t *testing.T) {
	const keys = 1000
	topologytest.RunSeed(t, 1, func() *topology.Topology {
		top := topology.New("app", topology.Options{})
		all := keyed(top, lefts)
		flow.Window(all, "windows", flow.Tumbling(time.Second), ids).To(windowed)
		flow.Join(all, keyed(top, rights), "join", time.Second, 0).LeftOnly.To(alone)
		return top
	}, func(d *topologytest.Driver) {
		for id := range keys {
			d.SendAt(lefts, "", event{id, fmt.Sprint(id), 1}, time.UnixMilli(1))
		}
		d.Advance(time.Hour)
		equal(t, len((&trial{T: t}).windows(d)), keys)
		equal(t, len(topologytest.Records(d, alone)), keys)
		equal(t, len(topologytest.Table[[]byte](d, "join")), 0)
	})
}

func BenchmarkSessionOfOneKey(b *testing.B) {
	for b.Loop() {
		topologytest.RunSeed(b, 1, func() *topology.Topology {
			top := topology.New("app", topology.Options{})
			flow.Window(keyed(top, lefts), "w", flow.Sessions(time.Hour), flow.Count[event]())
			return top
		}, func(d *topologytest.Driver) {
			for range 10_000 {
				d.Send(lefts, "", event{})
			}
			d.Drain()
		})
	}
}
