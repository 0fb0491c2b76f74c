//go:build postgres

package postgres

import (
	"bytes"
	"context"
	"net"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"
	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/internal/testenv"
	"oncelog/twophase"
)

// takeOver runs the statement that an instance has logged about a writer.
func (s *shop) takeOver(database *server, id string) {
	_, quoted, _ := strings.Cut(s.awaitWarning("another database decides", id), "statement=")
	statement, err := strconv.Unquote(quoted)
	must(s, err)
	database.exec(statement)
}

// awaitBystander waits until an instance has warned of a writer for the nth time. It fails if the
// writer's transaction ends instead.
func (s *shop) awaitBystander(id string, n int) {
	s.Helper()
	before := bumps(s.T, s.broker.Addr())
	testenv.WaitFor(s, patience, "the warning", func() bool {
		if bumps(s.T, s.broker.Addr()) != before {
			s.Fatal("an instance on the copy has ended the transaction")
		}
		found := 0
		for line := range strings.Lines(warnings.String()) {
			if strings.Contains(line, "another database decides") && strings.Contains(line, id) {
				found++
			}
		}
		return found >= n
	})
}

// The application moves to a copy and back, and an idle instance stays on the copy.
func TestTakeoverLeavesLaterWritersAlone(t *testing.T) {
	s := newShop(t)
	original := s.database
	db := s.open()
	id := s.onlyWriter()
	s.vanishInCommit(db)
	db.Close()
	s.database = s.connect(s.server.copyByDump("moved"))
	s.open()
	s.takeOver(&server{DB: s.database, t: t}, id)
	s.expect(1)

	s.cutOff.Store(false)
	s.database = original
	db = s.open()
	var later string
	must(t, s.server.QueryRow(`SELECT id FROM `+writerRows+` AND id <> $1`, id).Scan(&later))
	s.vanishInCommit(db)
	s.awaitBystander(later, 1)
	s.database = s.server.DB
	s.open()
	s.expect(2)
}

// The writer lives on beside the original. It is one of v0.5.0, so its id does not say that.
func TestTakeoverLeavesLaterTransactionsOfItsWriterAlone(t *testing.T) {
	s := newShop(t)
	writer, id := s.earlierWriter()
	s.leaveOpen(writer, id)
	s.database = s.connect(s.server.copyByDump("moved"))
	s.open()
	s.takeOver(&server{DB: s.database, t: t}, id)
	s.expect(1)

	must(t, writer.EndTransaction(t.Context(), kgo.TryCommit))
	s.leaveOpen(writer, id)
	s.awaitBystander(id, 2)
	s.database = s.server.DB
	s.open()
	s.expect(2)
}

// clone returns a server with the same files, as from a machine image.
func (s *server) clone() *server {
	return newServer(s.t, s.settings, "pg_basebackup", "-d", s.url, "-c", "fast", "-N")
}

// load fills s with a dump of another server.
func (s *server) load(from *server, psqlArgs ...string) {
	dump, err := from.command("pg_dump", from.url).Output()
	must(s.t, err)
	load := s.command("psql", append(psqlArgs, "-Xq", "-v", "ON_ERROR_STOP=1", s.url)...)
	load.Stdin = bytes.NewReader(dump)
	if out, err := load.CombinedOutput(); err != nil {
		s.t.Fatalf("psql: %v\n%s", err, out)
	}
}

// twins loads the shop's database into a new server, and moves the shop there. It returns an empty
// server from the same image, and the server that the shop's next connections lead to.
func (s *shop) twins() (twin *server, target *atomic.Pointer[server]) {
	must(s, s.open().Close())
	image := startServer(s.T, "autovacuum=off") // It would use up transaction ids.
	production := image.clone()
	twin = image.clone()
	production.load(s.server)
	s.server = production
	target = new(atomic.Pointer[server])
	target.Store(production)
	config, err := pgx.ParseConfig(production.url)
	must(s, err)
	config.DialFunc = func(ctx context.Context, network, _ string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, network, "127.0.0.1:"+target.Load().port)
		return shopConn{conn, s, new(atomic.Bool)}, err
	}
	database := stdlib.OpenDB(*config)
	s.Cleanup(func() { database.Close() })
	s.database = database
	return twin, target
}

func (s *shop) requireSameIdentifiers(twin *server) {
	const identifiers = `SELECT hashtext(system_identifier || '/' ||
		'twophase_writers'::regclass::oid) FROM pg_control_system()`
	if s.server.number(identifiers) != twin.number(identifiers) {
		s.Fatal("the servers differ in their system identifiers or OIDs")
	}
}

func TestDumpOnAServerFromTheSameImageDecidesNothing(t *testing.T) {
	for _, xid := range []string{"another transaction id", "the same transaction id"} {
		t.Run(xid, func(t *testing.T) {
			s := newShop(t)
			twin, _ := s.twins()
			loaded := s.server.number(`SELECT txid_current()`)
			db := s.open()
			must(t, s.raise(db))
			id := s.onlyWriter()
			if xid == "the same transaction id" { // The load repeats the one that Open began with.
				for twin.number(`SELECT txid_current()`) < loaded {
				}
			}
			twin.load(s.server, "--single-transaction", "-f", "-")
			s.requireSameIdentifiers(twin)
			s.database = twin.DB
			s.open()
			s.vanishInCommit(db)
			s.awaitBystander(id, 1)
			s.database = s.server.DB
			s.open()
			s.expect(2)
		})
	}
}

func TestWriterDoesNotFollowItsConnectionToADump(t *testing.T) {
	s := newShop(t)
	twin, target := s.twins()
	db := s.open()
	must(t, s.raise(db))
	twin.load(s.server)
	s.requireSameIdentifiers(twin)
	s.database.SetMaxIdleConns(0)
	target.Store(twin)
	if err := s.raise(db); err == nil || !strings.Contains(err.Error(), "another database") {
		t.Fatal(err)
	}
	must(t, s.raise(db))
	s.server = twin
	s.expect(2)
}

// origins returns the number of origins in the ids of all writers.
func (s *shop) origins() int {
	return s.server.number(`SELECT count(DISTINCT split_part(id, '.', 1)) FROM twophase_writers
		WHERE starts_with(id, 'shop-')`)
}

// No instance runs between the maintenance and the restart.
func TestOriginOutlastsMaintenanceAndAFailover(t *testing.T) {
	s := newShop(t)
	s.database.SetMaxIdleConns(0) // A restart breaks them.
	must(t, s.open().Close())
	for _, statement := range []string{
		`VACUUM FREEZE`, `VACUUM FULL`, `CLUSTER twophase_writers USING twophase_writers_pkey`,
		`REINDEX TABLE CONCURRENTLY twophase_writers`,
	} {
		s.server.exec(statement)
	}
	s.server.exec(`CHECKPOINT`)
	s.server.crash()
	s.server.start()
	must(t, s.open().Close())

	// This gives each row another xmin, but the server has not restarted.
	s.server.exec(`ALTER TABLE twophase_writers SET UNLOGGED;
		ALTER TABLE twophase_writers SET LOGGED`)
	s.vanishInCommit(s.open())
	standby := s.server.startStandby()
	standby.catchUp(s.server)
	standby.crash()
	s.server.failOver(standby)
	s.server = standby
	s.database = standby.DB
	s.open()
	s.expect(1)
	if got := s.origins(); got != 1 {
		t.Errorf("there are %d origins", got)
	}
}

func TestInstancesThatStartAtOnceAgreeOnTheOrigin(t *testing.T) {
	s := newShop(t)
	must(t, s.open().Close())
	s.server.exec(`TRUNCATE twophase_writers`)
	s.server.exec(`ALTER DATABASE postgres SET default_transaction_isolation = serializable`)
	database := s.connect(s.server.url)

	// The lock holds each instance at its first write.
	lock, err := s.server.Begin()
	must(t, err)
	defer lock.Rollback()
	_, err = lock.Exec(`LOCK twophase_writers IN SHARE MODE`)
	must(t, err)
	seed := kgo.SeedBrokers(s.broker.Addr())
	var starts sync.WaitGroup
	for range 4 {
		starts.Go(func() {
			db, err := twophase.Open(t.Context(), database, "shop", seed)
			if err == nil {
				err = db.Close()
			}
			if err != nil {
				t.Error(err)
			}
		})
	}
	s.server.number(`SELECT 1 FROM pg_locks WHERE NOT granted HAVING count(*) = 4`)
	must(t, lock.Rollback())
	starts.Wait()
	if got := s.origins(); got != 1 {
		t.Errorf("there are %d origins", got)
	}
}

// A logical copy has such a row. In the original, the writer has updated it.
func TestUntouchedRowOfAnEarlierReleaseDecidesNothing(t *testing.T) {
	s := newShop(t)
	writer, id := s.earlierWriter()
	// A subscription also locks a row before it updates it.
	s.server.exec(`INSERT INTO twophase_writers VALUES ($1, '', '', -1, false)
		ON CONFLICT (id) DO UPDATE SET closed = false`, id)
	must(t, writer.BeginTransaction())
	must(t, writer.ProduceSync(t.Context(), &kgo.Record{Topic: topic}).FirstErr())
	s.open()
	s.awaitWarning("another database decides", id)
	s.server.exec(`BEGIN; UPDATE twophase_writers SET epoch = 5 WHERE epoch = -1; ROLLBACK`)
	s.expect(0)
}
