package outbox

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
)

// maxMarkBytes bounds the part of a receipt that its marks take.
const maxMarkBytes = 32 << 10

// A Mark says where the relay's records end in one topic. It shows a loss of that topic alone,
// which leaves the receipts as they were.
type Mark struct {
	ID   string  `json:"id"`   // CLUSTER/TOPIC, as digests of their ids
	Time int64   `json:"time"` // No record has a later timestamp, in milliseconds.
	Ends []int64 `json:"ends"` // by partition: the offset after the last record, or 0
	// Since is the number after which each row's key has chosen among len(Ends) partitions.
	Since int64 `json:"since,omitempty"`
	// Has may be set during the topic's debt. Each partition has its rows up to that number.
	Has []int64 `json:"has,omitempty"`
	// HasAny is the same for the rows whose partition is not known.
	HasAny int64 `json:"hasAny,omitempty"`
}

// Marks are by topic. Receipts share them, so only a Clone may be changed.
type Marks map[string]Mark

// Clone returns a copy that is not nil, and shares the slices of the marks.
func (marks Marks) Clone() Marks {
	clone := make(Marks, len(marks))
	maps.Copy(clone, marks)
	return clone
}

// Bytes estimates the size in a receipt.
func (marks Marks) Bytes() (n int) {
	for topic, mark := range marks {
		n += mark.bytes(topic)
	}
	return n
}

func (m Mark) bytes(topic string) int { return len(topic) + 90 + 8*(len(m.Ends)+len(m.Has)) }

// Trim drops the marks of the topics that were written longest ago, until the rest fit in a
// receipt. It keeps the newest mark, and those of topics with a debt.
func (marks Marks) Trim(debts map[string]int64) (dropped []string) {
	excess := marks.Bytes() - maxMarkBytes
	if excess <= 0 {
		return nil
	}
	topics := slices.SortedFunc(maps.Keys(marks), func(a, b string) int {
		return cmp.Or(cmp.Compare(marks[a].Time, marks[b].Time), cmp.Compare(a, b))
	})
	for _, topic := range topics[:len(topics)-1] {
		if _, owed := debts[topic]; excess > 0 && !owed {
			excess -= marks[topic].bytes(topic)
			delete(marks, topic)
			dropped = append(dropped, topic)
		}
	}
	return dropped
}

// A RowFinder is an Archive that finds rows by name. It is separate from Archive because other
// programs may implement that.
type RowFinder interface {
	// LastOf returns the kept row of a topic with the highest number among the names. It has only
	// the id, the creation time and the number, which is 0 if no such row is kept. It leaves out a
	// row that was updated while it was sent, because the name may stand for the earlier content.
	LastOf(ctx context.Context, topic string, names []RowName) (Row, error)
	// CountBetween returns how many of the numbers after one and up to another are kept.
	CountBetween(ctx context.Context, after, last int64) (int64, error)
}

var _ RowFinder = archive{}

func (a archive) LastOf(ctx context.Context, topic string, names []RowName) (Row, error) {
	var ids, created []int64
	for _, name := range names {
		ids = append(ids, name.ID)
		created = append(created, name.Created)
	}
	rows, _, err := a.s.readRows(ctx, fmt.Sprintf(`SELECT id, created_at, topic, NULL::bytea,
		NULL::bytea, NULL::text, NULL::text, number, 0::bigint FROM %s s WHERE topic = $1
		AND (id, created_at) IN (SELECT * FROM unnest($2::bigint[], $3::timestamptz[]))
		AND NOT EXISTS (SELECT FROM %[1]s r
			WHERE r.topic IS NULL AND r.id = s.id AND r.created_at = s.created_at)
		ORDER BY number DESC LIMIT 1`, a.s.nameOf(sentTable)),
		[][]byte{[]byte(topic), array(bigintOID, ids), array(timestamptzOID, created)})
	if err != nil || len(rows) == 0 {
		return Row{}, err
	}
	return rows[0], nil
}

func (a archive) CountBetween(ctx context.Context, after, last int64) (int64, error) {
	rows, err := a.s.query(ctx, fmt.Sprintf(
		"SELECT count(*) FROM %s WHERE number > %d AND number <= %d",
		a.s.nameOf(sentTable), after, last))
	if err != nil {
		return 0, err
	}
	return strconv.ParseInt(rows[0][0], 10, 64)
}
