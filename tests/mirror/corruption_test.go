package mirror

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/internal/testenv"
	"oncelog/tests/brokertest"
)

const unreadable = "orders-0: the mirror's only replica has unreadable records"

// startSegmented returns a mirror whose topic orders has a segment for each of three records.
func startSegmented(t *testing.T, nodes int, settings string) (source, mirror *site) {
	source = startOncelog(t, 1, "log.cleaner.enable=false")
	source.run("topic create orders segment.ms=1 "+settings, 0)
	for _, value := range []string{"first", "second", "third"} {
		source.run("produce orders --key "+value+" <"+value, 0)
	}
	mirror = startOncelog(t, nodes, mirrorOf(t, source.clients()), "log.cleaner.enable=false")
	for _, n := range mirror.cluster.Nodes {
		n.AllowErrors()
	}
	mirror.wantOrders("first", "second", "third")
	mirror.await("mirror promote --dry-run", 0)
	return source, mirror
}

func middleSegment(n *brokertest.Node) string {
	return filepath.Join(n.Dir(), "orders-0", "00000000000000000001.log")
}

// zero overwrites a part of the middle segment in place, and returns what that file has had.
func zero(t *testing.T, n *brokertest.Node, from, length int) (intact []byte) {
	intact, err := os.ReadFile(middleSegment(n))
	must(t, err)
	file, err := os.OpenFile(middleSegment(n), os.O_WRONLY, 0)
	must(t, err)
	defer file.Close()
	_, err = file.WriteAt(make([]byte, length), int64(from))
	must(t, err)
	return intact
}

func restart(n *brokertest.Node) {
	n.Restart()
	n.AllowErrors()
}

// readUntilOffline makes a consumer meet a malformed batch.
func readUntilOffline(s *site, n *brokertest.Node) {
	consumer := startProgram(s.t, brokertest.Binary(s.t), "consume", "orders",
		"--bootstrap-server", n.Addr())
	n.WaitLog("partition is offline")
	must(s.t, consumer.Process.Kill())
}

// The node stops as soon as the read has failed.
func TestCorruptionThatAReadFindsOutlastsARestart(t *testing.T) {
	t.Parallel()
	source, mirror := startSegmented(t, 1, "")
	n := mirror.cluster.Nodes[0]
	intact := zero(t, n, 0, 20)
	readUntilOffline(mirror, n)
	n.Stop()
	restart(n)
	mirror.await("mirror", 1, unreadable)
	mirror.await("mirror promote --dry-run", 1, unreadable)
	mirror.await("mirror promote --force --keep-all --dry-run", 0, "Warning: "+unreadable)

	n.Stop()
	must(t, os.WriteFile(middleSegment(n), intact, 0o600))
	restart(n)
	mirror.await("mirror promote --dry-run", 1, needsVerify)
	mirror.run(verifyAgainst(source), 0, "Found 3 records equal")
	mirror.await("mirror promote", 0, "Promoted without loss")
	mirror.wantOrders("first", "second", "third")
}

func TestRemovalOfACorruptSegmentAllowsNoCutover(t *testing.T) {
	t.Parallel()
	source, mirror := startSegmented(t, 1, "cleanup.policy=compact")
	n := mirror.cluster.Nodes[0]
	n.Stop() // A recovery then trusts the segments, instead of truncating the log at the gap.
	restart(n)
	mirror.await("mirror promote --dry-run", 0)
	zero(t, n, 0, 20)
	readUntilOffline(mirror, n)
	mirror.await("mirror", 1, unreadable)
	n.WaitLog("the mirror remembers its unreadable replicas")
	n.Kill()
	must(t, os.Remove(middleSegment(n)))
	restart(n)
	n.WaitLog("no batch has offset 1")
	mirror.await("mirror promote --dry-run", 1, unreadable)
	mirror.run(verifyAgainst(source), 1, "lacks the record at offset 1", needsVerify)
}

// A consumer's fetch checks no CRC, so only the command notices this.
func TestWrongChecksumThatVerifyFindsPreventsACutover(t *testing.T) {
	t.Parallel()
	source, mirror := startSegmented(t, 1, "")
	zero(t, mirror.cluster.Nodes[0], 68, 4)
	mirror.run(verifyAgainst(source), 1, "orders-0: on the mirror: .*crc")
	mirror.run("mirror promote --timeout 5s", 1, needsVerify)
	mirror.await("mirror", 1, unreadable)
}

// The node restarts before its replica is due to be replaced.
func TestCorruptReplicaIsReplacedAfterARestart(t *testing.T) {
	takeTurn(t)
	_, mirror := startSegmented(t, 3, "")
	n := leaderOfOrders(mirror)
	intact := zero(t, n, 0, 20)
	readUntilOffline(mirror, n)
	n.Stop()
	restart(n)
	testenv.Eventually(t, timeout, func() error {
		if data, err := os.ReadFile(middleSegment(n)); !bytes.Equal(data, intact) {
			return fmt.Errorf("node %d lacks the intact segment: %v", n.ID(), err)
		}
		return nil
	})
	mirror.await("mirror promote", 0, "Promoted without loss")
	mirror.wantOrders("first", "second", "third")
}

func leaderOfOrders(s *site) *brokertest.Node {
	topics, err := kadm.NewClient(s.client()).ListTopics(s.t.Context(), "orders")
	must(s.t, err)
	return s.cluster.Node(topics["orders"].Partitions[0].Leader)
}

func TestCutoverFindsAWrongChecksumInTheOffsets(t *testing.T) {
	t.Parallel()
	source := startOncelog(t, 1, "offsets.topic.num.partitions=1")
	source.run("topic create orders", 0)
	source.run("produce orders <first", 0)
	source.run("consume orders --group billing -n 1", 0)
	mirror := startOncelog(t, 1, mirrorOf(t, source.clients()), "offsets.topic.num.partitions=1")
	n := mirror.cluster.Nodes[0]
	n.AllowErrors()
	mirror.await("mirror promote --dry-run", 0)
	n.Stop()
	log := filepath.Join(n.Dir(), "__consumer_offsets-0", "00000000000000000000.log")
	data, err := os.ReadFile(log)
	must(t, err)
	data[bytes.Index(data, []byte("billing"))] ^= 1
	must(t, os.WriteFile(log, data, 0o600))
	restart(n)
	mirror.await("mirror promote --dry-run", 1, "__consumer_offsets-0: .*unreadable records")
}

func TestCutoverFindsASegmentThatACrashHasLost(t *testing.T) {
	t.Parallel()
	_, mirror := startSegmented(t, 1, "")
	n := mirror.cluster.Nodes[0]
	n.Stop() // A recovery then trusts the segments.
	restart(n)
	n.Kill()
	must(t, os.Remove(middleSegment(n)))
	restart(n)
	mirror.await("mirror promote --dry-run", 1, unreadable)
}

func TestStandbyFindsASegmentThatACrashHasDamaged(t *testing.T) {
	for name, damage := range map[string]func(string) error{
		"missing":   os.Remove,
		"shortened": func(segment string) error { return os.Truncate(segment, 65) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			_, mirror := startSegmented(t, 1, "cleanup.policy=compact")
			n := mirror.cluster.Nodes[0]
			n.Stop() // A recovery then trusts the segments.
			restart(n)
			n.Kill()
			must(t, damage(middleSegment(n)))
			restart(n)
			mirror.await("mirror", 1, unreadable)
		})
	}
}

func TestComparisonThatStopsAtAnOpenTransactionAllowsNoCutover(t *testing.T) {
	t.Parallel()
	source := startOncelog(t, 1, "log.cleaner.enable=false")
	source.run("topic create orders segment.ms=1 cleanup.policy=compact", 0)
	client := source.client(kgo.TransactionalID("shop"), kgo.TransactionTimeout(5*time.Minute))
	must(t, client.BeginTransaction())
	first := &kgo.Record{Topic: "orders", Key: []byte("first"), Value: []byte("first")}
	must(t, client.ProduceSync(t.Context(), first).FirstErr())
	for _, value := range []string{"second", "third"} {
		source.run("produce orders --key "+value+" <"+value, 0)
	}
	mirror := startOncelog(t, 1, mirrorOf(t, source.clients()), "log.cleaner.enable=false")
	n := mirror.cluster.Nodes[0]
	n.AllowErrors()
	mirror.await("mirror promote --dry-run", 0)
	n.Stop()
	restart(n)
	n.Kill()
	intact := zero(t, n, 0, 20)
	restart(n)
	n.WaitLog("the mirror remembers its unreadable replicas")
	n.Kill()
	must(t, os.WriteFile(middleSegment(n), intact, 0o600))
	restart(n)
	mirror.await("mirror promote --dry-run", 1, needsVerify)
	mirror.run(verifyAgainst(source), 1, "Left out 3 later offsets", needsVerify)
	mirror.await("mirror promote --dry-run", 1, needsVerify)
}

func TestForcedPromotionNamesALostFirstSegment(t *testing.T) {
	t.Parallel()
	source, mirror := startSegmented(t, 1, "cleanup.policy=compact")
	n := mirror.cluster.Nodes[0]
	mirror.awaitCutAfter(time.Now())
	source.killAll()
	n.Stop() // A recovery then trusts the segments.
	restart(n)
	n.Kill()
	must(t, os.Remove(filepath.Join(n.Dir(), "orders-0", "00000000000000000000.log")))
	restart(n)
	mirror.await("mirror promote --force --dry-run", 0, "orders-0: it lacks the offsets 0 to 0")
}

func TestFollowerDoesNotEndItsLeadersFault(t *testing.T) {
	t.Run("after it is found", func(t *testing.T) { followAFaultyReplica(t, false) })
	t.Run("before", func(t *testing.T) { followAFaultyReplica(t, true) })
}

func followAFaultyReplica(t *testing.T, early bool) {
	takeTurn(t)
	source := startOncelog(t, 1)
	source.run("topic create orders segment.ms=1", 0)
	source.run("produce orders <first", 0)
	mirror := startOncelog(t, 3, mirrorOf(t, source.clients()), "default.replication.factor=2",
		"min.insync.replicas=1")
	for _, n := range mirror.cluster.Nodes {
		n.AllowErrors()
	}
	mirror.wantOrders("first")
	mirror.await("mirror promote --dry-run", 0)
	topics, err := kadm.NewClient(mirror.client()).ListTopics(t.Context(), "orders")
	must(t, err)
	replicas := topics["orders"].Partitions[0].Replicas
	faulty := mirror.cluster.Node(replicas[0])
	behind := mirror.cluster.Node(replicas[1])
	behind.Stop()
	source.run("produce orders <second", 0)
	source.run("produce orders <third", 0)
	mirror.wantOrders("first", "second", "third")
	faulty.Stop() // A recovery then trusts the segments.
	restart(faulty)
	mirror.wantOrders("first", "second", "third")
	faulty.Kill()
	must(t, os.Remove(middleSegment(faulty)))
	source.killAll()
	if early {
		restart(behind)
	}
	restart(faulty)
	faulty.WaitLog("the mirror remembers its unreadable replicas")
	if !early {
		restart(behind)
	}
	mirror.await("mirror", 1, unreadable)
	mirror.await("mirror promote --force --keep-all --dry-run", 0, "Warning: "+unreadable)
}

func TestDamageInATopicThatOnlyTheMirrorHasIsNamed(t *testing.T) {
	t.Parallel()
	source, mirror := startSegmented(t, 1, "")
	source.run("topic create other", 0)
	mirror.awaitCut(2)
	source.run("kafka-topics --delete --topic orders", 0)
	mirror.await("mirror", 0, "orders: the source has deleted it")
	n := mirror.cluster.Nodes[0]
	zero(t, n, 0, 20)
	readUntilOffline(mirror, n)
	n.Stop()
	restart(n)
	const named = "orders-0: a replica here has unreadable records"
	mirror.await("mirror", brokertest.AnyCode, named)
	mirror.await("mirror promote --force --keep-all --accept-loss --dry-run", 0, named)
}

func TestGapOfTheSourcesLeaderIsNamed(t *testing.T) {
	t.Parallel()
	source := startOncelog(t, 1, "log.cleaner.backoff.ms=50")
	source.run("topic create orders cleanup.policy=compact segment.ms=1 "+
		"min.cleanable.dirty.ratio=0", 0)
	for _, line := range []string{"a <1", "b <2", "b <3", "c <4"} {
		source.run("produce orders --key "+line, 0)
	}
	source.wantOrders("1", "3", "4")
	source.run("topic set orders cleanup.policy=delete --yes", 0)
	mirror := startOncelog(t, 1, mirrorOf(t, source.clients()))
	mirror.await("mirror promote", 0, "Not copied: orders-0: offsets that its leader on the source")
}
