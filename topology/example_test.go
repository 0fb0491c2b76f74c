package topology_test

// This file holds the programs of docs/start.md, docs/topologies.md and the package comment.

import (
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

var (
	heartbeats = topology.Topic[string]("heartbeats") // by device
	silent     = topology.Topic[string]("silent")
)

func watchDevices(t *topology.Topology) {
	topology.Stage(t, "watch", heartbeats, topology.Whole,
		func(tx *topology.Tx[string], b topology.Batch[string]) error {
			for _, r := range b.Records {
				tx.Put(r.Key, r.Value)
				tx.SetTimer(r.Key, r.Time.Add(5*time.Minute))
			}
			return nil
		})
	topology.OnTimer(t, "watch", topology.EventTime,
		func(tx *topology.Tx[string], device string) error {
			silent.SendAt(tx, device, tx.Get(device), tx.Due)
			tx.Delete(device)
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

const lastBatch = `SELECT coalesce(max(id), 0) FROM batches WHERE stage = $1 AND lane = $2`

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
	t.LastBatch(stage, func(ctx context.Context, partition int32) (id int64, _ error) {
		err := db.QueryRowContext(ctx, lastBatch, stage, partition).Scan(&id)
		return id, err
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
