package main

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"oncelog/topology/topologytest"
)

func TestShop(t *testing.T) {
	topologytest.Run(t, define, func(d *topologytest.Driver) {
		want := func(results ...string) {
			t.Helper()
			var got []string
			for _, r := range topologytest.Records(d, sales) {
				got = append(got,
					fmt.Sprint(r.Key, " ", r.Value.Start.Minute(), " ", r.Value.Value))
			}
			for _, r := range topologytest.Records(d, unpaid) {
				got = append(got, "unpaid "+r.Key)
			}
			if !slices.Equal(got, results) {
				t.Errorf("got %q, want %q", got, results)
			}
		}
		d.Send(payments, "2", payment{"cash"})
		for id := 1; id <= 3; id++ {
			d.Send(orders, fmt.Sprint(id), order{"tea", 100 * id})
		}
		d.Send(payments, "1", payment{"card"})
		d.Advance(2 * time.Minute)
		want("tea 0 300")
		d.Advance(8 * time.Minute)
		want("tea 0 300")
		d.Advance(time.Minute)
		want("tea 0 300", "unpaid 3")
	})
}
