package outbox

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
)

const (
	timestamptz   = "timestamp with time zone"
	nameSeparator = "\x00" // No identifier has it.
)

// The positions in columns.
const (
	idField = iota
	createdField
	topicField
	keyField
	valueField
	numFields = 7
)

// A shape is all that the relay relies on in a table's definition. It is comparable.
type shape struct {
	id, oid   string
	qualified string // its name in SQL, with the schema
	namespace string // its schema
	database  string // the server's system identifier and the database's OID
	process   string // A pooler may run each statement in another process.

	fields      [numFields]string // the select list of a Row
	binary      [numFields]bool
	numbers     [numFields]string // of the columns in the catalog; "" for a missing one
	names       string            // Layout.Columns, with nameSeparator between them
	kinds       string            // the types of the columns that are sent
	createdType string
	times       string // see Identity.Times
	versions    string // of all columns, as columnVersions selects them
	sequence    string // its OID
	warning     string
	display     string // the settings that the text of a field depends on
}

// hash returns the expression for Row.Hash.
func (s *shape) hash() string {
	fields := s.fields
	for i := range fields {
		if !s.binary[i] { // The column's own collation may ignore an update.
			fields[i] += ` COLLATE "C"`
		}
	}
	return "hash_record(ROW(" + strings.Join(fields[topicField:], ", ") + "))::bigint"
}

// digest returns Identity.Shape.
func (s *shape) digest() string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%q", []string{s.hash(), s.kinds, s.display}))
	return hex.EncodeToString(sum[:6])
}

// The system identifier tells servers apart whose databases have the same name. Their physical
// standbys share it. The last column is a foreign key that cascades a deletion back to the table.
const describeTable = `SELECT c.oid,
	concat(current_database(), '.', nspname, '.', relname, '-', system_identifier),
	relkind IN ('r', 'p'),
	(WITH RECURSIVE parts (part) AS (SELECT c.oid UNION
			SELECT unnest(ARRAY(SELECT inhrelid FROM pg_inherits WHERE inhparent = part))
			FROM parts)
		SELECT min(part::regclass::text) FROM parts
		WHERE (SELECT p.relpersistence FROM pg_class p WHERE p.oid = part) <> 'p'),
	row_security_active(c.oid),
	has_table_privilege(c.oid, 'SELECT') AND has_table_privilege(c.oid, 'DELETE'),
	format('%I.%I', nspname, relname),
	concat(system_identifier, '/',
		(SELECT oid FROM pg_database WHERE datname = current_database())),
	pg_backend_pid(), nspname,
	concat(current_setting('TimeZone'), current_setting('DateStyle'),
		current_setting('IntervalStyle'), current_setting('extra_float_digits'),
		current_setting('server_encoding')),
	(WITH RECURSIVE reached (part, cause) AS (SELECT c.oid, 0::oid
			UNION SELECT relid::oid, 0::oid FROM pg_partition_tree(c.oid)
			UNION SELECT step.* FROM reached, LATERAL (SELECT tgconstrrelid, tgconstraint
				FROM pg_trigger WHERE tgrelid = part
				AND tgfoid = '"RI_FKey_cascade_del"'::regproc OFFSET 0) step)
		SELECT min((SELECT conname FROM pg_constraint k WHERE k.oid = cause AND conparentid = 0))
		FROM reached WHERE part = c.oid)
	FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace, pg_control_system()
	WHERE c.oid = to_regclass($1)`

// An identity's sequence depends on its column, whereas a default depends on its sequence. One with
// a cache hands out ids that do not follow the order of time across sessions. A domain may be based
// on another domain.
//
// The subquery around $1 hides its value, or else the server would plan each call anew.
const describeColumns = `SELECT attname,
	(WITH RECURSIVE types (oid, base, modifier) AS (
			SELECT oid, typbasetype, atttypmod FROM pg_type WHERE oid = atttypid
			UNION ALL SELECT base, (SELECT typbasetype FROM pg_type t WHERE t.oid = base),
				(SELECT typtypmod FROM pg_type t WHERE t.oid = types.oid)
			FROM types WHERE base <> 0)
		SELECT concat(modifier, ' ', format_type(oid, NULL)) FROM types WHERE base = 0),
	attnotnull,
	EXISTS (SELECT FROM pg_index WHERE indrelid = attrelid AND indisunique AND indisvalid
		AND indnkeyatts = 1 AND indkey[0] = attnum AND indpred IS NULL),
	seqrelid::regclass, seqcache > 1 OR seqincrement < 0 OR seqcycle, attnum, seqrelid,
	seqincrement > 1 AND attidentity <> 'a', pg_attribute.xmin
	FROM pg_attribute LEFT JOIN LATERAL (SELECT * FROM pg_sequence WHERE seqrelid = ANY(ARRAY(
		SELECT objid FROM pg_depend WHERE classid = 'pg_class'::regclass AND deptype = 'i'
			AND refclassid = 'pg_class'::regclass AND refobjid = attrelid AND refobjsubid = attnum
		UNION ALL SELECT refobjid FROM pg_depend WHERE classid = 'pg_attrdef'::regclass
			AND objid = (SELECT oid FROM pg_attrdef WHERE adrelid = attrelid AND adnum = attnum)))
		OFFSET 0) s ON true
	WHERE attrelid = (SELECT $1::oid) AND attnum > 0 AND NOT attisdropped ORDER BY attnum`

// columnVersions changes with each migration of a column, even one that is reverted. A statement
// takes its snapshot after its locks, so one on the table sees the definition that it works with.
const columnVersions = `(SELECT string_agg(xmin || ' ', '' ORDER BY attnum) FROM pg_attribute
	WHERE attrelid = to_regclass($3::text) AND attnum > 0 AND NOT attisdropped)`

func (s *session) setupError(problem, fix string, args ...any) error {
	return SetupError(fmt.Sprintf("table %s %s. Fix: %s", s.Names, problem,
		fmt.Sprintf(fix, args...)))
}

// convertsText reports whether the server may have characters that it cannot send.
func (s *session) convertsText() bool {
	return s.conn.ParameterStatus("server_encoding") != s.conn.ParameterStatus("client_encoding")
}

// addition defines a column for a table that has rows and a primary key.
func (n Names) addition(c column) string {
	if c.role == Topic {
		c.constraint = ""
	}
	c.constraint = strings.Replace(c.constraint, "PRIMARY KEY", "UNIQUE", 1)
	return n.define(c)
}

// checkShape returns an error if the table differs from what the session has inspected. A call
// after a read shows that the read was right.
func (s *session) checkShape(ctx context.Context) error {
	if err := s.prepare(ctx, describeTable, describeColumns); err != nil {
		return err
	}
	now, err := s.inspect(ctx, &s.shape)
	switch {
	case err != nil:
		return err
	case now.process != s.process:
		return SetupError("the connection has moved to another session; " + withoutPooler)
	case now != s.shape:
		return fmt.Errorf("table %s has changed, and is inspected again", s.Names)
	}
	return nil
}

// inspect checks the table. The earlier shape may be nil.
func (s *session) inspect(ctx context.Context, earlier *shape) (shape, error) {
	s.inspected = time.Now()
	found, err := s.inspectTable(ctx)
	if err != nil {
		return found, err
	}
	rows, err := s.query(ctx, describeColumns, found.oid)
	if err != nil {
		return found, err
	}
	var names []string
	for _, row := range rows {
		found.versions += row[9] + " "
		number, _ := strconv.Atoi(row[6]) // It is a smallint.
		names = append(names, make([]string, number-len(names))...)
		names[number-1] = row[0]
	}
	found.names = strings.Join(names, nameSeparator)
	for i, c := range columns {
		at := slices.IndexFunc(rows, func(row []string) bool { return row[0] == s.name(c.role) })
		renamed := slices.IndexFunc(rows, func(row []string) bool {
			return earlier != nil && earlier.database == found.database &&
				earlier.oid == found.oid && earlier.numbers[i] == row[6]
		})
		switch {
		case at >= 0:
			err = s.inspectColumn(&found, i, rows[at])
		case renamed >= 0:
			err = s.setupError("has renamed the column "+s.column(c.role),
				"restart the relay with --column %s=%s", c.role, rows[renamed][0])
		case c.optional && s.columns[c.role] == "":
			found.fields[i] = "NULL::text"
		default:
			err = s.setupError("has no column "+s.column(c.role),
				"name another with --column %s=NAME, or: ALTER TABLE %s ADD %s;",
				c.role, s.Names, s.addition(c))
		}
		if err != nil {
			return found, err
		}
	}
	return found, nil
}

// inspectTable returns the shape without the columns.
func (s *session) inspectTable(ctx context.Context) (shape, error) {
	user := quote(s.conn.ParameterStatus("session_authorization"))
	rows, err := s.query(ctx, describeTable, s.String())
	if e, ok := errors.AsType[*pgconn.PgError](err); ok && e.Code == "42501" {
		object := "EXECUTE ON FUNCTION pg_control_system"
		if !strings.Contains(e.Message, "pg_control_system") {
			object = "USAGE ON SCHEMA " + quote(s.schema)
		}
		return shape{}, s.setupError("cannot be inspected", "GRANT %s TO %s;", object, user)
	}
	if err != nil {
		return shape{}, err
	}
	if len(rows) == 0 {
		rows, err = s.query(ctx, "SELECT current_database()")
		if err != nil {
			return shape{}, err
		}
		return shape{}, s.setupError("does not exist in the database "+rows[0][0],
			`pipe "oncelog outbox --print-table" into psql, with the same --table and --column`)
	}
	table := rows[0]
	switch {
	case table[2] != "t":
		err = s.setupError("is not a plain or partitioned table", "name one with --table")
	case table[3] != "":
		err = s.setupError("loses its rows in a crash", "ALTER TABLE %s SET LOGGED;", table[3])
	case table[4] == "t":
		err = s.setupError("may hide rows from this user", "ALTER ROLE %s BYPASSRLS;", user)
	case table[11] != "":
		err = s.setupError("loses unsent rows when a sent one is deleted",
			"ALTER TABLE %s DROP CONSTRAINT %s;", s.Names, quote(table[11]))
	case table[5] != "t":
		err = s.setupError("is not accessible", "GRANT SELECT, DELETE ON %s TO %s;", s.Names, user)
	}
	return shape{
		oid: table[0], id: table[1], qualified: table[6], database: table[7], process: table[8],
		namespace: table[9], display: table[10],
	}, err
}

// inspectColumn adds the i-th column to a shape, from its row of describeColumns.
func (s *session) inspectColumn(to *shape, i int, described []string) error {
	c := columns[i]
	name := s.column(c.role)
	modifier, kind, _ := strings.Cut(described[1], " ")
	notNull := described[2] == "t"
	unique := described[3] == "t"
	sequence := described[4]
	disorderly := described[5] == "t"
	payload := c.role == Key || c.role == Value
	to.numbers[i] = described[6]
	switch {
	case i < topicField:
	case kind == "text", kind == "character varying": // Their length does not change a text.
		to.kinds += "text,"
	default:
		to.kinds += described[1] + ","
	}
	switch {
	case c.role == Topic && s.convertsText():
		// An unreadable topic would hold up all others. A valid name is ASCII, and stays as it is.
		to.fields[i] = "encode(convert_to(left(" + name + "::text, 300), 'SQL_ASCII'), 'escape')"
	case c.role == Topic || c.role == Partition:
		to.fields[i] = "left(" + name + "::text, 300)"
	case payload && kind == "oid":
		return s.setupError("keeps "+name+" in large objects, which the relay does not send",
			"have the application write bytes, and: ALTER TABLE %s ALTER %s TYPE bytea USING "+
				"lo_get(%[2]s);", s.Names, name)
	case payload && kind == "bytea":
		to.fields[i] = fmt.Sprintf("substr(%s, 1, %d)", name, MaxFieldBytes)
		to.binary[i] = true
	case payload && (kind == "text" || kind == "character varying"):
		// The length in bytes is stored, whereas left decodes each character.
		to.fields[i] = fmt.Sprintf("CASE WHEN octet_length(%s::text) <= %d THEN %[1]s::text "+
			"ELSE left(%[1]s::text, %[2]d) END", name, MaxFieldBytes)
	case c.role != ID && c.role != Created:
		to.fields[i] = fmt.Sprintf("left(%s::text, %d)", name, MaxFieldBytes)
	case c.role == ID && (kind != "bigint" && kind != "integer" || sequence == ""),
		c.role == Created && !strings.HasPrefix(kind, "timestamp with"):
		other := Names{columns: map[string]string{c.role: "outbox_" + c.role}}
		return s.setupError(fmt.Sprintf("cannot use %s %s as its %s", name, kind, c.role),
			"pass --column %s=%s after: ALTER TABLE %s ADD %s;", c.role, other.name(c.role),
			s.Names, other.addition(c))
	case !notNull:
		return s.setupError("allows NULL in "+name,
			"ALTER TABLE %s ALTER %s SET NOT NULL;", s.Names, name)
	case c.role == ID && !unique:
		return s.setupError("has no unique index on "+name+
			" alone (a table that is partitioned by another column cannot be relayed)",
			"CREATE UNIQUE INDEX ON %s (%s);", s.Names, name)
	case c.role == ID && disorderly:
		return s.setupError("numbers its rows out of order",
			"ALTER SEQUENCE %s CACHE 1 INCREMENT 1 NO CYCLE;", sequence)
	case c.role == ID:
		to.fields[i] = name + "::bigint"
		to.sequence = described[7]
		if described[8] == "t" {
			to.warning = fmt.Sprintf("The sequence %s skips ids. A program that reserves ranges "+
				"of them, as Hibernate does, numbers its rows out of order. Fix: leave the id to "+
				"the database, and: ALTER SEQUENCE %[1]s INCREMENT 1;", sequence)
		}
	default:
		// A conversion between the two types would depend on the session's time zone.
		to.fields[i] = name + "::" + kind
		to.createdType = kind
		to.times = to.oid + "." + to.numbers[idField] + "/" + described[6] + "/" + described[9]
		// Tables of v0.5.0 may have such a column, and must go on working.
		if slices.Contains([]string{"0", "1", "2"}, modifier) {
			to.warning = strings.TrimSpace(fmt.Sprintf("%s The table rounds %s to more than a "+
				"millisecond. If its ids start again, a new row may pass for a sent one, and be "+
				"deleted unsent. Fix: ALTER TABLE %s ALTER %[2]s TYPE %[4]s;",
				to.warning, name, s.Names, kind))
		}
	}
	return nil
}
