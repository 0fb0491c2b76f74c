package outbox

import (
	"context"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
)

// layoutID is the key of the layout in the table of the counts. No transactional id is empty.
const layoutID = ""

// A LayoutKeeper is a Table that remembers a layout, and compares columns. It is separate from
// Table because other programs may implement that.
type LayoutKeeper interface {
	// StoredLayout returns the last layout that was stored, or the zero value.
	StoredLayout(context.Context) (Layout, error)
	// StoreLayout does nothing unless the database counts. It is free if nothing changes. The next
	// call of Confirm makes it durable.
	StoreLayout(context.Context, Layout) error
	// CheckReplaced returns a SetupError if a row in a range of ids has a value in a replaced
	// column, and another in the column that has its role now.
	CheckReplaced(ctx context.Context, r Replacement, first, last int64) error
}

var _ LayoutKeeper = (*session)(nil)

// layout returns Identity.Layout.
func (s *shape) layout() Layout {
	l := Layout{Table: s.database + "/" + s.oid, Roles: map[string]int{}}
	l.Columns = strings.Split(s.names, nameSeparator)
	for i, c := range columns {
		if s.numbers[i] != "" {
			l.Roles[c.role], _ = strconv.Atoi(s.numbers[i]) // It is a smallint.
		}
	}
	return l
}

func (s *session) StoredLayout(ctx context.Context) (l Layout, _ error) {
	if s.uncounted != "" {
		return l, nil
	}
	rows, err := s.query(ctx, "SELECT receipts FROM "+s.nameOf(countTable)+
		" WHERE transactional_id = $1", layoutID)
	if err != nil || len(rows) == 0 {
		return l, err
	}
	s.storedLayout = rows[0][0]
	if json.Unmarshal([]byte(s.storedLayout), &l) != nil {
		return Layout{}, nil // The receipts have it too.
	}
	return l, nil
}

func (s *session) StoreLayout(ctx context.Context, l Layout) error {
	text, _ := json.Marshal(l) // The value has only numbers and text.
	if s.uncounted != "" || string(text) == s.storedLayout {
		return nil
	}
	_, err := s.query(ctx, fmt.Sprintf(`INSERT INTO %s (%s) SELECT $1, 0, now(), 'null', $2, 0
		WHERE set_config('synchronous_commit', 'off', true) IS NOT NULL
		ON CONFLICT (transactional_id) DO UPDATE SET sent_at = now(), receipts = $2`,
		s.nameOf(countTable), countTable.names()), layoutID, string(text))
	if err == nil {
		s.storedLayout = string(text)
	}
	return err
}

// CheckReplaced compares the columns, because no value shows that the new one is filled. It may be
// a default.
func (s *session) CheckReplaced(ctx context.Context, r Replacement, first, last int64) error {
	name := s.layout().name(r.Number)
	old := quote(name)
	rows, err := s.query(ctx, fmt.Sprintf(`SELECT t.%[1]s FROM %[2]s t
		WHERE t.%[1]s BETWEEN %[5]d AND %[6]d AND t.%[3]s::text IS NOT NULL
			AND t.%[4]s::text COLLATE "C" IS DISTINCT FROM t.%[3]s::text COLLATE "C" LIMIT 1`,
		s.column(ID), s.qualified, old, s.column(r.Role), first, last))
	if err != nil || len(rows) == 0 {
		return err
	}
	return s.setupError(
		fmt.Sprintf("has replaced the column %s, but row %s has another %s in %s",
			s.column(r.Role), rows[0][0], r.Role, old),
		"move the values that are not NULL from %s to %s, or restart the relay with --column %s=%s",
		old, s.column(r.Role), r.Role, name)
}
