package outbox

import (
	"context"
	"fmt"
	"strings"
)

// A ColumnChecker is a Table that can compare a column with the one that it has replaced. It is
// separate from Table because other programs may implement that.
type ColumnChecker interface {
	// CheckReplaced returns a SetupError if a row in a range of ids has another value in a column
	// that an earlier Identity.Numbers of this table gives. It reports whether any such column
	// still exists.
	CheckReplaced(ctx context.Context, numbers string, first, last int64) (exists bool, err error)
}

var _ ColumnChecker = (*session)(nil)

// sentNumbers returns Identity.Numbers.
func (s *shape) sentNumbers() string { return strings.Join(s.numbers[topicField:], ",") }

func (s *session) CheckReplaced(
	ctx context.Context, numbers string, first, last int64,
) (exists bool, _ error) {
	earlier := strings.Split(numbers, ",")
	for i := topicField; i < min(numFields, topicField+len(earlier)); i++ {
		was := earlier[i-topicField]
		if was == "" || s.numbers[i] == "" || was == s.numbers[i] {
			continue
		}
		names, err := s.query(ctx, `SELECT attname FROM pg_attribute
			WHERE attrelid = $1::oid AND attnum::text = $2 AND NOT attisdropped`, s.oid, was)
		if err == nil && len(names) > 0 {
			exists = true
			err = s.checkFilled(ctx, columns[i].role, names[0][0], first, last)
		}
		if err != nil {
			return exists, err
		}
	}
	return exists, nil
}

// checkFilled compares the column of a role with an earlier one. No value shows that the new column
// is filled, because it may be a default.
func (s *session) checkFilled(ctx context.Context, role, earlier string, first, last int64) error {
	old := quote(earlier)
	rows, err := s.query(ctx, fmt.Sprintf(`SELECT t.%[1]s FROM %[2]s t
		WHERE t.%[1]s BETWEEN %[5]d AND %[6]d AND t.%[3]s::text IS NOT NULL
			AND t.%[4]s::text COLLATE "C" IS DISTINCT FROM t.%[3]s::text COLLATE "C" LIMIT 1`,
		s.column(ID), s.qualified, old, s.column(role), first, last))
	if err != nil || len(rows) == 0 {
		return err
	}
	return s.setupError(
		fmt.Sprintf("has replaced the column %s, but row %s has another %s in %s",
			s.column(role), rows[0][0], role, old),
		"move the values that are not NULL from %s to %s, or restart the relay with --column %s=%s",
		old, s.column(role), role, earlier)
}
