package outbox

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"
)

// The system identifier tells servers apart whose databases have the same name. Their physical
// standbys share it.
const describeTable = `SELECT c.oid,
	concat(current_database(), '.', nspname, '.', relname, '-', system_identifier),
	relkind IN ('r', 'p'), relpersistence = 'p', row_security_active(c.oid),
	has_table_privilege(c.oid, 'SELECT') AND has_table_privilege(c.oid, 'DELETE')
	FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace, pg_control_system()
	WHERE c.oid = to_regclass($1)`

// An identity's sequence depends on its column, whereas a default depends on its sequence. One with
// a cache hands out ids that do not follow the order of time across sessions.
const describeColumns = `SELECT attname, format_type(coalesce(nullif(typbasetype, 0), t.oid), NULL),
	attnotnull,
	EXISTS (SELECT FROM pg_index WHERE indrelid = attrelid AND indisunique AND indisvalid
		AND indnkeyatts = 1 AND indkey[0] = attnum AND indpred IS NULL),
	seqrelid::regclass, seqcache > 1 OR seqincrement < 0 OR seqcycle
	FROM pg_attribute JOIN pg_type t ON t.oid = atttypid
	LEFT JOIN pg_sequence ON seqrelid IN (
		SELECT objid FROM pg_depend WHERE classid = 'pg_class'::regclass AND deptype = 'i'
			AND refobjid = attrelid AND refobjsubid = attnum
		UNION SELECT refobjid FROM pg_depend JOIN pg_attrdef d ON d.oid = objid
			WHERE classid = 'pg_attrdef'::regclass AND adrelid = attrelid AND adnum = attnum)
	WHERE attrelid = $1 AND attnum > 0 AND NOT attisdropped`

func (s *session) setupError(problem, fix string, args ...any) error {
	return SetupError(fmt.Sprintf("table %s %s. Fix: %s", s.Names, problem,
		fmt.Sprintf(fix, args...)))
}

// addition defines a column for a table that has rows and a primary key.
func (n Names) addition(c column) string {
	if c.role == Topic {
		c.constraint = ""
	}
	c.constraint = strings.Replace(c.constraint, "PRIMARY KEY", "UNIQUE", 1)
	return n.define(c)
}

// inspect checks the table, and sets the session's other fields.
func (s *session) inspect(ctx context.Context) error {
	who, err := s.query(ctx, "SELECT quote_ident(current_user), current_database()")
	if err != nil {
		return err
	}
	user := who[0][0]
	database := who[0][1]
	rows, err := s.query(ctx, describeTable, s.String())
	if e, ok := errors.AsType[*pgconn.PgError](err); ok && e.Code == "42501" {
		object := "EXECUTE ON FUNCTION pg_control_system"
		if !strings.Contains(e.Message, "pg_control_system") {
			object = "USAGE ON SCHEMA " + quote(s.schema)
		}
		return s.setupError("cannot be inspected", "GRANT %s TO %s;", object, user)
	}
	if err != nil {
		return err
	}
	if len(rows) == 0 {
		return s.setupError("does not exist in the database "+database,
			`pipe "oncelog outbox --print-table" into psql, with the same --table and --column`)
	}
	table := rows[0]
	s.oid = table[0]
	s.id = table[1]
	switch {
	case table[2] != "t":
		return s.setupError("is not a plain or partitioned table", "name one with --table")
	case table[3] != "t":
		return s.setupError("loses its rows in a crash", "ALTER TABLE %s SET LOGGED;", s.Names)
	case table[4] == "t":
		return s.setupError("may hide rows from this user", "ALTER ROLE %s BYPASSRLS;", user)
	case table[5] != "t":
		return s.setupError("is not accessible", "GRANT SELECT, DELETE ON %s TO %s;", s.Names, user)
	}
	rows, err = s.query(ctx, describeColumns, s.oid)
	if err != nil {
		return err
	}
	fields := make([]string, len(columns))
	for i, c := range columns {
		at := slices.IndexFunc(rows, func(row []string) bool { return row[0] == s.name(c.role) })
		switch {
		case at >= 0:
			fields[i], err = s.field(c, rows[at])
		case c.optional && s.columns[c.role] == "":
			fields[i] = "NULL"
		default:
			err = s.setupError("has no column "+s.column(c.role),
				"name another with --column %s=NAME, or: ALTER TABLE %s ADD %s;",
				c.role, s.Names, s.addition(c))
		}
		if err != nil {
			return err
		}
	}
	s.fields = strings.Join(fields, ", ")
	return nil
}

// field returns the expression that reads a column, from its row of describeColumns.
func (s *session) field(c column, described []string) (string, error) {
	name := s.column(c.role)
	kind := described[1]
	notNull := described[2] == "t"
	unique := described[3] == "t"
	sequence := described[4]
	disorderly := described[5] == "t"
	switch {
	case c.role == Topic || c.role == Partition:
		return "left(" + name + "::text, 300)", nil
	case (c.role == Key || c.role == Value) && kind == "bytea":
		return fmt.Sprintf("substr(%s, 1, %d)", name, MaxFieldBytes), nil
	case c.role != ID && c.role != Created:
		return fmt.Sprintf("left(%s::text, %d)", name, MaxFieldBytes), nil
	case c.role == ID && (kind != "bigint" && kind != "integer" || sequence == ""),
		c.role == Created && !strings.HasPrefix(kind, "timestamp with"):
		other := Names{columns: map[string]string{c.role: "outbox_" + c.role}}
		return "", s.setupError(fmt.Sprintf("cannot use %s %s as its %s", name, kind, c.role),
			"pass --column %s=%s after: ALTER TABLE %s ADD %s;", c.role, other.name(c.role),
			s.Names, other.addition(c))
	case !notNull:
		return "", s.setupError("allows NULL in "+name,
			"ALTER TABLE %s ALTER %s SET NOT NULL;", s.Names, name)
	case c.role == ID && !unique:
		return "", s.setupError("has no unique index on "+name+
			" alone (a table that is partitioned by another column cannot be relayed)",
			"CREATE UNIQUE INDEX ON %s (%s);", s.Names, name)
	case c.role == ID && disorderly:
		return "", s.setupError("numbers its rows out of order",
			"ALTER SEQUENCE %s CACHE 1 INCREMENT 1 NO CYCLE;", sequence)
	case c.role == ID:
		return name + "::bigint", nil
	}
	// A conversion between the two types would depend on the session's time zone.
	s.created = name + "::" + kind
	s.createdOID = timestampOID
	if kind == "timestamp with time zone" {
		s.createdOID = timestamptzOID
	}
	return s.created, nil
}
