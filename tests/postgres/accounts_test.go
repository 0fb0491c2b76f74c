//go:build postgres

package postgres

import (
	"context"
	"database/sql"
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/internal/testenv"
	"oncelog/twophase"
)

// The workload raises the version of an account, and writes the new version to a topic.
const (
	topic        = "accounts"
	accounts     = 64
	withTwoPhase = "transaction.two.phase.commit.enable=true"
)

func (s *server) createAccounts() {
	s.exec(`SET LOCAL synchronous_commit = on;
		CREATE TABLE accounts (id int PRIMARY KEY, version int);
		INSERT INTO accounts SELECT generate_series(0, ` + strconv.Itoa(accounts-1) + `), 0`)
}

type querier interface {
	QueryRowContext(ctx context.Context, query string, args ...any) *sql.Row
}

func raise(ctx context.Context, q querier, account int) (*kgo.Record, error) {
	r := &kgo.Record{Topic: topic, Key: fmt.Append(nil, account)}
	return r, q.QueryRowContext(ctx, `UPDATE accounts SET version = version + 1 WHERE id = $1
		RETURNING version::text`, account).Scan(&r.Value)
}

func raiseAtomically(ctx context.Context, db *twophase.DB, account int) error {
	return db.Do(ctx, func(tx *twophase.Tx) error {
		r, err := raise(ctx, tx, account)
		tx.Produce(r)
		return err
	})
}

// raiseWithOutbox locks the account before it draws the row's id.
func raiseWithOutbox(ctx context.Context, db *sql.DB, account int) error {
	_, err := db.ExecContext(ctx, `WITH raised AS (
			UPDATE accounts SET version = version + 1 WHERE id = $1 RETURNING id, version)
		INSERT INTO outbox (topic, key, value) SELECT $2, id, version FROM raised
		RETURNING set_config('synchronous_commit', 'on', true)`, account, topic)
	return err
}

// checkAccounts waits until no transaction is open, and checks that the topic has every version of
// every account once and in order. It returns their number.
func checkAccounts(t *testing.T, s *server, brokers ...string) (total int) {
	t.Helper()
	client, err := kgo.NewClient(kgo.SeedBrokers(brokers...), kgo.ConsumeTopics(topic),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.KeepControlRecords(),
		kgo.FetchMaxWait(100*time.Millisecond))
	must(t, err)
	defer client.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 2*patience)
	defer cancel()
	unread := map[int32]int64{} // the ends
	testenv.Eventually(t, patience, func() error {
		ends, _ := kadm.NewClient(client).ListEndOffsets(ctx, topic)
		stable, _ := kadm.NewClient(client).ListCommittedOffsets(ctx, topic)
		for p, end := range ends[topic] {
			if got := stable[topic][p]; end.Err != nil || got.Offset != end.Offset {
				return fmt.Errorf("the end is %+v, and the last stable offset %+v", end, got)
			}
			if end.Offset > 0 {
				unread[p] = end.Offset
			}
		}
		return ends.Error()
	})
	versions := map[string]int{}
	for len(unread) > 0 {
		must(t, ctx.Err())
		for r := range client.PollFetches(ctx).RecordsAll() {
			if r.Offset+1 >= unread[r.Partition] {
				delete(unread, r.Partition)
			}
			key := string(r.Key)
			if !r.Attrs.IsControl() {
				versions[key]++
				if string(r.Value) != strconv.Itoa(versions[key]) {
					t.Fatalf("record %d of account %s has version %s", versions[key], key, r.Value)
				}
			}
		}
	}
	for id := range accounts {
		want := s.number(`SELECT version FROM accounts WHERE id = $1`, id)
		total += want
		if versions[strconv.Itoa(id)] != want {
			t.Errorf("account %d has version %d and %d records", id, want,
				versions[strconv.Itoa(id)])
		}
	}
	return total
}
