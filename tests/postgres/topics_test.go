//go:build postgres

package postgres

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/internal/testenv"
	"oncelog/tests/brokertest"
)

// spread sends rows with the values from to to. Every third has no key.
func (s *restorable) spread(topic string, from, to int) {
	for n := from; n <= to; n++ {
		s.exec(`INSERT INTO outbox (topic, key, value)
			VALUES ($1, CASE WHEN $2::int % 3 > 0 THEN $2::int::text END, $2::int::text)`, topic, n)
		s.awaitRows(0)
	}
}

// valuesOf returns the committed values of a topic, in the order of their rows.
func (s *restorable) valuesOf(topic string) []string {
	s.t.Helper()
	out, err := s.oncelog("consume", topic).Output()
	must(s.t, err)
	return slices.SortedFunc(strings.FieldsSeq(string(out)), func(a, b string) int {
		return strings.Compare(fmt.Sprintf("%9s", a), fmt.Sprintf("%9s", b))
	})
}

func (s *restorable) expectAll(topic, values string) {
	s.t.Helper()
	if got := strings.Join(s.valuesOf(topic), " "); got != values {
		s.t.Errorf("the topic has %s, want %s", got, values)
	}
}

// senderTo returns a function that sends a row to a partition.
func (s *restorable) senderTo(topic string) func(partition int, value string) {
	return func(partition int, value string) {
		s.exec(`INSERT INTO outbox (topic, partition, key, value) VALUES ($1, $2, $3, $3)`,
			topic, partition, value)
		s.awaitRows(0)
	}
}

// fill writes ten blank records to partition 0, as another producer.
func (s *restorable) fill(client *kgo.Client, topic string) {
	for range 10 {
		record := &kgo.Record{Topic: topic, Value: []byte(" ")}
		must(s.t, client.ProduceSync(s.t.Context(), record).FirstErr())
	}
}

func (s *restorable) restoreTopic(topic string, flags ...string) {
	s.succeed("topic", "delete", topic, "--yes")
	s.succeed(append([]string{"restore", "--topic", topic}, flags...)...)
}

// keepPartition copies a partition while the broker is stopped. The checkpoints go back with it, or
// the broker would wait for an operator to accept the loss.
func (s *restorable) keepPartition(name string) (putBack func()) {
	dir := filepath.Join(s.broker.Dir(), name)
	copied := s.t.TempDir()
	s.broker.Stop()
	checkpoints, err := filepath.Glob(filepath.Join(s.broker.Dir(), "*-checkpoint"))
	must(s.t, err)
	must(s.t, exec.Command("cp", append([]string{"-at", copied, dir}, checkpoints...)...).Run())
	s.broker.Restart()
	return func() {
		s.broker.Stop()
		must(s.t, os.RemoveAll(dir))
		must(s.t, exec.Command("cp", "-a", copied+"/.", s.broker.Dir()).Run())
		s.broker.Restart()
	}
}

const paid = "no longer hold it up"

func TestRestoredTopicGetsItsKeptRowsAgain(t *testing.T) {
	for _, state := range []string{"running", "stopped", "writing", "refilled"} {
		t.Run(state, func(t *testing.T) {
			s := newRestorable(t)
			topic := s.createTopic("wide", 3)
			relay := s.launch("--keep", "1h")
			s.spread(topic, 1, 6)
			s.succeed("backup", "now")
			s.spread(topic, 7, 12)
			s.relay("a")
			want := "1 2 3 4 5 6 7 8 9 10 11 12"
			if state == "writing" {
				relay.signal(syscall.SIGSTOP)
			} else if state != "running" {
				relay.stop()
			}
			s.restoreTopic(topic)
			switch state {
			case "writing":
				s.insert(topic, "13")
				want += " 13"
				relay.signal(syscall.SIGCONT)
			case "refilled":
				client := s.client(kgo.RecordPartitioner(kgo.ManualPartitioner()))
				for n := range int32(90) {
					record := &kgo.Record{Topic: topic, Partition: n % 3, Value: []byte(" ")}
					must(t, client.ProduceSync(t.Context(), record).FirstErr())
				}
				fallthrough
			case "stopped":
				relay = s.launch("--keep", "1h")
			}
			relay.await(paid)
			relay.stop()
			s.launch("--keep", "1h")
			s.expect(s.topic, "a")
			s.expectAll(topic, want)
			s.run(0, "status")
		})
	}
}

// The rows that are sent again take fewer offsets than at first, so the later backup is longer.
func TestTopicIsRestoredFromTwoBackupsInTurn(t *testing.T) {
	s := newRestorable(t)
	relay := s.launch("--keep", "1h")
	s.relay("a")
	s.succeed("backup", "now")
	between := time.Now().UTC().Format(time.RFC3339Nano)
	s.relay("b")
	s.relay("c")
	s.succeed("backup", "now")
	s.relay("d")
	for _, flags := range [][]string{{"--at", between}, nil} {
		relay.stop()
		s.restoreTopic(s.topic, flags...)
		relay = s.launch("--keep", "1h")
		relay.await(paid)
	}
	s.expect(s.topic, "a b c d")
}

func TestTopicThatIsRestoredWholeHasNoGap(t *testing.T) {
	s := newRestorable(t)
	s.launch()
	s.relay("a", "b")
	s.succeed("backup", "now")
	s.restoreTopic(s.topic)
	s.expect(s.topic, "a b")
	s.run(0, "status")
}

func TestRestoredTopicWithoutKeptRowsIsAGap(t *testing.T) {
	s := newRestorable(t)
	relay := s.launch()
	s.relay("a")
	s.succeed("backup", "now")
	s.relay("b")
	s.restoreTopic(s.topic)
	relay.await(`Topic "orders" has lost the last records of 1 partition`)
	s.expect(s.topic, "a")
	s.run(1, "status")
}

func TestRelayWithoutItsFlagDoesNotGiveUpARestoredTopic(t *testing.T) {
	s := newRestorable(t)
	relay := s.launch("--keep", "1h")
	s.relay("a")
	s.succeed("backup", "now")
	s.relay("b")
	relay.stop()
	s.restoreTopic(s.topic)
	s.insert(s.topic, "c")
	relay = s.launch()
	relay.await("Start the relay with --keep")
	relay.kill()
	s.launch("--keep", "1h")
	s.expect(s.topic, "a b c")
}

func TestOnlyThePartitionThatHasGoneBackGetsItsRowsAgain(t *testing.T) {
	s := newRestorable(t)
	topic := s.createTopic("wide", 2)
	send := s.senderTo(topic)
	relay := s.launch("--keep", "1h")
	send(0, "1")
	send(1, "2")
	putBack := s.keepPartition(topic + "-0")
	send(0, "3")
	send(1, "4")
	send(0, "5")
	putBack()
	relay.await(paid)
	s.expectAll(topic, "1 2 3 4 5")
}

func TestRelayAsksForTheRightToReadATopicThatHasLostRecords(t *testing.T) {
	brokertest.NeedOwn(t)
	s := newSite(t, "allow.everyone.if.no.acl.found=true",
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer")
	s.createOutbox("--keep", "1h")
	topic := s.createTopic("orders", 1)
	succeed := (&restorable{site: s}).succeed
	allow := func(operation string) {
		succeed("kafka-acls", "--add", "--allow-principal", "User:ANONYMOUS", "--topic", topic,
			"--operation", operation)
	}
	relay := s.launch("--keep", "1h")
	s.insert(topic, "a")
	s.awaitRows(0)
	relay.stop()
	succeed("topic", "delete", topic, "--yes")
	s.createTopic("orders", 1)
	allow("Write")
	s.launch("--keep", "1h").await("Give this user the right read")
	allow("Read")
	s.expect(topic, "a")
}

func TestRelaySaysThatItCannotWatchATopic(t *testing.T) {
	brokertest.NeedOwn(t)
	s := newSite(t, "allow.everyone.if.no.acl.found=true",
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer")
	s.createOutbox()
	topic := s.createTopic("orders", 1)
	(&restorable{site: s}).succeed("kafka-acls", "--add", "--allow-principal", "User:ANONYMOUS",
		"--topic", topic, "--operation", "Write")
	s.insert(topic, "a")
	s.launch().await("may not read topic")
	s.awaitRows(0)
}

func TestLossThatOthersFillUpBetweenTwoChecksIsFound(t *testing.T) {
	s := newRestorable(t)
	relay := s.launch("--keep", "1h")
	s.relay("1")
	putBack := s.keepPartition(s.topic + "-0")
	s.relay("2")
	relay.signal(syscall.SIGSTOP)
	putBack()
	s.fill(s.client(), s.topic)
	relay.signal(syscall.SIGCONT)
	relay.await(paid)
	s.expectAll(s.topic, "1 2")
}

func TestOpenTransactionInARestoredTopicHidesNoLoss(t *testing.T) {
	s := newRestorable(t)
	relay := s.launch("--keep", "1h")
	s.relay("1")
	s.succeed("backup", "now")
	s.relay("2")
	relay.stop()
	s.restoreTopic(s.topic)
	client := s.client(kgo.TransactionalID("other"), kgo.TransactionTimeout(5*time.Minute))
	must(t, client.BeginTransaction())
	s.fill(client, s.topic)
	s.launch("--keep", "1h").await(paid)
	must(t, client.EndTransaction(t.Context(), kgo.TryCommit))
	testenv.WaitFor(t, patience, "the commit", func() bool { return len(s.valuesOf(s.topic)) > 1 })
	s.expectAll(s.topic, "1 2")
}

func TestRowsThatWereNotKeptAreAGapInARestoredTopic(t *testing.T) {
	s := newRestorable(t)
	relay := s.launch("--keep", "1h")
	s.relay("1")
	s.succeed("backup", "now")
	relay.stop()
	relay = s.launch()
	s.relay("2")
	relay.stop()
	relay = s.launch("--keep", "1h")
	s.relay("3")
	s.restoreTopic(s.topic)
	relay.await("may lack more records.* lacks 1[.]")
	s.expect(s.topic, "1 3")
	s.run(1, "status")
}

func TestRestoredTopicGetsTheLastContentOfAnUpdatedRow(t *testing.T) {
	s := newRestorable(t)
	s.insert(s.topic, "0", "1")
	update, err := s.Begin()
	must(t, err)
	_, err = update.Exec(`UPDATE outbox SET value = '2' WHERE value = '1'`)
	must(t, err)
	relay := s.launch("--keep", "1h")
	s.read(s.topic, 2)
	s.succeed("backup", "now")
	must(t, update.Commit())
	s.relay("3")
	s.restoreTopic(s.topic)
	relay.await(paid)
	s.expect(s.topic, "0 1 2 3")
}

func TestBackupOfAPartitionThatHasGoneBackIsMendedToo(t *testing.T) {
	for _, policy := range []string{"delete", "compact"} {
		t.Run(policy, func(t *testing.T) {
			s := newRestorable(t)
			topic := s.createTopic("wide", 2, "cleanup.policy="+policy)
			send := s.senderTo(topic)
			relay := s.launch("--keep", "1h")
			send(1, "0")
			send(0, "1")
			putBack := s.keepPartition(topic + "-0")
			send(0, "2")
			send(1, "3")
			relay.stop()
			putBack()
			s.succeed("kafka-topics", "--alter", "--topic", topic, "--partitions", "3")
			s.succeed("backup", "now")
			s.restoreTopic(topic)
			s.launch("--keep", "1h").await(paid)
			s.expectAll(topic, "0 1 2 3")
		})
	}
}

func TestUpdatedRowThatTheBackupHasIsNotSentAgain(t *testing.T) {
	s := newRestorable(t)
	s.insert(s.topic, "0", "1")
	update, err := s.Begin()
	must(t, err)
	_, err = update.Exec(`UPDATE outbox SET value = '2' WHERE value = '1'`)
	must(t, err)
	relay := s.launch("--keep", "1h")
	s.read(s.topic, 2)
	must(t, update.Commit())
	s.read(s.topic, 3)
	s.awaitRows(0)
	s.succeed("backup", "now")
	s.relay("3")
	s.restoreTopic(s.topic)
	relay.await(paid)
	s.expectAll(s.topic, "0 1 2 3")
	s.run(0, "status")
}

func TestOlderTransactionOfAnotherProducerHidesNoLoss(t *testing.T) {
	s := newRestorable(t)
	relay := s.launch("--keep", "1h")
	s.relay("1")
	putBack := s.keepPartition(s.topic + "-0")
	s.relay("2")
	relay.stop()
	putBack()
	client := s.client(kgo.TransactionalID("other"))
	must(t, client.BeginTransaction())
	for range 10 {
		record := &kgo.Record{Topic: s.topic, Timestamp: time.Now().Add(-time.Hour)}
		record.Value = []byte(" ")
		must(t, client.ProduceSync(t.Context(), record).FirstErr())
	}
	must(t, client.EndTransaction(t.Context(), kgo.TryCommit))
	s.launch("--keep", "1h").await(paid)
	s.expectAll(s.topic, "1 2")
}

func TestTrimmedRecordsDoNotReturnWithAWholeRestore(t *testing.T) {
	s := newRestorable(t)
	topic := s.createTopic("wide", 2)
	send := s.senderTo(topic)
	relay := s.launch("--keep", "1h")
	send(0, "1")
	send(1, "2")
	relay.stop()
	s.trim(topic, 1, 1)
	s.succeed("backup", "now")
	s.restoreTopic(topic)
	s.decide("--take-over")
	send(0, "3")
	s.expectAll(topic, "1 3")
}

// The kept rows of another topic lie between, and are more than one statement passes over.
func TestKeptRowsAreFoundAmongMany(t *testing.T) {
	s := newRestorable(t)
	other := s.createTopic("other", 1)
	relay := s.launch("--keep", "1h")
	for _, value := range []string{"a", "b"} {
		s.relay(value)
		if value == "a" {
			s.succeed("backup", "now")
		}
		s.exec(`INSERT INTO outbox (topic) SELECT $1 FROM generate_series(1, 210000)`, other)
		s.awaitRows(0)
	}
	s.relay("c")
	s.restoreTopic(s.topic)
	relay.await(paid)
	s.expect(s.topic, "a b c")
	s.run(0, "status")
}
