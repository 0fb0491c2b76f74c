package outbox

import (
	"context"
	"fmt"
	"strconv"

	"github.com/jackc/pgx/v5/pgconn"
)

// maxCounted is the largest backlog that is counted. A larger backlog is estimated from the range
// of its row ids.
const maxCounted = "100000"

// A Backlog describes the rows that wait.
type Backlog struct {
	Rows       int64   `json:"rows"`
	AgeSeconds float64 `json:"ageSeconds"` // of the first row
	FirstID    *int64  `json:"firstId"`
	Relayed    bool    `json:"relayRunning"` // a relay has the table's lock
	Gap        bool    `json:"gap"`          // a relay reports that the brokers have lost rows
	Refused    bool    `json:"refused"`      // a relay waits for a person to fix its setup
	Debt       bool    `json:"keptRowsWait"` // a topic lacks its kept rows, or may
}

// ShowRefusal sets Backlog.Refused until withdraw is called, or for the 30 s that an idle session
// lasts. It does nothing if the database cannot be reached.
func (d *Database) ShowRefusal(ctx context.Context) (withdraw func()) {
	conn, err := pgconn.ConnectConfig(ctx, d.config.Copy())
	if err != nil {
		return func() {}
	}
	s := &session{Names: d.names, conn: conn}
	// The relay's log has the refusal in any case.
	_, _ = s.query(ctx, "SELECT pg_advisory_lock_shared("+refusalClass+
		", to_regclass($1)::oid::int)", s.String())
	return s.Close
}

// Backlog measures the table, in a session of its own.
func (d *Database) Backlog(ctx context.Context) (b Backlog, err error) {
	s, err := d.open(ctx)
	if err != nil {
		return b, err
	}
	defer s.Close()
	rows, err := s.query(ctx, fmt.Sprintf(`WITH locks AS (
			SELECT classid FROM pg_locks JOIN pg_database d ON d.oid = database
			WHERE locktype = 'advisory' AND objid = $1 AND datname = current_database())
		SELECT CASE WHEN n < %[4]s THEN n ELSE (SELECT max(%[2]s) - min(%[2]s) + 1 FROM %[1]s) END,
		least(greatest(extract(epoch FROM clock_timestamp()) - created, 0), 1e9), first,
		`+lockClass+` IN (TABLE locks), `+gapClass+` IN (TABLE locks),
		`+refusalClass+` IN (TABLE locks), `+debtClass+` IN (TABLE locks)
		FROM (SELECT count(*) FROM (SELECT FROM %[1]s LIMIT %[4]s) r) c (n)
		LEFT JOIN (SELECT t.%[2]s, extract(epoch FROM t.%[3]s::timestamptz) FROM %[1]s t
			ORDER BY 1 LIMIT 1) f (first, created) ON true`,
		s.qualified, s.column(ID), s.column(Created), maxCounted), s.oid)
	if err != nil {
		return b, err
	}
	b.Rows, _ = strconv.ParseInt(rows[0][0], 10, 64)
	b.AgeSeconds, _ = strconv.ParseFloat(rows[0][1], 64)
	if id, err := strconv.ParseInt(rows[0][2], 10, 64); err == nil {
		b.FirstID = &id
	}
	b.Relayed = rows[0][3] == "t"
	b.Gap = rows[0][4] == "t"
	b.Refused = rows[0][5] == "t"
	b.Debt = rows[0][6] == "t"
	return b, nil
}
