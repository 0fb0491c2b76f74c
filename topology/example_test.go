package topology_test

// This file holds the programs of docs/start.md, docs/topologies.md and the package comment.

import (
	"cmp"
	"context"
	"database/sql"
	"encoding/json"
	"log/slog"
	"os"
	"os/signal"
	"syscall"
	"time"

	"oncelog/topology"
)

type Order struct {
	Customer string
	Cents    int
}

var orders = topology.Topic[Order]("orders")

// sumOrders adds up one batch. It runs for several batches at once.
func sumOrders(_ context.Context, b topology.Batch[Order]) (map[string]int, error) {
	sums := map[string]int{}
	for _, r := range b.Records {
		sums[r.Value.Customer] += r.Value.Cents
	}
	return sums, nil
}

func shop() *topology.Topology {
	t := topology.New("shop", topology.Options{})
	amounts := topology.Between[int](t, "amounts", 8)

	// Route the sums by customer. This stage keeps no state.
	topology.Stage(t, "route", orders, sumOrders,
		func(tx *topology.Tx[topology.None], sums map[string]int) error {
			for customer, cents := range sums {
				amounts.Send(tx, customer, cents)
			}
			return nil
		})

	// Keep a total per customer in a table of ints. Whole passes the batch on as it is.
	topology.Stage(t, "totals", amounts, topology.Whole,
		func(tx *topology.Tx[int], b topology.Batch[int]) error {
			for _, r := range b.Records {
				tx.Put(r.Key, tx.Get(r.Key)+r.Value)
			}
			return nil
		})
	return t
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := shop().Run(ctx); err != nil {
		slog.Error("stopped", "error", err)
		os.Exit(1)
	}
}

var _ = main // needs a broker, so it is only compiled

// tutorialProgram also returns its topology, so that a test can run it without a broker.
func tutorialProgram(ctx context.Context) (*topology.Topology, error) {
	t := topology.New("site", topology.Options{})
	clicks := topology.Topic[string]("clicks")
	topology.Stage(t, "counts", clicks, topology.Whole,
		func(tx *topology.Tx[int], b topology.Batch[string]) error {
			for _, r := range b.Records {
				tx.Put(r.Key, tx.Get(r.Key)+1) // stored in the topic site-counts
			}
			return nil
		})
	err := t.Run(ctx)
	return t, err
}

type Sale struct {
	Order   *Order
	Receipt *string
}

var (
	receipts = topology.Topic[string]("receipts")
	sales    = topology.Topic[Sale]("sales")
)

func joinSales(t *topology.Topology) {
	halves := topology.Between[Sale](t, "halves", 8)
	forwardHalf(t, "left", orders, halves, func(o Order) Sale { return Sale{Order: &o} })
	forwardHalf(t, "right", receipts, halves, func(r string) Sale { return Sale{Receipt: &r} })

	topology.Stage(t, "unmatched", halves, topology.Whole,
		func(tx *topology.Tx[Sale], b topology.Batch[Sale]) error {
			for _, r := range b.Records {
				sale := tx.Get(r.Key)
				sale.Order = cmp.Or(r.Value.Order, sale.Order)
				sale.Receipt = cmp.Or(r.Value.Receipt, sale.Receipt)
				if sale.Order == nil || sale.Receipt == nil {
					tx.Put(r.Key, sale)
				} else {
					tx.Delete(r.Key)
					sales.Send(tx, r.Key, sale)
				}
			}
			return nil
		})
}

func forwardHalf[V any](t *topology.Topology, name string,
	from topology.Stream[V], to topology.Stream[Sale], wrap func(V) Sale,
) {
	topology.Stage(t, name, from, topology.Whole,
		func(tx *topology.Tx[topology.None], b topology.Batch[V]) error {
			for _, r := range b.Records {
				to.Send(tx, r.Key, wrap(r.Value))
			}
			return nil
		})
}

var (
	visits    = topology.Topic[string]("visits")
	perMinute = topology.Topic[int]("per-minute")
)

func countPerMinute(t *topology.Topology) {
	const grace = 10 * time.Second
	minute := func(at time.Time) string { return at.Format("2006-01-02T15:04") }

	topology.Stage(t, "windows", visits, topology.Whole,
		func(tx *topology.Tx[int], b topology.Batch[string]) error {
			for _, r := range b.Records {
				key := minute(r.Time) + " " + r.Key
				tx.Put(key, tx.Get(key)+1)
			}
			firstOpen := minute(tx.Time.Add(-grace))
			for key, count := range tx.All("") { // oldest first
				if key >= firstOpen {
					break
				}
				perMinute.Send(tx, key, count)
				tx.Delete(key)
			}
			return nil
		})
}

const addTotals = `
	WITH fresh AS (
		INSERT INTO batches VALUES ($1, $2, $3)
		ON CONFLICT (stage, lane) DO UPDATE SET id = excluded.id WHERE batches.id < excluded.id
		RETURNING id
	)
	INSERT INTO totals SELECT key, value::bigint FROM fresh, json_each_text($4) ORDER BY key
	ON CONFLICT (customer) DO UPDATE SET cents = totals.cents + excluded.cents`

func exportTotals(t *topology.Topology, db *sql.DB) {
	const stage = "export"
	topology.Outside(t, stage, orders, sumOrders,
		func(tx *topology.Tx[topology.None], sums map[string]int) error {
			rows, err := json.Marshal(sums)
			if err != nil {
				return err
			}
			_, err = db.ExecContext(tx.Context(), addTotals,
				stage, tx.Partition, tx.ID, string(rows))
			return err
		})
}

var (
	accepted = topology.Topic[Order]("accepted")
	rejected = topology.Topic[Order]("rejected")
)

func screening() *topology.Topology {
	t := topology.New("screening", topology.Options{DeadLetters: true})
	topology.Stage(t, "check", orders, topology.Whole,
		func(tx *topology.Tx[topology.None], b topology.Batch[Order]) error {
			for _, r := range b.Records {
				if r.Value.Cents > 0 {
					accepted.Send(tx, r.Key, r.Value)
				} else {
					rejected.Send(tx, r.Key, r.Value)
				}
			}
			return nil
		})
	return t
}
