package flow_test

// This file holds programs of docs/topologies.md, with their tests.

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"oncelog/topology"
	"oncelog/topology/flow"
	"oncelog/topology/topologytest"
)

type Order struct {
	Customer string
	Cents    int
}

var orders = topology.Topic[Order]("orders")

func shop() *topology.Topology {
	t := topology.New("shop", topology.Options{})
	byCustomer := flow.From(t, "orders", orders).
		Filter(func(o Order) bool { return o.Cents > 0 }).
		GroupBy(func(o Order) string { return o.Customer })
	flow.Aggregate(byCustomer, "totals", flow.Sum(func(o Order) int { return o.Cents }))
	return t
}

func TestShop(t *testing.T) {
	topologytest.Run(t, shop, func(d *topologytest.Driver) {
		d.Send(orders, "order-1", Order{"ada", 250})
		d.Send(orders, "order-2", Order{"ada", 100})
		d.Drain()
		if got := topologytest.Table[int](d, "totals")["ada"]; got != 350 {
			t.Errorf("total is %d, want 350", got)
		}
	})
}

func defined(add func(*topology.Topology)) func() *topology.Topology {
	return func() *topology.Topology {
		t := topology.New("shop", topology.Options{DeadLetters: true})
		add(t)
		return t
	}
}

var (
	visits    = topology.Topic[string]("visits") // by page
	perMinute = topology.Topic[flow.Windowed[int]]("per-minute")
)

func countPerMinute(t *topology.Topology) {
	minutes := flow.Tumbling(time.Minute).Grace(10 * time.Second)
	flow.Window(flow.From(t, "visits", visits), "minutes", minutes, flow.Count[string]()).
		To(perMinute)
}

func TestWindowClosesWhenTimePasses(t *testing.T) {
	topologytest.Run(t, defined(countPerMinute), func(d *topologytest.Driver) {
		d.Send(visits, "home", "visit")
		d.Send(visits, "home", "visit")
		d.Advance(2 * time.Minute)
		if got := topologytest.Records(d, perMinute); len(got) != 1 || got[0].Value.Value != 2 {
			t.Errorf("the results are %v", got)
		}
	})
}

func TestWindowSendsOneResultAndRoutesLateRecords(t *testing.T) {
	topologytest.Run(t, defined(countPerMinute), func(d *topologytest.Driver) {
		d.CreateTopic(visits, 1)
		visit := func(seconds int64) (results []int) {
			d.SendAt(visits, "home", fmt.Sprint(seconds), time.Unix(seconds, 0))
			d.Drain()
			for _, r := range topologytest.Records(d, perMinute) {
				results = append(results, r.Value.Value)
			}
			return results
		}
		equal(t, [][]int{visit(1), visit(69), visit(59)}, [][]int{nil, nil, nil})
		equal(t, [][]int{visit(70), visit(30)}, [][]int{{2}, {2}})
		late := topologytest.Records(d, topology.Topic[string]("shop-minutes-late"))
		equal(t, []any{len(late), late[0].Value}, []any{1, "30"})
	})
}

var (
	receipts = topology.Topic[string]("receipts")
	sales    = topology.Topic[flow.Pair[Order, string]]("sales")
	unpaid   = topology.Topic[Order]("unpaid")
)

func joinSales(t *topology.Topology) {
	paid := flow.Join(flow.From(t, "open", orders), flow.From(t, "receipts", receipts),
		"paid", 10*time.Minute, 10*time.Second)
	paid.Pairs.To(sales)
	paid.LeftOnly.To(unpaid)
}

func TestUpgradeKeepsTablesAndReplaysForNewStages(t *testing.T) {
	topologytest.Run(t, shop, func(d *topologytest.Driver) {
		d.Send(orders, "order-1", Order{"ada", 250})
		d.Drain()
		d.Restart(func() *topology.Topology {
			next := shop()
			joinSales(next)
			return next
		})
		d.Send(receipts, "order-1", "card")
		d.Drain() // the new stages see order-1, and totals does not count it again
		equal(t, topologytest.Table[int](d, "totals"), map[string]int{"ada": 250})
		equal(t, topologytest.Records(d, sales)[0].Value.Right, "card")
	})
}

func TestJoinPassesHeadersOn(t *testing.T) {
	topologytest.Run(t, defined(joinSales), func(d *topologytest.Driver) {
		trace := func(id string) topology.Headers {
			return topology.Headers{}.With("traceparent", []byte(id))
		}
		for _, id := range []string{"1", "2"} {
			topologytest.SendRecord(d, orders, topology.Record[Order]{Key: id, Headers: trace(id)})
		}
		d.Drain()
		topologytest.SendRecord(d, receipts, topology.Record[string]{Key: "1", Headers: trace("3")})
		d.Advance(time.Hour)
		equal(t, topologytest.Records(d, sales)[0].Headers, trace("3"))
		equal(t, topologytest.Records(d, unpaid)[0].Headers, trace("2"))
	})
}

var (
	cities     = topology.Topic[string]("cities") // compacted, by customer
	deliveries = topology.Topic[string]("deliveries")
)

func addCities(t *topology.Topology) {
	flow.Lookup(flow.From(t, "deliver", orders), cities,
		func(o Order) string { return o.Customer },
		func(o Order, city string, found bool) string { return o.Customer + " in " + city },
	).To(deliveries)
}

func TestLookupFindsTheCurrentRow(t *testing.T) {
	topologytest.Run(t, defined(addCities), func(d *topologytest.Driver) {
		d.Send(orders, "1", Order{"ada", 1})
		d.Send(cities, "ada", "Oslo")
		d.Drain()
		d.Send(cities, "ada", nil)
		d.Send(orders, "1", Order{"ada", 1})
		d.Drain()
		got := topologytest.Records(d, deliveries)
		equal(t, []string{got[0].Value, got[1].Value}, []string{"ada in Oslo", "ada in "})
	})
}

func TestTimeMayComeFromTheValue(t *testing.T) {
	define := defined(func(t *topology.Topology) {
		stamped := lefts.TimeFrom(func(e event) time.Time { return time.UnixMilli(e.Millis) })
		flow.Window(flow.From(t, "in", stamped), "windows", flow.Tumbling(time.Second),
			ids).To(windowed)
	})
	topologytest.Run(t, define, func(d *topologytest.Driver) {
		d.CreateTopic(lefts, 1)
		for id, millis := range []int64{1, 999, -1, 1000} {
			d.Send(lefts, "", event{ID: id, Millis: millis})
		}
		d.Drain()
		equal(t, topologytest.Records(d, windowed)[0].Value.Value, []int{0, 1})
		equal(t, len(d.DeadLetters("in")), 1)
	})
}

func TestRecordThatAnOperationCannotTakeIsADeadLetter(t *testing.T) {
	define := defined(func(t *topology.Topology) {
		checked := flow.From(t, "in", visits).Filter(func(v string) bool {
			if v == "poison" {
				panic(errors.New("no"))
			}
			return true
		})
		flow.Aggregate(checked, "counts", flow.Count[string]())
	})
	topologytest.Run(t, define, func(d *topologytest.Driver) {
		d.Send(visits, "a", "poison")
		d.Send(visits, "\x00", "visit")
		d.Send(visits, strings.Repeat("a", 901), "visit")
		d.Send(visits, "a", "visit")
		d.Drain()
		equal(t, topologytest.Table[int](d, "counts"), map[string]int{"a": 1})
		equal(t, len(d.DeadLetters("in")), 3)
	})
}

func TestBadDefinitionsAreNamed(t *testing.T) {
	count := flow.Count[string]()
	window := func(w flow.Windows, a flow.Aggregator[string, int]) func(*flow.Flow[string]) {
		return func(f *flow.Flow[string]) { flow.Window(f, "w", w, a) }
	}
	for want, add := range map[string]func(*flow.Flow[string]){
		"must last from 1ms":    window(flow.Windows{}, count),
		"cannot begin every 2s": window(flow.Hopping(time.Second, 2*time.Second), count),
		"grace period is -1s":   window(flow.Tumbling(time.Second).Grace(-time.Second), count),
		"for sessions Merge": window(flow.Sessions(time.Second),
			flow.Aggregator[string, int]{Add: count.Add}),
		"join within is -1ns": func(f *flow.Flow[string]) { flow.Join(f, f, "j", -1, 0) },
		"0 partitions": func(f *flow.Flow[string]) {
			flow.Aggregate(f.Partitions(0), "a",
				count)
		},
	} {
		top := topology.New("app", topology.Options{})
		add(flow.From(top, "in", visits))
		if _, err := top.Plan(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

// The lane has no input while the program has the window, and the window gets no further bundle.
func TestWindowThatWasLeftOutSendsNoResult(t *testing.T) {
	without := defined(func(t *topology.Topology) { flow.From(t, "visits", visits) })
	topologytest.Run(t, defined(countPerMinute), func(d *topologytest.Driver) {
		d.Drain()
		d.Restart(without)
		d.Send(visits, "home", "visit")
		d.Drain()
		d.Restart(defined(countPerMinute))
		d.Send(visits, "home", nil) // it only moves the watermark
		if err := d.TryDrain(); !strings.Contains(fmt.Sprint(err), "are missing before offset") {
			t.Errorf("got %v", err)
		}
	})
}

func TestWindowAddedBehindAQuietSourceCloses(t *testing.T) {
	relay := func(t *topology.Topology) topology.Stream[string] {
		relayed := topology.Between[string](t, "relayed", 1)
		flow.From(t, "relay", visits).To(relayed)
		return relayed
	}
	topologytest.Run(t, defined(func(t *topology.Topology) { relay(t) }),
		func(d *topologytest.Driver) {
			d.Send(visits, "home", "visit")
			d.Drain()
			d.Restart(defined(func(t *topology.Topology) {
				flow.Window(flow.From(t, "again", relay(t)), "minutes", flow.Tumbling(time.Minute),
					flow.Count[string]()).To(perMinute)
			}))
			d.Advance(time.Hour)
			equal(t, len(topologytest.Records(d, perMinute)), 1)
		})
}
