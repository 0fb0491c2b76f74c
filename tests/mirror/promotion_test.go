package mirror

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/tests/brokertest"
	"oncelog/tests/workload"
)

const resetGroup = "kafka-consumer-groups --group g --topic orders --reset-offsets --execute " +
	"--to-offset "

func TestDeniedTopicPreventsACutover(t *testing.T) {
	t.Parallel()
	const (
		deny = "kafka-acls --force --deny-principal User:ANONYMOUS --operation Describe "
	)
	source := startSource(t, 1, "allow.everyone.if.no.acl.found=true",
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer")
	source.createTopics(1, "orders", "salaries", "hr-files", "secrets")
	source.run("produce salaries <high", 0)
	hiding := []string{
		deny + "--topic salaries ", deny + "--topic hr- --resource-pattern-type prefixed ",
		"kafka-acls --force --allow-principal User:other --operation Read --topic secrets ",
	}
	for _, acl := range hiding {
		source.run(acl+"--add", 0)
	}
	source.await("kafka-topics --list", 0, "^orders\n$")
	mirror := startOncelog(t, 1, mirrorOf(t, source.direct))
	const hides = ": an ACL of the source hides it"
	mirror.await("mirror", 1, "salaries"+hides, `hr-\*`+hides, "secrets"+hides)
	mirror.run("mirror promote --still 0s --timeout 1s", 1, hides)
	mirror.await("mirror promote --force --keep-all --dry-run", 0, "salaries: .* missing here")
	for _, acl := range hiding {
		source.run(acl+"--remove", 0)
	}
	source.run("kafka-acls --add --allow-principal User:* --deny-principal User:other "+
		"--operation All --topic absent", 0)
	mirror.run("mirror promote", 0, "without loss")
	mirror.run("consume salaries", 0, "^high\n$")
}

func TestUnreadableACLsPreventACutover(t *testing.T) {
	source, mirror := startPair(t)
	source.rewrite(func(resp kmsg.Response) {
		if r, ok := resp.(*kmsg.DescribeACLsResponse); ok {
			r.ErrorCode = kerr.ClusterAuthorizationFailed.Code
		}
	})
	mirror.await("mirror promote --dry-run", 1, "allow it DESCRIBE on the cluster")
	mirror.await("mirror promote --force --dry-run", 0, "Topics may be missing")
}

func TestCutoverComparesTheOffsetsOfGroups(t *testing.T) {
	source, mirror := startPair(t)
	source.run(resetGroup+"1", 0)
	for _, version := range []int16{7, 8} {
		source.rewrite(func(resp kmsg.Response) {
			switch r := resp.(type) {
			case *kmsg.ApiVersionsResponse:
				for i, api := range r.ApiKeys {
					if api.ApiKey == kmsg.OffsetFetch.Int16() {
						r.ApiKeys[i].MaxVersion = version
					}
				}
			case *kmsg.OffsetFetchResponse:
				if version == 7 {
					r.Topics[0].Partitions[0].Offset = 7
				} else {
					r.Groups[0].Topics[0].Partitions[0].Offset = 8
				}
			}
		})
		mirror.await("mirror promote --dry-run", 1,
			fmt.Sprintf(`it lacks the offset %d that the source reports for the group "g"`,
				version))
	}
	source.pointAt(source)
	mirror.run("mirror promote", 0, "without loss")
}

func TestLowerSettingsAreNamed(t *testing.T) {
	t.Parallel()
	source, mirror := mirrorOrders(t, startSource(t, 1, "offsets.retention.minutes=525600",
		"transaction.max.timeout.ms=60000", "transaction.two.phase.commit.enable=true",
		"group.share.delivery.count.limit=10", "log.flush.interval.messages=5",
		"log.flush.interval.ms=70"))
	mirror.await("mirror", 0, "transaction.two.phase.commit.enable=true. It is false here",
		"group.share.delivery.count.limit=10. It is 5 here",
		"log.flush.interval.messages=5. It is 9223372036854775807 here", "log.flush.interval.ms=70")
	const named = "Not copied: the setting offsets.retention.minutes=525600. It is 10080 here"
	if out := mirror.await("mirror", 0, named); strings.Contains(out, "transaction.max") {
		t.Errorf("a higher value is named: %s", out)
	}
	source.killAll()
	mirror.cluster.Kill()
	mirror.cluster.Start()
	mirror.await("mirror promote --force", 0, named, `ACLs and settings are those of \d{4}-`)
}

func TestStoppedPartitionCostsNoOtherRecords(t *testing.T) {
	source, mirror := startPair(t)
	source.createTopics(1, "bad", "paid")
	mirror.awaitCutAfter(time.Now())
	source.rewrite(func(resp kmsg.Response) {
		r, ok := resp.(*kmsg.FetchResponse)
		for i := 0; ok && i < len(r.Topics); i++ {
			if b := r.Topics[i].Partitions[0].RecordBatches; bytes.Contains(b, []byte("damage")) {
				b[len(b)-1]++
			}
		}
	})
	source.run("produce bad <damage", 0)
	mirror.await("mirror", 1, "bad-0: .*damaged batch")
	source.run("produce orders <c <d", 0)
	source.run("produce paid --transaction <x <y", 0)
	mirror.wantOrders("a", "b", "c", "d")
	mirror.await("consume paid", 0, "^x\ny\n$")
	mirror.await("mirror promote --force --dry-run", 1, "would remove 3 offsets of 1 topic")

	// The refusal outlasts the processes that have seen the stop.
	mirror.await("mirror promote --force --dry-run", 1, `copied for (1[6-9]|[2-9]\d)s`)
	source.killAll()
	mirror.cluster.Kill()
	mirror.cluster.Start()
	mirror.await("mirror promote --force", 1, "would remove 3 offsets of 1 topic", "--accept-loss")
	mirror.run("mirror promote --force --accept-loss", 0, "Removed 3 later offsets",
		"Kept 2 later offsets")
	mirror.wantOrders("a", "b", "c", "d")
	mirror.run("consume paid", 0, "^$")
}

func TestForceSaysThatTheSourceTakesWrites(t *testing.T) {
	source, mirror := startPair(t)
	mirror.run("mirror promote --force --dry-run", 0, "Warning: The source still answers")
	ctx, stop := context.WithCancel(t.Context())
	var writing sync.WaitGroup
	defer writing.Wait()
	defer stop()
	cl := source.client(kgo.DefaultProduceTopic("orders"))
	writing.Go(func() {
		for cl.ProduceSync(ctx, kgo.StringRecord("c")).FirstErr() == nil {
			workload.Wait(ctx, 10*time.Millisecond)
		}
	})
	mirror.await("consume orders -n 3", 0, "c\n$")
	mirror.run("mirror promote --force", 0, "Warning: The source still takes writes: orders")
	mirror.await("mirror", 1, "orders-0: it was written on the source after the promotion")
}

func TestForceSaysThatItCannotAskTheSource(t *testing.T) {
	source, mirror := startPair(t)
	source.pointAt(nil)
	if out := mirror.run("mirror promote --force --dry-run", 0); strings.Contains(out, "writes") {
		t.Error(out)
	}
	source.pointAt(startOncelog(t, 1))
	mirror.await("mirror promote --force --dry-run", 0, "may still take writes.* to cluster")
	source.pointAt(startOncelog(t, 1, "sasl.enabled.mechanisms=SCRAM-SHA-512",
		"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CLIENT:SASL_PLAINTEXT,"+
			"CONTROLLER:PLAINTEXT"))
	mirror.await("mirror promote --force --dry-run", 0, "The source still answers")
}

func TestWritesBehindABrokenLinkAreReportedAfterForce(t *testing.T) {
	source, mirror := startPair(t)
	source.pointAt(nil)
	mirror.run("mirror promote --force", 0)
	source.run("produce orders <late", 0)
	source.pointAt(source)
	mirror.await("mirror", 1, "orders-0: it was written on the source after the promotion")
}

func TestDefaultOfOneNodeDeletesNothing(t *testing.T) {
	takeTurn(t)
	source := startOncelog(t, 1)
	source.run("topic create orders", 0)
	mirror := newOncelog(t, 3, mirrorOf(t, source.direct))
	// Whichever node directs, one of the settings differs only on another.
	mirror.cluster.Nodes[0].Set("log.retention.ms=1")
	mirror.cluster.Nodes[1].Set("log.retention.bytes=1")
	mirror.cluster.Start()
	mirror.run("mirror promote", 0)
	mirror.run("kafka-topics --describe --topic orders", 0, "retention.ms=604800000",
		"retention.bytes=-1")
}

func TestDefaultOfOneSourceBrokerKeepsItsRecords(t *testing.T) {
	takeTurn(t)
	source := newOncelog(t, 3)
	source.cluster.Nodes[1].Set("log.retention.hours=9999")
	source.cluster.Start()
	source.run("topic create orders", 0)
	mirror := startOncelog(t, 1, mirrorOf(t, source.direct))
	mirror.awaitCut(1)
	source.cluster.Nodes[1].Stop()
	source.run("topic create later", 0)
	mirror.await("kafka-topics --describe --topic later", 0, "retention.ms=35996400000")
	mirror.run("kafka-topics --describe --topic orders", 0, "retention.ms=35996400000")
	mirror.await("mirror", brokertest.AnyCode, "the default retention.ms=35996400000")
}

func TestDeniedGroupPreventsACutover(t *testing.T) {
	t.Parallel()
	source := startOncelog(t, 1, "allow.everyone.if.no.acl.found=true",
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer")
	source.run("topic create orders", 0)
	source.run(resetGroup+"0", 0)
	source.run("kafka-acls --add --deny-principal User:* --operation All --group g "+
		"--topic __consumer_offsets", 0)
	mirror := startOncelog(t, 1, mirrorOf(t, source.direct))
	mirror.await("mirror promote --dry-run", 1, `the offsets of 1 group are not copied \(g\)`)
}

func TestOpenerAuthorizerIsNamed(t *testing.T) {
	t.Parallel()
	const authorizer = "authorizer.class.name=" +
		"org.apache.kafka.metadata.authorizer.StandardAuthorizer"
	source := startSource(t, 1, authorizer, "super.users=User:ANONYMOUS")
	source.createTopics(1, "salaries")
	without := startOncelog(t, 1, mirrorOf(t, source.direct))
	open := startOncelog(t, 1, mirrorOf(t, source.direct), authorizer,
		"allow.everyone.if.no.acl.found=true")
	without.await("mirror", 0, "Not copied: the authorizer: .* everyone may read every topic")
	open.await("mirror promote --dry-run", 0, "Not copied: the setting allow.everyone")
}

func TestDiskBudgetThatWouldDeletePreventsACutover(t *testing.T) {
	t.Parallel()
	source := startSource(t, 1)
	source.createTopics(1, "orders")
	cl := source.client(kgo.DefaultProduceTopic("orders"),
		kgo.ProducerBatchCompression(kgo.NoCompression()))
	for range 38 {
		must(t, cl.ProduceSync(t.Context(), &kgo.Record{Value: make([]byte, 500_000)}).FirstErr())
	}
	mirror := startOncelog(t, 1, mirrorOf(t, source.clients()), "log.disk.budget=20MB")
	mirror.await("mirror promote --dry-run", 1, "node 1 is so near its log.disk.budget")
	mirror.run("mirror promote --force --keep-all", 1, "near its log.disk.budget.* --accept-loss")
	mirror.await("mirror promote --force --accept-loss --dry-run", 0, "so near its log.disk.budget")
	mirror.run("kafka-configs --alter --entity-type brokers --entity-default "+
		"--add-config log.disk.budget=40MB", 0)
	mirror.run("mirror promote", 0, "Not copied: the setting log.disk.budget", "without loss")
}

func TestSizeLimitDeletesNoKeyThatIsNotCompactedYet(t *testing.T) {
	t.Parallel()
	source := startOncelog(t, 1, "log.cleaner.enable=false", "delete.topic.enable=false")
	source.run("topic create state -p 1 cleanup.policy=compact,delete retention.bytes=100 "+
		"segment.ms=1", 0)
	for _, key := range []string{"a", "b", "c", "d"} {
		source.run("produce state --key "+key+" <"+key, 0)
	}
	mirror := startOncelog(t, 1, mirrorOf(t, source.clients()))
	mirror.awaitCut(1)
	const lifted = "state: .* set retention.bytes=100 again"
	mirror.await("mirror promote --force --dry-run", 0, lifted)
	mirror.run("mirror promote", 0, lifted, "delete.topic.enable=false. It is true here")
	mirror.run("kafka-topics --describe --topic state", 0, "retention.bytes=-1")
}

func TestSizeLimitDoesNotOutlastAPostponedCompaction(t *testing.T) {
	t.Parallel()
	source := startOncelog(t, 1)
	source.run("topic create state retention.bytes=5000000", 0)
	mirror := startOncelog(t, 1, mirrorOf(t, source.clients()))
	mirror.awaitCut(1)
	if out := mirror.run("mirror promote --force --dry-run", 0); strings.Contains(out, "size") {
		t.Errorf("a topic that was never compacted loses its limit: %s", out)
	}
	source.run("topic set state cleanup.policy=compact,delete", 0)
	mirror.await("mirror", 0, "state: the source keeps less")
	mirror.await("mirror promote --force --dry-run", 0, "set retention.bytes=5000000 again")

	source.run("topic set state cleanup.policy=delete retention.bytes=100 segment.ms=1", 0)
	mirror.await("kafka-topics --describe --topic state", 0, "segment.ms=1")
	for range 4 {
		source.run("produce state <value", 0)
	}
	mirror.await("mirror promote --dry-run", 0, "set retention.bytes=100 again")
}

func TestWritesToARecreatedTopicAreReportedAfterACutover(t *testing.T) {
	source, mirror := startPair(t)
	mirror.await("mirror promote", 0, "without loss")
	source.run("topic delete orders -y", 0)
	source.await("topic create orders -p 1", 0)
	source.run("produce orders <late", 0)
	mirror.await("mirror", 1, "orders-0: it was written on the source after the promotion")
}

// openAcrossCutover promotes a mirror while a producer of the source has an open transaction.
func openAcrossCutover(t *testing.T) (source, mirror *site, producer *kgo.Client) {
	source, mirror = startPair(t)
	source.run("topic set orders segment.ms=1", 0)
	producer = source.client(kgo.TransactionalID("shop"), kgo.DefaultProduceTopic("orders"))
	must(t, producer.BeginTransaction())
	must(t, producer.ProduceSync(t.Context(), kgo.StringRecord("open")).FirstErr())
	mirror.await("mirror promote", 0, "without loss. 1 open transaction")
	return source, mirror, producer
}

func TestCommitOnTheSourceIsReportedAfterACutover(t *testing.T) {
	_, mirror, producer := openAcrossCutover(t)
	must(t, producer.EndTransaction(t.Context(), kgo.TryCommit))
	mirror.await("mirror", 1, "orders-0: it was written on the source after the promotion")
}

func TestWriteBehindAnAbortIsReportedAfterACutover(t *testing.T) {
	source, mirror, producer := openAcrossCutover(t)
	must(t, producer.EndTransaction(t.Context(), kgo.TryAbort))
	source.await("consume orders", 0)
	late := &kgo.Record{Topic: "orders", Timestamp: time.Now().Add(time.Minute)} // a new segment
	must(t, source.client().ProduceSync(t.Context(), late).FirstErr())
	mirror.await("mirror", 1, "orders-0: it was written on the source after the promotion")
}

// A client may have buffered such records during the outage.
func TestOldRecordsThatWereNeverCopiedAreReportedAfterForce(t *testing.T) {
	source, mirror := startPair(t)
	source.pointAt(nil)
	source.run("produce orders <buffered", 0)
	mirror.run("mirror promote --force", 0)
	source.pointAt(source)
	mirror.await("mirror", 1, "orders-0: .*or too shortly before it to be copied")
}

func TestPromotionsNameTheRecordsThatAreSetAside(t *testing.T) {
	source, mirror := startPair(t)
	source.run("topic trim orders --all --yes", 0)
	const named = "orders-0: the source has deleted records before their retention has ended"
	mirror.await("mirror promote --dry-run", 0, named)
	mirror.await("mirror promote --force", 0, named)
}

func TestUnreadableWriteIsReportedAfterACutover(t *testing.T) {
	source, mirror := startPair(t)
	mirror.await("mirror promote", 0, "without loss")
	source.rewrite(withoutRecordsOf(source, "orders"))
	source.run("produce orders <late", 0)
	mirror.await("mirror", 1, "orders-0: it was written on the source after the promotion")
}

func TestSourceThatReturnsShorterIsReportedAfterForce(t *testing.T) {
	source, mirror := startPair(t)
	putBack := source.keepDisk()
	source.run("produce orders <c <d", 0)
	mirror.wantOrders("a", "b", "c", "d")
	source.pointAt(nil)
	mirror.await("mirror promote --force", 0)
	putBack()
	source.run("produce orders <late", 0)
	source.pointAt(source)
	mirror.await("mirror", 1, "orders-0: the source has lost records of it")
}
