package outbox

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
)

// A companion is a table beside the outbox. Its columns do not depend on the outbox's, so that a
// migration need not change it.
type companion struct {
	suffix, flag string
	rights       []string
	columns      [][2]string // names and definitions
}

var (
	sentTable = companion{"_sent", "--keep 1d", []string{"SELECT", "INSERT", "DELETE"}, [][2]string{
		{"number", "bigint PRIMARY KEY"}, {"id", "bigint NOT NULL"},
		{"created_at", "timestamptz NOT NULL"}, {"topic", "text"}, {"key", "bytea"},
		{"value", "bytea"}, {"partition", "text"}, {"headers", "text"},
		{"sent_at", "timestamptz NOT NULL"},
	}}
	// countTable is optional, because the tables of v0.5.0 lack it.
	countTable = companion{"_count", "", []string{"SELECT", "INSERT", "UPDATE"}, [][2]string{
		{"transactional_id", "text PRIMARY KEY"}, {"sent", "bigint NOT NULL"},
		{"sent_at", "timestamptz NOT NULL"}, {"runs", "text NOT NULL"},
		{"receipts", "text NOT NULL"}, {"written_by", "bigint NOT NULL"},
	}}
	deadTable = companion{"_dead", "--dead-letters", []string{"INSERT"}, [][2]string{
		{"id", "bigint NOT NULL"}, {"failed_at", "timestamptz NOT NULL"},
		{"problem", "text NOT NULL"}, {"content", "json NOT NULL"},
		{"tombstone", "boolean NOT NULL"}, // The content has null also for the JSON value null.
	}}
)

func (o Options) companions() (list []companion) {
	if o.Keep > 0 {
		list = append(list, sentTable)
	}
	if o.DeadLetters {
		list = append(list, deadTable)
	}
	return list
}

// of returns the companion's name in SQL.
func (c companion) of(n Names) string {
	n.table = n.Table() + c.suffix
	return n.String()
}

func (c companion) names() string {
	var names []string
	for _, column := range c.columns {
		names = append(names, column[0])
	}
	return strings.Join(names, ", ")
}

func (c companion) create(n Names) string {
	var lines []string
	for _, column := range c.columns {
		lines = append(lines, "    "+column[0]+" "+column[1])
	}
	return "CREATE TABLE IF NOT EXISTS " + c.of(n) + " (\n" + strings.Join(lines, ",\n") + "\n);\n"
}

// SentTable returns the name in SQL of the table that keeps the sent rows.
func (n Names) SentTable() string { return sentTable.of(n) }

// CountTable returns the name in SQL of the table that counts the sent rows.
func (n Names) CountTable() string { return countTable.of(n) }

// DeadTable returns the name in SQL of the table that takes the bad rows.
func (n Names) DeadTable() string { return deadTable.of(n) }

// nameOf returns a companion's name in the outbox's own schema. The search path may lead to the
// companion of another outbox.
func (s *session) nameOf(c companion) string {
	n := s.Names
	n.schema = s.namespace
	return c.of(n)
}

// inspectCompanions checks the tables that the options need.
func (s *session) inspectCompanions(ctx context.Context) error {
	s.companionsInspected = time.Now()
	for _, c := range s.options.companions() {
		problem, err := s.problemOf(ctx, c)
		if err != nil {
			return err
		}
		if problem != "" {
			return SetupError(problem)
		}
	}
	return nil
}

// problemOf returns why a companion cannot be used and how to fix that, or "".
func (s *session) problemOf(ctx context.Context, c companion) (string, error) {
	name := s.nameOf(c)
	rows, err := s.query(ctx, `SELECT quote_ident(current_user),
		coalesce((SELECT min(p.oid::regclass::text) FROM pg_class p WHERE relpersistence <> 'p'
			AND p.oid = ANY(c.oid || ARRAY(SELECT relid::oid FROM pg_partition_tree(c.oid)))), ''),
		(SELECT bool_and(has_table_privilege(c.oid, r)) FROM unnest($2::text[]) r)
			AND NOT row_security_active(c.oid),
		$3::name[] <@ ARRAY(SELECT attname FROM pg_attribute WHERE attrelid = c.oid),
		coalesce((SELECT min(attname::text) FROM pg_attribute WHERE attrelid = c.oid
			AND (attname IN ('key', 'value') AND atttypid <> 'bytea'::regtype
				OR attname = 'created_at' AND atttypmod BETWEEN 0 AND 5)), '')
		FROM pg_class c WHERE oid = to_regclass($1)`,
		name, "{"+strings.Join(c.rights, ",")+"}", "{"+c.names()+"}")
	problem := ""
	switch {
	case err != nil:
		return "", err
	case len(rows) == 0:
		problem = `does not exist. Fix: pipe "` +
			strings.TrimSpace("oncelog outbox --print-table "+c.flag) +
			`" into psql, with the same --table`
	case rows[0][3] != "t":
		problem = "is not the relay's table. Fix: rename it"
	case rows[0][1] != "":
		problem = "loses its rows in a crash. Fix: ALTER TABLE " + rows[0][1] + " SET LOGGED;"
	case rows[0][2] != "t":
		problem = fmt.Sprintf("is not accessible. Fix: GRANT %s ON %s TO %s;",
			strings.Join(c.rights, ", "), name, rows[0][0])
	case c.suffix == sentTable.suffix && rows[0][4] != "":
		problem = fmt.Sprintf("would change the rows that it keeps. Fix: give its column %s "+
			`the type that "oncelog outbox --print-table --keep 1d" shows`, rows[0][4])
	default:
		return "", nil
	}
	return "table " + name + " " + problem, nil
}

// keeping extends a deletion, so that it moves its rows to the table of sent rows. The expression
// number gives each row its place there. A copy of the database may have that number already.
func (s *session) keeping(deletion, number string) string {
	fields := s.fields
	fields[createdField] = s.keptTime()
	for _, i := range []int{keyField, valueField} {
		if !s.binary[i] {
			fields[i] = "convert_to(" + fields[i] + ", pg_client_encoding())"
		}
	}
	// This fails if a migration has made a column text, to which the bytes would be cast silently.
	deletion += fmt.Sprintf(" AND byteacat((NULL::%s).key, (NULL::%[1]s).value) IS NULL",
		s.nameOf(sentTable))
	return fmt.Sprintf("WITH deleted AS (%s RETURNING %s, %s, %s) "+
		"INSERT INTO %s (%s) TABLE deleted ON CONFLICT (number) DO NOTHING",
		deletion, number, strings.Join(fields[:], ", "), sentAt(), s.nameOf(sentTable),
		sentTable.names())
}

// sentAt returns the expression for sent_at. It takes the later of two clocks, so that a row does
// not expire when one that was behind is corrected.
func sentAt() string { return fmt.Sprintf("greatest(now(), to_timestamp(%d))", time.Now().Unix()) }

// reserving returns a statement that gives the numbers of rows that were updated to entries without
// a topic. A hole in the numbers would count as a lost row.
func (s *session) reserving(where, number string) string {
	return fmt.Sprintf("INSERT INTO %s (number, id, created_at, sent_at) "+
		"SELECT %s, %s, %s, %s FROM %s WHERE %s ON CONFLICT DO NOTHING",
		s.nameOf(sentTable), number, s.fields[idField], s.keptTime(), sentAt(), s.qualified, where)
}

// unreserve undoes reserving before a deletion is repeated. A row that was updated back to the
// content that was sent needs its number.
func (s *session) unreserve(ctx context.Context, r Receipt) error {
	repeated := s.highestSent == 0 || r.Sent <= s.highestSent
	s.highestSent = max(s.highestSent, r.Sent)
	if !repeated || s.options.Keep == 0 {
		return nil
	}
	named, args := s.named(r)
	_, err := s.change(ctx, fmt.Sprintf(`DELETE FROM %s WHERE topic IS NULL
		AND number > %d AND number <= %d AND id = ANY(ARRAY(SELECT t.%s FROM %s t WHERE %s))
		AND (SELECT set_config('synchronous_commit', 'off', true) IS NOT NULL)`,
		s.nameOf(sentTable), r.Sent-int64(len(r.IDs)), r.Sent, s.column(ID), s.qualified, named),
		args...)
	return err
}

// keptTime returns the expression for created_at that keeps its microseconds since 2000.
func (s *session) keptTime() string {
	if s.createdType != timestamptz {
		return "(" + s.fields[createdField] + ") AT TIME ZONE 'UTC'"
	}
	return s.fields[createdField]
}

// ErrNotMoved means that the server has refused to move rows. The session stays usable.
var ErrNotMoved = errors.New("it cannot be moved to the dead letters")

// MoveToDeadLetters checks the topic and the hash again, because it may have waited for a
// correction.
func (s *session) MoveToDeadLetters(
	ctx context.Context, q Selection, problem string,
) (int64, error) {
	if !s.options.DeadLetters {
		return 0, nil
	}
	if err := s.inspectCompanions(ctx); err != nil { // The table may have changed.
		return 0, err
	}
	clauses, args := s.clauses(q)
	unchanged := s.topic() + " = ANY($1)"
	if q.Hashes != nil {
		args = append(args, array(bigintOID, q.Hashes))
		unchanged += fmt.Sprintf(" AND %s = ANY($%d::bigint[])", s.hash(), len(args))
	}
	// The server's encoding may lack a character of the problem.
	quoted := strconv.QuoteToASCII(problem)
	args = append(args, []byte(strings.ReplaceAll(quoted[1:len(quoted)-1], `\"`, `"`)))
	moved, err := s.change(ctx, fmt.Sprintf(`WITH deleted AS (
			DELETE FROM %[1]s d WHERE %[2]s = ANY(ARRAY(SELECT t.%[2]s %[3]s))
				AND %[8]s
			RETURNING %[2]s, now(), $%[4]d::text, to_json(d.*), %[7]s IS NULL)
		INSERT INTO %[5]s (%[6]s) TABLE deleted`, s.qualified, s.column(ID), clauses, len(args),
		s.nameOf(deadTable), deadTable.names(), s.column(Value), unchanged), args...)
	if e, ok := errors.AsType[*pgconn.PgError](err); ok && e.SeverityUnlocalized == "ERROR" {
		return 0, fmt.Errorf("%w: %w", ErrNotMoved, e)
	}
	return moved, err
}
