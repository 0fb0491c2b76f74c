package tools

import (
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/internal/testenv"
	"oncelog/tests/brokertest"
)

var quickHeartbeats = []string{
	"group.consumer.min.heartbeat.interval.ms=50", "group.consumer.heartbeat.interval.ms=50",
}

const modern = " --command-property group.protocol=consumer"

// A classic consumer joins one with the consumer protocol, and leaves again. The partition that
// moves must continue at its committed offset, and the other at its position.
func TestConsumerProtocolHandsOverPartitions(t *testing.T) {
	brokertest.NeedOwn(t)
	b, s := startBroker(t, quickHeartbeats...)
	s.expect("topics --create --topic t --partitions 2 >/dev/null", "")
	client := newClient(t, b, kgo.RecordPartitioner(kgo.ManualPartitioner()))
	produce := func(value string) {
		must(t, client.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Value: []byte(value)},
			&kgo.Record{Topic: "t", Partition: 1, Value: []byte(value)}).FirstErr())
	}
	const args = "--topic t --group g --from-beginning --command-property fetch.max.wait.ms=50 " +
		"--command-property auto.commit.interval.ms=600000"
	first := s.start("console-consumer",
		args+modern+" --command-property group.remote.assignor=range")
	produce("a")
	first.expect(first.stdout, "a")
	first.expect(first.stdout, "a")
	s.expect("groups --list --type | awk 'NR > 1 { print $2 }'; "+
		"groups --describe --group g --state | awk 'NR > 2 { print $4 }'", "Consumer\nrange\n")

	second := s.start("console-consumer", args+" --command-property heartbeat.interval.ms=50 "+
		"--command-property client.id=old")
	const members = "groups --describe --group g --members --verbose | " +
		"awk 'NF { print $4, $5, $10 }' | sort"
	s.await(members, "CLIENT-ID #PARTITIONS UPGRADED\nconsole-consumer 1 true\nold 1 false\n")
	produce("b")
	first.expect(first.stdout, "b")
	second.expect(second.stdout, "b")

	second.interrupt()
	s.await(members, "CLIENT-ID #PARTITIONS \nconsole-consumer 2 \n")
	produce("c")
	first.expect(first.stdout, "c")
	first.expect(first.stdout, "c")
	first.interrupt()
	s.expect("groups --describe --group g | awk 'NR > 2 { print $4, $7 }'", "3 -\n3 -\n")
}

// Without commits, only the consumer's memory has the position of a partition that it keeps.
func TestConsumerProtocolKeepsPositionsInARebalance(t *testing.T) {
	brokertest.NeedOwn(t)
	_, s := startBroker(t, quickHeartbeats...)
	s.expect("echo a | producer --topic t1", "")
	consumer := s.start("console-consumer", "--include 't.' --group g --from-beginning"+modern+
		" --command-property enable.auto.commit=false --command-property metadata.max.age.ms=50")
	consumer.expect(consumer.stdout, "a")
	s.expect("echo b | producer --topic t2", "")
	consumer.expect(consumer.stdout, "b")
	s.expect("echo c | producer --topic t1", "")
	consumer.expect(consumer.stdout, "c")
	consumer.interrupt()
	s.expect("consumer --topic t1 --group g --command-property group.remote.assignor=none"+modern+
		" 2>&1 | grep -c UNSUPPORTED_ASSIGNOR", "1\n")
}

// The broker restarts while the consumer is blocked on its output, between two requests.
func TestShareConsumerOpensANewSession(t *testing.T) {
	brokertest.NeedOwn(t)
	b, s := startQueue(t, "")
	s.expect(`printf 'key\t%500000s\n' x | producer --topic $P --reader-property parse.key=true`,
		"")
	consumer := s.start("console-share-consumer",
		"--topic $P --group $P --property print.key=true --property 'key.separator=\n'")
	consumer.stdout.Buffer(nil, 1<<20)
	consumer.expect(consumer.stdout, "key")
	b.Kill()
	b.Restart()
	for _, line := range []string{" ", "key", " "} {
		consumer.expect(consumer.stdout, line)
	}
	consumer.interrupt()
	s.expect("share_consumer --topic 'a b' 2>&1 | grep -c InvalidTopic", "1\n")
}

// A group that has printed nothing still has a position, so its next run misses no record.
func TestConsumerCommitsWhereItStarted(t *testing.T) {
	for _, protocol := range []string{"classic", "consumer"} {
		t.Run(protocol, func(t *testing.T) {
			_, s := startBroker(t)
			args := "--topic $P --group $P --command-property group.protocol=" + protocol
			s.expect("echo old | producer --topic $P; consumer "+args+
				" --command-property auto.offset.reset=none 2>&1 | grep -c 'no reset policy'",
				"1\n")
			consumer := s.start("console-consumer", args)
			s.await("groups --describe --group $P | awk 'NR == 3 { print $4 }'", "1\n")
			consumer.interrupt()
			s.expect("echo new | producer --topic $P; consumer --max-messages 1 "+args, "new\n")
		})
	}
}

// The log has the offsets 2 and 3, in leader epoch 0.
func TestConsumerReplacesAForeignCommittedOffset(t *testing.T) {
	b, s := startBroker(t)
	s.expect("seq 0 3 | producer --topic $P", "")
	admin := kadm.NewClient(newClient(t, b))
	at := func(offset int64, epoch int32) (offsets kadm.Offsets) {
		offsets.AddOffset(s.prefix, 0, offset, epoch)
		return offsets
	}
	_, err := admin.DeleteRecords(t.Context(), at(2, -1))
	must(t, err)
	for i, c := range []struct {
		committed kadm.Offsets
		reset     string
		want      []string
	}{
		{at(1, 0), "latest", nil},
		{at(99, 0), "latest", nil},
		{at(99, 0), "earliest", []string{"2", "3"}},
		{at(3, 7), "none", []string{"3"}},
	} {
		group := fmt.Sprint(s.prefix, i)
		must(t, admin.CommitAllOffsets(t.Context(), group, c.committed))
		consumer := s.start("console-consumer", "--topic $P --group "+group+
			" --command-property auto.commit.interval.ms=100"+
			" --command-property auto.offset.reset="+c.reset)
		for _, line := range c.want {
			consumer.expect(consumer.stdout, line)
		}
		s.await("groups --describe --group "+group+" | awk 'NR == 3 { print $4 }'", "4\n")
		consumer.interrupt()
	}
}

// The rebalance waits for a dead member, so the consumer's JoinGroup is pending.
func TestConsumerLeavesDuringARebalance(t *testing.T) {
	_, s := startBroker(t)
	const args = "--topic $P --group $P --from-beginning " +
		"--command-property session.timeout.ms=600000"
	const members = "groups --describe --group $P --state | awk 'NR > 2 { print $NF }'"
	s.expect("echo x | producer --topic $P", "")
	dead := s.start("console-consumer", args)
	dead.expect(dead.stdout, "x")
	must(t, dead.cmd.Process.Kill())
	consumer := s.start("console-consumer", args)
	s.await(members, "2\n")
	consumer.interrupt()
	s.expect(members, "1\n")
}

func TestConsumerUnsubscribesFromADeletedTopic(t *testing.T) {
	brokertest.NeedOwn(t)
	b, s := startBroker(t, quickHeartbeats...)
	s.expect("echo x | producer --topic $P-a; echo x | producer --topic $P-b", "")
	consumer := s.start("console-consumer", "--include $P-. --group $P --from-beginning "+
		"--command-property metadata.max.age.ms=50"+modern)
	consumer.expect(consumer.stdout, "x")
	consumer.expect(consumer.stdout, "x")
	s.expect("topics --delete --topic $P-a", "")
	admin := kadm.NewClient(newClient(t, b))
	testenv.Eventually(t, time.Minute, func() error {
		groups, err := admin.DescribeConsumerGroups(t.Context(), s.prefix)
		if m := groups[s.prefix].Members; len(m) != 1 || len(m[0].SubscribedTopics) != 1 {
			return fmt.Errorf("members %+v, error %v", m, err)
		}
		return nil
	})
	consumer.interrupt()
}

func TestConsoleToolsFollowARecreatedTopic(t *testing.T) {
	_, s := startBroker(t)
	const args = " --from-beginning --command-property metadata.max.age.ms=50 " +
		"--command-property allow.auto.create.topics=false"
	producer := s.start("console-producer", "--topic $P")
	fmt.Fprintln(producer.stdin, "first")
	consumers := []*process{
		s.start("console-consumer", "--topic $P"+args),
		s.start("console-consumer", "--topic $P --partition 0"+args),
		s.start("console-consumer", "--include $P --group $P"+args),
	}
	for _, c := range consumers {
		c.expect(c.stdout, "first")
	}
	s.expect("topics --delete --topic $P", "")
	fmt.Fprintln(producer.stdin, "second")
	for _, c := range consumers {
		c.expect(c.stdout, "second")
		c.interrupt()
	}
	producer.interrupt()
}

// One fetch has all records, and they are more than the consumer decompresses at a time.
func TestConsumerReadsHighlyCompressedRecords(t *testing.T) {
	_, s := startBroker(t)
	s.expect(`printf '%900000s\n' $(seq 80) | producer --topic $P --compression-codec zstd
		consumer --topic $P --from-beginning --max-messages 80 | cut -c899999- | xargs > got
		seq 80 | xargs | cmp - got`, "")
}

func TestConsumerIncludesInternalTopicsOnRequest(t *testing.T) {
	_, s := startBroker(t)
	s.expect(`echo x | producer --topic $P
		consumer --topic $P --group $P --from-beginning --max-messages 1
		consumer --include '__consumer_.*' --from-beginning --max-messages 1 \
			--command-property exclude.internal.topics=false \
			--formatter-property print.value=false --formatter-property print.partition=true |
			cut -d: -f1`, "x\nPartition\n")
}

// The second heartbeat would come after the timeout.
func TestShareConsumerJoinsANewGroup(t *testing.T) {
	brokertest.NeedOwn(t)
	_, s := startBroker(t, "group.share.max.heartbeat.interval.ms=40000",
		"group.share.heartbeat.interval.ms=40000")
	s.expect(`echo x | producer --topic $P
		configs --alter --group $P --add-config share.auto.offset.reset=earliest >/dev/null
		share_consumer --topic $P --group $P --max-messages 1 --timeout-ms 30000
		consumer --topic $P --group $P-c --from-beginning --max-messages 1
		share_consumer --topic $P --group $P-c 2>&1 | grep -c 'is not a share group'`, "x\nx\n1\n")
}
