package main

import (
	"cmp"
	"context"
	"log/slog"
	"os"
	"regexp"

	"oncelog/topology"
)

type transfer struct {
	ID, From, To string // a deposit has no From
	Amount       int32
}

func main() {
	slog.Error("stopped", "error", define().Run(context.Background()))
	os.Exit(1)
}

func define() *topology.Topology {
	t := topology.New("bank", topology.Options{DeadLetters: true})
	legs := topology.Between[transfer](t, "legs", 4)
	rejected := topology.Topic[transfer]("rejected")
	valid := regexp.MustCompile(`^\w{0,64} \w{1,64}$`).MatchString
	topology.Stage(t, "route", topology.Topic[transfer]("transfers"), topology.Whole,
		func(tx *topology.Tx[topology.None], b topology.Batch[transfer]) error {
			for _, r := range b.Records {
				if v := r.Value; v.Amount > 0 && v.From != v.To && valid(v.From+" "+v.To) {
					legs.Send(tx, cmp.Or(v.From, v.To), v)
				} else {
					rejected.Send(tx, "invalid", v)
				}
			}
			return nil
		})
	topology.Stage(t, "accounts", legs, topology.Whole,
		func(tx *topology.Tx[int64], b topology.Batch[transfer]) error {
			for _, r := range b.Records { // the key is the account that this leg changes
				balance := tx.Get(r.Key)
				amount := int64(r.Value.Amount)
				if r.Key == r.Value.To {
					tx.Put(r.Key, balance+amount)
				} else if balance >= amount {
					tx.Put(r.Key, balance-amount)
					legs.Send(tx, r.Value.To, r.Value)
				} else {
					rejected.Send(tx, "insufficient funds", r.Value)
				}
			}
			return nil
		})
	return t
}
