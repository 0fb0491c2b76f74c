package outbox

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
)

const connectTimeout = 5 * time.Second // for each host

// sessionSettings has each value as the server displays it.
var sessionSettings = map[string]string{
	"synchronous_commit": "on", "default_transaction_isolation": "read committed",
	"client_encoding":       "UTF8",
	"extra_float_digits":    "1",   // With fewer, the text of a number is rounded.
	"quote_all_identifiers": "off", // It would change the names of the types.
	// The lock of a relay that is frozen or cut off is released.
	"idle_session_timeout": "30s", "tcp_user_timeout": "30000",
	// The relay has its own timeout, and a role's limits are meant for the application.
	"statement_timeout": "0", "lock_timeout": "0",
	// A commit reports with a warning that it has not waited for the standbys.
	"client_min_messages": "warning",
	// The statistics are those of an empty table, also when a backlog has built up.
	"enable_seqscan": "off", "enable_sort": "off", "jit": "off",
}

const withoutPooler = "the relay needs PostgreSQL 14 or later, without a pooler"

// Options enable the tables beside the outbox.
type Options struct {
	Keep        time.Duration // how long sent rows are kept; 0 for not at all
	DeadLetters bool
}

// A Database is the address of an outbox table. It is safe for concurrent use.
type Database struct {
	config  *pgconn.Config
	names   Names
	options Options
	// known is the last shape that was accepted. Only it can tell a renamed column from a missing
	// one.
	known atomic.Pointer[shape]
}

var errAddress = errors.New("the database's address or a PG variable is invalid")

// NewDatabase takes a URL or keywords, as libpq does. libpq's variables and files supply the rest.
func NewDatabase(connection string, names Names, o Options) (*Database, error) {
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
	for name, value := range config.RuntimeParams {
		if strings.ContainsAny(name, ":/@") {
			return nil, fmt.Errorf("%w: a URL begins with postgres://", errAddress)
		}
		if isIgnorable(name, value) {
			delete(config.RuntimeParams, name)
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
	return &Database{config: config, names: names, options: o}, nil
}

// isIgnorable reports whether a keyword is for libpq itself, and asks for nothing that is lacking.
// Go enables keep-alives.
func isIgnorable(name, value string) bool {
	return strings.HasPrefix(name, "keepalives") || name == "fallback_application_name" ||
		name == "sslcompression" || name == "gssencmode" && value != "require"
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
	s = &session{Names: d.names, options: d.options, prepared: map[string]string{}}
	config := d.config.Copy()
	config.OnNotice = func(_ *pgconn.PgConn, n *pgconn.Notice) {
		s.waitCancelled = s.waitCancelled || n.Routine == "SyncRepWaitForLSN"
	}
	s.conn, err = pgconn.ConnectConfig(ctx, config)
	if err != nil {
		return nil, connectError(err)
	}
	err = s.configure(ctx)
	if err == nil {
		s.shape, err = s.inspect(ctx, d.known.Load())
	}
	if err == nil {
		err = s.inspectCompanions(ctx)
	}
	if err == nil {
		s.uncounted, err = s.problemOf(ctx, countTable)
	}
	if err != nil {
		s.Close()
		return nil, err
	}
	d.known.Store(new(s.shape))
	// Some hosted databases refuse this. Their failovers are noticed only by the rows that return.
	timeline, _ := s.query(ctx, "SELECT left(pg_walfile_name(pg_current_wal_lsn()), 8)")
	s.origin = s.database
	if len(timeline) == 1 {
		s.origin += "/" + strings.TrimLeft(timeline[0][0], "0")
	}
	return s, nil
}

// configure checks that the startup parameters are in effect, and makes the other settings.
func (s *session) configure(ctx context.Context) error {
	// A Unix socket has no tcp_user_timeout.
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(sessionSettings)),
		func(name string) bool { return name == "tcp_user_timeout" })
	rows, err := s.query(ctx, "SELECT name, current_setting(name) FROM unnest($1::text[]) name",
		"{"+strings.Join(names, ",")+"}")
	if err != nil {
		return err
	}
	for _, row := range rows {
		if sessionSettings[row[0]] != row[1] {
			return SetupError(fmt.Sprintf("the connection to the database has dropped the setting "+
				"%s; %s", row[0], withoutPooler))
		}
	}
	// PostgreSQL 17 adds this setting. It also ends a frozen relay's session on a Unix socket.
	_, err = s.query(ctx, "SELECT set_config('transaction_timeout', '1min', false) "+
		"WHERE current_setting('transaction_timeout', true) IS NOT NULL")
	if err == nil && s.conn.ParameterStatus("server_encoding") == "SQL_ASCII" {
		_, err = s.query(ctx, "SET client_encoding = SQL_ASCII") // Its text may be any bytes.
	}
	return err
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
		return SetupError(text + "; " + withoutPooler)
	case e.Code == "28000", e.Code == "3D000", strings.HasPrefix(e.Code, "42"):
		return SetupError(text) // the user, the database, the right CONNECT or an option
	}
	return errors.New(text)
}
