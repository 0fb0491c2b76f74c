package twophase

import (
	"context"
	"database/sql"

	"github.com/twmb/franz-go/pkg/kgo"
)

// A Tx is the transaction of one call of [DB.Do], and is owned by that call's function. Its
// statements must not end the transaction.
type Tx struct {
	sql     *sql.Tx
	records []*kgo.Record
}

// Produce adds records to the transaction. They are sent after the function has returned, while its
// row locks are still held. So the records of calls that lock the same row keep their order.
// A rollback to a savepoint does not take them back, so add them after it is released.
func (tx *Tx) Produce(records ...*kgo.Record) {
	for _, r := range records {
		// The client modifies a record, which would spoil it for another attempt.
		tx.records = append(tx.records, &kgo.Record{
			Topic: r.Topic, Partition: r.Partition, Timestamp: r.Timestamp,
			Key: r.Key, Value: r.Value, Headers: r.Headers,
		})
	}
}

// ExecContext is [sql.Tx.ExecContext].
func (tx *Tx) ExecContext(ctx context.Context, query string, args ...any) (sql.Result, error) {
	return tx.sql.ExecContext(ctx, query, args...)
}

// QueryContext is [sql.Tx.QueryContext].
func (tx *Tx) QueryContext(ctx context.Context, query string, args ...any) (*sql.Rows, error) {
	return tx.sql.QueryContext(ctx, query, args...)
}

// QueryRowContext is [sql.Tx.QueryRowContext].
func (tx *Tx) QueryRowContext(ctx context.Context, query string, args ...any) *sql.Row {
	return tx.sql.QueryRowContext(ctx, query, args...)
}

// PrepareContext is [sql.Tx.PrepareContext].
func (tx *Tx) PrepareContext(ctx context.Context, query string) (*sql.Stmt, error) {
	return tx.sql.PrepareContext(ctx, query)
}
