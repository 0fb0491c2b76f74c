//go:build postgres

package postgres

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/internal/testenv"
	"oncelog/testbroker"
	"oncelog/twophase"
)

// forgetTopicIDs lets a topic that was created again pass for the earlier one.
const forgetTopicIDs = `UPDATE twophase_writers SET cluster_id =
	regexp_replace(cluster_id, '/\w+', '', 'g') WHERE id LIKE '% (records)'`

// replaceLines gives a topic logs that know no producer, as those of a new replica. The first has
// two records from an hour ago, and begins at start.
func (s *shop) replaceLines(admin *kadm.Client, start int64) {
	_, err := admin.DeleteTopic(s.Context(), "lines")
	must(s, err)
	_, err = admin.CreateTopic(s.Context(), 3, -1, nil, "lines")
	must(s, err)
	client, err := kgo.NewClient(kgo.SeedBrokers(s.broker.Addr()),
		kgo.RecordPartitioner(kgo.ManualPartitioner()))
	must(s, err)
	defer client.Close()
	for range 2 {
		old := &kgo.Record{Topic: "lines", Timestamp: time.Now().Add(-time.Hour)}
		must(s, client.ProduceSync(s.Context(), old).FirstErr())
	}
	_, err = kadm.NewClient(client).DeleteRecords(s.Context(),
		kadm.Offsets{"lines": {0: {Topic: "lines", At: start}}})
	must(s, err)
}

// countCases has what may happen to a transaction before it is settled.
var countCases = map[string]struct {
	change         func(*shop, *kadm.Client)
	state, warning string
}{
	"whole": {change: func(*shop, *kadm.Client) {}, state: "CompleteCommit"},
	"a record is lost": {func(s *shop, _ *kadm.Client) {
		s.server.exec(`UPDATE twophase_writers
				SET cluster_id = replace(cluster_id, ':30', ':31')`)
	}, "CompleteAbort", "only a part of its records"},
	"a topic is deleted": {func(s *shop, admin *kadm.Client) {
		_, err := admin.DeleteTopic(s.Context(), "lines")
		must(s, err)
	}, "CompleteCommit", "cannot count"},
	"a new log has all its records": {func(s *shop, admin *kadm.Client) {
		s.replaceLines(admin, 0)
		s.server.exec(forgetTopicIDs)
	}, "CompleteAbort", "only a part of its records"},
	"a new log begins with old timestamps": {func(s *shop, admin *kadm.Client) {
		s.replaceLines(admin, 1)
		s.server.exec(forgetTopicIDs)
	}, "CompleteCommit", "cannot count"},
	"retention has removed a record": {func(s *shop, admin *kadm.Client) {
		_, err := admin.DeleteRecords(s.Context(),
			kadm.Offsets{"lines": {0: {Topic: "lines", At: -1}}})
		must(s, err)
	}, "CompleteCommit", "cannot count"},
	"a topic is created again": {func(s *shop, admin *kadm.Client) {
		s.replaceLines(admin, 1)
	}, "CompleteCommit", "cannot count"},
	"a new log begins after the records": {func(s *shop, admin *kadm.Client) {
		s.replaceLines(admin, 2)
		s.server.exec(forgetTopicIDs)
	}, "CompleteCommit", "cannot count"},
	"reading is forbidden": {func(s *shop, _ *kadm.Client) {
		s.broker.Inject(testbroker.Fault{
			API: "DescribeProducers", Error: kerr.TopicAuthorizationFailed,
			Count: testbroker.Always,
		})
	}, "CompleteCommit", "cannot count"},
}

// The writer vanishes with an open transaction in two topics, and another instance settles it.
func TestRecordsAreCountedBeforeACommit(t *testing.T) {
	for name, c := range countCases {
		t.Run(name, func(t *testing.T) {
			s := newShop(t)
			client, err := kgo.NewClient(kgo.SeedBrokers(s.broker.Addr()))
			must(t, err)
			defer client.Close()
			admin := kadm.NewClient(client)
			_, err = admin.CreateTopic(t.Context(), 3, -1, nil, "lines")
			must(t, err)
			db := s.open(kgo.DefaultProduceTopic("lines"),
				kgo.RecordPartitioner(kgo.RoundRobinPartitioner()))
			order := func(tx *twophase.Tx) error {
				tx.Produce(&kgo.Record{Topic: topic})
				for range 30 {
					tx.Produce(new(kgo.Record))
				}
				return nil
			}
			must(t, db.Do(t.Context(), order))
			id := s.onlyWriter()
			s.onCommit(func(send func()) error {
				send()
				s.cutOff.Store(true)
				return io.EOF
			})
			if err := db.Do(t.Context(), order); !errors.Is(err, twophase.ErrUnknown) {
				t.Fatal(err)
			}
			c.change(s, admin)

			s.database = s.server.DB
			s.open()
			var state string
			testenv.WaitFor(t, patience, "the end", func() bool {
				described, _ := admin.DescribeTransactions(t.Context(), id)
				state = described[id].State
				return strings.HasPrefix(state, "Complete")
			})
			if state != c.state {
				t.Errorf("the transaction is in the state %s", state)
			}
			if c.warning != "" {
				s.awaitWarning(c.warning, id)
			} else if strings.Contains(warnings.String(), id) {
				t.Error(warnings.String())
			}
		})
	}
}

// The changed counts stand for brokers that come back with fewer records.
func TestWriterDoesNotCommitAcrossABrokenConnection(t *testing.T) {
	s := newShop(t)
	db := s.open()
	id := s.onlyWriter()
	s.server.exec(`CREATE FUNCTION more() RETURNS trigger LANGUAGE plpgsql
			AS $$BEGIN NEW.cluster_id = replace(NEW.cluster_id, ':1', ':2'); RETURN NEW; END$$;
		CREATE TRIGGER more BEFORE INSERT ON twophase_writers
			FOR EACH ROW EXECUTE FUNCTION more()`)
	s.broker.Inject(testbroker.Fault{API: "EndTxn", Cut: true})
	must(t, s.raise(db))
	s.awaitWarning("only a part of its records", id)
}

func TestSweeperCountsAgainAfterABrokenConnection(t *testing.T) {
	for _, api := range []string{"DescribeProducers", "EndTxn"} {
		t.Run(api, func(t *testing.T) {
			s := newShop(t)
			s.vanishInCommit(s.open())
			s.broker.Inject(testbroker.Fault{API: api, Cut: true})
			counts := s.broker.Inject(testbroker.Fault{
				API: "DescribeProducers", Delay: time.Millisecond, Count: testbroker.Always,
			})
			s.database = s.server.DB
			s.open()
			s.expect(1)
			if counts.Hits() < 2 {
				t.Error("the commit has followed a count from before the break")
			}
		})
	}
}

func TestTopicThatAppearsLateIsWatchedAmongMany(t *testing.T) {
	s := newShop(t)
	db := s.open()
	client, err := kgo.NewClient(kgo.SeedBrokers(s.broker.Addr()))
	must(t, err)
	defer client.Close()
	admin := kadm.NewClient(client)
	send := func(topic string) error {
		return db.Do(t.Context(), func(tx *twophase.Tx) error {
			tx.Produce(&kgo.Record{Topic: topic})
			return nil
		})
	}
	create := func(topic string) {
		_, err := admin.CreateTopic(t.Context(), 1, -1, nil, topic)
		must(t, err)
	}
	if send("late") == nil {
		t.Fatal("the topic exists")
	}
	create("late")
	must(t, send("late"))
	for i := range 101 {
		create(fmt.Sprint("other", i))
	}
	must(t, db.Do(t.Context(), func(tx *twophase.Tx) error {
		for i := range 101 {
			tx.Produce(&kgo.Record{Topic: fmt.Sprint("other", i)})
		}
		return nil
	}))
	must(t, send("other0"))
	_, err = admin.DeleteTopic(t.Context(), "late")
	must(t, err)
	create("late")
	s.awaitWarning("more topics than it can watch", "other")
	s.awaitWarning("restored or created again", "topic late")
}
