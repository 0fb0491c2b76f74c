//go:build postgres

package postgres

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestRowsThatArePutBackFillAGap(t *testing.T) {
	for _, when := range []string{"before the report", "after it", "after another row"} {
		t.Run(when, func(t *testing.T) {
			s := newRestorable(t)
			other := s.createTopic("other", 1)
			relay := s.launch()
			s.relay("1")
			s.succeed("backup", "now")
			relay.stop()
			s.insert(s.topic, "2", "3")
			s.insert(other, "once")
			s.exec(`CREATE TABLE copied AS TABLE outbox`)
			relay = s.launch()
			s.awaitRows(0)
			relay.stop()
			s.restoreTopic(s.topic)
			if when != "before the report" {
				relay = s.launch()
				relay.await("has lost the last records")
				if when == "after another row" {
					s.relay(" ")
				}
				relay.stop()
			}
			s.exec(`INSERT INTO outbox OVERRIDING SYSTEM VALUE TABLE copied`)
			s.launch()
			s.awaitRows(0)
			s.expect(other, "once")
			s.expectAll(s.topic, "1 2 3")
		})
	}
}

func TestAnotherTransactionalIDKnowsOfAGap(t *testing.T) {
	for _, isReported := range []bool{true, false} {
		t.Run(fmt.Sprint("reported=", isReported), func(t *testing.T) {
			s := newRestorable(t)
			s.succeed("backup", "now")
			s.insert(s.topic, "1", "2")
			s.exec(`CREATE TABLE copied AS TABLE outbox`)
			relay := s.launch()
			s.awaitRows(0)
			relay.stop()
			s.restoreTopic(s.topic)
			if isReported {
				relay = s.launch()
				relay.await("has lost the last records")
				s.relay(" ")
				relay.stop()
			}
			s.exec(`INSERT INTO outbox OVERRIDING SYSTEM VALUE TABLE copied`)
			s.launch("--transactional-id", "outbox-restored")
			s.awaitRows(0)
			s.expectAll(s.topic, "1 2")
		})
	}
}

func TestExpiredRowsThatArePutBackFillAGap(t *testing.T) {
	s := newRestorable(t)
	s.insert(s.topic, "1", "2")
	s.exec(`CREATE TABLE copied AS TABLE outbox`)
	relay := s.launch("--keep", "1h")
	s.awaitRows(0)
	s.exec(`TRUNCATE outbox_sent`)
	s.succeed("topic", "delete", s.topic, "--yes")
	s.createTopic(s.topic, 1)
	relay.await(paid)
	s.exec(`INSERT INTO outbox OVERRIDING SYSTEM VALUE TABLE copied`)
	s.expect(s.topic, "1 2")
}

func TestRowsThatArePutBackWaitForTheirTopic(t *testing.T) {
	s := newRestorable(t)
	s.insert(s.topic, "1", "2")
	s.exec(`CREATE TABLE copied AS TABLE outbox`)
	relay := s.launch()
	s.awaitRows(0)
	relay.stop()
	s.succeed("topic", "delete", s.topic, "--yes")
	s.exec(`INSERT INTO outbox OVERRIDING SYSTEM VALUE TABLE copied`)
	s.launch().await("Row 1 holds up")
	s.createTopic(s.topic, 1)
	s.expect(s.topic, "1 2")
}

func TestKeptRowsMustStayBytes(t *testing.T) {
	s := newRestorable(t)
	relay := s.launch("--keep", "1h")
	s.relay("1")
	s.exec(`ALTER TABLE outbox_sent ALTER value TYPE text`)
	s.succeed("topic", "delete", s.topic, "--yes")
	s.createTopic(s.topic, 1)
	relay.await("give its column value the type")
	s.exec(`ALTER TABLE outbox_sent ALTER value TYPE bytea USING value::bytea`)
	s.expect(s.topic, "1")
}

func TestTopicIsWatchedAfterItsReceiptsWereDeleted(t *testing.T) {
	s := newRestorable(t)
	relay := s.launch("--keep", "1h")
	s.relay("1")
	s.succeed("backup", "now")
	s.relay("2")
	relay.stop()
	s.succeed("topic", "delete", "outbox.receipts", "--yes")
	relay = s.answer("--take-over", "--keep", "1h")
	relay.await(paid)
	relay.stop()
	s.expectAll(s.topic, "1 2")
	s.restoreTopic(s.topic)
	s.launch("--keep", "1h").await(paid)
	s.expect(s.topic, "1 2")
	s.run(0, "status")
}

func TestDeeperRestoreAfterAGapIsReportedToo(t *testing.T) {
	s := newRestorable(t)
	relay := s.launch()
	s.relay("1")
	s.succeed("backup", "now")
	between := time.Now().UTC().Format(time.RFC3339Nano)
	s.relay("2")
	s.succeed("backup", "now")
	s.relay("3")
	s.restoreTopic(s.topic)
	relay.await("has lost the last records")
	s.senderTo(s.createTopic("other", 1))(0, "stores the gap")
	relay.stop()
	s.restoreTopic(s.topic, "--at", between)
	s.launch().await("may have gone back")
}

func TestPartitionWhoseMarkWasDroppedGetsItsRowsAgain(t *testing.T) {
	s := newRestorable(t)
	topic := s.createTopic("wide", 2)
	relay := s.launch("--keep", "1h")
	s.senderTo(topic)(1, "1")
	s.senderTo(s.createTopic("widest", 1850))(0, "leaves no room for another mark")
	s.senderTo(topic)(0, "2")
	s.succeed("topic", "delete", topic, "--yes")
	s.createTopic("wide", 2)
	relay.await(paid)
	s.expectAll(topic, "1 2")
}

func TestNoRowIsKeptAsText(t *testing.T) {
	s := newRestorable(t)
	relay := s.launch("--keep", "1h")
	s.relay("1")
	s.exec(`ALTER TABLE outbox_sent ALTER value TYPE text`)
	s.insert(s.topic, "2")
	relay.await("give its column value the type")
	s.awaitRows(1)
}

func TestKeptRowsMustStayLogged(t *testing.T) {
	s := newRestorable(t)
	relay := s.launch("--keep", "1h")
	s.relay("1")
	s.exec(`ALTER TABLE outbox_sent SET UNLOGGED`)
	s.exec(relay.await(`loses its rows in a crash. Fix: (.*;)`)[1])
	s.expect(s.topic, "1")
}

// The rows take two rounds, and the database forgets that they were sent.
func TestRowsThatReturnOutlastTheirDeletedTopic(t *testing.T) {
	for _, backup := range []string{"before the rows", "after them"} {
		t.Run(backup, func(t *testing.T) {
			s := newRestorable(t)
			old := strings.TrimSpace(strings.Repeat("old ", 40))
			s.succeed("backup", "now")
			s.insert(s.topic, strings.Fields(old)...)
			putBack := s.snapshot()
			relay := s.launch()
			s.awaitRows(0)
			relay.stop()
			if backup == "after them" {
				s.succeed("backup", "now")
			}
			s.succeed("topic", "delete", s.topic, "--yes")
			putBack()
			s.launch().await("Row 1 holds up")
			s.succeed("restore", "--topic", s.topic)
			s.expect(s.topic, old)
		})
	}
}

func TestRowsInATableFromADumpFillAGap(t *testing.T) {
	s := newRestorable(t)
	s.succeed("backup", "now")
	old := strings.TrimSpace(strings.Repeat("old ", 40))
	s.insert(s.topic, strings.Fields(old)...)
	s.exec(`CREATE TABLE copied (LIKE outbox INCLUDING ALL); ALTER TABLE copied ALTER id RESTART 99;
		INSERT INTO copied OVERRIDING SYSTEM VALUE TABLE outbox`)
	relay := s.launch()
	s.awaitRows(0)
	relay.stop()
	s.restoreTopic(s.topic)
	s.exec(`DROP TABLE outbox; ALTER TABLE copied RENAME TO outbox`)
	s.launch()
	s.expect(s.topic, old)
}

func TestExpiredRowThatIsPutBackFillsAHole(t *testing.T) {
	s := newRestorable(t)
	s.restoreWithHole()
	s.exec(`INSERT INTO outbox (id, created_at, topic, key, value) OVERRIDING SYSTEM VALUE
		SELECT id, created_at, topic, convert_from(key, 'utf8'), convert_from(value, 'utf8')
		FROM outbox_sent WHERE number = 2;
		TRUNCATE outbox_sent`)
	s.launch("--keep", "1h").await(paid)
	s.expect(s.topic, "1 3 damaged")
}

func TestRowThatIsPutBackFillsAHole(t *testing.T) {
	for _, policy := range []string{"delete", "compact"} {
		t.Run(policy, func(t *testing.T) {
			s := newRestorable(t)
			s.succeed("topic", "set", s.topic, "cleanup.policy="+policy, "--yes")
			s.exec(`CREATE TABLE copied (LIKE outbox)`)
			for _, value := range []string{"1", "damaged", "3"} {
				s.insert(s.topic, value)
				s.exec(`INSERT INTO copied TABLE outbox`)
				relay := s.launch()
				s.awaitRows(0)
				relay.stop()
				s.succeed("backup", "now")
			}
			s.damageObjectsWith("damaged")
			s.restoreTopic(s.topic, "--partial")
			s.exec(`INSERT INTO outbox OVERRIDING SYSTEM VALUE TABLE copied`)
			s.launch()
			s.expect(s.topic, "1 3 damaged")
		})
	}
}

// Only the receipt of a resend names the rows, which a restore of the database brings back.
func TestRowThatWasSentAgainIsKnownByItsContent(t *testing.T) {
	for _, kind := range []string{"text", "bytea"} {
		t.Run(kind, func(t *testing.T) {
			s := newRestorable(t)
			s.exec(`ALTER TABLE outbox ALTER value TYPE ` + kind + ` USING value::` + kind)
			relay := s.launch("--keep", "1h")
			relay.await("Relaying")
			relay.stop()
			s.succeed("backup", "now")
			s.exec(`INSERT INTO outbox (topic, key, value, partition, headers) VALUES
				($1, 'k', 'größe', 0, '{"a": 1}'), ($1, NULL, 'old', NULL, NULL)`, s.topic)
			putBack := s.snapshot()
			relay = s.launch("--keep", "1h")
			s.awaitRows(0)
			s.restore()
			relay.await("Sent 2 rows again")
			relay.stop()
			putBack()
			s.exec(`UPDATE outbox SET value = 'new' WHERE value = 'old'`)
			s.launch("--keep", "1h")
			if got := s.read(s.topic, 3)[2].Value; string(got) != "new" {
				t.Errorf("the third value is %s", got)
			}
		})
	}
}

func TestRelayWithoutItsFlagDeletesNoOwedRow(t *testing.T) {
	s := newRestorable(t)
	relay := s.launch("--keep", "1h")
	relay.await("Relaying")
	relay.stop()
	s.succeed("backup", "now")
	late := s.createTopic("late", 1)
	s.insert(late, "1")
	putBack := s.snapshot()
	relay = s.launch("--keep", "1h")
	s.awaitRows(0)
	s.restore()
	relay.await("cannot be sent again")
	relay.stop()
	putBack()
	s.launch().await("start the relay with --keep")
	s.awaitRows(1)
}

// A function in the search path stands for a clock that is behind.
func TestClockOfTheDatabaseDoesNotAgeAKeptRow(t *testing.T) {
	s := newRestorable(t)
	s.exec(`CREATE FUNCTION public.now() RETURNS timestamptz
			RETURN pg_catalog.now() - interval '3 days';
		ALTER ROLE postgres SET search_path = public, pg_catalog`)
	s.launch("--keep", "1h")
	s.relay("1")
	if s.number(`SELECT count(*) FROM outbox_sent
		WHERE sent_at > pg_catalog.now() - interval '1h'`) != 1 {
		t.Error("the row counts as old")
	}
}

func TestRowsThatAreDatedInTheFutureExpireWithLaterOnes(t *testing.T) {
	s := newRestorable(t)
	relay := s.launch("--keep", "1h")
	s.exec(`INSERT INTO outbox (topic) SELECT $1 FROM generate_series(1, 5000)`, s.topic)
	s.awaitRows(0)
	relay.stop()
	s.exec(`UPDATE outbox_sent SET sent_at = sent_at + CASE WHEN number <= 4000
		THEN interval '1 year' ELSE interval '-2 h' END WHERE number < 5000`)
	s.launch("--keep", "1h")
	s.number(`SELECT 1 WHERE ARRAY(SELECT number FROM outbox_sent) = '{5000}'`)
}
