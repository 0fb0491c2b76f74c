//go:build postgres

package postgres

import (
	"bytes"
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/internal/testenv"
	"oncelog/tests/brokertest"
)

func bothHosts(a, b *server) string {
	return "postgres://postgres@127.0.0.1:" + a.port + ",127.0.0.1:" + b.port + "/postgres"
}

// The application's commit does not wait, as if its wait had been cancelled.
func TestNoRecordIsSentForARowThatTheStandbyLacks(t *testing.T) {
	s := newSite(t)
	s.createOutbox()
	topic := s.createTopic("orders", 1)
	standby := s.startStandby()
	s.requireStandby()
	relay := s.launch("--database", bothHosts(s.server, standby))
	s.insert(topic, "a")
	s.awaitRows(0)
	standby.catchUp(s.server)
	standby.crash()
	s.insert(topic, "lost")
	first := s.awaitStandbyWait(0)
	s.exec(`SELECT pg_cancel_backend($1)`, first)
	relay.await("standby may lack it")
	s.awaitStandbyWait(first)
	s.failOver(standby)
	s.server = standby
	s.expect(topic, "a")
	relay.await("a failover, a restore or a copy")
}

func TestRowsThatReturnInAFailoverAreNotSentAgain(t *testing.T) {
	s := newSite(t)
	s.createOutbox()
	topic := s.createTopic("orders", 1)
	old := strings.Fields(strings.Repeat("old ", 40)) // They take two rounds.
	s.insert(topic, old...)
	standby := s.startStandby()
	standby.crash()
	relay := s.launch("--database", bothHosts(s.server, standby))
	lost := strings.Fields(strings.Repeat("lost ", 40)) // They use the ids that the standby reuses.
	s.insert(topic, lost...)
	s.awaitRows(0)
	s.failOver(standby)
	s.server = standby
	s.insert(topic, "new")
	relay.await("It had 40 rows that were sent already")
	s.expect(topic, strings.Join(append(old, lost...), " ")+" new")
	ids := map[string]bool{}
	names := map[string]bool{}
	for _, r := range s.read(topic, 82) {
		ids[string(r.Headers[0].Value)] = true
		names[string(r.Headers[1].Value)] = true
	}
	if len(ids) == 82 || len(names) != 82 {
		t.Errorf("82 rows have %d ids and %d names", len(ids), len(names))
	}
}

func TestRenameAndFailoverNeedADecision(t *testing.T) {
	s := newSite(t)
	s.createOutbox()
	topic := s.createTopic("orders", 1)
	s.insert(topic, "a")
	s.exec(`ALTER TABLE outbox RENAME TO events`)
	standby := s.startStandby()
	standby.crash()
	relay := s.launch("--table", "events")
	s.read(topic, 1)
	relay.stop()
	s.failOver(standby)
	s.server = standby
	s.exec(`ALTER TABLE events RENAME TO outbox`)
	answer := s.launch().await(`another timeline .* --take-over (\S+)\. `)[1]
	s.launch("--take-over", answer)
	s.expect(topic, "a")
}

func TestCopyKeepsTheReceiptOfItsOriginal(t *testing.T) {
	s := newSite(t)
	s.createOutbox()
	topic := s.createTopic("orders", 1)
	url := s.copyByDump("staging")
	s.exec(`CREATE RULE keep AS ON DELETE TO outbox WHERE old.value = 'b' DO INSTEAD NOTHING`)
	s.insert(topic, "a", "b")
	relay := s.launch("--transactional-id", s.prefix)
	relay.await("DELETE has left it")
	relay.kill()
	s.exec(`DROP RULE keep ON outbox`)

	copied := s.answer("--take-over", "--transactional-id", s.prefix, "--database", url)
	must(t, s.command("psql", url, "-c",
		"INSERT INTO outbox (topic, value) VALUES ('"+topic+"', 'staged')").Run())
	s.read(topic, 3)
	copied.stop()
	s.answer("--take-over", "--transactional-id", s.prefix)
	s.expect(topic, "a b staged")
}

// answer expects a relay to refuse, and launches another with one of the flags that it names.
func (s *site) answer(flag string, args ...string) *process {
	s.t.Helper()
	refused := s.launch(args...)
	name := refused.await(flag + ` ([\w/.-]*\w)|Relaying`)[1]
	if name == "" {
		s.t.Fatalf("the relay does not ask for %s", flag)
	}
	refused.kill()
	return s.launch(append(args, flag, name)...)
}

func TestCopyFromADumpDoesNotDecideForItsOriginal(t *testing.T) {
	s := newSite(t)
	s.createOutbox()
	topic := s.createTopic("orders", 1)
	relay := s.launch("--transactional-id", s.prefix)
	relay.await("Relaying")
	relay.stop()
	s.insert(topic, "real")
	url := s.copyByDump("staging")
	must(t, s.command("psql", url, "-c", "UPDATE outbox SET value = 'scrubbed'").Run())
	out := s.run(1, "--transactional-id", s.prefix, "--database", url, "--take-over", "1/1")
	if !strings.Contains(out, "--take-over") {
		t.Error(out)
	}
	s.launch("--transactional-id", s.prefix)
	s.expect(topic, "real")
}

func TestDumpOnAnotherServerNeedsADecision(t *testing.T) {
	for flag, copies := range map[string]int{"--take-over": 1, "--unrelated-to": 2} {
		t.Run(flag[2:], func(t *testing.T) {
			brokertest.NeedOwn(t)
			s := newSite(t)
			s.createOutbox()
			topic := s.createTopic("orders", 1)
			old := strings.Repeat("old ", 40) // They take two rounds.
			s.insert(topic, strings.Fields(old)...)
			dump, err := s.command("pg_dump", s.url).Output()
			must(t, err)
			relay := s.launch()
			s.awaitRows(0)
			relay.stop()

			s.server = startServer(t)
			load := s.command("psql", "-Xq", "-v", "ON_ERROR_STOP=1", s.url)
			load.Stdin = bytes.NewReader(dump)
			must(t, load.Run())
			relay = s.answer(flag)
			s.awaitRows(0)
			relay.stop()
			s.launch().await("Relaying")
			s.expect(topic, strings.TrimSpace(strings.Repeat(old, copies)))
		})
	}
}

// The copy has another name, and sends rows that also wait in the original.
func TestMoveThatIsUndoneNeedsADecision(t *testing.T) {
	brokertest.NeedOwn(t)
	s := newSite(t)
	s.createOutbox()
	topic := s.createTopic("orders", 1)
	s.insert(topic, "a")
	url := s.copyByDump("moved")
	relay := s.launch()
	s.awaitRows(0)
	relay.stop()
	const insert = `INSERT INTO outbox (topic, value, created_at) VALUES ('%s', 'b', '2027-01-01')`
	s.exec(fmt.Sprintf(insert, topic))
	must(t, s.command("psql", url, "-c", fmt.Sprintf(insert, topic)).Run())

	moved := s.answer("--take-over", "--database", url)
	s.read(topic, 2)
	moved.stop()
	s.answer("--take-over")
	s.expect(topic, "a b")
}

func TestKeptRowsMoveWithADump(t *testing.T) {
	s := newRestorable(t)
	relay := s.launch("--keep", "1h")
	s.relay("a")
	s.succeed("backup", "now")
	s.relay("b")
	relay.stop()
	dump, err := s.command("pg_dump", s.url).Output()
	must(t, err)
	s.server = startServer(t)
	load := s.command("psql", "-Xq", "-v", "ON_ERROR_STOP=1", s.url)
	load.Stdin = bytes.NewReader(dump)
	must(t, load.Run())

	relay = s.answer("--take-over", "--keep", "1h")
	s.relay("c")
	s.restore() // The brokers have only the receipt of the first server again.
	relay.await("Sent 2 rows again")
	s.expect(s.topic, "a b c")
}

func TestUnrelatedCopyGivesUpOnlyItsOriginalsKeptRows(t *testing.T) {
	s := newRestorable(t)
	s.launch("--keep", "1h")
	s.relay("a")
	s.succeed("backup", "now")
	url := s.copyByDump("staging")
	runThere := func(statement string) {
		must(t, s.command("psql", "-Xq", "-v", "ON_ERROR_STOP=1", "-c", statement, url).Run())
	}
	args := []string{"--keep", "1h", "--database", url}
	const advice = "the original of this copy has sent.* (DELETE .*;)"
	s.launch(append(args, "--transactional-id", "outbox-copy")...).await(advice)
	runThere(s.answer("--unrelated-to", args...).await(advice)[1])
	s.answer("--unrelated-to", args...)
	runThere(`INSERT INTO outbox (topic, value) VALUES ('orders', 'own')`)
	s.read(s.topic, 2)
	s.restore()
	s.read(s.topic, 2)
	s.expectAll(s.topic, "a own")
}

func TestCopyFromATemplateNeedsADecision(t *testing.T) {
	s := newRestorable(t)
	first := s.copyByDump("first")
	must(t, s.command("psql", "-Xq", "-c",
		`INSERT INTO outbox (topic, value) VALUES ('orders', 'a')`, first).Run())
	relay := s.launch("--database", first)
	s.read(s.topic, 1)
	relay.stop()
	s.exec(`CREATE DATABASE second TEMPLATE first`)
	second := strings.Replace(first, "/first", "/second", 1)
	if out := s.run(1, "--database", second); !strings.Contains(out, "--unrelated-to") {
		t.Error(out)
	}
}

// A restorable is a site whose broker can go back in time.
type restorable struct {
	*site
	broker *brokertest.Broker
	bucket string
	topic  string
}

func newRestorable(t *testing.T, settings ...string) *restorable {
	brokertest.NeedOwn(t)
	t.Parallel()
	s := &restorable{bucket: "file:" + t.TempDir()}
	s.broker = brokertest.Start(t,
		append(settings, "remote.log.storage.url="+s.bucket, "backup.interval.ms=0")...)
	s.site = &site{server: startServer(t), brokers: []string{s.broker.Addr()}}
	s.createOutbox("--keep", "1h")
	s.topic = s.createTopic("orders", 1)
	return s
}

func (s *restorable) succeed(args ...string) {
	s.t.Helper()
	if out, err := s.oncelog(args...).CombinedOutput(); err != nil {
		s.t.Fatalf("%v: %s", args, out)
	}
}

func (s *restorable) relay(values ...string) {
	s.insert(s.topic, values...)
	s.awaitRows(0)
}

func (s *restorable) restore() {
	s.broker.Stop()
	must(s.t, os.RemoveAll(s.broker.Dir()))
	s.succeed("restore", s.bucket, "--set", "log.dirs="+s.broker.Dir())
	s.broker.Restart()
}

func TestKeptRowsAreSentAgainAfterARestore(t *testing.T) {
	for name, restart := range map[string]bool{"running": false, "restarted": true} {
		t.Run(name, func(t *testing.T) {
			s := newRestorable(t)
			s.exec(`ALTER TABLE outbox ALTER created_at TYPE timestamp`)
			relay := s.launch("--keep", "1h")
			s.relay("a")
			s.succeed("backup", "now")
			s.relay("b", "größe")
			s.exec(`TRUNCATE outbox RESTART IDENTITY`)
			s.relay("d")
			before := s.read(s.topic, 4)
			if restart {
				relay.stop()
			}
			s.restore()
			if restart {
				relay = s.launch("--keep", "1h")
			}
			relay.await("Sent 3 rows again")
			for i, r := range s.read(s.topic, 4) {
				if got, want := r.Headers[1].Value,
					before[i].Headers[1].Value; string(got) != string(want) {
					t.Errorf("the row %s has become %s", want, got)
				}
			}
			s.expect(s.topic, "a b größe d")
			s.run(0, "status")
		})
	}
}

func TestGapIsReportedWithoutKeptRowsOrACount(t *testing.T) {
	s := newRestorable(t)
	s.exec(`DROP TABLE outbox_count`)
	relay := s.launch()
	relay.await("may go unnoticed, because the table .*outbox_count does not exist")
	s.relay("a")
	s.succeed("backup", "now")
	s.relay("b", "c")
	s.restore()
	relay.await("have lost the records of 2 rows")
	if out := s.run(1, "status"); !strings.Contains(out, "have lost rows") {
		t.Error(out)
	}
	relay.stop()
	relay = s.launch()
	relay.await("may have lost the records of the rows 2 to 3")
	s.expect(s.topic, "a")
	s.awaitRows(0)
	relay.stop()
	s.launch().await("Relaying")
	s.run(0, "status")
}

func TestKeptRowsExpire(t *testing.T) {
	s := newRestorable(t)
	relay := s.launch("--keep", "1h")
	s.relay("a")
	s.succeed("backup", "now")
	s.relay("b", "c", "d")
	s.exec(`UPDATE outbox_sent SET sent_at = now() - interval '2h' WHERE value < 'c'`)
	testenv.WaitFor(t, patience, "the expiry",
		func() bool { return s.number(`SELECT count(*) FROM outbox_sent`) == 2 })
	relay.stop()
	s.restore()
	s.launch("--keep", "1h").await("have lost the records of 1 row")
	s.expect(s.topic, "a c d")
}

func TestKeptRowsWithoutAReceiptNeedADecision(t *testing.T) {
	s := newRestorable(t)
	s.succeed("backup", "now")
	relay := s.launch("--keep", "1h")
	s.relay("a", "b")
	relay.signal(syscall.SIGKILL)
	s.restore()
	if out := s.run(1, "--keep", "1h"); !strings.Contains(out, "--resend") {
		t.Error(out)
	}
	for range 2 {
		relay = s.launch("--keep", "1h", "--resend")
		relay.await("Relaying")
		relay.stop()
	}
	s.launch("--keep", "1h")
	s.expect(s.topic, "a b")
}

// The relay of v0.5.0 was killed between its commit and its deletion.
func TestReceiptOfAnEarlierReleaseIsFinished(t *testing.T) {
	s := newSite(t)
	s.createOutbox("--keep", "1h")
	topic := s.createTopic("orders", 1)
	receipts := s.createTopic("receipts", 1, "cleanup.policy=compact")
	s.insert(topic, "sent", "sent too", "a")
	s.exec(`UPDATE outbox SET created_at = '2027-01-01 12:00:00.000001Z'`)
	receipt, err := os.ReadFile("testdata/receipt-v0.5.0.json")
	must(t, err)
	r := &kgo.Record{Topic: receipts, Key: []byte(s.prefix), Value: receipt}
	must(t, s.client().ProduceSync(t.Context(), r).FirstErr())
	s.launch("--keep", "1h", "--receipts-topic", receipts, "--transactional-id", s.prefix)
	s.expect(topic, "a")
}
