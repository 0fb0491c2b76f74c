package twophase

import (
	"context"
	"crypto/rand"
	"database/sql"
	"encoding/hex"
	"fmt"
)

// The marker is the row that holds a database's origin. A dump copies it, and servers from one
// image may agree in all their identifiers. So the row counts only with one of two proofs:
//
//   - It names the running server by the time of its start. This outlasts a rewrite of the table.
//   - It names the transaction that wrote it. This outlasts a restart and a failover, because
//     neither they nor VACUUM and CLUSTER change xmin. A load may get the same transaction id by
//     chance, but then the other rows have it too.
//
// An instance that finds one proof renews the other. If it finds none, it draws a new origin.

const (
	// serverStart is in microseconds, so that no setting changes its text.
	serverStart = `(extract(epoch FROM pg_postmaster_start_time()) * 1e6)::bigint::text`
	// These are the words in the cluster_id of the marker m.
	markedOrigin = `split_part(m.cluster_id, ' ', 1)`
	markedStart  = `split_part(m.cluster_id, ' ', 2)`
	markedXID    = `split_part(m.cluster_id, ' ', 3)`
)

// A marker has SQL expressions about that row. It is immutable.
type marker struct {
	table string
	// id has the identifiers of the server, the table and the database. So most copies do not even
	// look at the original's row, and loading that row does not conflict with their own.
	id string
}

// newMarker takes the table's name as an identifier and as a literal.
func newMarker(table, literal string) marker {
	return marker{table, fmt.Sprintf(`concat('origin of ',
		(SELECT system_identifier FROM pg_control_system()), '/', %s::regclass::oid, '/',
		(SELECT oid FROM pg_database WHERE datname = current_database()))`, literal)}
}

// place names the table in the running server. It reads no row, and so takes no predicate lock.
func (m marker) place() string { return m.id + ` || ' ' || ` + serverStart }

// proven holds if the row m has one of the proofs.
func (m marker) proven() string {
	return `(` + markedStart + ` = ` + serverStart + ` OR ` + markedXID + ` = m.xmin::text
		AND NOT EXISTS (SELECT FROM ` + m.table + ` o WHERE o.xmin = m.xmin AND o.id <> m.id))`
}

// origin is empty if the table has no marker that counts.
func (m marker) origin() string {
	return `coalesce((SELECT ` + markedOrigin + ` FROM ` + m.table + ` m
		WHERE m.id = ` + m.id + ` AND ` + m.proven() + `), '')`
}

// identify returns the origin and the place, and renews the marker unless it has both proofs. Of
// two instances that do so at once, the second waits for the first, and keeps its origin.
func (m marker) identify(ctx context.Context, tx *sql.Tx) (origin, place string, _ error) {
	err := tx.QueryRowContext(ctx, `SELECT coalesce((SELECT `+markedOrigin+` FROM `+m.table+` m
		WHERE m.id = `+m.id+` AND `+markedStart+` = `+serverStart+`
		AND `+markedXID+` = m.xmin::text), ''), `+m.place()).Scan(&origin, &place)
	if err != nil || origin != "" {
		return origin, place, err
	}
	random := make([]byte, originLength/2)
	rand.Read(random)
	const proofs = ` || ' ' || ` + serverStart + ` || ' ' || txid_current() % 4294967296`
	err = tx.QueryRowContext(ctx, `INSERT INTO `+m.table+` AS m
		(id, application, cluster_id, epoch, closed)
		VALUES (`+m.id+`, '', $1::text`+proofs+`, 0, true)
		ON CONFLICT (id) DO UPDATE SET updated = now(),
		cluster_id = CASE WHEN `+m.proven()+` THEN `+markedOrigin+` ELSE $1 END`+proofs+`
		RETURNING `+markedOrigin+`, `+limited, hex.EncodeToString(random)).Scan(&origin, new(any))
	return origin, place, err
}
