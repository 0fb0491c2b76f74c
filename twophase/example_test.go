package twophase_test

import (
	"context"
	"database/sql"
	"fmt"

	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/twophase"
)

func Example() {
	ctx := context.Background()
	database, err := sql.Open("pgx", "postgres://localhost/shop") // import pgx's package stdlib
	if err != nil {
		panic(err)
	}
	db, err := twophase.Open(ctx, database, "shop", kgo.SeedBrokers("localhost:9092"))
	if err != nil {
		panic(err)
	}
	defer db.Close()
	err = db.Do(ctx, func(tx *twophase.Tx) error {
		tx.Produce(&kgo.Record{Topic: "orders", Key: []byte("7"), Value: []byte("paid")})
		_, err := tx.ExecContext(ctx, `UPDATE orders SET state = 'paid' WHERE id = 7`)
		return err
	})
	if err != nil {
		fmt.Println(err)
	}
}
