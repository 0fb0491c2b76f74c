package main

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"os"
	"os/signal"

	_ "github.com/jackc/pgx/v5/stdlib"
	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/twophase"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	if err := run(ctx, os.Args[1:]); err != nil && ctx.Err() == nil {
		fmt.Fprintln(os.Stderr, "orders:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string) error {
	placing := len(args) == 3 && args[0] == "place"
	if !placing && (len(args) != 1 || args[0] != "pay") {
		return errors.New("usage: orders place ID CENTS | orders pay")
	}
	brokers := kgo.SeedBrokers(cmp.Or(os.Getenv("ONCELOG_BOOTSTRAP_SERVER"), "localhost:9092"))
	database, err := sql.Open("pgx", "")
	if err != nil {
		return err
	}
	defer database.Close()
	db, err := twophase.Open(ctx, database, "shop", brokers)
	if err != nil {
		return err
	}
	defer db.Close()
	if placing {
		return db.Do(ctx, func(tx *twophase.Tx) error { return place(ctx, tx, args[1], args[2]) })
	}
	return payAll(ctx, db, brokers)
}

func place(ctx context.Context, tx *twophase.Tx, id, cents string) error {
	tx.Produce(&kgo.Record{Topic: "orders", Key: []byte(id), Value: []byte(cents)})
	_, err := tx.ExecContext(ctx, `INSERT INTO orders VALUES ($1, $2)`, id, cents)
	return err
}

func payAll(ctx context.Context, db *twophase.DB, brokers kgo.Opt) error {
	orders, err := kgo.NewClient(brokers, kgo.ConsumerGroup("payments"),
		kgo.ConsumeTopics("orders"), kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.AutoCommitMarks())
	if err != nil {
		return err
	}
	defer orders.Close()
	for {
		fetches := orders.PollFetches(ctx)
		for order := range fetches.RecordsAll() {
			err := db.Do(ctx, func(tx *twophase.Tx) error { return pay(ctx, tx, order) })
			if err != nil {
				return err
			}
			orders.MarkCommitRecords(order)
		}
		if err := fetches.Err(); err != nil {
			return err
		}
	}
}

func pay(ctx context.Context, tx *twophase.Tx, order *kgo.Record) error {
	err := tx.QueryRowContext(ctx, `INSERT INTO payments VALUES ($1) ON CONFLICT DO NOTHING
		RETURNING order_id`, string(order.Key)).Scan(new(string))
	if errors.Is(err, sql.ErrNoRows) {
		return nil // The order was handled before.
	}
	if err != nil {
		return err
	}
	result := "paid"
	err = tx.QueryRowContext(ctx, `UPDATE account SET cents = cents - $1 WHERE cents >= $1
		RETURNING cents`, string(order.Value)).Scan(new(int64))
	if errors.Is(err, sql.ErrNoRows) {
		result = "declined"
		err = nil
	}
	tx.Produce(&kgo.Record{Topic: "payments", Key: order.Key, Value: []byte(result)})
	return err
}
