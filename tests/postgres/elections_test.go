//go:build postgres

package postgres

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/internal/testenv"
	"oncelog/tests/brokertest"
)

// dropMarker stops the broker, and takes the last batch off a partition, which is a marker.
func (s *restorable) dropMarker(partition string) {
	s.broker.Kill()
	name := filepath.Join(s.broker.Dir(), partition, "00000000000000000000.log")
	log, err := os.ReadFile(name)
	must(s.t, err)
	last := 0
	for at := 0; at < len(log); at += 12 + int(binary.BigEndian.Uint32(log[at+8:])) {
		last = at
	}
	must(s.t, os.Truncate(name, int64(last)))
	s.broker.Restart()
}

func TestRowWhoseCommitMarkerIsLostIsSentAgain(t *testing.T) {
	s := newRestorable(t)
	other := s.createTopic("other", 1)
	relay := s.launch("--keep", "1h")
	s.relay("1")
	s.relay("2")
	s.senderTo(other)(0, "completes the transaction before it")
	relay.stop()
	s.dropMarker(s.topic + "-0")
	relay = s.launch("--keep", "1h")
	s.insert(s.topic, "3")
	relay.await("its last record is open in orders-0")
	s.succeed("transactions", "abort", "--topic", s.topic, "--partition", "0", "--offset", "2")
	relay.await(paid)
	s.expect(s.topic, "1 2 3")
}

// pauseRound inserts a row, and holds the relay between its check of the topic and its write.
func (s *site) pauseRound(topic, value string) (resume func() error) {
	lock, err := s.Begin()
	must(s.t, err)
	_, err = lock.Exec(`SELECT pg_advisory_xact_lock(7)`)
	must(s.t, err)
	s.exec(`CREATE FUNCTION pause() RETURNS trigger LANGUAGE plpgsql AS
		$$ BEGIN PERFORM pg_advisory_xact_lock_shared(7); RETURN OLD; END $$`)
	s.exec(`CREATE TRIGGER pause BEFORE DELETE ON outbox FOR EACH ROW EXECUTE FUNCTION pause()`)
	s.insert(topic, value)
	testenv.WaitFor(s.t, patience, "the relay's wait", func() (waits bool) {
		must(s.t, s.QueryRow(`SELECT count(*) > 0 FROM pg_locks WHERE NOT granted`).Scan(&waits))
		return waits
	})
	return lock.Commit
}

func TestRoundThatSpansAnUncleanElectionHidesNoLoss(t *testing.T) {
	brokertest.NeedOwn(t)
	t.Parallel()
	c := brokertest.StartCluster(t, 1, "offsets.topic.replication.factor=1",
		"transaction.state.log.replication.factor=1", "transaction.state.log.min.isr=1")
	s := &restorable{site: &site{server: startServer(t), brokers: c.Addrs()}, topic: "orders"}
	s.createOutbox("--keep", "1h")
	relay := s.launch("--keep", "1h")
	relay.await("Relaying") // Node 1 has the receipts and the coordinator.
	leader := c.Add("broker")
	follower := c.Add("broker")
	c.Start()
	s.succeed("kafka-topics", "--create", "--topic", s.topic, "--replica-assignment", "2:3",
		"--config", "unclean.leader.election.enable=true", "--config", "min.insync.replicas=1")
	s.relay("1")
	follower.Stop()
	s.relay("2")
	s.relay("3")
	resume := s.pauseRound(s.topic, "4")
	leader.Stop()
	follower.Restart()
	s.fill(s.client(), s.topic)
	must(t, resume())
	relay.await(paid)
	s.awaitRows(0)
	s.expectAll(s.topic, "1 2 3 4")
}

func TestOffsetsThatARestoreHasSkippedAreALoss(t *testing.T) {
	for _, skipped := range []string{"4", "1000000000"} {
		t.Run(skipped, func(t *testing.T) {
			s := newRestorable(t)
			relay := s.launch("--keep", "1h")
			s.relay("1")
			s.succeed("backup", "now")
			s.relay("2")
			s.relay("3")
			s.restoreTopic(s.topic, "--skip-offsets", skipped)
			relay.await(paid)
			s.expectAll(s.topic, "1 2 3")
		})
	}
}

func TestTrimOfARestoredTopicHidesNoLoss(t *testing.T) {
	for _, state := range []string{"kept", "not kept"} {
		t.Run(state, func(t *testing.T) {
			s := newRestorable(t)
			var flags []string
			if state == "kept" {
				flags = []string{"--keep", "1h"}
			}
			relay := s.launch(flags...)
			s.succeed("backup", "now")
			s.relay("1")
			relay.stop()
			s.restoreTopic(s.topic)
			s.fill(s.client(), s.topic)
			s.trim(s.topic, 0, 10)
			if flags == nil {
				s.launch().await("may have gone back")
				s.relay("2")
				s.run(1, "status")
				return
			}
			s.decide("--unrelated-to").await(paid)
			s.expectAll(s.topic, "1")
		})
	}
}

func (s *restorable) trim(topic string, partition int32, offset int64) {
	var offsets kadm.Offsets
	offsets.AddOffset(topic, partition, offset, -1)
	deleted, err := kadm.NewClient(s.client()).DeleteRecords(s.t.Context(), offsets)
	must(s.t, cmp.Or(err, deleted.Error()))
}

func TestCopyOfALostRecordHidesNoEarlierRow(t *testing.T) {
	s := newRestorable(t)
	relay := s.launch("--keep", "1h")
	s.relay("1")
	s.succeed("backup", "now")
	s.relay("2", "3", "4")
	copied := s.read(s.topic, 4)[2]
	relay.stop()
	s.restoreTopic(s.topic)
	client := s.client(kgo.TransactionalID("replay"))
	must(t, client.BeginTransaction())
	must(t, client.ProduceSync(t.Context(), copied).FirstErr())
	must(t, client.EndTransaction(t.Context(), kgo.TryCommit))
	s.launch("--keep", "1h").await(paid)
	s.expect(s.topic, "1 3 2 3 4")
}

// After the topic has grown, a row that is sent again follows later rows in another partition.
func TestRowThatWasSentAgainSurvivesTheNextLoss(t *testing.T) {
	s := newRestorable(t)
	topic := s.createTopic("wide", 2)
	send := s.senderTo(topic)
	relay := s.launch("--keep", "1h")
	send(0, "1")
	send(1, "2")
	putBack := s.keepPartition(topic + "-0")
	for n := 3; n <= 20; n++ {
		s.exec(`INSERT INTO outbox (topic, key, value) VALUES ($1, $2, $2)`, topic, strconv.Itoa(n))
	}
	send(1, "21")
	want := s.valuesOf(topic)
	relay.stop()
	putBack()
	s.succeed("topic", "grow", topic, "-p", "3", "--yes")
	putBack = s.keepPartition(topic + "-1")
	relay = s.launch("--keep", "1h")
	relay.await(paid)
	relay.stop()
	putBack()
	s.launch("--keep", "1h").await(paid)
	if got := slices.Compact(s.valuesOf(topic)); !slices.Equal(got, want) {
		t.Errorf("the topic has %s, want %s", got, want)
	}
}

func TestTrimmedRowsDoNotReturnWithTheLostOnes(t *testing.T) {
	s := newRestorable(t)
	relay := s.launch("--keep", "1h")
	s.relay("1")
	s.relay("2")
	s.trim(s.topic, 0, 2)
	s.succeed("backup", "now")
	s.relay("3")
	s.restoreTopic(s.topic)
	relay.await(paid)
	s.expectAll(s.topic, "2 3")
}

func TestRelayMendsATopicWithinAQuota(t *testing.T) {
	s := newRestorable(t)
	relay := s.launch("--keep", "1h")
	s.relay("1")
	client := s.client(kgo.ProducerBatchCompression(kgo.NoCompression()))
	for range 30 {
		record := &kgo.Record{Topic: s.topic, Value: bytes.Repeat([]byte(" "), 900_000)}
		must(t, client.ProduceSync(t.Context(), record).FirstErr())
	}
	s.succeed("backup", "now")
	s.relay("2")
	relay.stop()
	s.restoreTopic(s.topic)
	s.succeed("kafka-configs", "--alter", "--entity-type", "clients", "--entity-default",
		"--add-config", "consumer_byte_rate=2000000")
	s.launch("--keep", "1h").await(paid)
}

// The disk with the metadata goes back, so the topic's leader gets the same epoch again.
func TestLeaderEpochThatIsGivenOutAgainHidesNoLoss(t *testing.T) {
	first := filepath.Join(t.TempDir(), "first")
	s := newRestorable(t, "log.dirs="+first+","+t.TempDir())
	relay := s.launch("--keep", "1h")
	s.relay("1")
	relay.stop()
	must(t, exec.Command("test", "-d", first+"/orders-0", "-a", "!", "-d",
		first+"/outbox.receipts-0").Run())
	s.broker.Stop()
	must(t, exec.Command("cp", "-a", first, first+".copy").Run())
	s.broker.Restart()
	relay = s.launch("--keep", "1h")
	s.relay("2")
	relay.stop()
	s.broker.Stop()
	must(t, os.RemoveAll(first))
	must(t, os.Rename(first+".copy", first))
	s.broker.Restart()
	s.fill(s.client(), s.topic)
	s.launch("--keep", "1h").await(paid)
	s.expectAll(s.topic, "1 2")
}
