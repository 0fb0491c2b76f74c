package outbox

import (
	"context"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"time"
)

// verificationPrefix precedes a topic in the table of the counts. Like that of the layout, such a
// row has no written_by.
const verificationPrefix = "/verify/"

// A Verification asks for a search of all kept rows in a topic. It is in the database, so that it
// reaches the active relay, and outlasts a restore of the brokers.
type Verification struct {
	// Round rises with each request. Receipt.Verified has the last one that was served.
	Round int64
	Holes []Hole // what the searches have found
}

// A Hole is the first kept row that a topic has lacked in a round.
type Hole struct {
	Round  int64 `json:"round"`
	Number int64 `json:"number"`
}

// A VerificationKeeper is a Table that stores verifications durably. It is separate from Table
// because other programs may implement that.
type VerificationKeeper interface {
	// RequestVerification begins a round. It returns a SetupError unless the database counts.
	RequestVerification(ctx context.Context, topic string) error
	// Verifications returns them by topic.
	Verifications(context.Context) (map[string]Verification, error)
	StoreHoles(ctx context.Context, topic string, holes []Hole) error
}

var _ VerificationKeeper = (*session)(nil)

// RequestVerification uses the clock, so that no round repeats after a restore of the database.
func (s *session) RequestVerification(ctx context.Context, topic string) error {
	if s.uncounted != "" {
		return SetupError(fmt.Sprintf("topic %q cannot be verified, because the %s", topic,
			s.uncounted))
	}
	_, err := s.query(ctx, fmt.Sprintf(`INSERT INTO %s AS c (%s)
		VALUES ($1, $2::bigint, now(), 'null', 'null', 0) ON CONFLICT (transactional_id)
		DO UPDATE SET sent = greatest(c.sent + 1, excluded.sent), sent_at = now()`,
		s.nameOf(countTable), countTable.names()),
		verificationPrefix+topic, strconv.FormatInt(time.Now().UnixMilli(), 10))
	return err
}

func (s *session) Verifications(ctx context.Context) (map[string]Verification, error) {
	if s.uncounted != "" {
		return nil, nil
	}
	rows, err := s.query(ctx, "SELECT transactional_id, sent, receipts FROM "+s.nameOf(countTable)+
		" WHERE written_by = 0")
	all := map[string]Verification{}
	for _, row := range rows {
		if topic, found := strings.CutPrefix(row[0], verificationPrefix); found {
			var v Verification
			v.Round, _ = strconv.ParseInt(row[1], 10, 64) // It is a bigint.
			_ = json.Unmarshal([]byte(row[2]), &v.Holes)  // StoreHoles has encoded it.
			all[topic] = v
		}
	}
	return all, err
}

func (s *session) StoreHoles(ctx context.Context, topic string, holes []Hole) error {
	text, _ := json.Marshal(holes) // The value has only numbers.
	_, err := s.query(ctx, "UPDATE "+s.nameOf(countTable)+
		" SET receipts = $2 WHERE transactional_id = $1", verificationPrefix+topic, string(text))
	return err
}
