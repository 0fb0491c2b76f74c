package outbox

import (
	"context"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"time"
)

// loadedBy returns the expression for Count.Loaded of the row c. A physical copy keeps a row's
// xmin, whereas a dump does not. Servers from one image count their transactions alike, so a load
// may get the same id by chance, but then the layout's row has it too.
func (s *session) loadedBy() string {
	return fmt.Sprintf(`CASE WHEN c.xmin::text::bigint <> c.written_by %% (1::bigint << 32)
		OR EXISTS (SELECT FROM %s o WHERE o.xmin = c.xmin
			AND o.transactional_id <> c.transactional_id)
		THEN c.xmin::text::bigint ELSE 0 END`, s.nameOf(countTable))
}

// recheckCount notices that the count's table or the rights on it have been added.
func (s *session) recheckCount(ctx context.Context) (err error) {
	if s.uncounted != "" {
		s.uncounted, err = s.problemOf(ctx, countTable)
	}
	return err
}

func (s *session) Counts(ctx context.Context) (map[string]Count, error) {
	if err := s.recheckCount(ctx); err != nil || s.uncounted != "" {
		return nil, err
	}
	rows, err := s.query(ctx, "SELECT transactional_id, sent, "+
		"(extract(epoch FROM sent_at) * 1000)::bigint, runs, "+s.loadedBy()+
		", receipts FROM "+s.nameOf(countTable)+" c WHERE written_by <> 0")
	counts := map[string]Count{}
	for _, row := range rows {
		count := Count{Topic: row[5]}
		count.Sent, _ = strconv.ParseInt(row[1], 10, 64) // All three columns are bigints.
		count.Loaded, _ = strconv.ParseInt(row[4], 10, 64)
		millis, _ := strconv.ParseInt(row[2], 10, 64)
		count.Time = time.UnixMilli(millis)
		if json.Unmarshal([]byte(row[3]), &count.Runs) != nil {
			count.Runs = nil
		}
		counts[row[0]] = count
	}
	return counts, err
}

func (s *session) KeepsAfter(ctx context.Context, number int64) (bool, error) {
	problem, err := s.problemOf(ctx, sentTable)
	if err != nil || problem != "" {
		return false, err
	}
	rows, err := archive{s}.After(ctx, number, 1)
	return len(rows) > 0, err
}

// counting extends a deletion and its arguments, so that the count rises exactly when rows leave
// the table. It also replaces a count that was loaded.
func (s *session) counting(deletion string, args [][]byte, r Receipt) (string, [][]byte) {
	runs, _ := json.Marshal(r.Runs)
	args = append(args, []byte(r.CountAs), runs, []byte(r.Topic))
	with := fmt.Sprintf(`WITH counted AS (INSERT INTO %s AS c (%s)
		VALUES ($%d::text, %d, to_timestamp(%d / 1000.0), $%d::text, $%d::text,
			pg_current_xact_id()::text::bigint)
		ON CONFLICT (transactional_id) DO UPDATE SET sent = excluded.sent,
			sent_at = excluded.sent_at, runs = excluded.runs, receipts = excluded.receipts,
			written_by = excluded.written_by
		WHERE c.sent < excluded.sent OR c.sent = excluded.sent AND %s <> 0)`,
		s.nameOf(countTable), countTable.names(), len(args)-2, r.Sent, time.Now().UnixMilli(),
		len(args)-1, len(args), s.loadedBy())
	if rest, hasWith := strings.CutPrefix(deletion, "WITH "); hasWith {
		return with + ", " + rest, args
	}
	return with + " " + deletion, args
}
