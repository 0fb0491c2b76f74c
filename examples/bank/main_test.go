package main

import (
	"maps"
	"strconv"
	"strings"
	"testing"

	"oncelog/topology"
	"oncelog/topology/topologytest"
)

func TestTransfersHappenOnceOrAreRejected(t *testing.T) {
	topologytest.Run(t, define, func(d *topologytest.Driver) {
		transfers := topology.Topic[transfer]("transfers")
		d.Send(transfers, "", transfer{To: "ada", Amount: 100})
		d.Drain()
		for i := range 25 { // the balance covers 20
			d.Send(transfers, strconv.Itoa(i), transfer{From: "ada", To: "bob", Amount: 5})
		}
		d.Send(transfers, "", transfer{From: "ada", To: "bob", Amount: -5})
		d.Send(transfers, "", transfer{From: "ada", To: "ada", Amount: 5})
		d.Send(transfers, "", transfer{From: "ada", Amount: 5})
		d.Send(transfers, "", transfer{To: strings.Repeat("x", 2000), Amount: 5})
		d.Send(topology.Topic[string]("transfers"), "", "not JSON")
		d.Drain()

		balances := topologytest.Table[int64](d, "accounts")
		if !maps.Equal(balances, map[string]int64{"ada": 0, "bob": 100}) {
			t.Errorf("balances are %v", balances)
		}
		reasons := map[string]int{}
		for _, r := range topologytest.Records(d, topology.Topic[transfer]("rejected")) {
			reasons[r.Key]++
		}
		if !maps.Equal(reasons, map[string]int{"insufficient funds": 5, "invalid": 4}) {
			t.Errorf("rejections are %v", reasons)
		}
		if dead := d.DeadLetters("route"); len(dead) != 1 {
			t.Errorf("dead-letter records are %v", dead)
		}
	})
}
