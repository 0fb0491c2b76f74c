package outbox

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
)

const (
	// ExpireRows is the most that one call of Archive.Expire deletes.
	ExpireRows = 4000
	// searchRows is the most that one statement passes over. Only the numbers have an index, and a
	// search of the whole table may take longer than queryTimeout.
	searchRows = 200_000
)

// A RowFinder is an Archive that finds rows by name. It is separate from Archive because other
// programs may implement that.
type RowFinder interface {
	// LastOf returns the kept row of a topic with the highest number among the names, or one with
	// the number 0.
	LastOf(ctx context.Context, topic string, names []RowName) (Row, error)
	// UpTo returns the last rows of a topic up to a number, in descending order.
	UpTo(ctx context.Context, topic string, last int64, limit int) ([]Row, error)
	// Topics returns those of all kept rows.
	Topics(context.Context) ([]string, error)
	// CountBetween returns how many of the numbers after one and up to another are kept.
	CountBetween(ctx context.Context, after, last int64) (int64, error)
}

var _ RowFinder = archive{}

func (s *session) Archive() Archive {
	if s.options.Keep == 0 {
		return nil
	}
	return archive{s}
}

// An archive is the table of sent rows.
type archive struct{ s *session }

// A span is the numbers after one and up to another, in a direction.
type span struct {
	after, last int64
	descending  bool
}

func (s span) String() string {
	return fmt.Sprintf("number > %d AND number <= %d", s.after, s.last)
}

func (s span) order() string {
	if s.descending {
		return "ORDER BY number DESC"
	}
	return "ORDER BY number"
}

// search visits a span in parts of at most searchRows numbers, until visit has found something.
func (a archive) search(
	ctx context.Context, rest span, visit func(part span) (found bool, _ error),
) error {
	for rest.after < rest.last {
		next, err := a.s.query(ctx, fmt.Sprintf("SELECT number FROM %s WHERE %s %s LIMIT 1",
			a.s.nameOf(sentTable), rest, rest.order()))
		if err != nil || len(next) == 0 {
			return err
		}
		number, _ := strconv.ParseInt(next[0][0], 10, 64) // It is a bigint.
		part := rest
		if rest.descending {
			part.after = max(rest.after, number-searchRows)
			rest.last = part.after
		} else {
			part.last = min(rest.last, number+searchRows)
			rest.after = part.last
		}
		if found, err := visit(part); found || err != nil {
			return err
		}
	}
	return nil
}

// find returns the first rows of a span that meet a condition. They may be fewer than the limit
// although others follow.
func (a archive) find(
	ctx context.Context, in span, where string, limit int, args ...[]byte,
) (rows []Row, err error) {
	err = a.search(ctx, in, func(part span) (bool, error) {
		rows, err = a.read(ctx, part, where, limit, args)
		return len(rows) > 0, err
	})
	return rows, err
}

// read stops before a damaged row, unless that is the first.
func (a archive) read(
	ctx context.Context, in span, where string, limit int, args [][]byte,
) ([]Row, error) {
	query := func(content string, limit int) ([]Row, error) {
		rows, _, err := a.s.readRows(ctx, fmt.Sprintf(`SELECT id, created_at, topic, %s
			FROM %s WHERE %s AND %s %s LIMIT %d`,
			content, a.s.nameOf(sentTable), in, where, in.order(), limit), args)
		return rows, err
	}
	// This fails if a migration has made a column text, which has other bytes than were sent.
	// A text has the hash of its bytes, so that is the hash which the row had in the outbox.
	rows, err := query(`byteacat(key, ''), byteacat(value, ''), partition, headers, number,
		hash_record(ROW(topic COLLATE "C", key, value, partition COLLATE "C",
			headers COLLATE "C"))::bigint`, limit)
	damage, isOfServer := errors.AsType[*pgconn.PgError](err)
	if !isOfServer || !isOfOneRow(damage) {
		return rows, err
	}
	if len(rows) > 0 {
		return rows, nil
	}
	rows, err = query("NULL, NULL, NULL, NULL, number, 0::bigint", 1)
	for i := range rows {
		rows[i].Damage = damage
	}
	return rows, err
}

func (a archive) After(ctx context.Context, number int64, limit int) ([]Row, error) {
	return a.read(ctx, span{after: number, last: math.MaxInt64}, "true", limit, nil)
}

func (a archive) OfTopic(
	ctx context.Context, topic string, number int64, limit int,
) ([]Row, error) {
	return a.find(ctx, span{after: number, last: math.MaxInt64}, "topic = $1", limit, []byte(topic))
}

func (a archive) UpTo(ctx context.Context, topic string, last int64, limit int) ([]Row, error) {
	return a.find(ctx, span{math.MinInt64, last, true}, "topic = $1", limit, []byte(topic))
}

func (a archive) LastOf(ctx context.Context, topic string, names []RowName) (Row, error) {
	if len(names) == 0 {
		return Row{}, nil
	}
	var ids, created []int64
	for _, name := range names {
		ids = append(ids, name.ID)
		created = append(created, name.Created)
	}
	// The array of ids is hashed whatever work_mem is, and IS TRUE prevents a nested loop.
	const named = `topic = $1 AND id = ANY($2::bigint[])
		AND (id, created_at) IN (SELECT * FROM unnest($2::bigint[], $3::timestamptz[])) IS TRUE`
	rows, err := a.find(ctx, span{math.MinInt64, math.MaxInt64, true}, named, 1,
		[]byte(topic), array(bigintOID, ids), array(timestamptzOID, created))
	if err != nil || len(rows) == 0 {
		return Row{}, err
	}
	return rows[0], nil
}

func (a archive) NumberAt(ctx context.Context, t time.Time) (int64, error) {
	where := fmt.Sprintf("sent_at <= '%s'", t.UTC().Format(time.RFC3339Nano))
	rows, err := a.find(ctx, span{math.MinInt64, math.MaxInt64, true}, where, 1)
	if err != nil || len(rows) == 0 {
		return 0, err
	}
	return rows[0].Number, nil
}

func (a archive) Topics(ctx context.Context) ([]string, error) {
	topics := map[string]bool{}
	all := span{after: math.MinInt64, last: math.MaxInt64}
	err := a.search(ctx, all, func(part span) (bool, error) {
		rows, err := a.s.query(ctx, fmt.Sprintf("SELECT DISTINCT topic FROM %s WHERE %s "+
			"AND topic IS NOT NULL", a.s.nameOf(sentTable), part))
		for _, row := range rows {
			topics[row[0]] = true
		}
		return false, err
	})
	return slices.Sorted(maps.Keys(topics)), err
}

func (a archive) CountBetween(ctx context.Context, after, last int64) (total int64, err error) {
	err = a.search(ctx, span{after: after, last: last}, func(part span) (bool, error) {
		rows, err := a.s.query(ctx,
			fmt.Sprintf("SELECT count(*) FROM %s WHERE %s", a.s.nameOf(sentTable), part))
		if err != nil {
			return false, err
		}
		n, err := strconv.ParseInt(rows[0][0], 10, 64)
		total += n
		return false, err
	})
	return total, err
}

// Expire takes the earlier of two clocks, so that one clock that jumps ahead deletes nothing. A row
// that such a clock has dated in the future is as old as the next one with a possible time.
func (a archive) Expire(ctx context.Context, resent time.Time) (int64, error) {
	if time.Since(resent) < a.s.options.Keep {
		return 0, nil
	}
	return a.s.change(ctx, fmt.Sprintf(`WITH first AS (
			SELECT ARRAY(SELECT number FROM %[1]s ORDER BY number LIMIT %[2]d) AS numbers)
		DELETE FROM %[1]s WHERE number = ANY((TABLE first)::bigint[])
		AND CASE WHEN sent_at <= %[5]s THEN sent_at ELSE (SELECT sent_at FROM %[1]s
			WHERE number > (SELECT numbers[cardinality(numbers)] FROM first) AND sent_at <= %[5]s
			ORDER BY number LIMIT 1) END
			< least(now(), to_timestamp(%[3]d)) - interval '1 ms' * %[4]d
		AND (SELECT set_config('synchronous_commit', 'off', true) IS NOT NULL)`,
		a.s.nameOf(sentTable), ExpireRows, time.Now().Unix(), a.s.options.Keep.Milliseconds(),
		sentAt()+" + interval '1 minute'"))
}
