//go:build postgres

package postgres

import (
	"strings"
	"testing"

	"oncelog/tests/brokertest"
)

// fork sends a, and then b-rows and c-rows in two histories of both sides. It leaves the database
// in the history of the c-rows, and the brokers in the other.
func (s *restorable) fork(flags []string, b []string, c ...string) {
	send := func(values ...string) {
		relay := s.launch(flags...)
		s.relay(values...)
		relay.stop()
	}
	send("a")
	databaseToFork := s.snapshot()
	brokersToFork := s.keepDisk()
	send(b...)
	brokersToB := s.keepDisk()
	databaseToFork()
	brokersToFork()
	send(c...)
	brokersToB()
}

func TestKeptRowsOfAnotherHistoryAreSentOnce(t *testing.T) {
	for name, b := range map[string]string{"longer": "b1 b2 b3", "equal": "b1 b2", "short": "b1"} {
		t.Run(name, func(t *testing.T) {
			s := newRestorable(t)
			s.fork([]string{"--keep", "1h"}, strings.Fields(b), "c1", "c2")
			if out := s.run(1, "--keep", "1h"); !strings.Contains(out, "after the sent row 1,") {
				t.Error(out)
			}
			for range 2 {
				relay := s.launch("--keep", "1h", "--resend")
				relay.await("Relaying")
				relay.stop()
			}
			s.launch("--keep", "1h")
			s.expect(s.topic, "a "+b+" c1 c2")
			s.run(0, "status")
		})
	}
}

func TestRowsOfAnotherHistoryAreAGap(t *testing.T) {
	s := newRestorable(t)
	s.fork(nil, []string{"b1", "b2", "b3"}, "c1", "c2")
	for range 2 {
		relay := s.launch()
		relay.await("have lost the records of 2 rows")
		relay.await("Relaying")
		s.run(1, "status")
		relay.stop()
	}
}

func TestNewTransactionalIDSendsOnlyTheKeptRowsThatAreLost(t *testing.T) {
	s := newRestorable(t)
	relay := s.launch("--keep", "1h")
	s.relay("a")
	putBack := s.keepDisk()
	s.relay("b")
	relay.stop()
	putBack()
	s.launch("--keep", "1h", "--transactional-id", "other", "--resend")
	s.expect(s.topic, "a b")
}

// The database is as if each relay had been killed between its commit and its deletion.
func TestAnotherTransactionalIDFinishesTheLastRound(t *testing.T) {
	for name, flags := range map[string][]string{"plain": nil, "kept": {"--keep", "1h"}} {
		t.Run(name, func(t *testing.T) {
			s := newRestorable(t)
			for i, id := range []string{"first", "second"} {
				args := append([]string{"--transactional-id", id}, flags...)
				relay := s.launch(args...)
				relay.await("Relaying")
				relay.stop()
				s.insert(s.topic, id)
				putBack := s.snapshot()
				relay = s.launch(args...)
				s.read(s.topic, i+1)
				relay.stop()
				putBack()
			}
			s.launch(append(flags, "--transactional-id", "first")...)
			s.expect(s.topic, "first second")
			s.run(0, "status")
		})
	}
}

// The copy's server has the system identifier and the database's OID of the original.
func TestDumpOnAServerFromTheSameImageNeedsADecision(t *testing.T) {
	s := newSite(t)
	twin := newServer(t, nil, "pg_basebackup", "-d", s.url, "-c", "fast", "-N")
	s.createOutbox()
	topic := s.createTopic("orders", 1)
	relay := s.launch()
	s.insert(topic, "a")
	s.awaitRows(0)
	relay.stop()
	s.insert(topic, "b")
	dump, err := s.command("pg_dump", s.url).Output()
	must(t, err)
	load := twin.command("psql", "-Xq", "-v", "ON_ERROR_STOP=1", twin.url)
	load.Stdin = strings.NewReader(string(dump))
	must(t, load.Run())
	twin.exec(`UPDATE outbox_count SET written_by = pg_current_xact_id()::text::bigint`) // by chance

	relay = s.answer("--take-over", "--database", twin.url)
	relay.await("Relaying")
	relay.stop()
	s.launch("--database", twin.url).await("Relaying")
	if value := s.read(topic, 2)[1].Value; string(value) != "b" {
		t.Errorf("the second record is %q", value)
	}
}

func TestTableOnAServerFromTheSameImageIsNotTakenForARenamedOne(t *testing.T) {
	for _, origin := range []string{"created", "loaded", "loaded after another table"} {
		t.Run(origin, func(t *testing.T) {
			brokertest.NeedOwn(t)
			s := newSite(t)
			twin := newServer(t, nil, "pg_basebackup", "-d", s.url, "-c", "fast", "-N")
			s.createOutbox()
			topic := s.createTopic("orders", 1)
			original := s.launch()
			s.insert(topic, "a")
			s.awaitRows(0)
			dump, err := s.command("pg_dump", s.url).Output()
			must(t, err)
			script := map[string]string{
				"created": s.run(0, "--print-table"), "loaded": string(dump),
				"loaded after another table": "CREATE TABLE other ();" + string(dump),
			}[origin]
			load := twin.command("psql", "-Xq", "-v", "ON_ERROR_STOP=1", twin.url)
			load.Stdin = strings.NewReader(script)
			must(t, load.Run())
			twin.exec(`ALTER TABLE outbox RENAME TO events;
				ALTER TABLE outbox_count RENAME TO events_count`)
			relay := s.answer("--unrelated-to", "--database", twin.url, "--table", "events")
			relay.await("Relaying")
			s.expect(topic, "a")
			if log := original.log.String(); strings.Contains(log, "Trying again") {
				t.Error(log)
			}
		})
	}
}

func TestDumpUnderAnotherNameNeedsADecision(t *testing.T) {
	s := newRestorable(t)
	relay := s.launch()
	s.relay("a")
	relay.stop()
	s.insert(s.topic, "b")
	if out := s.run(1, "--database", s.copyByDump("staging")); !strings.Contains(out, "--take") {
		t.Error(out)
	}
	s.launch()
	s.expect(s.topic, "a b")
}

func TestReceiptsThatWereRestoredAloneNeedADecision(t *testing.T) {
	for flag, want := range map[string]string{"--take-over": "a b", "--unrelated-to": "a b b"} {
		t.Run(flag, func(t *testing.T) {
			s := newRestorable(t)
			relay := s.launch("--keep", "1h")
			s.relay("a")
			s.succeed("backup", "now")
			s.relay("b")
			relay.stop()
			s.succeed("topic", "delete", "outbox.receipts", "--yes")
			s.succeed("restore", "--topic", "outbox.receipts")
			relay = s.answer(flag, "--keep", "1h")
			relay.await("Relaying")
			relay.stop()
			s.launch("--keep", "1h")
			s.expect(s.topic, want)
			s.run(0, "status")
		})
	}
}

func TestDeletionThatCascadesToOtherRowsIsRefused(t *testing.T) {
	s := newSite(t)
	s.createOutbox()
	s.exec(`CREATE TABLE notes (id bigint PRIMARY KEY REFERENCES outbox ON DELETE CASCADE)`)
	relay := s.launch()
	relay.await("Relaying")
	for _, parent := range []string{"outbox", "notes"} {
		s.exec(`ALTER TABLE outbox ADD after_` + parent + ` bigint REFERENCES ` + parent +
			` ON DELETE CASCADE`)
		s.exec(relay.await(`loses unsent rows.* (ALTER TABLE .*after_` + parent + `.*;)`)[1])
	}
	s.insert(s.createTopic("orders", 1), "a")
	s.awaitRows(0)
}

func TestAnotherTopicForTheReceiptsNeedsADecision(t *testing.T) {
	s := newRestorable(t)
	relay := s.launch("--receipts-topic", "shop.receipts")
	s.relay("a")
	relay.stop()
	s.answer("--take-over")
	s.expect(s.topic, "a")
	s.run(0, "status")
}

func TestRelayWithoutItsFlagDoesNotPassOverKeptRows(t *testing.T) {
	s := newRestorable(t)
	relay := s.launch("--keep", "1h")
	s.relay("a")
	putBack := s.keepDisk()
	s.relay("b")
	relay.stop()
	putBack()
	if out := s.run(1); !strings.Contains(out, "start the relay with --keep") {
		t.Error(out)
	}
	s.launch("--keep", "1h")
	s.expect(s.topic, "a b")
}

// The values are moved while the relay reads, so some move between its read and its comparison.
func TestRowIsNotSentWhileItsValueIsMoved(t *testing.T) {
	s := newRestorable(t)
	relay := s.launch("--poll-interval", "1ms")
	s.relay("first")
	s.exec(`ALTER TABLE outbox RENAME value TO old; ALTER TABLE outbox ADD value text`)
	relay.await("(?s)Relaying.*Relaying")
	const rows = 60
	for i := range rows {
		s.exec(`INSERT INTO outbox (topic, old) VALUES ($1, 'moved')`, s.topic)
		s.exec(`SELECT pg_sleep($1)`, float64(i%6)/2000)
		s.exec(`UPDATE outbox SET value = old`)
		s.awaitRows(0)
	}
	s.expect(s.topic, "first"+strings.Repeat(" moved", rows))
}

func TestReplacedColumnIsComparedInLaterRounds(t *testing.T) {
	s := newRestorable(t)
	s.exec(`ALTER TABLE outbox ADD payload text`)
	relay := s.launch("--column", "value=payload")
	relay.await("Relaying")
	relay.stop()
	relay = s.launch()
	s.relay("a")
	s.exec(`INSERT INTO outbox (topic, payload) VALUES ('` + s.topic + `', 'b')`)
	relay.await(`row 2 has another value in "?payload`)
	s.exec(`UPDATE outbox SET value = payload`)
	s.expect(s.topic, "a b")
}
