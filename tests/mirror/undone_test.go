package mirror

import (
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/testenv"
)

// These tests undo a mistake on the source, or lose a setting of the mirror.

func TestDeletedTopicReturnsWithItsSource(t *testing.T) {
	source, mirror := startPair(t)
	source.createTopics(1, "other")
	source.run("produce orders --transaction <c", 0)
	putBack := source.keepDisk()
	source.run("produce orders --transaction <d", 0)
	mirror.wantOrders("a", "b", "c", "d")
	mirror.awaitCutAfter(time.Now()) // The other topics must be copied before the deletion.
	source.run("kafka-topics --delete --topic orders", 0)
	mirror.await("mirror", 0, "orders: the source has deleted it")
	mirror.awaitCutAfter(time.Now())
	putBack()
	mirror.await("mirror", 1, "orders-0: the source no longer has what was copied")
	source.killAll()
	mirror.run("mirror promote --force --accept-loss", 0, "Removed 0 later offsets")
	mirror.wantOrders("a", "b", "c", "d")
}

func TestMistakenCompactionWaitsForTheGracePeriod(t *testing.T) {
	g := startCompacting(t)
	g.run("topic set state cleanup.policy=delete", 0)
	g.write("a", "old")
	g.write("a", "new")
	g.write("d", "last")
	g.run("topic create witness cleanup.policy=compact segment.ms=1 min.cleanable.dirty.ratio=0", 0)
	mirror := startOncelog(t, 1, mirrorOf(t, g.clients()), "log.cleaner.backoff.ms=50")
	mirror.awaitCut(2)
	g.run("topic set state cleanup.policy=compact max.compaction.lag.ms=7200000", 0)
	mirror.await("mirror", 0, "state: the source keeps less of it")
	mirror.cluster.Nodes[0].Stop()
	mirror.cluster.Nodes[0].Restart()
	for _, value := range []string{"x", "y", "z"} { // The cleaner gets to this topic later.
		g.run("produce witness --key k <"+value, 0)
	}
	mirror.await("consume witness", 0, "^y\nz\n$")
	mirror.run("consume state", 0, "^old\nnew\nlast\n$")
	mirror.run("mirror promote --force --dry-run", 0, "state: .* keeps more, until")
	advice := mirror.cutOverPostponed()
	mirror.run("consume state", 0, "^old\nnew\nlast\n$")
	mirror.run(advice, 0)
	mirror.run("topic describe state", 0, "max.compaction.lag.ms +7200000")
	mirror.await("consume state", 0, "^new\nlast\n$")
}

// cutOverPostponed promotes the mirror, and returns the command that ends its postponement.
func (s *site) cutOverPostponed() string {
	out := s.run("mirror promote", 0, "without loss", "still keeps more.* run: oncelog ")
	_, command, _ := strings.Cut(out, "run: oncelog ")
	command, _, _ = strings.Cut(command, ".\n")
	return command + " -y"
}

func TestHistoryThatANewCopyLacksAfterAMistakenCompactionIsNamed(t *testing.T) {
	g := startCompacting(t)
	g.run("topic set state cleanup.policy=delete", 0)
	g.write("a", "old")
	g.write("a", "new")
	mirror := startOncelog(t, 1, mirrorOf(t, g.clients()))
	mirror.cluster.Nodes[0].AllowErrors()
	mirror.awaitCut(1)
	g.run("topic set state cleanup.policy=compact delete.retention.ms=1", 0)
	mirror.await("mirror", 0, "state: the source keeps less of it")
	mirror.cluster.Nodes[0].Stop()
	g.write("a", "missed")
	g.write("a", "newest")
	g.compactTo("newest\n")
	mirror.cluster.Nodes[0].Restart()
	mirror.await("mirror", 0, "state-0: its new copy lacks 2 records .* stays in .truncated")
	testenv.Eventually(t, timeout, func() error {
		for _, dir := range mirror.setAside() {
			if strings.Contains(dir, ".a51de2") && len(readLog(t, dir)) == 2 {
				return nil
			}
		}
		return fmt.Errorf("the old log is not in %q", mirror.setAside())
	})
}

func TestLogIsCopiedAgainIfTheSourceStopsCompactingIt(t *testing.T) {
	restoreUncompacted(t, "cleanup.policy=delete", "cleanup.policy=compact")
}

// The mirror sees no change of the settings.
func TestLogIsCopiedAgainIfTheSourceFillsItsGaps(t *testing.T) {
	restoreUncompacted(t, "cleanup.policy=delete", "cleanup.policy=delete")
}

func TestLogIsCopiedAgainIfTheSourceFillsGapsWithinItsCompactionLag(t *testing.T) {
	restoreUncompacted(t, "min.compaction.lag.ms=86400000", "min.compaction.lag.ms=86400000")
}

// restoreUncompacted puts a source back to a time with one setting. In between, it has been
// compacted and has got another setting.
func restoreUncompacted(t *testing.T, before, after string) {
	g := startCompacting(t)
	g.run("topic set state "+before, 0)
	g.write("a", "old")
	g.write("a", "new")
	g.write("d", "last")
	putBack := g.keepDisk()
	g.run("topic set state cleanup.policy=compact min.compaction.lag.ms=0", 0)
	g.await("consume state", 0, "^new\nlast\n$")
	g.run("topic set state "+after, 0)
	mirror := startOncelog(t, 1, mirrorOf(t, g.clients()))
	mirror.await("consume state", 0, "^new\nlast\n$")
	mirror.awaitCut(1)
	putBack()
	mirror.await("mirror promote --still 0s --timeout 1s", 1, "state-0: .*write a record")
	mirror.run("mirror promote --force", 1, "has stopped compacting")
	g.write("e", "later")
	mirror.run("mirror promote", 0, "without loss")
	mirror.run("consume state", 0, "^old\nnew\nlast\nlater\n$")
}

func TestTopicsKeepADefaultThatTheMirrorLoses(t *testing.T) {
	t.Parallel()
	const forever = "log.retention.ms=-1"
	source := startOncelog(t, 1, forever)
	source.run("topic create orders", 0)
	mirror := newOncelog(t, 1, mirrorOf(t, source.clients()), forever)
	mirror.cluster.Start()
	mirror.awaitCut(1)
	source.killAll()
	mirror.cluster.Nodes[0].Stop()
	mirror.cluster.Nodes[0].Set("log.retention.ms=60000")
	mirror.cluster.Nodes[0].Restart()
	mirror.run("mirror promote --force", 0)
	mirror.run("topic describe orders", 0, `retention.ms\W+(-1|forever|unlimited)`)
}

func TestMistakenRetentionWaitsForTheGracePeriod(t *testing.T) {
	t.Parallel()
	source, mirror := mirrorOrders(t, startOncelog(t, 1, "log.retention.check.interval.ms=50"))
	source.run("topic set orders retention.ms=1", 0)
	mirror.await("mirror", 0, "orders: the source keeps less of it",
		"orders-0: the source has deleted records before")
	mirror.run(mirror.cutOverPostponed(), 0)
	mirror.run("kafka-topics --describe --topic orders", 0, `retention.ms=1\b`)
	testenv.WaitFor(t, timeout, "the segment", func() bool { return len(mirror.setAside()) == 1 })
}

func TestMistakenPurgeOfTombstonesWaitsForTheGracePeriod(t *testing.T) {
	g := startCompacting(t)
	g.write("gone", "value")
	mirror := startOncelog(t, 1, mirrorOf(t, g.clients()))
	mirror.awaitCut(1)
	g.run("topic set state delete.retention.ms=1", 0)
	mirror.await("mirror", 0, "state: the source keeps less of it")
	mirror.run("kafka-configs --describe --topic state", 0, "delete.retention.ms=86400000")

	// The fetchers must expect the source's value, by which this tombstone goes unseen.
	limit := g.limitOffsets(1)
	tombstone := &kgo.Record{Topic: "state", Key: []byte("gone")}
	must(t, g.client(kgo.DisableIdempotentWrite()).ProduceSync(t.Context(), tombstone).FirstErr())
	g.compactTo("")
	limit.Store(math.MaxInt64)
	mirror.run(mirror.cutOverPostponed(), 0)
	mirror.run("consume state", 0, "^(last\n)+$")
	mirror.run("kafka-configs --describe --topic state", 0, `delete.retention.ms=1\b`)
}

func TestChangeInTwoStepsWaitsForTheGracePeriodToo(t *testing.T) {
	t.Parallel()
	const describe = "kafka-configs --describe --topic orders"
	source, mirror := mirrorOrders(t, startOncelog(t, 1))
	source.run("topic set orders cleanup.policy=compact retention.ms=5000", 0)
	mirror.await(describe, 0, "min.compaction.lag.ms=3153600000000")
	source.run("topic set orders cleanup.policy=delete", 0)
	mirror.await(describe, 0, "cleanup.policy=delete", "retention.ms=-1")
	source.run("topic set orders cleanup.policy=compact", 0)
	mirror.await(describe, 0, "cleanup.policy=compact", "min.compaction.lag.ms=3153600000000")
}

func TestSettingsAreCopiedAlthoughNewPartitionsAreRefused(t *testing.T) {
	t.Parallel()
	source := startOncelog(t, 1)
	source.createTopics(1, "orders")
	mirror := startOncelog(t, 1, mirrorOf(t, source.clients()), "max.partitions=10")
	mirror.awaitCut(1)
	source.run("kafka-topics --alter --topic orders --partitions 12", 0)
	source.run("kafka-configs --alter --entity-type brokers --entity-default --add-config "+
		"log.cleanup.policy=compact", 0)
	mirror.await("kafka-configs --describe --topic orders", 0, "cleanup.policy=compact",
		"min.compaction.lag.ms=3153600000000")
}

func TestNoTopicIsCopiedToWhereEveryoneMayGrantRights(t *testing.T) {
	t.Parallel()
	authorizer := []string{
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"allow.everyone.if.no.acl.found=true",
	}
	source := startOncelog(t, 1, authorizer...)
	source.createTopics(1, "pay")
	source.run("kafka-acls --add --allow-principal User:ann --operation All --cluster", 0)
	mirror := startOncelog(t, 1, append(authorizer, mirrorOf(t, source.clients()))...)
	mirror.await("mirror", 1, "no new topic is copied", " 0 topics")
	mirror.run("kafka-acls --add --allow-principal User:bob --operation Read --topic pay", 0)
	mirror.await("mirror", 1, "granted only here: .*User:bob")
}

func TestChangeOfTheMirrorsDefaultCompactsNothing(t *testing.T) {
	g := startCompacting(t)
	g.run("kafka-configs --alter --topic state --delete-config cleanup.policy", 0)
	g.write("a", "old")
	g.write("a", "new")
	g.write("d", "last")
	g.run("topic create witness cleanup.policy=compact segment.ms=1 min.cleanable.dirty.ratio=0", 0)
	mirror := startOncelog(t, 1, mirrorOf(t, g.clients()), "log.cleaner.backoff.ms=50")
	mirror.awaitCut(2)
	mirror.awaitCutAfter(time.Now())
	mirror.run("kafka-configs --alter --entity-type brokers --entity-default --add-config "+
		"log.cleanup.policy=compact", 0)
	for _, value := range []string{"x", "y", "z"} { // The cleaner gets to this topic later.
		g.run("produce witness --key k <"+value, 0)
	}
	mirror.await("consume witness", 0, "^y\nz\n$")
	mirror.run("consume state", 0, "^old\nnew\nlast\n$")
}

func TestTopicWithUnreadableSettingsIsNotCompacted(t *testing.T) {
	g := startCompacting(t)
	g.write("d", "first")
	g.run("topic create witness cleanup.policy=compact segment.ms=1 min.cleanable.dirty.ratio=0", 0)
	mirror := startOncelog(t, 1, mirrorOf(t, g.clients()), "log.cleaner.backoff.ms=50")
	mirror.awaitCut(2)
	g.rewrite(func(resp kmsg.Response) {
		r, ok := resp.(*kmsg.DescribeConfigsResponse)
		for i := 0; ok && i < len(r.Resources); i++ {
			if r.Resources[i].ResourceName == "state" {
				r.Resources[i].ErrorCode = kerr.TopicAuthorizationFailed.Code
			}
		}
	})
	mirror.await("mirror", 1, "state: the login lacks DESCRIBE_CONFIGS")
	g.run("topic set state cleanup.policy=delete", 0)
	g.write("a", "old")
	g.write("a", "new")
	g.write("e", "last")
	for _, value := range []string{"x", "y", "z"} { // The cleaner gets to this topic later.
		g.run("produce witness --key k <"+value, 0)
	}
	mirror.await("consume witness", 0, "^y\nz\n$")
	mirror.run("consume state", 0, "^first\nold\nnew\nlast\n$")
	mirror.run("mirror promote --force", 0, "state: its settings on the source are unknown")
	mirror.run("kafka-configs --describe --topic state", 0, "min.compaction.lag.ms=3153600000000")
}

func TestTopicThatTheLoginMayNoLongerDescribeKeepsAllRecords(t *testing.T) {
	t.Parallel()
	source, mirror := mirrorOrders(t, startOncelog(t, 1,
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"allow.everyone.if.no.acl.found=true"))
	source.run("kafka-acls --add --deny-principal User:* --operation All --topic orders", 0)
	mirror.await("mirror", 1, "orders: its settings on the source are unknown")
	mirror.run("kafka-configs --describe --topic orders", 0, "retention.ms=-1")
}

func TestDeletedTopicFollowsNoLaterDefault(t *testing.T) {
	t.Parallel()
	source, mirror := mirrorOrders(t, startOncelog(t, 1))
	source.createTopics(1, "other")
	mirror.awaitCut(2)
	source.run("kafka-topics --delete --topic orders", 0)
	mirror.await("mirror", 0, "orders: the source has deleted it")
	const lower = "kafka-configs --alter --entity-type brokers --entity-default --add-config " +
		"log.retention.ms=1"
	source.run(lower, 0)
	mirror.await("mirror", 0, "other: the source keeps less of it")
	mirror.run(lower, 0)
	mirror.run("mirror promote --force", 0)
	mirror.run("kafka-topics --describe --topic orders", 0, ",retention.ms=-1,")
}

func TestDeletedTopicKeepsItsDenial(t *testing.T) {
	t.Parallel()
	authorizer := []string{
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"allow.everyone.if.no.acl.found=true",
	}
	const denial = " --deny-principal User:bob --operation Read --topic pay"
	source := startOncelog(t, 1, authorizer...)
	source.createTopics(1, "orders", "pay")
	source.run("kafka-acls --add --allow-principal User:* --operation All --topic *", 0)
	source.run("kafka-acls --add"+denial, 0)
	mirror := startOncelog(t, 1, append(authorizer, mirrorOf(t, source.clients()))...)
	mirror.awaitCut(2)
	source.run("kafka-topics --delete --topic pay", 0)
	source.run("kafka-acls --remove --force"+denial, 0)
	source.run("kafka-acls --add --allow-principal User:ann --operation Read --topic orders", 0)
	mirror.await("kafka-acls --list", 0, "User:ann", "User:bob.*DENY")
	mirror.run("mirror promote", 0, "without loss")
	if out := mirror.run("kafka-acls --list", 0); strings.Contains(out, "bob") {
		t.Errorf("the denial has outlasted its topic:\n%s", out)
	}
}

func TestRightThatReturnsWithTheSourceIsNotCopied(t *testing.T) {
	t.Parallel()
	authorizer := []string{
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"super.users=User:ANONYMOUS",
	}
	const right = " --allow-principal User:bob --operation Read --topic orders"
	source := startOncelog(t, 1, authorizer...)
	source.createTopics(1, "orders")
	source.run("kafka-acls --add"+right, 0)
	putBack := source.keepDisk()
	source.run("kafka-acls --remove --force"+right, 0)
	source.run("produce orders <secret", 0)
	mirror := startOncelog(t, 1, append(authorizer, mirrorOf(t, source.clients()))...)
	mirror.wantOrders("secret")
	mirror.cluster.Nodes[0].Stop()
	putBack()
	mirror.cluster.Nodes[0].Restart()
	mirror.cluster.Nodes[0].AllowErrors()
	mirror.await("mirror", 1, "Not copied: ACLs that allow more", " 0 ACLs")
}
