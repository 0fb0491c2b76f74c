//go:build postgres

package postgres

import (
	"crypto/rand"
	"database/sql"
	"errors"
	"io"
	"log/slog"
	"math"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/internal/testenv"
	"oncelog/testbroker"
	"oncelog/twophase"
)

// warnings has what package twophase has logged in all tests.
var warnings testenv.LogBuffer

func captureWarnings() { slog.SetDefault(slog.New(slog.NewTextHandler(&warnings, nil))) }

// awaitWarning returns the first line with a text that concerns a writer.
func (s *shop) awaitWarning(text, id string) (line string) {
	s.Helper()
	re := regexp.MustCompile(".*" + text + ".*" + regexp.QuoteMeta(id) + ".*")
	testenv.WaitFor(s, patience, text, func() bool {
		line = re.FindString(warnings.String())
		return line != ""
	})
	return line
}

func (s *shop) connect(url string) *sql.DB {
	database, err := sql.Open("pgx", url)
	must(s, err)
	s.Cleanup(func() { database.Close() })
	return database
}

func (s *shop) onlyWriter() (id string) {
	must(s, s.server.QueryRow(`SELECT id FROM `+writerRows).Scan(&id))
	return id
}

// vanishInCommit cuts an instance off from the database once its commit is sent.
func (s *shop) vanishInCommit(db *twophase.DB) {
	s.onCommit(func(send func()) error {
		send()
		s.cutOff.Store(true)
		return io.EOF
	})
	if err := s.raise(db); !errors.Is(err, twophase.ErrUnknown) {
		s.Fatal(err)
	}
}

func TestCopyFromADumpDecidesOnlyAfterATakeover(t *testing.T) {
	for name, takeover := range map[string]bool{"beside": false, "instead": true} {
		t.Run(name, func(t *testing.T) {
			s := newShop(t)
			db := s.open()
			must(t, s.raise(db))
			id := s.onlyWriter()
			s.database = s.connect(s.server.copyByDump("staging"))
			s.open()
			s.vanishInCommit(db)
			line := s.awaitWarning("another database decides", id)
			if !takeover {
				s.database = s.server.DB
				s.open()
				s.expect(2)
				return
			}
			_, quoted, _ := strings.Cut(line, "statement=")
			statement, err := strconv.Unquote(quoted)
			must(t, err)
			s.server = &server{DB: s.database, t: t}
			s.server.exec(statement)
			s.expect(1)
		})
	}
}

func TestWriterThatIsLostInAFailoverIsSettled(t *testing.T) {
	s := newShop(t)
	must(t, s.open().Close())
	standby := s.server.startStandby()
	standby.crash()
	db := s.open()
	id := s.onlyWriter()
	s.vanishInCommit(db)
	s.server.failOver(standby)
	s.server = standby
	s.database = standby.DB
	s.open()
	s.expect(0)
	s.awaitWarning("database does not know", id)
}

func TestLostCommitsAreNoticed(t *testing.T) {
	s := newShop(t)
	db := s.open()
	must(t, s.raise(db))
	s.server.exec(`UPDATE twophase_writers SET epoch = epoch - 1`)
	s.awaitWarning("database has lost commits", s.onlyWriter())
	s.server.exec(`UPDATE twophase_writers SET epoch = epoch + 2`)
	s.awaitWarning("brokers lack committed", s.onlyWriter())
}

func TestNextCommitDoesNotHideALostOne(t *testing.T) {
	s := newShop(t)
	db := s.open()
	must(t, s.raise(db))
	id := s.onlyWriter()
	s.server.exec(`UPDATE twophase_writers SET epoch = epoch - 1`)
	if s.raise(db) == nil {
		t.Fatal("the writer has overwritten its row")
	}
	must(t, s.raise(db))
	s.awaitWarning("database has lost commits", id)
	s.expect(2)
}

func TestAbortedCallDoesNotHideALostCommit(t *testing.T) {
	s := newShop(t)
	db := s.open()
	must(t, s.raise(db))
	id := s.onlyWriter()
	s.onCommit(func(func()) error {
		s.cutOff.Store(true) // The failover outlasts the call.
		return io.EOF
	})
	if err := s.raise(db); !errors.Is(err, twophase.ErrUnknown) {
		t.Fatal(err)
	}
	s.server.exec(`UPDATE twophase_writers SET epoch = epoch - 1`)
	s.database = s.server.DB
	s.open()
	s.awaitWarning("database has lost commits", id)
}

func TestClosedRowShowsARestoreOfTheBrokersUnlessItWasOld(t *testing.T) {
	s := newShop(t)
	db := s.open()
	must(t, s.raise(db))
	id := s.onlyWriter()
	must(t, db.Close())
	recent := id[:len(id)-26] + rand.Text()[:26]
	old := id[:len(id)-26] + rand.Text()[:26]
	const add = `INSERT INTO twophase_writers SELECT $1, replace(application, ' (ended)', ''),
		cluster_id, epoch, $2, now() - $3::interval FROM twophase_writers WHERE id = $4`
	s.server.exec(add, recent, true, "1 minute", id)
	s.server.exec(add, old, false, "8 days", id)
	s.open()
	s.awaitWarning("brokers lack committed", recent)
	testenv.WaitFor(t, patience, "the old row's removal", func() bool {
		return s.server.number(`SELECT count(*) FROM twophase_writers WHERE id = $1`, old) == 0
	})
	if log := warnings.String(); strings.Contains(log, old) {
		t.Error(log)
	}
}

func TestWriterThatTheBrokersLackKeepsItsAgeAsAMark(t *testing.T) {
	s := newShop(t)
	db := s.open()
	must(t, s.raise(db))
	id := s.onlyWriter()
	lost := id[:len(id)-26] + rand.Text()[:26]
	s.server.exec(`INSERT INTO twophase_writers SELECT $1, application, cluster_id, epoch, true,
		now() - interval '1 day' FROM twophase_writers WHERE id = $2`, lost, id)
	s.server.number(`SELECT 1 FROM twophase_writers WHERE id = $1 AND application LIKE '%(ended)'
		AND updated > now() - interval '2 days'`, lost)
}

func TestRestoreOfTheBrokersIsNoticedAfterACleanStop(t *testing.T) {
	s := newShop(t)
	db := s.open()
	must(t, s.raise(db))
	id := s.onlyWriter()
	must(t, db.Close())
	s.server.exec(`UPDATE twophase_writers SET updated = now() - interval '2 days'`)
	s.broker = testbroker.New(t, testbroker.Settings(withTwoPhase))
	s.open()
	s.awaitWarning("brokers lack committed", id)
}

// A function in the search path stands for a clock that is ahead.
func TestRestoreOfTheBrokersIsNoticedWhateverTheDatabasesClock(t *testing.T) {
	s := newShop(t)
	s.server.exec(`CREATE FUNCTION public.now() RETURNS timestamptz
			RETURN pg_catalog.now() + interval '1 year';
		ALTER ROLE postgres SET search_path = public, pg_catalog`)
	db := s.open()
	must(t, s.raise(db))
	id := s.onlyWriter()
	must(t, db.Close())
	s.broker = testbroker.New(t, testbroker.Settings(withTwoPhase))
	s.open()
	s.awaitWarning("brokers lack committed", id)
}

func TestRestoreOfTheDatabaseToBeforeAWriterIsNoticed(t *testing.T) {
	for _, backup := range []string{"physical", "dump"} {
		t.Run(backup, func(t *testing.T) {
			s := newShop(t)
			must(t, s.open().Close())
			var restored *sql.DB
			var standby *server
			if backup == "dump" {
				restored = s.connect(s.server.copyByDump("restored"))
			} else {
				standby = s.server.startStandby()
				standby.crash()
				restored = standby.DB
			}
			db := s.open()
			must(t, s.raise(db))
			id := s.onlyWriter()
			must(t, db.Close())
			if standby != nil {
				s.server.failOver(standby)
			}
			s.database = restored
			s.open()
			s.awaitWarning("database has lost commits", id)
		})
	}
}

func TestMarkStaysUntilTheBrokersHaveForgottenItsWriter(t *testing.T) {
	s := newShop(t)
	db := s.open()
	must(t, s.raise(db))
	id := s.onlyWriter()
	must(t, db.Close())
	forgotten := id[:len(id)-26] + rand.Text()[:26]
	s.server.exec(`INSERT INTO twophase_writers
		SELECT $1, application, cluster_id, epoch, closed FROM twophase_writers
		WHERE id = $2`, forgotten, id)
	s.server.exec(`INSERT INTO twophase_writers VALUES ($1, 'shop (records)', '{}', 0, true)`,
		forgotten+" (records)")
	s.server.exec(`UPDATE twophase_writers SET updated = now() - interval '8 days'`)
	s.open()
	const count = `SELECT count(*) FROM twophase_writers WHERE starts_with(id, $1)`
	testenv.WaitFor(t, patience, "the removal", func() bool {
		return s.server.number(count, forgotten) == 0
	})
	if s.server.number(count, id) != 2 {
		t.Error("the mark of a known writer is gone")
	}
	if log := warnings.String(); strings.Contains(log, id) || strings.Contains(log, forgotten) {
		t.Error(log)
	}
}

// A restore or a mirror's promotion gives the brokers another cluster id.
func TestWriterOfAnotherClusterIDIsSettled(t *testing.T) {
	s := newShop(t)
	s.vanishInCommit(s.open())
	s.server.exec(`UPDATE twophase_writers SET cluster_id = 'earlier' WHERE application = 'shop'`)
	s.database = s.server.DB
	s.open()
	s.expect(1)
}

// earlierWriter returns a producer with an id of v0.5.0, whose row is closed.
func (s *shop) earlierWriter() (writer *kgo.Client, id string) {
	must(s, s.open().Close())
	id = "shop-" + rand.Text()[:26]
	writer, err := kgo.NewClient(kgo.SeedBrokers(s.broker.Addr()), kgo.TransactionalID(id),
		kgo.TransactionTimeout(math.MaxInt32*time.Millisecond))
	must(s, err)
	s.Cleanup(writer.Close)
	s.server.exec(`INSERT INTO twophase_writers VALUES ($1, 'shop', '', -1, true)`, id)
	return writer, id
}

// leaveOpen commits in the database, but not on the broker.
func (s *shop) leaveOpen(writer *kgo.Client, id string) {
	r, err := raise(s.Context(), s.server, 0)
	must(s, err)
	must(s, writer.BeginTransaction())
	must(s, writer.ProduceSync(s.Context(), r).FirstErr())
	s.server.exec(`UPDATE twophase_writers SET epoch = $2 WHERE id = $1`, id, r.ProducerEpoch)
}

func TestWriterOfAnEarlierReleaseIsSettled(t *testing.T) {
	s := newShop(t)
	s.leaveOpen(s.earlierWriter())
	s.open()
	s.expect(1)
}

func TestCopyFromADumpLeavesAWriterOfAnEarlierRelease(t *testing.T) {
	s := newShop(t)
	writer, id := s.earlierWriter()
	s.database = s.connect(s.server.copyByDump("staging"))
	s.leaveOpen(writer, id)
	s.open()
	s.awaitWarning("another database decides", id)
	s.database = s.server.DB
	s.open()
	s.expect(1)
}

func TestCancelledWaitForTheStandbyCommitsNoRecord(t *testing.T) {
	s := newShop(t)
	standby := s.server.startStandby()
	s.server.requireStandby()
	db := s.open()
	must(t, s.raise(db))
	standby.crash()
	result := make(chan error)
	go func() { result <- s.raise(db) }()
	s.server.exec(`SELECT pg_sleep(0.2), pg_cancel_backend($1)`, s.server.awaitStandbyWait(0))
	if err := <-result; !errors.Is(err, twophase.ErrUnknown) {
		t.Error(err)
	}
	s.server.failOver(standby)
	s.server = standby
	s.database = standby.DB
	s.open()
	s.expect(1)
}

func TestOpenRefusesADatabaseThatItCannotIdentify(t *testing.T) {
	s := newShop(t)
	s.server.exec(`CREATE USER "Shop"; GRANT CREATE ON SCHEMA public TO "Shop";
		REVOKE EXECUTE ON FUNCTION pg_control_system FROM PUBLIC`)
	s.database = s.connect(strings.Replace(s.server.url, "postgres@", "Shop@", 1))
	db, err := twophase.Open(t.Context(), s.database, "shop", kgo.SeedBrokers(s.broker.Addr()))
	if err == nil {
		db.Close()
		t.Fatal("Open has succeeded")
	}
	_, statement, _ := strings.Cut(err.Error(), "run: ")
	s.server.exec(statement)
	s.open()
}

// cancelWaits cancels each wait for a standby that has lasted some time, until stop is called.
func (s *server) cancelWaits(after string) (stop func()) {
	var stopped atomic.Bool
	var watchdog sync.WaitGroup
	watchdog.Go(func() {
		for !stopped.Load() {
			s.Exec(`SELECT pg_sleep(0.01), count(pg_cancel_backend(pid)) FROM pg_stat_activity
				WHERE wait_event = 'SyncRep' AND now() - query_start > $1::text::interval`, after)
		}
	})
	return func() {
		stopped.Store(true)
		watchdog.Wait()
	}
}

// The watchdog also cancels the waits that would confirm the commit, and those of the sweeper.
func TestWatchdogThatCancelsEveryWaitCommitsNoRecord(t *testing.T) {
	for name, after := range map[string]string{"no standby": "0", "another standby": "600ms"} {
		t.Run(name, func(t *testing.T) {
			s := newShop(t)
			db := s.open()
			must(t, s.raise(db))
			s.expect(1)
			standby := s.server.startStandby()
			if name == "no standby" {
				standby.crash()
			}
			s.server.exec(`ALTER SYSTEM SET synchronous_standby_names = 'absent'`)
			s.server.exec(`CHECKPOINT`)
			s.server.crash()
			s.server.start()
			if name != "no standby" {
				s.server.number(`SELECT pid FROM pg_stat_replication`)
			}
			s.database.SetMaxIdleConns(0) // The restart has broken them.
			defer s.server.cancelWaits(after)()
			if err := s.raise(db); !errors.Is(err, twophase.ErrUnknown) {
				t.Error(err)
			}
			if db.Close() == nil {
				t.Error("the last sweep has succeeded")
			}
			if got := bumps(t, s.broker.Addr()); got != 1 {
				t.Errorf("%d transactions have ended, want 1", got)
			}
		})
	}
}

func TestOrdinaryUserCommitsWithASynchronousStandby(t *testing.T) {
	s := newShop(t)
	s.server.exec(`CREATE USER shop; GRANT CREATE ON SCHEMA public TO shop;
		GRANT ALL ON ALL TABLES IN SCHEMA public TO shop`)
	s.server.startStandby()
	s.server.requireStandby()
	s.database = s.connect(strings.Replace(s.server.url, "postgres@", "shop@", 1))
	must(t, s.raise(s.open()))
	s.expect(1)
}

func TestOwnStatementsAddNoConflicts(t *testing.T) {
	s := newShop(t)
	must(t, s.open().Close())
	s.server.exec(`CREATE TABLE orders (n int); CREATE USER shop;
		GRANT INSERT ON orders TO shop;
		GRANT SELECT, INSERT, UPDATE, DELETE ON twophase_writers TO shop;
		ALTER ROLE shop SET default_transaction_isolation = serializable;
		ALTER ROLE shop SET statement_timeout = '5s'`)
	s.database = s.connect(strings.Replace(s.server.url, "postgres@", "shop@", 1))
	db := s.open()
	for range 20 {
		var calls sync.WaitGroup
		for range 8 {
			calls.Go(func() {
				err := db.Do(t.Context(), func(tx *twophase.Tx) error {
					tx.Produce(&kgo.Record{Topic: topic})
					_, err := tx.ExecContext(t.Context(), `INSERT INTO orders VALUES (1)`)
					return err
				})
				if err != nil {
					t.Error(err)
				}
			})
		}
		calls.Wait()
		s.server.exec(`VACUUM ANALYZE twophase_writers`)
	}
}

func TestLibraryWorksThroughAPooler(t *testing.T) {
	s := newShop(t)
	s.database = s.connect(s.server.startPooler("transaction") + "&default_query_exec_mode=exec")
	db := s.open()
	for range 3 {
		must(t, s.raise(db))
	}
	s.expect(3)
}
