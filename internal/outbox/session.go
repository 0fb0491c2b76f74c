package outbox

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
)

const (
	queryTimeout = 30 * time.Second
	// inspectInterval is how often the shape of an empty table is checked, and the companions.
	inspectInterval = time.Second

	// These are the first keys of the advisory locks. The second key is the table's OID.
	lockClass    = "1869968482" // "outb"
	gapClass     = "1869968487" // "outg"
	refusalClass = "1869968498" // "outr"
	debtClass    = "1869968484" // "outd"

	bigintOID      = 20
	textOID        = 25
	timestampOID   = 1114
	timestamptzOID = 1184
)

// A session is a Table in PostgreSQL.
type session struct {
	Names
	shape
	options  Options
	conn     *pgconn.PgConn
	origin   string
	prepared map[string]string // the name of each statement

	inspected, companionsInspected time.Time

	showsDebt     bool
	uncounted     string // see Identity.Uncounted
	storedLayout  string // as JSON
	highestSent   int64  // of the receipts that Delete has got
	waitCancelled bool   // a commit has stopped waiting for the synchronous standbys
}

// query returns the rows of a small result as text. NULL is "".
func (s *session) query(ctx context.Context, sql string, args ...string) ([][]string, error) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	var values [][]byte
	for _, arg := range args {
		values = append(values, []byte(arg))
	}
	var result *pgconn.Result
	if name := s.prepared[sql]; name != "" {
		result = s.conn.ExecPrepared(ctx, name, values, nil, nil).Read()
	} else {
		result = s.conn.ExecParams(ctx, sql, values, nil, nil, nil).Read()
	}
	rows := make([][]string, len(result.Rows))
	for i, row := range result.Rows {
		for _, field := range row {
			rows[i] = append(rows[i], string(field))
		}
	}
	return rows, s.wrap(result.Err)
}

// prepare saves later calls of query the planning of these statements.
func (s *session) prepare(ctx context.Context, statements ...string) error {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	for _, sql := range statements {
		if s.prepared[sql] != "" {
			continue
		}
		name := fmt.Sprint("outbox", len(s.prepared))
		if _, err := s.conn.Prepare(ctx, name, sql, nil); err != nil {
			return s.wrap(err)
		}
		s.prepared[sql] = name
	}
	return nil
}

// change runs a statement with binary arguments, and returns the number of rows that it has
// changed.
func (s *session) change(ctx context.Context, sql string, args ...[]byte) (int64, error) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	tag, err := s.conn.ExecParams(ctx, sql, args, nil, inBinary, nil).Close()
	return tag.RowsAffected(), s.wrap(err)
}

func (s *session) wrap(err error) error {
	if e, ok := errors.AsType[*pgconn.PgError](err); ok && e.Code == "23503" {
		return s.setupError("has a row that a foreign key keeps from being deleted",
			"ALTER TABLE %s.%s DROP CONSTRAINT %s;",
			quote(e.SchemaName), quote(e.TableName), quote(e.ConstraintName))
	}
	if err != nil {
		return fmt.Errorf("table %s: %w", s.Names, err)
	}
	return nil
}

func (s *session) Identity() Identity {
	identity := Identity{ID: s.id, Origin: s.origin, Times: s.times, Warning: s.warning}
	identity.Shape = s.digest()
	identity.Layout = s.layout()
	identity.Uncounted = s.uncounted
	return identity
}

// TryLock does not wait, because a waiting statement would keep vacuum from removing rows.
func (s *session) TryLock(ctx context.Context) (bool, error) {
	rows, err := s.query(ctx, "SELECT pg_try_advisory_lock("+lockClass+", $1::oid::int)", s.oid)
	return err == nil && rows[0][0] == "t", err
}

func (s *session) ShowGap(ctx context.Context) error {
	_, err := s.query(ctx, "SELECT pg_advisory_lock_shared("+gapClass+", $1::oid::int)", s.oid)
	return err
}

func (s *session) ShowDebt(ctx context.Context, owes bool) error {
	if owes == s.showsDebt {
		return nil
	}
	s.showsDebt = owes
	function := "pg_advisory_unlock_shared"
	if owes {
		function = "pg_advisory_lock_shared"
	}
	_, err := s.query(ctx, "SELECT "+function+"("+debtClass+", $1::oid::int)", s.oid)
	return err
}

var inBinary = []int16{1}

// topic returns the expression for a row's topic. The column's own collation may take the names of
// two topics for equal.
func (s *session) topic() string {
	return "coalesce(" + s.fields[topicField] + `, '') COLLATE "C"`
}

// clauses returns the end of a SELECT statement for a selection, with its binary arguments.
func (s *session) clauses(q Selection) (sql string, args [][]byte) {
	topic := s.topic()
	where := "true"
	switch {
	case q.Only != nil:
		where = topic + " = ANY($1)"
		args = [][]byte{textArray(q.Only)}
	case q.Except != nil:
		where = topic + " <> ALL($1)"
		args = [][]byte{textArray(q.Except)}
	}
	if q.IDs != nil {
		args = append(args, array(bigintOID, q.IDs))
		where += fmt.Sprintf(" AND t.%s = ANY($%d::bigint[])", s.column(ID), len(args))
	}
	return fmt.Sprintf("FROM %s t WHERE %s ORDER BY t.%s LIMIT %d",
		s.qualified, where, s.column(ID), q.Limit), args
}

func (s *session) Read(ctx context.Context, q Selection) (rows []Row, cut bool, err error) {
	clauses, args := s.clauses(q)
	rows, cut, err = s.readRows(ctx,
		"SELECT "+strings.Join(s.fields[:], ", ")+", 0::bigint, "+s.hash()+" "+clauses, args)
	if e, ok := errors.AsType[*pgconn.PgError](err); ok && isOfOneRow(e) {
		if len(rows) == 0 {
			return nil, false, s.unreadable(ctx, q, e)
		}
		cut = true
		err = nil
	}
	if err == nil && (len(rows) > 0 || time.Since(s.inspected) >= inspectInterval) {
		err = s.checkShape(ctx)
	}
	if err == nil && time.Since(s.companionsInspected) >= inspectInterval {
		err = s.inspectCompanions(ctx)
	}
	if err != nil {
		return nil, false, err
	}
	return rows, cut, nil
}

// isOfOneRow reports whether the next row has a character that UTF-8 lacks, or is damaged.
func isOfOneRow(e *pgconn.PgError) bool { return strings.HasPrefix(e.Code, "22") || isDamage(e) }

// isDamage reports whether a value is corrupt, or has a text beyond the server's limit of 1 GB.
func isDamage(e *pgconn.PgError) bool {
	const (
		dataCorrupted = "XX001"
		limitExceeded = "54000"
	)
	return e.Code == dataCorrupted || e.Code == limitExceeded
}

// readRows runs a statement that selects the fields of a Row. It also returns rows with an error.
func (s *session) readRows(
	ctx context.Context, sql string, args [][]byte,
) (rows []Row, cut bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	result := s.conn.ExecParams(ctx, sql, args, nil, inBinary, inBinary)
	for size := 0; !cut && result.NextRow(); cut = size >= ReadBytes {
		v := result.Values()
		if len(v[0]) != 8 || len(v[1]) != 8 || len(v[7]) != 8 { // A constraint has been dropped.
			result.Close()
			return nil, false, s.wrap(errors.New("a row's id or creation time is NULL"))
		}
		rows = append(rows, Row{
			number(v[0]), number(v[1]), bytes.Clone(v[2]), bytes.Clone(v[3]), bytes.Clone(v[4]),
			bytes.Clone(v[5]), bytes.Clone(v[6]), number(v[7]), number(v[8]), nil,
		})
		size += len(v[3]) + len(v[4]) + len(v[6])
	}
	_, err = result.Close() // This discards the other rows.
	return rows, cut, s.wrap(err)
}

func (s *session) List(ctx context.Context, first, last int64) (list Receipt, err error) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	result := s.conn.ExecParams(ctx, fmt.Sprintf(`SELECT %s, %s FROM %s t
		WHERE t.%s BETWEEN %d AND %d ORDER BY t.%[4]s LIMIT %[7]d`, s.fields[idField],
		s.fields[createdField], s.qualified, s.column(ID), first, last, ListRows),
		nil, nil, nil, inBinary)
	for result.NextRow() {
		if v := result.Values(); len(v[0]) == 8 && len(v[1]) == 8 {
			list.Add(Row{ID: number(v[0]), Created: number(v[1])})
		}
	}
	_, err = result.Close()
	return list, s.wrap(err)
}

func number(field []byte) int64 { return int64(binary.BigEndian.Uint64(field)) }

// unreadable returns the error for the first row of a selection.
func (s *session) unreadable(ctx context.Context, q Selection, cause *pgconn.PgError) error {
	q.Limit = 1
	clauses, args := s.clauses(q)
	rows, _, err := s.readRows(ctx, "SELECT "+strings.Join(s.fields[:topicField+1], ", ")+
		", NULL, NULL, NULL, NULL, 0::bigint, 0::bigint "+clauses, args)
	if len(rows) == 0 {
		// Without its topic, no later row is known to be free to overtake it.
		rows, _, _ = s.readRows(ctx, "SELECT "+strings.Join(s.fields[:topicField], ", ")+
			", NULL, NULL, NULL, NULL, NULL, 0::bigint, 0::bigint "+clauses, args)
		if len(rows) > 0 && err != nil {
			return fmt.Errorf("the topic of row %d cannot be read, which holds up all topics; "+
				"correct or delete that row: %w", rows[0].ID, err)
		}
		return cmp.Or(err, s.wrap(cause))
	}
	return &UnreadableError{Row: rows[0], Err: cause, Damaged: isDamage(cause)}
}

// Confirm commits a transaction that has written to the log but changes nothing. Only such a commit
// waits for the disk and the standbys, and a deletion that is undone needs no further right.
func (s *session) Confirm(ctx context.Context, id int64) (transaction int64, err error) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	row := fmt.Sprintf("FROM %s WHERE %s = %d", s.qualified, s.column(ID), id)
	s.waitCancelled = false
	results, err := s.conn.Exec(ctx, "BEGIN; SAVEPOINT s; DELETE "+row+"; SELECT "+row+
		"; ROLLBACK TO s; SELECT pg_current_xact_id(); COMMIT").ReadAll()
	switch {
	case pgconn.Timeout(err), s.waitCancelled:
		return 0, s.wrap(fmt.Errorf("row %d is not sent yet, because a synchronous standby "+
			"may lack it, or another transaction locks it", id))
	case err != nil:
		return 0, s.wrap(err)
	case len(results[3].Rows) > 0:
		return 0, s.wrap(fmt.Errorf("DELETE does not remove row %d: drop the trigger or rule "+
			"that keeps it", id))
	case results[2].CommandTag.RowsAffected() == 0:
		return 0, nil
	}
	return strconv.ParseInt(string(results[5].Rows[0][0]), 10, 64)
}

func (s *session) Reaches(ctx context.Context, transaction int64) (bool, error) {
	rows, err := s.query(ctx, "SELECT pg_snapshot_xmax(pg_current_snapshot()) > $1::xid8",
		strconv.FormatInt(transaction, 10))
	return err == nil && rows[0][0] == "t", err
}

// position returns the expression for a row's place in the array $1 of ascending ids. It is a
// binary search, whereas a join would be planned as a nested loop.
func (s *session) position() string {
	return fmt.Sprintf("width_bucket(%s::bigint, $1::bigint[])", s.column(ID))
}

// named returns the condition for the ids and times of a receipt, with its two arguments.
func (s *session) named(r Receipt) (where string, args [][]byte) {
	createdOID := uint32(timestampOID)
	if s.createdType == timestamptz {
		createdOID = timestamptzOID
	}
	// The subquery hides the ids from the planner, which would make an estimate for each.
	where = fmt.Sprintf("%s = ANY((SELECT $1::bigint[])::bigint[]) AND %s = ($2::%s[])[%s]",
		s.column(ID), s.fields[createdField], s.createdType, s.position())
	return where, [][]byte{array(bigintOID, r.IDs), array(createdOID, r.Created)}
}

// Delete commits without waiting, because the next call of Confirm makes it durable.
func (s *session) Delete(ctx context.Context, r Receipt) (int64, error) {
	named, args := s.named(r)
	sql := fmt.Sprintf("DELETE FROM %s WHERE %s AND "+columnVersions+" = $4::text "+
		"AND (SELECT set_config('synchronous_commit', 'off', true) IS NOT NULL)",
		s.qualified, named)
	args = append(args, []byte(s.qualified), []byte(s.versions))
	if len(r.Hashes) == len(r.IDs) {
		sql += fmt.Sprintf(" AND %s = ($5::bigint[])[%s]", s.hash(), s.position())
		args = append(args, array(bigintOID, r.Hashes))
	}
	number := fmt.Sprintf("%d + %s", r.Sent-int64(len(r.IDs)), s.position())
	if s.options.Keep > 0 && r.Sent > 0 {
		sql = s.keeping(sql, number)
	}
	if err := s.recheckCount(ctx); err != nil {
		return 0, err
	}
	if r.CountAs != "" && s.uncounted == "" {
		sql, args = s.counting(sql, args, r)
	}
	if err := s.unreserve(ctx, r); err != nil {
		return 0, err
	}
	n, err := s.change(ctx, sql, args...)
	if err == nil && n < int64(len(r.IDs)) {
		err = s.checkShape(ctx)
	}
	if err == nil && n < int64(len(r.IDs)) && s.options.Keep > 0 && r.Sent > 0 {
		_, err = s.change(ctx, s.reserving(named, number), args[:2]...)
	}
	return n, err
}

func (s *session) Changed(ctx context.Context, r Receipt) (map[int64]int64, error) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	named, args := s.named(r)
	result := s.conn.ExecParams(ctx,
		fmt.Sprintf("SELECT %s, %s FROM %s WHERE %s AND %[2]s <> ($3::bigint[])[%[5]s]",
			s.fields[idField], s.hash(), s.qualified, named, s.position()),
		append(args, array(bigintOID, r.Hashes)), nil, inBinary, inBinary)
	hashes := map[int64]int64{}
	for result.NextRow() {
		v := result.Values()
		hashes[number(v[0])] = number(v[1])
	}
	_, err := result.Close()
	return hashes, s.wrap(err)
}

func (s *session) NextID(ctx context.Context) (id int64, known bool, err error) {
	rows, err := s.query(ctx, `SELECT CASE WHEN has_sequence_privilege($1::oid, 'SELECT, USAGE')
		THEN pg_sequence_last_value($1::oid) + 1 END`, s.sequence)
	if err != nil || rows[0][0] == "" {
		return 0, false, err
	}
	id, err = strconv.ParseInt(rows[0][0], 10, 64)
	return id, err == nil, err
}

// arrayHeader returns the start of an array in binary form: the dimensions, a flag for NULLs, the
// type, the length and the lower bound. Each element follows with its size.
func arrayHeader(oid uint32, length int) (b []byte) {
	for _, n := range []uint32{1, 0, oid, uint32(length), 1} {
		b = binary.BigEndian.AppendUint32(b, n)
	}
	return b
}

func array(oid uint32, values []int64) []byte {
	b := arrayHeader(oid, len(values))
	for _, v := range values {
		b = binary.BigEndian.AppendUint64(append(b, 0, 0, 0, 8), uint64(v))
	}
	return b
}

func textArray(values []string) []byte {
	b := arrayHeader(textOID, len(values))
	for _, v := range values {
		b = append(binary.BigEndian.AppendUint32(b, uint32(len(v))), v...)
	}
	return b
}

func (s *session) Close() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	s.conn.Close(ctx)
}
