package outbox

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
)

const (
	queryTimeout   = 30 * time.Second
	connectTimeout = 5 * time.Second // for each host
	// lockClass is the first key of the advisory lock; the second is the table's OID.
	lockClass = "1869968482" // "outb"
	// maxCounted is the largest backlog that is counted. A larger backlog is estimated from the
	// range of its row ids.
	maxCounted = "100000"

	bigintOID      = 20
	timestampOID   = 1114
	timestamptzOID = 1184
)

var sessionSettings = map[string]string{
	"synchronous_commit": "on", "default_transaction_isolation": "read committed",
	"client_encoding": "UTF8",
	// The lock of a relay that is frozen or cut off is released.
	"idle_session_timeout": "30s", "tcp_user_timeout": "30s",
	// The statistics are those of an empty table, also when a backlog has built up.
	"enable_seqscan": "off", "enable_sort": "off", "jit": "off",
}

// A Database is the address of an outbox table. It is immutable.
type Database struct {
	config *pgconn.Config
	names  Names
}

var errAddress = errors.New("the database's address or a PG variable is invalid")

// NewDatabase takes a URL or keywords, as libpq does. libpq's variables and files supply the rest.
func NewDatabase(connection string, names Names) (*Database, error) {
	config, err := pgconn.ParseConfig(connection)
	if err != nil {
		// The message quotes the string and its parts, which may be parts of a password.
		text := err.Error()
		text = text[strings.LastIndex(text, "`: ")+3:]
		if !strings.HasPrefix(text, "failed to configure") &&
			!strings.HasPrefix(text, "failed to read") {
			text, _, _ = strings.Cut(text, " (")
		}
		return nil, fmt.Errorf("%w: %s", errAddress, text)
	}
	// The server or the resolver would quote such a part too.
	for name := range config.RuntimeParams {
		if strings.ContainsAny(name, ":/@") {
			return nil, fmt.Errorf("%w: a URL begins with postgres://", errAddress)
		}
		if strings.HasPrefix(name, "keepalives") || name == "fallback_application_name" {
			delete(config.RuntimeParams, name) // of libpq itself; Go enables keep-alives
		}
	}
	if strings.Contains(config.Host, "@") && config.Host[0] != '/' {
		return nil, fmt.Errorf("%w: write an @ in a password as %%40", errAddress)
	}
	const name = "application_name"
	maps.Copy(config.RuntimeParams, sessionSettings)
	config.RuntimeParams[name] = cmp.Or(config.RuntimeParams[name], "oncelog outbox")
	config.ConnectTimeout = cmp.Or(config.ConnectTimeout, connectTimeout)
	config.ValidateConnect = pgconn.ValidateConnectTargetSessionAttrsReadWrite
	return &Database{config, names}, nil
}

// A session is a Table in PostgreSQL.
type session struct {
	Names
	conn    *pgconn.PgConn
	id, oid string
	fields  string // the select list of a Row

	created    string // its expression for Row.Created
	createdOID uint32
}

// Open connects, and checks that the table can be relayed exactly.
func (d *Database) Open(ctx context.Context) (Table, error) {
	s, err := d.open(ctx)
	if err != nil {
		return nil, err
	}
	return s, nil
}

func (d *Database) open(ctx context.Context) (s *session, err error) {
	s = &session{Names: d.names}
	s.conn, err = pgconn.ConnectConfig(ctx, d.config.Copy())
	if err != nil {
		return nil, connectError(err)
	}
	if s.conn.ParameterStatus("server_encoding") == "SQL_ASCII" { // its text may be any bytes
		_, err = s.query(ctx, "SET client_encoding = SQL_ASCII")
	}
	if err == nil {
		err = s.inspect(ctx)
	}
	if err != nil {
		s.Close()
		return nil, err
	}
	return s, nil
}

func connectError(err error) error {
	// The error has a line for each attempt. By default, a host is tried with and without TLS.
	attempts := strings.Split(cmp.Or(errors.Unwrap(err), err).Error(), "\n")
	last := attempts[len(attempts)-1]
	attempts = slices.DeleteFunc(attempts, func(attempt string) bool {
		return attempt != last && strings.Contains(attempt, "server refused TLS")
	})
	text := "cannot connect to the database: " + strings.Join(slices.Compact(attempts), "; ")
	e, _ := errors.AsType[*pgconn.PgError](err)
	switch {
	case e == nil:
	case e.Code == "28P01": // invalid_password
		return SetupError(text + "; set PGPASSWORD, or use ~/.pgpass")
	case e.Code == "08P01", strings.Contains(e.Message, "idle_session_timeout"):
		return SetupError(text + "; the relay needs PostgreSQL 14 or later, without a pooler")
	case e.Code == "28000", e.Code == "3D000", strings.HasPrefix(e.Code, "42"):
		return SetupError(text) // the user, the database, the right CONNECT or an option
	}
	return errors.New(text)
}

// query returns the rows of a small result as text. NULL is "".
func (s *session) query(ctx context.Context, sql string, args ...string) ([][]string, error) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	var values [][]byte
	for _, arg := range args {
		values = append(values, []byte(arg))
	}
	result := s.conn.ExecParams(ctx, sql, values, nil, nil, nil).Read()
	rows := make([][]string, len(result.Rows))
	for i, row := range result.Rows {
		for _, field := range row {
			rows[i] = append(rows[i], string(field))
		}
	}
	return rows, s.wrap(result.Err)
}

func (s *session) wrap(err error) error {
	if err != nil {
		return fmt.Errorf("table %s: %w", s.Names, err)
	}
	return nil
}

func (s *session) ID() string { return s.id }

// TryLock does not wait, because a waiting statement would keep vacuum from removing rows.
func (s *session) TryLock(ctx context.Context) (bool, error) {
	rows, err := s.query(ctx, "SELECT pg_try_advisory_lock("+lockClass+", $1::oid::int)", s.oid)
	return err == nil && rows[0][0] == "t", err
}

var inBinary = []int16{1}

func (s *session) Read(ctx context.Context, limit int) (rows []Row, cut bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	result := s.conn.ExecParams(ctx, fmt.Sprintf("SELECT %s FROM %s t ORDER BY t.%s LIMIT %d",
		s.fields, s.Names, s.column(ID), limit), nil, nil, nil, inBinary)
	for size := 0; !cut && result.NextRow(); cut = size >= ReadBytes {
		v := result.Values()
		if len(v[0]) != 8 || len(v[1]) != 8 { // a constraint has been dropped
			result.Close()
			return nil, false, s.wrap(errors.New("a row's id or creation time is NULL"))
		}
		rows = append(rows, Row{
			int64(binary.BigEndian.Uint64(v[0])), int64(binary.BigEndian.Uint64(v[1])),
			bytes.Clone(v[2]), bytes.Clone(v[3]), bytes.Clone(v[4]), bytes.Clone(v[5]),
			bytes.Clone(v[6]),
		})
		size += len(v[3]) + len(v[4]) + len(v[6])
	}
	_, err = result.Close() // discards the other rows
	if e, ok := errors.AsType[*pgconn.PgError](err); !ok || !strings.HasPrefix(e.Code, "22") {
		return rows, cut, s.wrap(err)
	}
	if len(rows) > 0 {
		return rows, true, nil
	}
	// A data exception: the first row has a character that UTF-8 lacks.
	first, _ := s.query(ctx, fmt.Sprintf("SELECT min(%s) FROM %s", s.column(ID), s.Names))
	first = append(first, []string{""})
	if first[0][0] != "" {
		id, _ := strconv.ParseInt(first[0][0], 10, 64)
		err = fmt.Errorf("row %d cannot be read: %w. %s", id, err, s.Fix(id, Value, "'VALUE'"))
	}
	return nil, false, s.wrap(err)
}

func (s *session) Delete(ctx context.Context, r Receipt) error {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	// A join on the pairs would be planned as a nested loop.
	tag, err := s.conn.ExecParams(ctx, fmt.Sprintf(
		"DELETE FROM %s WHERE %s = ANY($1::bigint[]) AND %s = ANY($2)",
		s.Names, s.column(ID), s.created),
		[][]byte{array(bigintOID, r.IDs), array(s.createdOID, r.Created)}, nil, inBinary, nil,
	).Close()
	if err != nil || tag.RowsAffected() > 0 {
		return s.wrap(err)
	}
	// The session that has deleted them may have ended while it waited for a synchronous standby.
	// Only a commit that has written something waits for that too. This write leaves no trace.
	_, err = s.query(ctx, "SELECT lo_unlink(lo_create(0))")
	return err
}

// array returns the binary form of an array: the dimensions, a flag for NULLs, the type, the length
// and the lower bound, and then each element with its size.
func array(oid uint32, values []int64) (b []byte) {
	for _, n := range []uint32{1, 0, oid, uint32(len(values)), 1} {
		b = binary.BigEndian.AppendUint32(b, n)
	}
	for _, v := range values {
		b = binary.BigEndian.AppendUint64(append(b, 0, 0, 0, 8), uint64(v))
	}
	return b
}

func (s *session) Close() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	s.conn.Close(ctx)
}

// A Backlog describes the rows that wait.
type Backlog struct {
	Rows       int64   `json:"rows"`
	AgeSeconds float64 `json:"ageSeconds"` // of the first row
	FirstID    *int64  `json:"firstId"`
	Relayed    bool    `json:"relayRunning"` // a relay has the table's lock
}

// Backlog measures the table, in a session of its own.
func (d *Database) Backlog(ctx context.Context) (b Backlog, err error) {
	s, err := d.open(ctx)
	if err != nil {
		return b, err
	}
	defer s.Close()
	rows, err := s.query(ctx, fmt.Sprintf(`SELECT
		CASE WHEN n < %[4]s THEN n ELSE (SELECT max(%[2]s) - min(%[2]s) + 1 FROM %[1]s) END,
		least(greatest(extract(epoch FROM clock_timestamp()) - created, 0), 1e9), first,
		EXISTS (SELECT FROM pg_locks JOIN pg_database d ON d.oid = database
			WHERE locktype = 'advisory' AND classid = `+lockClass+` AND objid = $1
			AND datname = current_database())
		FROM (SELECT count(*) FROM (SELECT FROM %[1]s LIMIT %[4]s) r) c (n)
		LEFT JOIN (SELECT t.%[2]s, extract(epoch FROM t.%[3]s::timestamptz) FROM %[1]s t
			ORDER BY 1 LIMIT 1) f (first, created) ON true`,
		s.Names, s.column(ID), s.column(Created), maxCounted), s.oid)
	if err != nil {
		return b, err
	}
	b.Rows, _ = strconv.ParseInt(rows[0][0], 10, 64)
	b.AgeSeconds, _ = strconv.ParseFloat(rows[0][1], 64)
	if id, err := strconv.ParseInt(rows[0][2], 10, 64); err == nil {
		b.FirstID = &id
	}
	b.Relayed = rows[0][3] == "t"
	return b, nil
}
