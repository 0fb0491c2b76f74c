package twophase

import (
	"cmp"
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"time"
)

const (
	createTable = `CREATE TABLE IF NOT EXISTS twophase_writers (
	id text PRIMARY KEY, application text NOT NULL, cluster_id text NOT NULL,
	epoch smallint NOT NULL, closed boolean NOT NULL, updated timestamptz NOT NULL DEFAULT now()
)`
	// rowLifetime is how long an unused row stays open, and then how long it stays closed.
	rowLifetime = `interval '1 hour'`
	// remembered is how long the brokers surely know an unused id. Their default is seven days.
	remembered = `interval '6 days'`
	// markSuffix follows the application in the row of a writer that has ended. Sweeps skip such a
	// mark, which stays until the brokers have forgotten the writer.
	markSuffix = " (ended)"
	// durable makes the commit wait for the disk and the synchronous standbys, whatever the
	// session's setting.
	durable = `CASE WHEN current_setting('synchronous_commit') IN ('off', 'local')
		THEN set_config('synchronous_commit', 'on', true) END`
	// limited ends the session of a writer that vanishes while it locks its row.
	limited = `set_config('idle_in_transaction_session_timeout', '15s', true)`
	// standbys is the number of connected standbys, or -1 if commits wait for none. Only a
	// privileged user can see what they have received.
	standbys = `CASE WHEN current_setting('synchronous_standby_names') = '' THEN -1
		ELSE (SELECT count(*) FROM pg_stat_get_wal_senders()) END`
	// flushed is like durable, but never waits until a standby has applied the commit.
	flushed = `set_config('synchronous_commit', 'on', true)`
	// slowCommit is above the round trip to a distant standby, and below the time after which a
	// watchdog cancels a statement.
	slowCommit = 500 * time.Millisecond
	// loaded holds for a row that is no younger than the primary key, which a dump adds after the
	// rows. The age of a very old key may have wrapped around.
	loaded = `EXISTS (SELECT FROM pg_constraint k WHERE conrelid = w.tableoid AND contype = 'p'
		AND age(k.xmin) BETWEEN 0 AND age(w.xmin))`

	noEpoch      int16 = -1 // the writer has not committed yet
	unknownEpoch int16 = -2 // its row had been removed, or cannot be read
)

var (
	errSettled = errors.New("the producer has stalled, and another instance has taken it over, " +
		"or the database has lost its commits")
	errOtherDatabase = errors.New("the connection now leads to another database")
)

// A table holds a row for each writer. It is immutable after open.
type table struct {
	db          *sql.DB
	name        string // quoted, with its schema, because a transaction may change search_path
	application string
	// marker names the table's history. A physical standby has the same origin, and a copy from a
	// dump has another. Each decision checks it, because a new connection may lead elsewhere.
	marker marker
}

type row struct {
	id, cluster     string
	epoch           int16
	used            int16 // the last epoch that its writer has committed or aborted
	closed, expired bool
	loaded          bool // It has come from a dump, and has not been updated since.
	touched         bool // by a later transaction than its own, as by an update that is undone
	mark            bool
	old             bool // The brokers may have forgotten the writer.
}

// open finds or creates the table.
func (t *table) open(ctx context.Context) error {
	var literal, user string
	var mayIdentify, logged bool
	find := func() error {
		return t.db.QueryRowContext(ctx, `SELECT relnamespace::regnamespace || '.twophase_writers',
			quote_literal(relnamespace::regnamespace || '.twophase_writers'),
			has_function_privilege('pg_control_system()', 'EXECUTE'), quote_ident(current_user),
			relpersistence = 'p' FROM pg_class WHERE oid = to_regclass('twophase_writers')`,
		).Scan(&t.name, &literal, &mayIdentify, &user, &logged)
	}
	err := find()
	if errors.Is(err, sql.ErrNoRows) {
		// The statement fails if another instance does the same.
		_, createErr := t.db.ExecContext(ctx, createTable)
		err = find()
		if err != nil {
			err = fmt.Errorf("%w; have an owner of the schema run: %s; GRANT SELECT, INSERT, "+
				"UPDATE, DELETE ON twophase_writers TO the user", cmp.Or(createErr, err),
				createTable)
		}
	}
	if err != nil {
		return err
	}
	if !logged {
		return t.unlogged()
	}
	if !mayIdentify { // Two servers that have loaded a dump may have the same OIDs.
		return fmt.Errorf("the database cannot be told from a copy of it; have a superuser run: "+
			"GRANT EXECUTE ON FUNCTION pg_control_system TO %s;", user)
	}
	t.marker = newMarker(t.name, literal)
	return nil
}

func (t *table) unlogged() error {
	return fmt.Errorf("a crash of the database would lose the decisions; have the table's "+
		"owner run: ALTER TABLE %s SET LOGGED;", t.name)
}

// alone runs the library's own statements in a transaction. Its isolation is READ COMMITTED, so
// that they take no predicate lock that would make the application's transactions fail.
func (t *table) alone(ctx context.Context, statements func(*sql.Tx) error) error {
	tx, err := t.db.BeginTx(ctx, &sql.TxOptions{Isolation: sql.LevelReadCommitted})
	if err != nil {
		return err
	}
	defer tx.Rollback()
	if err := statements(tx); err != nil {
		return err
	}
	// A commit that is cancelled while it waits for a standby reports success.
	return cmp.Or(tx.Commit(), ctx.Err())
}

// confirmed repeats a write until the synchronous standbys have it, and so all earlier commits. The
// write selects flushed, and returns the value of standbys.
//
// A commit whose wait is cancelled succeeds, with a warning that database/sql drops. So a commit
// counts only if a standby was connected, and it was too fast for a watchdog.
func (t *table) confirmed(ctx context.Context, write func(*sql.Tx) (int, error)) error {
	for again := false; ; again = true {
		var connected int
		var written time.Time
		err := t.alone(ctx, func(tx *sql.Tx) (err error) {
			connected, err = write(tx)
			written = time.Now()
			return err
		})
		if err != nil && again {
			return fmt.Errorf("no synchronous standby has confirmed a commit in time: %w", err)
		}
		if err != nil || connected < 0 || connected > 0 && time.Since(written) < slowCommit {
			return err
		}
	}
}

func (t *table) identify(ctx context.Context) (origin, place string, err error) {
	err = t.alone(ctx, func(tx *sql.Tx) error {
		origin, place, err = t.marker.identify(ctx, tx)
		return err
	})
	return origin, place, err
}

func (t *table) add(ctx context.Context, id, cluster string) error {
	return t.alone(ctx, func(tx *sql.Tx) error {
		_, err := tx.ExecContext(ctx, `INSERT INTO `+t.name+`
			(id, application, cluster_id, epoch, closed) VALUES ($1, $2, $3, $4, false)
			RETURNING `+durable, id, t.application, cluster, noEpoch)
		return err
	})
}

// store sets a writer's epoch and counts, and locks its row until tx ends. It reports whether the
// commit will wait for a standby. After an error, tx must be rolled back.
//
// It refuses a row that has lost a commit, because the audit needs that evidence.
//
// An UPDATE would scan the table, and so conflict with every other serializable transaction. So
// would reading the marker, which it therefore does only if the server has changed or restarted.
func (t *table) store(
	ctx context.Context, tx *sql.Tx, w *writer, c counts,
) (replicated bool, err error) {
	var closed, logged bool
	var place string
	err = tx.QueryRowContext(ctx, `WITH counts AS (INSERT INTO `+t.name+`
		(id, application, cluster_id, epoch, closed) VALUES ($4, $5, $6, $2, true)
		ON CONFLICT (id) DO UPDATE SET cluster_id = $6, epoch = $2, updated = now())
		INSERT INTO `+t.name+` AS w
		(id, application, cluster_id, epoch, closed) VALUES ($1, '', '', $2, true)
		ON CONFLICT (id) DO UPDATE SET epoch = $2, updated = now(),
		closed = w.closed OR w.epoch < $3
		RETURNING w.closed, `+t.marker.place()+`,
		current_setting('synchronous_standby_names') <> '',
		(SELECT relpersistence = 'p' FROM pg_class WHERE oid = w.tableoid),
		`+durable+`, `+limited, w.id, w.epoch, w.committed,
		w.id+countsSuffix, t.application+countsSuffix, c.String(),
	).Scan(&closed, &place, &replicated, &logged, new(any), new(any))
	origin := w.origin
	if err == nil && place != w.place {
		err = tx.QueryRowContext(ctx, `SELECT `+t.marker.origin()).Scan(&origin)
	}
	switch {
	case err != nil:
		return false, err
	case !logged:
		return false, t.unlogged()
	case origin != w.origin:
		return false, errOtherDatabase
	case closed:
		return false, errSettled
	}
	w.place = place
	return replicated, nil
}

// confirm returns once the standbys have all earlier commits.
func (t *table) confirm(ctx context.Context, w *writer) error {
	return t.confirmed(ctx, func(tx *sql.Tx) (connected int, err error) {
		// After a failover to a standby that lacks the commit, the row has an earlier epoch.
		err = tx.QueryRowContext(ctx, `UPDATE `+t.name+` SET updated = now()
			WHERE id = $1 AND epoch = $2 RETURNING `+standbys+`, `+flushed,
			w.id, w.epoch).Scan(&connected, new(any))
		return connected, err
	})
}

// close makes a writer's epoch final, and returns it. It restores a missing row, so that the
// transaction is still aborted if its writer was paused for hours, or was lost in a failover. It
// fails unless the table has the given origin. An old row stays old, so that the audit does not
// take an expired id for a loss.
func (t *table) close(ctx context.Context, id, cluster, origin string) (epoch int16, err error) {
	err = t.confirmed(ctx, func(tx *sql.Tx) (connected int, err error) {
		var found string
		err = tx.QueryRowContext(ctx, `INSERT INTO `+t.name+` AS w
			(id, application, cluster_id, epoch, closed) VALUES ($1, $2, $3, $4, true)
			ON CONFLICT (id) DO UPDATE SET closed = true,
			updated = CASE WHEN w.updated < now() - `+remembered+` THEN w.updated ELSE now() END
			RETURNING w.epoch, `+t.marker.origin()+`, `+standbys+`, `+flushed,
			id, t.application, cluster, unknownEpoch).Scan(&epoch, &found, &connected, new(any))
		if err == nil && found != origin {
			err = errOtherDatabase
		}
		return connected, err
	})
	return epoch, err
}

// end turns a writer's row into a mark. It is as old as the writer's last use, if that is known.
// Only the age counts, because the database has another clock.
func (t *table) end(ctx context.Context, id string, used time.Time) error {
	age := sql.NullInt64{Int64: max(time.Since(used).Milliseconds(), 0), Valid: !used.IsZero()}
	return t.alone(ctx, func(tx *sql.Tx) error {
		_, err := tx.ExecContext(ctx, `UPDATE `+t.name+` SET application = $2, closed = true,
			updated = coalesce(now() - $3::bigint * interval '1 ms', updated) WHERE id = $1`,
			id, t.application+markSuffix, age)
		return err
	})
}

// remove deletes the rows of writers, and their counts.
func (t *table) remove(ctx context.Context, ids []string) error {
	var all []string
	for _, id := range ids {
		all = append(all, id, id+countsSuffix)
	}
	list, _ := json.Marshal(all) // Not every driver takes an array.
	return t.alone(ctx, func(tx *sql.Tx) error {
		_, err := tx.ExecContext(ctx, `DELETE FROM `+t.name+`
			WHERE id IN (SELECT json_array_elements_text($1::text::json))`, string(list))
		return err
	})
}

// read returns the rows of all instances of the application, and with markSuffix also the marks.
func (t *table) read(ctx context.Context, suffix string) (*view, error) {
	v := &view{application: t.application, rows: map[string]row{}}
	return v, t.alone(ctx, func(tx *sql.Tx) (err error) {
		v.origin, _, err = t.marker.identify(ctx, tx)
		if err != nil {
			return err
		}
		rows, err := tx.QueryContext(ctx, `SELECT id, cluster_id, epoch, closed,
			updated < now() - `+rowLifetime+`, `+loaded+`,
			application <> $1, updated < now() - `+remembered+`,
			coalesce((SELECT epoch FROM `+t.name+` WHERE id = w.id || '`+countsSuffix+`'), -1),
			w.xmax <> '0'::xid AND w.xmax <> w.xmin
			FROM `+t.name+` w WHERE application IN ($1, $2)`, t.application, t.application+suffix)
		if err != nil {
			return err
		}
		defer rows.Close()
		for rows.Next() {
			var r row
			err := rows.Scan(&r.id, &r.cluster, &r.epoch, &r.closed, &r.expired, &r.loaded,
				&r.mark, &r.old, &r.used, &r.touched)
			if err != nil {
				return err
			}
			v.rows[r.id] = r
		}
		return rows.Err()
	})
}
