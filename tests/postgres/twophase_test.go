//go:build postgres

package postgres

import (
	"bytes"
	"context"
	"database/sql"
	"errors"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/internal/testenv"
	"oncelog/testbroker"
	"oncelog/twophase"
)

// A shop is an application whose connections to the database can fail at its next commit.
type shop struct {
	*testing.T
	server   *server
	broker   *testbroker.Broker
	database *sql.DB
	atCommit atomic.Pointer[func(send func()) error]
	cutOff   atomic.Bool
}

type shopConn struct {
	net.Conn
	shop *shop
	own  *atomic.Bool
}

func (c shopConn) Write(b []byte) (n int, err error) {
	if c.shop.cutOff.Load() {
		return 0, io.ErrClosedPipe
	}
	if bytes.Contains(b, []byte("begin")) { // The library's own transactions name their isolation.
		c.own.Store(bytes.Contains(b, []byte("read committed")))
	}
	if bytes.HasSuffix(b, []byte("commit\x00")) && !c.own.Load() {
		if hook := c.shop.atCommit.Swap(nil); hook != nil {
			if err := (*hook)(func() { n, _ = c.Conn.Write(b) }); err != nil {
				c.Close()
				return n, err
			}
			return n, nil
		}
	}
	return c.Conn.Write(b)
}

func newShop(t *testing.T) *shop {
	t.Parallel()
	s := &shop{T: t, server: startServer(t)}
	s.broker = testbroker.New(t, testbroker.Settings(withTwoPhase), testbroker.Topic(topic, 2))
	s.server.createAccounts()
	config, err := pgx.ParseConfig(s.server.url)
	must(t, err)
	config.DialFunc = func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, network, address)
		return shopConn{conn, s, new(atomic.Bool)}, err
	}
	s.database = stdlib.OpenDB(*config)
	t.Cleanup(func() { s.database.Close() })
	return s
}

func (s *shop) open(opts ...kgo.Opt) *twophase.DB {
	db, err := twophase.Open(s.Context(), s.database, "shop",
		append(opts, kgo.SeedBrokers(s.broker.Addr()))...)
	must(s, err)
	s.Cleanup(func() { db.Close() })
	return db
}

func (s *shop) onCommit(hook func(send func()) error) { s.atCommit.Store(&hook) }

func (s *shop) raise(db *twophase.DB) error { return raiseAtomically(s.Context(), db, 0) }

func (s *shop) expect(versions int) {
	s.Helper()
	if got := checkAccounts(s.T, s.server, s.broker.Addr()); got != versions {
		s.Errorf("there are %d versions, want %d", got, versions)
	}
}

// writerRows leaves out the marks of the writers that have ended.
const writerRows = `twophase_writers WHERE application = 'shop'`

func (s *shop) writers() int { return s.server.number(`SELECT count(*) FROM ` + writerRows) }

func TestFailedCallWritesNothingAndKeepsItsWriter(t *testing.T) {
	s := newShop(t)
	ctx := t.Context()
	failure := errors.New("failure")
	db := s.open()
	for want, spoil := range map[error]func(*twophase.Tx) error{
		failure: func(*twophase.Tx) error { return failure },
		io.EOF:  func(*twophase.Tx) error { panic(io.EOF) },
		kerr.UnknownTopicOrPartition: func(tx *twophase.Tx) error {
			tx.Produce(&kgo.Record{Topic: "missing"})
			return nil
		},
		kerr.MessageTooLarge: func(tx *twophase.Tx) error {
			tx.Produce(&kgo.Record{Topic: topic, Value: make([]byte, 2<<20)})
			return nil
		},
	} {
		err := func() (err error) {
			defer func() {
				if p := recover(); p != nil {
					err = p.(error)
				}
			}()
			return db.Do(ctx, func(tx *twophase.Tx) error {
				r, _ := raise(ctx, tx, 0)
				tx.Produce(r)
				return spoil(tx)
			})
		}()
		if !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
		must(t, s.raise(db))
	}
	s.expect(4)
	for range 3 {
		err := db.Do(ctx, func(tx *twophase.Tx) error {
			tx.Produce(&kgo.Record{Topic: topic, Value: make([]byte, 2<<20)})
			tx.Produce(&kgo.Record{Topic: topic})
			return nil
		})
		if !errors.Is(err, kerr.MessageTooLarge) {
			t.Error(err)
		}
	}
	id := s.onlyWriter()
	must(t, s.open().Close()) // It begins with an audit.
	if strings.Contains(warnings.String(), id) {
		t.Error(warnings.String())
	}
	if s.writers() != 1 {
		t.Errorf("there are %d writers", s.writers())
	}
	must(t, db.Close())
	if s.writers() != 0 || s.raise(db) == nil {
		t.Error("a closed DB has writers")
	}
}

func TestDoReportsTheOutcomeOfABrokenCommit(t *testing.T) {
	s := newShop(t)
	db := s.open()
	s.onCommit(func(send func()) error {
		send()
		return io.EOF
	})
	must(t, s.raise(db))
	s.expect(1)

	// A call without records must not vouch for the next one.
	must(t, db.Do(t.Context(), func(*twophase.Tx) error { return nil }))
	s.onCommit(func(func()) error { return io.EOF })
	if err := s.raise(db); err == nil || errors.Is(err, twophase.ErrUnknown) {
		t.Errorf("a commit that was not sent: %v", err)
	}
	s.expect(1)

	s.broker.Inject(testbroker.Fault{API: "EndTxn", Error: kerr.UnknownServerError})
	must(t, s.raise(db))
	s.expect(2)
}

func TestAnotherInstanceFinishesACommit(t *testing.T) {
	s := newShop(t)
	db := s.open()
	s.onCommit(func(send func()) error {
		send()
		s.cutOff.Store(true)
		return io.EOF
	})
	if err := s.raise(db); !errors.Is(err, twophase.ErrUnknown) {
		t.Fatal(err)
	}
	// To the brokers of another cluster, this writer would seem to have no open transaction.
	s.server.exec(`UPDATE twophase_writers SET closed = true, updated = now() - interval '1 day'`)
	other := testbroker.New(t, testbroker.Settings(withTwoPhase))
	stranger, err := twophase.Open(t.Context(), s.server.DB, "shop", kgo.SeedBrokers(other.Addr()))
	must(t, err)
	must(t, stranger.Close())

	s.database = s.server.DB
	s.open()
	s.expect(1)
}

func TestLateInitProducerIDAbortsNothing(t *testing.T) {
	s := newShop(t)
	must(t, s.open().Close()) // loads the coordinator
	late := s.broker.Inject(testbroker.Fault{API: "InitProducerId", Delay: time.Hour})
	db := s.open(kgo.RequestTimeoutOverhead(time.Second))
	s.onCommit(func(send func()) error {
		late.Remove()
		testenv.WaitFor(t, patience, "the late request", func() bool {
			return bumps(t, s.broker.Addr()) > 0
		})
		send()
		return nil
	})
	must(t, s.raise(db))
	s.expect(1)
}

func TestAbortByAnOperatorIsReported(t *testing.T) {
	s := newShop(t)
	db := s.open()
	id := s.onlyWriter()
	s.onCommit(func(send func()) error {
		s.broker.TimeOutTransaction(id)
		send()
		return nil
	})
	if err := s.raise(db); !errors.Is(err, twophase.ErrRecordsLost) {
		t.Error(err)
	}
}

func TestRowsOfVanishedWritersExpire(t *testing.T) {
	s := newShop(t)
	db := s.open()
	for _, left := range []string{"NOT closed", "closed"} {
		s.server.exec(`UPDATE twophase_writers SET updated = now() - interval '1 day'`)
		testenv.WaitFor(t, patience, "no writer that is "+left, func() bool {
			return s.server.number(`SELECT count(*) FROM `+writerRows+` AND `+left) == 0
		})
	}
	if s.raise(db) == nil {
		t.Error("a writer without a row has committed")
	}
	must(t, s.raise(db))
	s.expect(1)
}

func TestOneConnectionIsEnough(t *testing.T) {
	s := newShop(t)
	s.database.SetMaxOpenConns(1)
	db := s.open()
	var calls sync.WaitGroup
	for range 8 {
		calls.Go(func() {
			if err := s.raise(db); err != nil {
				t.Error(err)
			}
		})
	}
	calls.Wait()
	s.expect(8)
}

func TestOpenSaysWhatIsMissing(t *testing.T) {
	s := newShop(t)
	s.server.exec(`CREATE USER guest; REVOKE CREATE ON SCHEMA public FROM PUBLIC`)
	guest, err := sql.Open("pgx", strings.Replace(s.server.url, "postgres@", "guest@", 1))
	must(t, err)
	defer guest.Close()
	for _, c := range []struct {
		database *sql.DB
		broker   *testbroker.Broker
		want     string
	}{
		{guest, s.broker, "CREATE TABLE"},
		{s.database, testbroker.New(t), withTwoPhase},
	} {
		_, err := twophase.Open(t.Context(), c.database, "shop", kgo.SeedBrokers(c.broker.Addr()))
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("got %v, want %q", err, c.want)
		}
	}
}

// bumps returns the sum of the epochs of all transactional ids.
func bumps(t *testing.T, broker string) (sum int16) {
	client, err := kgo.NewClient(kgo.SeedBrokers(broker))
	must(t, err)
	defer client.Close()
	all, _ := kadm.NewClient(client).DescribeTransactions(t.Context())
	for _, txn := range all {
		sum += txn.ProducerEpoch
	}
	return sum
}

func TestUnloggedTableIsRefused(t *testing.T) {
	s := newShop(t)
	db := s.open()
	s.server.exec(`ALTER TABLE twophase_writers SET UNLOGGED`)
	if err := s.raise(db); err == nil || !strings.Contains(err.Error(), "SET LOGGED") {
		t.Error(err)
	}
	_, err := twophase.Open(t.Context(), s.database, "shop", kgo.SeedBrokers(s.broker.Addr()))
	if err == nil || !strings.Contains(err.Error(), "SET LOGGED") {
		t.Error(err)
	}
}

func TestTopicThatIsCreatedAgainFailsOneCallAndIsReported(t *testing.T) {
	s := newShop(t)
	db := s.open()
	id := s.onlyWriter()
	must(t, s.raise(db))
	client, err := kgo.NewClient(kgo.SeedBrokers(s.broker.Addr()))
	must(t, err)
	defer client.Close()
	admin := kadm.NewClient(client)
	_, err = admin.CreateTopic(t.Context(), 1, -1, nil, "last")
	must(t, err)
	must(t, db.Do(t.Context(), func(tx *twophase.Tx) error {
		tx.Produce(&kgo.Record{Topic: "last"})
		return nil
	}))
	topics, err := admin.ListTopics(t.Context(), topic)
	must(t, err)
	_, err = admin.DeleteTopic(t.Context(), topic)
	must(t, err)
	_, err = admin.CreateTopic(t.Context(), int32(len(topics[topic].Partitions)), -1, nil, topic)
	must(t, err)
	if s.raise(db) != nil {
		must(t, s.raise(db))
	}
	s.awaitWarning("restored or created again.*topic "+topic, id)
}
