//go:build postgres

package postgres

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

// snapshot copies the server's disk, and returns the function that puts the copy back.
func (s *server) snapshot() (putBack func()) {
	copied := filepath.Join(s.t.TempDir(), "copy")
	s.exec(`CHECKPOINT`)
	s.crash()
	must(s.t, exec.Command("cp", "-a", s.dir, copied).Run())
	s.start()
	return func() {
		s.crash()
		must(s.t, os.RemoveAll(s.dir))
		must(s.t, exec.Command("cp", "-a", copied, s.dir).Run())
		s.start()
	}
}

// The first row is the same before and after the snapshot is put back.
func TestRowsThatReturnBehindAHeldRowAreNotSentAgain(t *testing.T) {
	for name, released := range map[string]bool{"held": false, "released": true} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t)
			s.createOutbox()
			topic := s.createTopic("orders", 1)
			old := strings.Repeat("old ", 40) // They take two rounds.
			s.insert(s.prefix+"late", "x")
			s.insert(topic, strings.Fields(old)...)
			putBack := s.snapshot()
			relay := s.launch()
			s.awaitRows(1)
			if released {
				s.createTopic("late", 1)
				s.awaitRows(0)
			}
			relay.stop()
			s.launch().await("Relaying")
			putBack()
			s.expect(topic, strings.TrimSpace(old))
		})
	}
}

func TestGapIsReportedByARelayThatHasSentNothing(t *testing.T) {
	s := newRestorable(t)
	relay := s.launch()
	s.relay("a")
	relay.stop()
	putBack := s.keepDisk()
	relay = s.launch()
	s.relay("b", "c")
	relay.stop()
	relay = s.launch()
	relay.await("Relaying")
	putBack()
	relay.await("have lost the records of 2 rows")
}

func TestResendReportsTheRowsThatHaveExpired(t *testing.T) {
	s := newRestorable(t)
	s.succeed("backup", "now")
	relay := s.launch("--keep", "1h")
	s.relay("a", "b", "c")
	relay.stop()
	s.exec(`DELETE FROM outbox_sent WHERE value < 'c'`)
	s.restore()
	s.launch("--keep", "1h", "--resend").await("have lost the records of 2 rows")
	s.expect(s.topic, "c")
}

func TestGapIsReportedBesideHeldRowsAndAfterAFirstReceipt(t *testing.T) {
	for name, c := range map[string]struct {
		before, after []string // the topics of the rows around the backup
		want          string
	}{
		"first":      {nil, []string{"orders", "orders"}, "1 to 2: .* lacks 2 rows"},
		"held":       {[]string{"bad", "orders"}, []string{"orders"}, "3 to 3: .* lacks 1 row"},
		"held later": {[]string{"orders"}, []string{"bad", "orders"}, "2 to 3: .* lacks 1 row"},
	} {
		t.Run(name, func(t *testing.T) {
			s := newRestorable(t)
			s.exec(`DROP TABLE outbox_count`) // Only the ids are left to judge by.
			write := func(topics []string) {
				for _, topic := range topics {
					s.insert(topic, "a")
				}
				s.number(`SELECT 1 WHERE NOT EXISTS (SELECT FROM outbox WHERE topic = 'orders')`)
			}
			relay := s.launch()
			relay.await("Relaying")
			write(c.before)
			s.succeed("backup", "now")
			write(c.after)
			relay.stop()
			s.restore()
			s.launch().await("may have lost the records of the rows " + c.want)
			s.run(1, "status")
		})
	}
}

func TestSnapshotWithAnEmptyTableIsNoticed(t *testing.T) {
	s := newSite(t)
	s.createOutbox()
	topic := s.createTopic("orders", 1)
	putBack := s.snapshot()
	relay := s.launch()
	s.insert(topic, "a", "b")
	s.awaitRows(0)
	if out := relay.log.String(); strings.Contains(out, "restore") {
		t.Error(out)
	}
	putBack()
	relay.await("The database has lost commits")
	s.expect(topic, "a b")
	relay.await("uses ids again")
}

func TestKeptRowHoldsUpOnlyItsTopic(t *testing.T) {
	s := newRestorable(t)
	small := s.createTopic("small", 1, "max.message.bytes=1000")
	relay := s.launch("--keep", "1h")
	s.relay("a")
	relay.stop()
	s.succeed("backup", "now")
	s.succeed("topic", "set", small, "max.message.bytes=100000")
	lost := s.createTopic("lost", 1)
	large := strings.Repeat("x", 5000)
	s.insert(lost, "x", "y")
	s.insert(small, "u", large, "v")
	relay = s.launch("--keep", "1h")
	s.relay("b")
	relay.stop()
	s.restore()

	s.insert(lost, "z")
	s.insert(small, "w")
	relay = s.launch("--keep", "1h")
	relay.await("A kept row cannot be sent again.*no topic")
	s.expect(s.topic, "a b")
	s.awaitRows(2)
	if out := s.run(1, "status"); !strings.Contains(out, "or lacks kept rows") {
		t.Error(out)
	}
	relay.stop()
	s.launch().await("start the relay with --keep")
	relay = s.launch("--keep", "1h")
	s.exec(relay.await(`A kept row .* bytes.* (DELETE .*;)`)[1])
	s.createTopic("lost", 1)
	s.expect(lost, "x y z")
	s.expect(small, "u v w")
	s.run(0, "status")
}

// A relay of v0.5.0 has sent row 1 before the backup, and rows 2 and 3 after it.
func TestGapBehindAnEarlierReleaseIsReported(t *testing.T) {
	for name, c := range map[string]struct {
		receipt bool
		args    []string
		want    string
	}{
		"kept":       {true, []string{"--keep", "1h"}, "2 to 3: their last receipt"},
		"not kept":   {true, nil, "2 to 4: their last receipt"},
		"no receipt": {false, []string{"--keep", "1h", "--resend"}, "1 to 3: they have no receipt"},
	} {
		t.Run(name, func(t *testing.T) {
			s := newRestorable(t)
			receipts := s.createTopic("receipts", 1, "cleanup.policy=compact")
			sendAsOld := func(receipt string) {
				r := &kgo.Record{Topic: receipts, Key: []byte("relay"), Value: []byte(receipt)}
				must(t, s.client().ProduceSync(t.Context(), r).FirstErr())
			}
			if c.receipt {
				sendAsOld(`{"ids":[1],"created":[1]}`)
			}
			s.succeed("backup", "now")
			sendAsOld(`{"ids":[2,3],"created":[2,3]}`)
			s.exec(`ALTER TABLE outbox ALTER id RESTART 4`)
			relay := s.launch(append(c.args,
				"--receipts-topic", receipts, "--transactional-id", "relay")...)
			s.relay("d")
			s.restore()
			relay.await("may have lost the records of the rows " + c.want)
			s.run(1, "status")
		})
	}
}

// keepDisk copies the broker's directory, and returns the function that puts the copy back.
func (s *restorable) keepDisk() (putBack func()) {
	s.broker.Stop()
	copied := filepath.Join(s.t.TempDir(), "copy")
	must(s.t, exec.Command("cp", "-a", s.broker.Dir(), copied).Run())
	s.broker.Restart()
	return func() {
		s.broker.Stop()
		must(s.t, os.RemoveAll(s.broker.Dir()))
		must(s.t, os.Rename(copied, s.broker.Dir()))
		s.broker.Restart()
	}
}

func TestIdleRelayNoticesARollbackBehindOtherReceipts(t *testing.T) {
	s := newRestorable(t)
	relay := s.launch("--keep", "1h")
	s.relay("a")
	putBack := s.keepDisk()
	s.relay("b")
	relay.signal(syscall.SIGSTOP)
	putBack()
	client := s.client(kgo.DefaultProduceTopic("outbox.receipts"))
	for range 30 {
		must(t, client.ProduceSync(t.Context(), kgo.KeyStringRecord("other", "{}")).FirstErr())
	}
	relay.signal(syscall.SIGCONT)
	relay.await("Sent 1 row again")
	s.expect(s.topic, "a b")
}

func TestRelayThatStandsByReportsTheLossOfItsRows(t *testing.T) {
	s := newRestorable(t)
	first := s.launch()
	s.relay("a")
	putBack := s.keepDisk()
	s.relay("b")
	second := s.launch()
	second.await("Standing by")
	first.signal(syscall.SIGSTOP)
	putBack()
	s.exec(`SELECT pg_terminate_backend(pid) FROM pg_locks WHERE locktype = 'advisory'`)
	second.await("Relaying")
	first.signal(syscall.SIGCONT)
	first.await("have lost the records of the last rows")
	s.run(1, "status")
}

func TestRowsThatWereSentAgainAreKeptAnew(t *testing.T) {
	s := newRestorable(t)
	relay := s.launch("--keep", "1h")
	s.relay("a")
	s.succeed("backup", "now")
	s.relay("b")
	relay.stop()
	s.exec(`UPDATE outbox_sent SET sent_at = now() - interval '2h'`)
	for range 2 {
		s.restore()
		relay = s.launch("--keep", "1h")
		relay.await("Sent 1 row again")
		s.relay("new") // Each round begins with the expiry.
		relay.stop()
		s.exec(`DELETE FROM outbox_sent WHERE value = 'new'`)
	}
}

func TestFirstStartNamesTheIDsWithoutAReceipt(t *testing.T) {
	s := newSite(t)
	s.createOutbox()
	s.insert("orders", "a", "b")
	s.exec(`DELETE FROM outbox`)
	s.launch().await("no receipt for the ids up to 2")
}

func TestUpdatedRowLeavesNoGap(t *testing.T) {
	s := newRestorable(t)
	relay := s.launch("--keep", "1h")
	s.relay("a")
	relay.stop()
	s.succeed("backup", "now")
	s.insert(s.topic, "old")
	update, err := s.Begin()
	must(t, err)
	_, err = update.Exec(`UPDATE outbox SET value = 'new'`)
	must(t, err)
	relay = s.launch("--keep", "1h")
	s.number(`SELECT 1 FROM pg_stat_activity WHERE wait_event = 'transactionid'`)
	must(t, update.Commit())
	s.awaitRows(0)
	s.restore()
	relay.await("Sent 1 row again")
	s.expect(s.topic, "a new")
	s.run(0, "status")
}

// The last row was updated in its round, and the relay has stopped before the next.
func TestRestoreDeletesNoUpdateThatWaits(t *testing.T) {
	s := newRestorable(t)
	relay := s.launch("--keep", "1h")
	s.relay("a")
	s.succeed("backup", "now")
	s.relay("old")
	relay.stop()
	s.exec(`INSERT INTO outbox (id, created_at, topic, value) OVERRIDING SYSTEM VALUE
			SELECT id, created_at, topic, 'new' FROM outbox_sent WHERE number = 2;
		UPDATE outbox_sent SET topic = NULL, value = NULL WHERE number = 2`)
	s.restore()
	s.launch("--keep", "1h")
	s.expect(s.topic, "a new")
}

func TestRowThatIsUpdatedBackIsKept(t *testing.T) {
	s := newRestorable(t)
	relay := s.launch("--keep", "1h")
	s.relay("a")
	relay.stop()
	s.exec(`INSERT INTO outbox (id, created_at, topic, key, value) OVERRIDING SYSTEM VALUE
			SELECT id, created_at, topic, 'k', 'a' FROM outbox_sent;
		UPDATE outbox_sent SET topic = NULL, value = NULL`)
	s.launch("--keep", "1h")
	s.awaitRows(0)
	if s.number(`SELECT count(*) FROM outbox_sent WHERE value = 'a' AND number = 1`) != 1 {
		t.Error("the row is not kept")
	}
}

func TestGapIsReportedByAStandbyWhoseActiveRelayHasDied(t *testing.T) {
	s := newRestorable(t)
	active := s.launch()
	s.relay("a")
	putBack := s.keepDisk()
	s.relay("b", "c")
	standby := s.launch()
	standby.await("Standing by")
	active.signal(syscall.SIGSTOP)
	putBack()
	active.kill()
	standby.await("have lost the records of 2 rows")
	s.run(1, "status")
}

func TestGapIsReportedByARelayThatStartsAfterTheLoss(t *testing.T) {
	s := newRestorable(t)
	relay := s.launch()
	s.relay("a")
	putBack := s.keepDisk()
	s.relay("b", "c")
	relay.stop()
	putBack()
	s.launch().await("have lost the records of 2 rows")
	s.run(1, "status")
}

func TestDebtWhoseRowsHaveExpiredIsAGap(t *testing.T) {
	s := newRestorable(t)
	relay := s.launch("--keep", "1h")
	s.relay("a")
	putBack := s.keepDisk()
	s.insert(s.createTopic("lost", 1), "x", "y")
	s.awaitRows(0)
	putBack()
	relay.await("A kept row cannot be sent again")
	relay.stop()
	s.exec(`DELETE FROM outbox_sent`)
	s.launch("--keep", "1h").await(`may lack records of ".*lost"`)
	s.run(1, "status")
}

// The first row that the relay finds is older than those that are lost.
func TestOvertakenRowHidesNoGap(t *testing.T) {
	s := newRestorable(t)
	relay := s.launch()
	s.relay("a")
	putBack := s.keepDisk()
	s.insert("missing", "x")
	s.insert(s.topic, "b", "c")
	s.awaitRows(1)
	relay.stop()
	putBack()
	s.exec(`UPDATE outbox SET topic = '` + s.topic + `'`)
	s.launch().await("have lost the records of 2 rows")
}

func TestCountOutlastsAnotherTransactionalID(t *testing.T) {
	s := newRestorable(t)
	relay := s.launch()
	s.relay("a")
	putBack := s.keepDisk()
	s.relay("b", "c")
	relay.stop()
	putBack()
	s.exec(`ALTER TABLE outbox RENAME TO events; ALTER TABLE outbox_count RENAME TO events_count`)
	relay = s.launch("--table", "events")
	relay.await("have lost the records of 2 rows")
	relay.stop()
	s.launch("--table", "events", "--transactional-id", "other").
		await("have lost the records of 2 rows")
	s.run(1, "status", "--table", "events")
}

func TestAnotherTransactionalIDAloneIsNoGap(t *testing.T) {
	s := newRestorable(t)
	for _, id := range []string{"first", "second", "first"} {
		relay := s.launch("--transactional-id", id)
		s.relay(id)
		s.run(0, "status")
		relay.stop()
	}
	if n := s.number(`SELECT max(sent) FROM outbox_count`); n != 3 {
		t.Errorf("the count is %d", n)
	}
	s.launch("--transactional-id", "second")
	s.expect(s.topic, "first second first")
}

// Each restore returns to a time at which the other id was in use.
func TestGapIsCountedAcrossTransactionalIDs(t *testing.T) {
	s := newRestorable(t)
	relay := s.launch("--transactional-id", "first")
	s.relay("a")
	relay.stop()
	backToFirst := s.keepDisk()
	relay = s.launch("--transactional-id", "second")
	s.relay("b", "c", "d")
	relay.stop()
	backToSecond := s.keepDisk()

	backToFirst()
	relay = s.launch("--transactional-id", "first")
	relay.await("have lost the records of 3 rows")
	s.relay("e")
	relay.stop()

	backToSecond()
	s.launch("--transactional-id", "second").await("have lost the records of 1 row,")
	s.run(1, "status")
}

func TestRunningRelayNoticesTheTableOfTheCount(t *testing.T) {
	s := newRestorable(t)
	s.exec(`DROP TABLE outbox_count`)
	s.launch().await("may go unnoticed")
	s.relay("a")
	s.createOutbox()
	s.relay("b")
	if n := s.number(`SELECT max(sent) FROM outbox_count`); n != 2 {
		t.Errorf("the count is %d", n)
	}
}

// The earlier id's receipt would look like a restore, and the kept rows would be sent twice.
func TestTransactionalIDThatWasContinuedIsRefused(t *testing.T) {
	s := newRestorable(t)
	relay := s.launch()
	first := relay.await(`with the transactional id (\S+)\.`)[1]
	s.relay("a")
	relay.stop()
	s.exec(`ALTER TABLE outbox RENAME TO events; ALTER TABLE outbox_count RENAME TO events_count`)
	relay = s.launch("--table", "events")
	relay.await("Relaying")
	relay.stop()
	s.launch("--table", "events", "--transactional-id", first).await("has been continued as")
}
