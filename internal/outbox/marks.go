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
const maxMarkBytes = 64 << 10

// A Mark says where the relay's records end in one topic. It shows a loss of that topic alone,
// which leaves the receipts as they were.
type Mark struct {
	ID   string `json:"id"`   // CLUSTER/TOPIC, as digests of their ids
	Time int64  `json:"time"` // of the last record, in milliseconds
	Ends []End  `json:"ends"` // by partition
	// Since is the number after which each row's key has chosen among len(Ends) partitions.
	Since int64 `json:"since,omitempty"`
	// Lost is the number of the last row when the topic last had a gap. The receipts up to there
	// no longer show that the topic has their rows.
	Lost int64 `json:"lost,omitempty"`
	// Has may be set during the topic's debt. Each partition has its rows up to that number.
	Has []int64 `json:"has,omitempty"`
	// HasAny is the same for the rows whose partition is not known.
	HasAny int64 `json:"hasAny,omitempty"`
	// HasSince is like Since, for len(Has) partitions.
	HasSince int64 `json:"hasSince,omitempty"`
}

// An End describes the relay's last record in a partition. It is zero if there is none.
type End struct {
	Offset int64  `json:"o,omitempty"` // after the record
	Row    uint32 `json:"r,omitempty"` // a digest of its row's name
	// Epoch is the record's leader epoch. It is NoEpoch once an operator has vouched for a record
	// that is removed.
	Epoch int32 `json:"e,omitempty"`
}

// NoEpoch is a value of End.Epoch.
const NoEpoch = -1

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

func (m Mark) bytes(topic string) int { return len(topic) + 90 + 36*len(m.Ends) + 8*len(m.Has) }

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
	// LastOf returns the kept row of a topic with the highest number among the names, or one with
	// the number 0. If it was updated while it was sent, an earlier content has the same name.
	LastOf(ctx context.Context, topic string, names []RowName) (_ Row, updated bool, _ error)
	// UpTo returns the last rows of a topic up to a number, in descending order.
	UpTo(ctx context.Context, topic string, last int64, limit int) ([]Row, error)
	// Topics returns those of all kept rows.
	Topics(context.Context) ([]string, error)
	// CountBetween returns how many of the numbers after one and up to another are kept.
	CountBetween(ctx context.Context, after, last int64) (int64, error)
}

var _ RowFinder = archive{}

func (a archive) LastOf(
	ctx context.Context, topic string, names []RowName,
) (_ Row, updated bool, _ error) {
	var ids, created []int64
	for _, name := range names {
		ids = append(ids, name.ID)
		created = append(created, name.Created)
	}
	rows, err := a.read(ctx, fmt.Sprintf(`number = (SELECT max(number) FROM %s WHERE topic = $1
		AND (id, created_at) IN (SELECT * FROM unnest($2::bigint[], $3::timestamptz[])))`,
		a.s.nameOf(sentTable)), 1,
		[]byte(topic), array(bigintOID, ids), array(timestamptzOID, created))
	if err != nil || len(rows) == 0 {
		return Row{}, false, err
	}
	row := rows[0]
	reserved, err := a.read(ctx, fmt.Sprintf("topic IS NULL AND id = %d "+
		"AND created_at = ANY($1::timestamptz[])", row.ID), 1,
		array(timestamptzOID, []int64{row.Created}))
	return row, len(reserved) > 0, err
}

func (a archive) UpTo(ctx context.Context, topic string, last int64, limit int) ([]Row, error) {
	where := fmt.Sprintf("number <= %d AND topic = $1", last)
	return a.readInOrder(ctx, where, "DESC", limit, []byte(topic))
}

func (a archive) Topics(ctx context.Context) (topics []string, _ error) {
	rows, err := a.s.query(ctx,
		"SELECT DISTINCT topic FROM "+a.s.nameOf(sentTable)+" WHERE topic IS NOT NULL")
	for _, row := range rows {
		topics = append(topics, row[0])
	}
	return topics, err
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
