//go:build postgres

package postgres

import (
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/internal/testenv"
)

var quickCompaction = []string{
	"cleanup.policy=compact", "segment.ms=100", "min.cleanable.dirty.ratio=0.01",
}

// newCompacting returns a site with a topic that is compacted at once.
func newCompacting(t *testing.T, partitions int32) (_ *restorable, topic string) {
	s := newRestorable(t, "log.cleaner.backoff.ms=100")
	return s, s.createTopic("state", partitions, quickCompaction...)
}

// overwrite writes a key to partition 0, as another producer, until compaction has removed the
// record whose value is that key.
func (s *restorable) overwrite(topic, key string) {
	client := s.client(kgo.RecordPartitioner(kgo.ManualPartitioner()))
	testenv.WaitFor(s.t, patience, "compaction", func() bool {
		record := &kgo.Record{Topic: topic, Key: []byte(key), Value: []byte(" ")}
		must(s.t, client.ProduceSync(s.t.Context(), record).FirstErr())
		return !slices.Contains(s.valuesOf(topic), key)
	})
}

// refill leaves a hole at the next ten offsets of partition 0.
func (s *restorable) refill(topic string) {
	client := s.client()
	for range 10 {
		record := &kgo.Record{Topic: topic, Key: []byte("x"), Value: []byte("x")}
		must(s.t, client.ProduceSync(s.t.Context(), record).FirstErr())
	}
	s.overwrite(topic, "x")
}

// decide starts a relay with an answer to its question about a topic.
func (s *restorable) decide(flag string) *process {
	relay := s.launch("--keep", "1h")
	name := relay.await(`compaction .* --take-over (\w+)`)[1]
	relay.kill()
	return s.launch("--keep", "1h", flag, name)
}

func TestRowsThatWereCompactedBeforeABackupDoNotReturn(t *testing.T) {
	s, topic := newCompacting(t, 2)
	send := s.senderTo(topic)
	relay := s.launch("--keep", "1h")
	send(0, "1")
	send(0, "2")
	send(1, "3")
	s.overwrite(topic, "2")
	s.succeed("backup", "now")
	send(0, "4")
	relay.stop()
	s.restoreTopic(topic)
	s.decide("--take-over").await(paid)
	s.expectAll(topic, "1 3 4")
}

func TestRowThatASharedTopicLackedBeforeItsBackupIsNotSkipped(t *testing.T) {
	s, topic := newCompacting(t, 2)
	send := s.senderTo(topic)
	relay := s.launch("--keep", "1h")
	send(1, "0")
	send(0, "1")
	putBack := s.keepPartition(topic + "-0")
	send(0, "2")
	send(1, "3")
	relay.stop()
	putBack()
	s.refill(topic)
	s.succeed("backup", "now")
	s.restoreTopic(topic)
	s.decide("--unrelated-to").await(paid)
	s.expectAll(topic, "0 1 2 3")
}

// Nothing says to which partition such a row has gone.
func TestKeylessRowThatATopicLackedBeforeItsBackupIsNotSkipped(t *testing.T) {
	s := newRestorable(t)
	topic := s.createTopic("wide", 2)
	relay := s.launch("--keep", "1h")
	send := s.senderTo(topic)
	send(0, "1")
	send(1, "2")
	putBack := s.keepPartition(topic + "-0")
	values := []string{"1", "2"}
	for inFirst := false; !inFirst; {
		values = append(values, strconv.Itoa(len(values)+1))
		s.exec(`INSERT INTO outbox (topic, value) VALUES ($1, $2)`, topic, values[len(values)-1])
		s.awaitRows(0)
		inFirst = slices.ContainsFunc(s.read(topic, len(values)),
			func(r *kgo.Record) bool { return r.Partition == 0 && r.Key == nil })
	}
	send(1, "9999")
	relay.stop()
	putBack()
	s.succeed("backup", "now")
	s.restoreTopic(topic)
	s.launch("--keep", "1h").await(paid)
	if got := slices.Compact(s.valuesOf(topic)); !slices.Equal(got, append(values, "9999")) {
		t.Errorf("the topic has %s, want %s and 9999", got, values)
	}
}

func TestTopicThatAnOperatorHasVouchedForIsStillWatched(t *testing.T) {
	s, topic := newCompacting(t, 1)
	send := s.senderTo(topic)
	relay := s.launch("--keep", "1h")
	send(0, "1")
	s.succeed("backup", "now")
	between := time.Now().UTC().Format(time.RFC3339Nano)
	send(0, "2")
	send(0, "3")
	relay.stop()
	s.overwrite(topic, "3")
	s.succeed("backup", "now")
	s.restoreTopic(topic)
	relay = s.decide("--take-over")
	s.relay("stores the answer")
	relay.stop()
	relay = s.launch("--keep", "1h")
	s.relay("needs no answer")
	s.expectAll(topic, "1 2")
	s.restoreTopic(topic, "--at", between)
	relay.await(paid)
	s.expectAll(topic, "1 2 3")
}

func TestLeaderEpochsShowALossThatCompactionHides(t *testing.T) {
	s, topic := newCompacting(t, 1)
	send := s.senderTo(topic)
	relay := s.launch("--keep", "1h")
	send(0, "1")
	putBack := s.keepPartition(topic + "-0")
	send(0, "2")
	relay.stop()
	putBack()
	s.refill(topic)
	s.decide("--unrelated-to").await(paid)
	s.expectAll(topic, "1 2")
}

func TestCompactionAndARestartAreNoLoss(t *testing.T) {
	s, topic := newCompacting(t, 1)
	send := s.senderTo(topic)
	relay := s.launch("--keep", "1h")
	send(0, "1")
	relay.stop()
	s.overwrite(topic, "1")
	s.broker.Stop()
	s.broker.Restart()
	s.launch("--keep", "1h")
	send(0, "2")
	s.expectAll(topic, "2")
}

func TestRelayWithoutItsFlagDoesNotVouchForACompactedTopic(t *testing.T) {
	s, topic := newCompacting(t, 1)
	send := s.senderTo(topic)
	relay := s.launch("--keep", "1h")
	send(0, "1")
	s.succeed("backup", "now")
	send(0, "2")
	relay.stop()
	s.restoreTopic(topic)
	s.refill(topic)
	s.launch().await("Start the relay with --keep")
}

func TestTrimmedPartitionHidesNoLossInAnother(t *testing.T) {
	s := newRestorable(t)
	topic := s.createTopic("wide", 2)
	send := s.senderTo(topic)
	relay := s.launch("--keep", "1h")
	send(1, "0")
	send(0, "1")
	s.succeed("backup", "now")
	between := time.Now().UTC().Format(time.RFC3339Nano)
	send(0, "2")
	send(0, "3")
	s.trim(topic, 1, 1)
	s.succeed("backup", "now")
	send(0, "4")
	relay.stop()
	s.restoreTopic(topic, "--at", between)
	relay = s.launch("--keep", "1h")
	relay.await(paid)
	s.expectAll(topic, "0 1 2 3 4")
	relay.stop()
	s.restoreTopic(topic)
	s.decide("--take-over").await(paid)
	if got := s.valuesOf(topic); !slices.Contains(got, "4") {
		t.Errorf("the topic has %s", got)
	}
}

func TestRecordOfAnotherOutboxHidesNoLoss(t *testing.T) {
	s := newRestorable(t)
	topic := s.createTopic("wide", 1, "message.timestamp.type=LogAppendTime")
	s.createOutbox("--table", "second")
	send := s.senderTo(topic)
	relay := s.launch("--keep", "1h")
	send(0, "1")
	s.succeed("backup", "now")
	send(0, "2")
	relay.stop()
	s.restoreTopic(topic)
	s.launch("--table", "second")
	s.exec(`INSERT INTO second (topic, value) VALUES ($1, '3')`, topic)
	s.read(topic, 2)
	s.launch("--keep", "1h").await(paid)
	s.expectAll(topic, "1 2 3")
}

func TestRelayGoesOnWhileItsLastRecordIsInABucketThatIsDown(t *testing.T) {
	s := newRestorable(t, "remote.log.storage.system.enable=true", "log.initial.task.delay.ms=0",
		"log.retention.check.interval.ms=200", "remote.log.manager.task.interval.ms=200")
	topic := s.createTopic("tiered", 1, "remote.storage.enable=true", "local.retention.bytes=1",
		"segment.bytes=1048576")
	send := s.senderTo(topic)
	relay := s.launch("--keep", "1h")
	send(0, "1")
	relay.stop()
	client := s.client(kgo.ProducerBatchCompression(kgo.NoCompression()))
	for range 4 {
		record := &kgo.Record{Topic: topic, Value: []byte(strings.Repeat(" ", 600_000))}
		must(t, client.ProduceSync(t.Context(), record).FirstErr())
	}
	testenv.WaitFor(t, patience, "the upload", func() bool {
		const earliestLocal = -4
		listed, _ := kadm.NewClient(client).ListOffsetsAfterMilli(t.Context(), earliestLocal, topic)
		local, _ := listed.Lookup(topic, 0)
		return local.Offset > 2
	})
	s.broker.Stop()
	bucket := strings.TrimPrefix(s.bucket, "file:")
	must(t, os.RemoveAll(bucket))
	must(t, os.WriteFile(bucket, nil, 0o600))
	s.broker.Restart()
	s.launch("--keep", "1h")
	send(0, "2")
}

// The longer log has never had the leader epoch of the last record.
func TestPartitionThatReturnsToAnAbandonedHistoryGetsItsRows(t *testing.T) {
	s := newRestorable(t)
	relay := s.launch("--keep", "1h")
	s.relay("1")
	toShort := s.keepPartition(s.topic + "-0")
	s.relay("2")
	s.fill(s.client(), s.topic)
	toLong := s.keepPartition(s.topic + "-0")
	toShort()
	relay.await(paid)
	s.relay("3")
	relay.stop()
	toLong()
	s.launch("--keep", "1h").await(paid)
	s.expectAll(s.topic, "1 2 3")
}

func TestEpochsOfAnotherTopicInAnotherClusterProveNothing(t *testing.T) {
	s, topic := newCompacting(t, 1)
	relay := s.launch("--keep", "1h")
	s.senderTo(topic)(0, "1")
	relay.stop()
	s.succeed("topic", "delete", topic, "--yes")
	s.createTopic("state", 1, quickCompaction...)
	s.refill(topic)
	s.succeed("backup", "now")
	s.restore()
	s.launch("--keep", "1h").await("compaction hides")
	s.relay("a") // Other topics go on.
}
