package compat

import (
	"database/sql"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/twophase"
)

// This is only compiled, because it needs PostgreSQL. It uses every name of the package.
func Example_twophase() {
	database := must(sql.Open("pgx", "postgres://localhost/shop"))
	var db *twophase.DB = must(twophase.Open(ctx, database, "shop", kgo.SeedBrokers("localhost")))
	defer db.Close()
	err := db.Do(ctx, func(tx *twophase.Tx) error {
		var state string
		check(tx.QueryRowContext(ctx, `SELECT state FROM orders WHERE id = $1`, 7).Scan(&state))
		check(must(tx.QueryContext(ctx, `SELECT id FROM orders WHERE state = $1`, state)).Close())
		check(must(tx.PrepareContext(ctx, `DELETE FROM orders WHERE id = $1`)).Close())
		tx.Produce(&kgo.Record{Topic: "orders", Value: []byte("paid")})
		_, err := tx.ExecContext(ctx, `UPDATE orders SET state = 'paid' WHERE id = $1`, 7)
		return err
	})
	fmt.Println(errors.Is(err, twophase.ErrUnknown), errors.Is(err, twophase.ErrRecordsLost))
}
