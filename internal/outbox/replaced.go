package outbox

import (
	"context"
	"fmt"
	"strings"
)

// A ColumnChecker is a Table that can compare a column with the one that it has replaced. It is
// separate from Table because other programs may implement that.
type ColumnChecker interface {
	// CheckReplaced returns a SetupError while a row has a field only in the column that an
	// earlier Identity.Numbers of this table gives.
	CheckReplaced(ctx context.Context, numbers string) error
}

var _ ColumnChecker = (*session)(nil)

// sentNumbers returns Identity.Numbers.
func (s *shape) sentNumbers() string { return strings.Join(s.numbers[topicField:], ",") }

func (s *session) CheckReplaced(ctx context.Context, numbers string) error {
	earlier := strings.Split(numbers, ",")
	for i := topicField; i < min(numFields, topicField+len(earlier)); i++ {
		was := earlier[i-topicField]
		if was == "" || s.numbers[i] == "" || was == s.numbers[i] {
			continue
		}
		if err := s.checkFilled(ctx, columns[i].role, was, s.numbers[i]); err != nil {
			return err
		}
	}
	return nil
}

// checkFilled compares two columns by their numbers. A row that is older than the new column has
// NULL there, or the default with which the column was added.
func (s *session) checkFilled(ctx context.Context, role, was, is string) error {
	names, err := s.query(ctx, `SELECT attname FROM pg_attribute
		WHERE attrelid = $1::oid AND attnum::text = $2 AND NOT attisdropped`, s.oid, was)
	if err != nil || len(names) == 0 {
		return err
	}
	old := quote(names[0][0])
	rows, err := s.query(ctx, fmt.Sprintf(`SELECT t.%[1]s FROM %[2]s t
		WHERE t.%[3]s::text IS NOT NULL AND (t.%[4]s::text IS NULL
			OR t.%[4]s::text COLLATE "C" <> t.%[3]s::text COLLATE "C"
			AND t.%[4]s::text COLLATE "C" = (SELECT (attmissingval::text::text[])[1]
				FROM pg_attribute WHERE attrelid = $1::oid AND attnum::text = $2))
		LIMIT 1`, s.column(ID), s.qualified, old, s.column(role)), s.oid, is)
	if err != nil || len(rows) == 0 {
		return err
	}
	return s.setupError(
		fmt.Sprintf("has replaced the column %s, but row %s has its %s only in %s",
			s.column(role), rows[0][0], role, old),
		"copy %s to %s where it is not NULL, or restart the relay with --column %s=%s",
		old, s.column(role), role, names[0][0])
}
