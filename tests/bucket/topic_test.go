package bucket

import (
	"context"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/internal/bucket"
	"oncelog/internal/objstore"
	"oncelog/internal/testenv"
)

// restoreTopic is like run, for "restore --topic".
func (s *site) restoreTopic(line string, code int, patterns ...string) string {
	s.t.Helper()
	return s.run("restore -b "+strings.Join(s.Addrs(), ",")+" --topic "+line, code, patterns...)
}

func TestDeletedTopicComesBack(t *testing.T) {
	for _, nodes := range []int{1, 3} {
		t.Run(fmt.Sprint(nodes), func(t *testing.T) {
			s := startSite(t, nodes)
			l := newTieredLog(t, s.Addrs()...)
			l.fill()
			open := l.begin("open")
			must(t, open.ProduceSync(t.Context(), kgo.KeyStringRecord("x", "")).FirstErr())
			l.trim(1)
			s.run("kafka-consumer-groups --group g --topic "+l.name+" --reset-offsets "+
				"--to-offset 4 --execute", 0)
			other := newTieredLog(t, s.Addrs()...)
			other.fill()
			s.run("backup now", 0)
			before := s.run("consume --json --uncommitted "+l.name, 0)
			must(t, open.EndTransaction(t.Context(), kgo.TryCommit))

			s.restoreTopic(l.name, 1, "exists: choose another name with --as")
			s.restoreTopic("absent", 1, `no backup of the history .* has a topic "absent"`)
			s.run("topic delete --yes "+l.name, 0)
			s.run("backup now", 0)
			s.restoreTopic(l.name+" --dry-run", 0, "It would restore .* 1 partition, 2.9 MiB")
			s.restoreTopic(l.name, 0, "and the offsets of 1 group")

			l = l.on(s)
			l.awaitOffset(earliest, 1)
			l.awaitOffset(earliestLocal, 7)
			// A consumer that has read in the old topic must not take the new one for truncated.
			var epochs kadm.OffsetForLeaderEpochRequest
			epochs.Add(l.name, 0, 0)
			ends, err := l.admin.OffsetForLeaderEpoch(t.Context(), epochs)
			if end := ends[l.name][0].EndOffset; err != nil || end != 9 {
				t.Errorf("epoch 0 ends at %d: %v", end, err)
			}
			if after := s.run("consume --json --uncommitted "+l.name, 0); positions(after) !=
				positions(before) {
				t.Errorf("it has %s, want %s", positions(after), positions(before))
			}
			l.write(l.cl, "g")
			l.wantKeys("bdefg")
			s.await("kafka-consumer-groups --group g --describe", 0, l.name+` +0 +4 `)
			s.run("kafka-topics --describe --topic "+l.name, 0, "segment.bytes=1048576",
				fmt.Sprint("ReplicationFactor: ", nodes))
			s.run("backup now", 0)
			s.run("backup verify", 0, "intact: 2 topics")
			if page := s.page("/ui/backups"); !strings.Contains(page, "Restored topics") {
				t.Errorf("the console lacks the restore:\n%s", page)
			}
		})
	}
}

// The metric also counts what a node reads to check the bucket. After the restart, that is one
// sample at most, since neither tiering nor retention runs again.
func TestTopicRestoreReadsOnlyItsTopic(t *testing.T) {
	s := startSite(t, 1)
	l := newTieredLog(t, s.Addrs()...)
	l.fill()
	newTieredLog(t, s.Addrs()...).fill()
	s.run("backup now", 0)
	s.run("topic delete --yes "+l.name, 0)
	s.Stop()
	s.Nodes[0].Set("remote.log.manager.task.interval.ms=3600000",
		"log.retention.check.interval.ms=3600000", "log.initial.task.delay.ms=3600000")
	s.Start()
	s.restoreTopic(l.name, 0)
	read := int(s.metric("oncelog_bucket_downloaded_bytes_total")) / recordBytes
	if read != 6 && read != 7 {
		t.Errorf("the bytes of %d records were read, want the topic's 6 and at most a sample", read)
	}
}

// positions returns the offsets, times and keys in the output of "consume --json".
func positions(out string) string {
	return fmt.Sprint(regexp.MustCompile(`"(offset|time|key)":[^,]+`).FindAllString(out, -1))
}

// The producer's first batch to the copy has the sequence numbers of one that the backup has.
func TestRunningProducerWritesNoFalseDuplicate(t *testing.T) {
	for _, transactional := range []bool{false, true} {
		s := startSite(t, 1)
		s.run("kafka-topics --create --topic orders", 0)
		cl := s.client()
		if transactional {
			cl = s.client(kgo.TransactionalID("t"))
			must(t, cl.BeginTransaction())
		}
		write := func(topic, value string) {
			r := &kgo.Record{Topic: topic, Value: []byte(value)}
			must(t, cl.ProduceSync(t.Context(), r).FirstErr())
		}
		write("orders", "old")
		s.run("backup now", 0)
		s.restoreTopic("orders --as copy", 0, "Restored orders as copy")
		write("copy", "new")
		want := "^old\nnew\n$"
		if transactional {
			must(t, cl.EndTransaction(t.Context(), kgo.TryCommit))
			want = "^new\n$"
		}
		s.await("consume copy", 0, want)
	}
}

func TestTopicThatAProducerHasCreatedAgain(t *testing.T) {
	s := startSite(t, 1)
	s.run("kafka-topics --create --topic orders --partitions 3 --config cleanup.policy=compact", 0)
	s.run("produce orders --key k <old", 0)
	s.run("backup now", 0)
	at := bucket.FormatTime(backupsIn(t, s.url)[0].Time)
	s.run("topic delete --yes orders", 0)
	s.run("kafka-topics --create --topic orders", 0)
	s.run("produce orders <new", 0)
	s.run("backup now", 0)
	s.restoreTopic("orders", 1, "created again .* has 1 partition: .*--as.* --at "+at)
	s.restoreTopic("orders --as beside", 1, "2 topics that were named orders")
	s.restoreTopic("orders --as beside --at "+at, 0, "3 partitions")
	s.run("topic delete --yes orders", 0)
	s.restoreTopic("orders", 1, "2 topics that were named orders", at+` \(3 partitions`)
	s.restoreTopic("orders --skip-offsets 100 --at "+at, 0)
	s.run("produce orders --key k <later", 0)
	s.await("consume orders --json", 0, `"offset":0,.*"old".*\n.*"offset":101,.*"later"`)
	s.restoreTopic("orders --at "+at, 1, "has been restored already")
}

func TestClientsWaitForADamagedRestore(t *testing.T) {
	s := startSite(t, 3)
	for _, n := range s.Nodes {
		n.AllowErrors()
	}
	s.run("kafka-topics --create --topic orders", 0)
	s.run("kafka-topics --create --topic other", 0)
	var packs [][]string
	for _, value := range []string{"a", "b", "c", "d"} {
		s.run("produce orders --compression none <value-"+value, 0)
		s.run("backup now", 0)
		packs = append(packs, holders(t, s.url, "value-"+value))
	}
	s.run("kafka-consumer-groups --group g --topic orders --reset-offsets --to-offset 3 "+
		"--execute", 0)
	s.run("backup now", 0)
	s.run("topic delete --yes orders", 0)
	s.run("backup now", 0)
	must(t, objstore.PutBytes(t.Context(), open(t, s.url), packs[1][0], nil))

	// The group has a member throughout, which would begin at the end without an offset.
	member := s.client(kgo.ConsumerGroup("g"), kgo.ConsumeTopics("orders", "other"),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtEnd()), kgo.MetadataMinAge(10*time.Millisecond),
		kgo.MetadataMaxAge(100*time.Millisecond))
	s.await("kafka-consumer-groups --group g --describe --state", 0, "Stable")
	s.restoreTopic("orders", 1, "the restore waits: orders-0: .*corrupt.*--partial")
	s.run("backup", 1, "orders is being restored")
	s.run("consume orders", 1, "orders is being restored")
	if out := s.run("explain topic orders", 1, "being restored"); strings.Contains(out, "leader,") {
		t.Error(out)
	}
	s.run("backup now", 0)
	s.run("backup verify", 0, "intact: 1 topic")
	producer := s.client()
	written := make(chan error, 1)
	producer.Produce(t.Context(), &kgo.Record{Topic: "orders", Value: []byte("value-e")},
		func(_ *kgo.Record, err error) { written <- err })
	topics, err := kadm.NewClient(producer).ListTopics(t.Context(), "orders")
	must(t, err)
	leader := s.Node(topics["orders"].Partitions[0].Leader)
	leader.Kill()
	leader.Restart()
	leader.AllowErrors()

	testenv.Eventually(t, timeout, func() error {
		_, err := s.try("restore --partial --topic orders -b "+strings.Join(s.Addrs(), ","), 0,
			"Lost: orders-0 from offset 1 to 1")
		return err
	})
	must(t, <-written)
	s.await("consume orders", 0, "^value-a\nvalue-c\nvalue-d\nvalue-e\n$")
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	var got []*kgo.Record
	for len(got) == 0 && ctx.Err() == nil {
		got = member.PollFetches(ctx).Records()
	}
	if len(got) == 0 || string(got[0].Value) != "value-d" {
		t.Errorf("the member begins with %v", got)
	}
}
