package mirror

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/tests/brokertest"
)

const undeletable = "deleted.topic.retention.ms=3600000"

// withoutRecords lets a mirror learn everything about its source, but copy nothing.
func withoutRecords(resp kmsg.Response) {
	if r, ok := resp.(*kmsg.FetchResponse); ok {
		for _, topic := range r.Topics {
			for i := range topic.Partitions {
				topic.Partitions[i].RecordBatches = nil
			}
		}
	}
}

func TestRenamedTopicKeepsItsCopy(t *testing.T) {
	t.Parallel()
	source, mirror := mirrorOrders(t, startOncelog(t, 1, undeletable))
	source.run("topic create other", 0)
	mirror.awaitCut(2)
	source.run("topic delete orders -y", 0)
	mirror.await("mirror", 0, "orders: the source has deleted it")
	source.rewrite(func(resp kmsg.Response) {
		withoutRecords(resp)
		withoutEnds(resp)
	})
	source.run("topic undelete orders --as renamed", 0)
	mirror.await("topic list", 0, "renamed")
	source.killAll()
	mirror.await("mirror promote --force --keep-all", 0, "orders: an undelete has given or freed")
	mirror.run("produce renamed <c", 0)
	mirror.run("consume renamed", 0, "^a\nb\nc\n$")
}

func TestRenamedTopicIsCopiedOnBesideItsSuccessor(t *testing.T) {
	t.Parallel()
	source, mirror := mirrorOrders(t, startOncelog(t, 1, undeletable))
	source.run("consume orders --group billing -n 1", 0)
	mirror.awaitCutAfter(time.Now())
	source.run("topic delete orders -y", 0)
	source.run("topic undelete orders --as renamed --keep-records", 0)
	source.run("topic create orders", 0)
	source.run("produce orders <new", 0)
	source.run("produce renamed <c", 0)
	mirror.await("mirror promote", 0, "without loss")
	mirror.wantOrders("new")
	mirror.run("consume renamed --group billing", 0, "^b\nc\n$")
	mirror.run("topic describe renamed", 0, "retention.ms.*-1")
}

func TestTopicsThatSwapNamesKeepTheirCopies(t *testing.T) {
	t.Parallel()
	source, mirror := mirrorOrders(t, startOncelog(t, 1, undeletable))
	source.run("topic create refunds", 0)
	source.run("produce refunds <r", 0)
	mirror.await("consume refunds", 0, "^r\n$")
	source.rewrite(withoutRecords)
	node := mirror.cluster.Nodes[0]
	node.Stop()
	source.run("topic delete orders -y", 0)
	source.run("topic delete refunds -y", 0)
	source.run("topic undelete orders --as refunds", 0)
	source.run("topic undelete refunds --as orders", 0)
	node.Restart()
	node.AllowErrors()
	mirror.wantOrders("r")
	mirror.run("consume refunds", 0, "^a\nb\n$")
}

var authorizing = []string{
	"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
	"super.users=User:ANONYMOUS", undeletable,
}

func mirrorGuarded(t *testing.T) (source, mirror *site) {
	source = startOncelog(t, 1, authorizing...)
	source.createTopics(1, "orders", "other")
	source.run("produce orders <a", 0)
	mirror = startOncelog(t, 1, append(authorizing, mirrorOf(t, source.clients()))...)
	mirror.cluster.Nodes[0].AllowErrors()
	mirror.awaitCut(2)
	return source, mirror
}

func TestTopicThatARestoreRenamesBackHasNoReaders(t *testing.T) {
	t.Parallel()
	source, mirror := mirrorGuarded(t)
	putBack := source.keepDisk()
	source.run("topic delete orders -y", 0)
	source.run("topic undelete orders --as private", 0)
	source.run("produce private <secret", 0)
	mirror.await("consume private", 0, "^a\nsecret\n$")
	mirror.await("mirror", 0, " 0 ACLs")
	putBack()
	mirror.await("mirror", 1, "orders-0: the source no longer has")
	source.killAll()
	mirror.await("mirror promote --force --keep-all", 0, "orders: its readers")
	mirror.run("kafka-acls --list", 0, `name=orders(.|\n)*User:\*.*DENY`)
}

func TestRenamedTopicHasNoReadersUntilItIsTrimmed(t *testing.T) {
	t.Parallel()
	source, mirror := mirrorGuarded(t)
	source.rewrite(withoutOffset(0)) // No sample with the first record of other is ever copied.
	source.run("produce other <x", 0)
	mirror.await("mirror --json", brokertest.AnyCode, `"cutAgeMs": ?[4-9]\d{3}`)
	source.run("topic trim orders --all --yes", 0)
	source.run("topic delete orders -y", 0)
	source.run("topic undelete orders --as public", 0)
	mirror.await("mirror", brokertest.AnyCode, "public: its new readers")
	mirror.run("kafka-acls --list", 0, `User:\*.*DENY`)

	source.rewrite(nil)
	mirror.await("mirror", 0, " 0 ACLs")
	mirror.run("consume public", 0, "^$")
}

func TestUndeletedTopicHasNoNewReadersUntilItIsTrimmed(t *testing.T) {
	t.Parallel()
	source, mirror := mirrorGuarded(t)
	source.rewrite(withoutOffset(0))
	source.run("produce other <x", 0)
	mirror.await("mirror --json", brokertest.AnyCode, `"cutAgeMs": ?[4-9]\d{3}`)
	source.run("topic trim orders --all --yes", 0)
	source.run("topic delete orders -y", 0)
	mirror.await("mirror", brokertest.AnyCode, "orders: the source has deleted it")
	source.run("kafka-acls --add --allow-principal User:bob --operation Read --topic orders", 0)
	mirror.await("kafka-acls --list", 0, "User:bob.*DENY")
	source.run("topic undelete orders", 0)
	mirror.await("mirror", brokertest.AnyCode, "orders: its new readers")
	mirror.run("kafka-acls --list", 0, "User:bob.*DENY")
}

func TestForceAsksBeforeItTearsATransactionOfAnUndeletedTopic(t *testing.T) {
	t.Parallel()
	source, mirror := mirrorOrders(t, startOncelog(t, 1, undeletable))
	source.createTopics(1, "other")
	cl := source.client(kgo.TransactionalID("bank"))
	must(t, cl.BeginTransaction())
	must(t, cl.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Value: []byte("debit")},
		&kgo.Record{Topic: "other", Value: []byte("credit")}).FirstErr())
	mirror.awaitCutAfter(time.Now())
	source.run("topic delete orders -y", 0)
	must(t, cl.EndTransaction(t.Context(), kgo.TryCommit))
	mirror.await("mirror", brokertest.AnyCode, "orders: the source has deleted it")
	mirror.awaitCutAfter(time.Now())
	source.rewrite(withoutEnds) // There is no later point.
	source.run("topic undelete orders", 0)
	mirror.wantOrders("a", "b", "debit")
	source.killAll()
	mirror.await("mirror promote --force", 1, "deleted or brought back a topic")
	mirror.await("mirror promote --force --accept-loss --dry-run", 0,
		"orders-0: .*parts of transactions")
	mirror.await("mirror promote --force --keep-all", 0)
	mirror.wantOrders("a", "b", "debit")
}

func TestForceAsksBeforeItShortensAnUndeletedTopicThatItNeverHad(t *testing.T) {
	t.Parallel()
	source := startOncelog(t, 1, undeletable)
	source.createTopics(1, "orders", "other")
	cl := source.client(kgo.TransactionalID("bank"))
	must(t, cl.BeginTransaction())
	must(t, cl.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Value: []byte("debit")},
		&kgo.Record{Topic: "other", Value: []byte("credit")}).FirstErr())
	must(t, cl.EndTransaction(t.Context(), kgo.TryCommit))
	source.run("topic delete orders -y", 0)
	mirror := startOncelog(t, 1, mirrorOf(t, source.clients()))
	mirror.cluster.Nodes[0].AllowErrors()
	mirror.awaitCutAfter(time.Now())
	source.rewrite(withoutEnds)
	source.run("topic undelete orders", 0)
	mirror.wantOrders("debit")
	source.killAll()
	mirror.await("mirror promote --force", 1, "deleted or brought back a topic")
}

func TestGroupSkipsNothingOfATopicWhoseEndWasNeverCopied(t *testing.T) {
	t.Parallel()
	for _, how := range []string{"--force", "--force --keep-all"} {
		t.Run(how, func(t *testing.T) {
			t.Parallel()
			source, mirror := mirrorOrders(t, startOncelog(t, 1, undeletable))
			source.createTopics(1, "other")
			source.run("consume orders --group billing", 0)
			source.run("topic delete orders -y", 0)
			source.run("topic undelete orders --as renamed", 0)
			mirror.await("consume renamed", 0, "^a\nb\n$")
			node := mirror.cluster.Nodes[0]
			node.Stop()
			source.run("produce renamed <c <d", 0)
			source.run("consume renamed --group billing", 0, "^c\nd\n$")
			source.run("topic delete renamed -y", 0)
			node.Restart()
			node.AllowErrors()
			mirror.await("mirror", brokertest.AnyCode, "renamed: the source has deleted it")
			mirror.awaitCutAfter(time.Now())
			source.killAll()
			mirror.await("mirror promote "+how, 0, "billing")
			mirror.run("produce renamed <e <f <g", 0)
			mirror.run("consume renamed --group billing", 0, "^a\nb\ne\nf\ng\n$")
		})
	}
}

func TestForceGivesAnUndeletedTopicItsOffsets(t *testing.T) {
	t.Parallel()
	source, mirror := mirrorOrders(t, startOncelog(t, 1, undeletable))
	source.createTopics(1, "other")
	source.run("consume orders --group billing -n 1", 0)
	mirror.awaitCutAfter(time.Now())
	source.run("topic delete orders -y", 0)
	mirror.await("mirror", brokertest.AnyCode, "orders: the source has deleted it")
	mirror.awaitCutAfter(time.Now())
	source.rewrite(withoutRecordsOf(source, "__consumer_offsets"))
	source.run("topic undelete orders", 0)
	source.run("produce orders <c", 0)
	mirror.wantOrders("a", "b", "c")
	source.killAll()
	mirror.await("mirror promote --force --accept-loss", 0)
	mirror.run("consume orders --group billing", 0, "^b\nc\n$")
}

// deleteDiverged deletes the topic renamed, which its group has read in another history.
func deleteDiverged(t *testing.T) (source, mirror *site) {
	source, mirror = mirrorOrders(t, startOncelog(t, 1, undeletable))
	source.createTopics(1, "other")
	source.run("topic delete orders -y", 0)
	source.run("topic undelete orders --as renamed", 0)
	source.run("consume renamed --group billing", 0)
	mirror.await("consume renamed", 0, "^a\nb\n$")
	mirror.awaitCutAfter(time.Now())
	putBack := source.keepDisk()
	source.run("produce renamed <lost", 0)
	mirror.await("consume renamed", 0, "lost")
	putBack()
	source.run("produce renamed <x <y", 0)
	source.run("consume renamed --group billing", 0, "^x\ny\n$")
	mirror.await("mirror", 1, "renamed-0: the source no longer has")
	source.run("topic delete renamed -y", 0)
	return source, mirror
}

func TestGroupOfADivergedAndDeletedTopicSkipsNothing(t *testing.T) {
	t.Parallel()
	_, mirror := deleteDiverged(t)
	mirror.await("mirror promote", 0, "billing")
	mirror.run("consume renamed --group billing", 0, "^a\nb\nlost\n$")
}

func TestGroupOfADivergedAndUndeletedTopicSkipsNothing(t *testing.T) {
	t.Parallel()
	source, mirror := deleteDiverged(t)
	mirror.await("mirror", 0, "renamed: .*may have lost it")
	mirror.awaitCutAfter(time.Now())
	source.run("topic undelete renamed", 0)
	mirror.await("mirror", 1, "renamed-0: the source no longer has")
	source.killAll()
	mirror.await("mirror promote --force --accept-loss", 0, "billing")
	mirror.run("consume renamed --group billing", 0, "^a\nb\nlost\n$")
}

func TestForceKeepsTheRecordsOfADeletedTopicBeyondTheirRetention(t *testing.T) {
	t.Parallel()
	source, mirror := mirrorOrders(t, startOncelog(t, 1))
	source.createTopics(1, "other")
	mirror.awaitCut(2)
	source.run("topic delete orders -y", 0)
	mirror.await("mirror", 0, "orders: the source has deleted it")
	mirror.awaitCutAfter(time.Now())
	source.killAll()
	mirror.await("mirror promote --force", 0, "orders: .*here its retention")
	mirror.run("topic describe orders", 0, "retention.ms.*-1")
}

func TestForceKeepsTheRecordsOfTheOnlyTopicAfterItsDeletion(t *testing.T) {
	t.Parallel()
	source, mirror := mirrorOrders(t, startOncelog(t, 1))
	source.run("topic delete orders -y", 0)
	mirror.await("mirror", 1, "none of the copied topics")
	mirror.await("kafka-topics --describe --topic orders", 0, ",retention.ms=-1,")
	mirror.await("mirror promote --force", 0, "orders: .*here its retention",
		"last answered: .*none of the copied topics")
}

// A source reports no offsets of a deleted topic.
func TestForceNamesAnUndeletedTopicUntilItsOffsetsAreStored(t *testing.T) {
	t.Parallel()
	source := startOncelog(t, 1, undeletable)
	source.rewrite(hideInternalTopics)
	source.createTopics(1, "orders", "other")
	mirror := startOncelog(t, 1, mirrorOf(t, source.clients()))
	mirror.cluster.Nodes[0].AllowErrors()
	mirror.await("mirror", 0, ": 2 topics")
	source.run("topic delete orders -y", 0)
	mirror.await("mirror", 0, "orders: the source has deleted it")
	source.rewrite(func(resp kmsg.Response) {
		hideInternalTopics(resp)
		withoutEnds(resp)
	})
	source.run("topic undelete orders", 0)
	source.run("topic create later", 0) // The pass that copies it has seen the undelete.
	mirror.await("topic list", 0, "later")
	source.killAll()
	mirror.await("mirror promote --force --keep-all", 0,
		"orders: an undelete has given or freed this name", "first commit to a topic")
}
