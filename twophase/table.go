package twophase

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
)

const (
	createTable = `CREATE TABLE IF NOT EXISTS twophase_writers (
	id text PRIMARY KEY, application text NOT NULL, cluster_id text NOT NULL,
	epoch smallint NOT NULL, closed boolean NOT NULL, updated timestamptz NOT NULL DEFAULT now()
)`
	// rowLifetime is how long an unused row stays open, and then how long it stays closed.
	rowLifetime = `interval '1 hour'`
	// durable makes the commit wait for the disk, whatever the session's setting.
	durable = `CASE WHEN current_setting('synchronous_commit') = 'off'
		THEN set_config('synchronous_commit', 'on', true) END`
	// limited ends the session of a writer that vanishes while it locks its row.
	limited = `set_config('idle_in_transaction_session_timeout', '15s', true)`

	noEpoch      int16 = -1 // the writer has not committed yet
	unknownEpoch int16 = -2 // its row had been removed, or cannot be read
)

var errSettled = errors.New("the producer has stalled, and another instance has taken it over")

// A table holds a row for each writer. It is immutable after open.
type table struct {
	db          *sql.DB
	name        string // quoted, with its schema, because a transaction may change search_path
	application string
	cluster     string // other brokers would report that the writers have no open transaction
}

type row struct {
	id              string
	epoch           int16
	closed, expired bool
}

// open finds or creates the table.
func (t *table) open(ctx context.Context) error {
	find := func() error {
		return t.db.QueryRowContext(ctx, `SELECT relnamespace::regnamespace || '.twophase_writers'
			FROM pg_class WHERE oid = to_regclass('twophase_writers')`).Scan(&t.name)
	}
	if err := find(); !errors.Is(err, sql.ErrNoRows) {
		return err
	}
	// The statement fails if another instance does the same.
	_, createErr := t.db.ExecContext(ctx, createTable)
	if err := find(); err != nil {
		return fmt.Errorf("%w; have an owner of the schema run: %s", cmp.Or(createErr, err),
			createTable)
	}
	return nil
}

func (t *table) add(ctx context.Context, id string) error {
	_, err := t.db.ExecContext(ctx, `INSERT INTO `+t.name+`
		(id, application, cluster_id, epoch, closed) VALUES ($1, $2, $3, $4, false)
		RETURNING `+durable, id, t.application, t.cluster, noEpoch)
	return err
}

// store sets a writer's epoch, and locks its row until tx ends.
func (t *table) store(ctx context.Context, tx *sql.Tx, id string, epoch int16) error {
	err := tx.QueryRowContext(ctx, `UPDATE `+t.name+` SET epoch = $2, updated = now()
		WHERE id = $1 AND NOT closed RETURNING `+durable+`, `+limited,
		id, epoch).Scan(new(any), new(any))
	if errors.Is(err, sql.ErrNoRows) {
		return errSettled
	}
	return err
}

// close makes a writer's epoch final, and returns it. It restores a removed row, so that the
// transaction of a writer that was paused for hours is still aborted.
func (t *table) close(ctx context.Context, id string) (epoch int16, err error) {
	err = t.db.QueryRowContext(ctx, `INSERT INTO `+t.name+` AS w
		(id, application, cluster_id, epoch, closed) VALUES ($1, $2, $3, $4, true)
		ON CONFLICT (id) DO UPDATE SET closed = true, updated = now()
		RETURNING w.epoch, `+durable,
		id, t.application, t.cluster, unknownEpoch).Scan(&epoch, new(any))
	return epoch, err
}

func (t *table) remove(ctx context.Context, id string) error {
	_, err := t.db.ExecContext(ctx, `DELETE FROM `+t.name+` WHERE id = $1`, id)
	return err
}

// rows returns the writers of all instances of the application.
func (t *table) rows(ctx context.Context) (all []row, err error) {
	rows, err := t.db.QueryContext(ctx, `SELECT id, epoch, closed,
		updated < now() - `+rowLifetime+`
		FROM `+t.name+` WHERE application = $1 AND cluster_id = $2`, t.application, t.cluster)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	for rows.Next() {
		var r row
		if err := rows.Scan(&r.id, &r.epoch, &r.closed, &r.expired); err != nil {
			return nil, err
		}
		all = append(all, r)
	}
	return all, rows.Err()
}
