package flow_test

import (
	"context"
	"strconv"
	"strings"
	"testing"
	"time"

	"oncelog/topology"
	"oncelog/topology/flow"
	"oncelog/topology/topologytest"
)

// money is a type of which JSON would keep only a part.
type money struct {
	Currency string
	cents    int
}

type centsCodec struct{}

func (centsCodec) Encode(m money) ([]byte, error) { return []byte(strconv.Itoa(m.cents)), nil }

func (centsCodec) Decode(_ context.Context, text []byte) (money, error) {
	cents, err := strconv.Atoi(string(text))
	return money{"EUR", cents}, err
}

var (
	prices   = topology.Topic[money]("prices").With(centsCodec{})
	sumCents = flow.Sum(func(m money) int { return m.cents })
)

func TestOperationsKeepTheCodecOfTheirStream(t *testing.T) {
	topologytest.Run(t, defined(func(t *topology.Topology) {
		all := flow.From(t, "in", prices).Filter(func(money) bool { return true }).
			GroupBy(func(m money) string { return m.Currency }).Partitions(1)
		doubled := flow.Map(all, func(m money) money { return money{"EUR", 2 * m.cents} })
		flow.Aggregate(doubled.With(centsCodec{}), "doubled", sumCents)
		flow.Window(all, "minutes", flow.Tumbling(time.Minute), sumCents).To(perMinute)
		j := flow.Join(all, flow.From(t, "receipts", receipts), "join", time.Second, 0)
		flow.Aggregate(j.LeftOnly, "alone", sumCents)
	}), func(d *topologytest.Driver) {
		d.Send(prices, "", money{cents: 250})
		d.Advance(time.Hour)
		d.SendAt(prices, "", money{cents: 7}, time.UnixMilli(1))
		d.Drain()
		equal(t, topologytest.Table[int](d, "doubled")["EUR"], 514)
		equal(t, topologytest.Table[int](d, "alone")["EUR"], 250)
		equal(t, topologytest.Records(d, perMinute)[0].Value.Value, 250)
		for _, late := range []string{"shop-minutes-late", "shop-join-late-left"} {
			equal(t, topologytest.Records(d, topology.Topic[string](late))[0].Value, "7")
		}
	})
}

func countAs[V any](f *flow.Flow[string]) {
	flow.Aggregate(flow.Map(f, func(string) (v V) { return v }), "a", flow.Count[V]())
}

func TestTypesThatJSONWouldChangeAreRefused(t *testing.T) {
	type tree struct {
		Order
		Children []*tree
		At       time.Time
	}
	type stamped struct {
		time.Time
		Cents int
	}
	type secret struct {
		ID    int
		Cents int `json:"-"`
	}
	type left struct{ Order }
	type right struct{ Order }
	type diamond struct {
		left
		right
	}
	type unreadable struct {
		*left
		ID int
	}
	type Amount struct{ Amount int }
	type sale struct {
		ID string
		Amount
	}
	type twice struct {
		*Order
		Cents int
	}
	keep := flow.Aggregator[string, money]{Add: func(m money, _ string) money { return m }}
	for _, c := range []struct {
		add  func(*flow.Flow[string])
		want string
	}{
		{countAs[tree], ""},
		{countAs[sale], ""},
		{countAs[[]money], "hidden field cents of flow_test.money; change the type, or call"},
		{countAs[stamped], "beside Time"},
		{countAs[secret], "hidden field Cents"},
		{countAs[twice], "both fields with the name Cents"},
		{countAs[diamond], "both fields with the name Order"},
		{countAs[unreadable], "hidden field left"},
		{countAs[map[string]any], "the type of what is in interface {}"},
		{func(f *flow.Flow[string]) { flow.Aggregate(f, "a", keep) }, "MarshalJSON"},
		{func(f *flow.Flow[string]) { flow.Window(f, "a", flow.Tumbling(1e9), keep) }, "cents"},
	} {
		top := topology.New("app", topology.Options{})
		c.add(flow.From(top, "in", visits))
		_, err := top.Plan()
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("got %v, want %q", err, c.want)
		}
	}
}
