package mirror

import (
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/tests/brokertest"
)

// In these tests, records are copied while the settings are not.

// The fetchers go on with the layout that they have. A new connection asks for no topic.
func TestWorstIsAssumedWhileRecordsAreCopiedWithoutTheirRules(t *testing.T) {
	t.Parallel()
	authorizer := []string{
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"super.users=User:ANONYMOUS",
	}
	const suspension = `User:\*.*READ.*DENY`
	source := startOncelog(t, 1, authorizer...)
	var fails atomic.Bool
	source.rewrite(func(resp kmsg.Response) {
		if r, ok := resp.(*kmsg.MetadataResponse); ok && len(r.Topics) > 0 && fails.Load() {
			r.ClusterID = new("another")
		}
	})
	source.run("topic create state cleanup.policy=compact", 0)
	source.run("kafka-acls --add --allow-principal User:bob --operation Alter --cluster", 0)
	source.run("kafka-acls --add --allow-principal User:bob --operation CreateTokens "+
		"--user-principal User:admin", 0)
	source.run("kafka-acls --add --allow-principal User:bob --operation Read --topic state", 0)
	mirror := startOncelog(t, 1, append(authorizer, mirrorOf(t, source.clients()))...)
	source.run("produce state --key k <value", 0)
	mirror.await("consume state", 0, "^value\n$")
	mirror.awaitCut(1)
	fails.Store(true)
	mirror.await("kafka-acls --list", 0, suspension, "User:bob.*ALTER.*DENY",
		"User:bob.*CREATE_TOKENS.*DENY")
	mirror.run("kafka-configs --describe --topic state", 0, "min.compaction.lag.ms=3153600000000")
	mirror.run("mirror promote --force --keep-all --dry-run", 0,
		"state: its settings on the source are unknown", "some may have been revoked")
	fails.Store(false)
	mirror.await("mirror", 0, " 3 ACLs")
	mirror.run("mirror promote", 0, "without loss")
	mirror.run("kafka-configs --describe --all --topic state", 0, "min.compaction.lag.ms=0")
}

func TestRevocationIsCopiedWhileTheSettingsAreNot(t *testing.T) {
	t.Parallel()
	authorizer := []string{
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"super.users=User:ANONYMOUS",
	}
	const right = " --allow-principal User:bob --operation Read --topic orders"
	source := startOncelog(t, 1, authorizer...)
	source.createTopics(1, "orders", "other")
	source.run("kafka-acls --add"+right, 0)
	putBack := source.keepDisk()
	source.run("produce other --transaction <first", 0)
	mirror := startOncelog(t, 1, append(authorizer, mirrorOf(t, source.clients()))...)
	mirror.cluster.Nodes[0].AllowErrors()
	mirror.await("consume other", 0, "^first\n$")
	mirror.await("mirror", 0, " 1 ACL")
	putBack()
	mirror.await("mirror", 1, "__transaction_state is not the one")
	source.run("kafka-acls --remove --force"+right, 0)
	mirror.await("mirror", 1, " 0 ACLs")
}

func TestTopicKeepsAllRecordsWhileItsHigherLimitsAreNotCopied(t *testing.T) {
	t.Parallel()
	source := startOncelog(t, 1)
	source.createTopics(1, "other")
	source.run("topic create state cleanup.policy=compact,delete retention.ms=3600000", 0)
	putBack := source.keepDisk()
	source.run("produce other --transaction <first", 0)
	mirror := startOncelog(t, 1, mirrorOf(t, source.clients()))
	mirror.cluster.Nodes[0].AllowErrors()
	mirror.await("consume other", 0, "^first\n$")
	putBack()
	mirror.await("mirror", 1, "__transaction_state is not the one")
	source.run("topic set state cleanup.policy=delete retention.ms=7200000 retention.bytes=9", 0)
	mirror.await("kafka-configs --describe --topic state", 0, " retention.ms=-1",
		"retention.bytes=-1", "min.compaction.lag.ms=3153600000000")
	mirror.run("mirror promote --force --keep-all --dry-run", 0, "state: its settings .* unknown")
}

func TestNoRecordIsCopiedWhileARevokedRightCouldReadIt(t *testing.T) {
	const allowBob = "kafka-acls --add --allow-principal User:bob --operation "
	for name, c := range map[string]struct{ setting, right string }{
		"open cluster": {"allow.everyone.if.no.acl.found=true", "Read --group g"},
		"follower":     {"super.users=User:ANONYMOUS", "All --cluster"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			authorizer := []string{
				"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
				c.setting,
			}
			source := startOncelog(t, 1, authorizer...)
			var blind atomic.Bool
			source.rewrite(func(resp kmsg.Response) {
				if r, ok := resp.(*kmsg.DescribeACLsResponse); ok && blind.Load() {
					r.ErrorCode = kerr.ClusterAuthorizationFailed.Code
				}
			})
			source.createTopics(1, "orders")
			source.run(allowBob+c.right, 0)
			source.run("produce orders <a", 0)
			mirror := startOncelog(t, 1, append(authorizer, mirrorOf(t, source.clients()))...)
			mirror.wantOrders("a")
			blind.Store(true)
			mirror.await("mirror", 1, "(orders-0|not describe): the source's ACLs are unknown")
			source.run("produce orders <b", 0)
			mirror.await("mirror", 1, "no record is copied")
			if batches := readLog(t, filepath.Join(mirror.dirs[0], "orders-0")); len(batches) != 1 {
				t.Errorf("the mirror has %d batches", len(batches))
			}
			blind.Store(false)
			mirror.await("mirror", 0, " 1 ACL")
			mirror.wantOrders("a", "b")
		})
	}
}

func TestNewReaderWaitsForTheDeletionThatPrecededItsRight(t *testing.T) {
	t.Parallel()
	authorizer := []string{
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"super.users=User:ANONYMOUS",
	}
	source := startOncelog(t, 1, authorizer...)
	source.createTopics(1, "orders", "bad")
	source.run("produce orders <first", 0)
	source.run("produce orders <secret", 0)
	mirror := startOncelog(t, 1, append(authorizer, mirrorOf(t, source.clients()))...)
	mirror.awaitCut(2)
	source.rewrite(withoutOffset(0)) // No sample with the first record of bad is ever copied.
	source.run("produce bad <x", 0)
	mirror.await("mirror --json", brokertest.AnyCode, `"cutAgeMs": ?[4-9]\d{3}`)
	source.run("topic trim orders --all --yes", 0)
	source.run("kafka-acls --add --allow-principal User:bob --operation Read --topic orders", 0)
	mirror.await("mirror", brokertest.AnyCode, "orders: its new readers")
	mirror.run("kafka-acls --list", 0, "User:bob.*DENY")

	source.rewrite(nil)
	mirror.await("mirror", 0, " 1 ACL")
	mirror.run("consume orders", 0, "^$")
}

func TestDeletionThatPrecededARightOutlastsACrash(t *testing.T) {
	t.Parallel()
	authorizer := []string{
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"super.users=User:ANONYMOUS",
	}
	source := startOncelog(t, 1, authorizer...)
	source.createTopics(1, "orders")
	source.run("produce orders <secret <public", 0)
	mirror := startOncelog(t, 1, append(authorizer, mirrorOf(t, source.clients()))...)
	mirror.wantOrders("secret", "public")
	source.trimOrders(1)
	mirror.wantOrders("public")
	source.run("kafka-acls --add --allow-principal User:bob --operation Read --topic orders", 0)
	mirror.await("mirror", 0, " 1 ACL")
	source.killAll()
	mirror.cluster.Nodes[0].Kill()
	mirror.cluster.Nodes[0].Restart()
	mirror.await("consume orders", 0, "^public\n$")
}

func TestRemovalOfTheLastACLWaitsForAnEarlierDeletionAfterARestart(t *testing.T) {
	t.Parallel()
	authorizer := []string{
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"super.users=User:ANONYMOUS", "allow.everyone.if.no.acl.found=true",
	}
	const right = " --allow-principal User:bob --operation Read --topic orders"
	source := startOncelog(t, 1, authorizer...)
	source.createTopics(1, "orders", "bad")
	source.run("kafka-acls --add"+right, 0)
	source.run("produce orders <first", 0)
	source.run("produce orders <secret", 0)
	mirror := startOncelog(t, 1, append(authorizer, mirrorOf(t, source.clients()))...)
	mirror.awaitCut(2)
	mirror.cluster.Nodes[0].Stop()
	source.rewrite(withoutOffset(0))
	source.run("produce bad <x", 0)
	source.run("topic trim orders --all --yes", 0)
	source.run("kafka-acls --remove --force"+right, 0)
	mirror.cluster.Nodes[0].Restart()
	mirror.await("mirror", brokertest.AnyCode, "orders: its new readers")
}

func TestNoRecordIsCopiedWhileARevocationCannotBeStored(t *testing.T) {
	takeTurn(t)
	authorizer := []string{
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"super.users=User:ANONYMOUS",
	}
	const right = " --allow-principal User:bob --operation Read --topic orders"
	source := startOncelog(t, 1, authorizer...)
	source.createTopics(1, "orders")
	source.run("kafka-acls --add"+right, 0)
	source.run("produce orders <a", 0)
	mirror := &site{t: t, cluster: brokertest.NewCluster(t, 1, authorizer...)}
	controller := mirror.cluster.Nodes[0]
	listener := "CONTROLLER://" + controller.ControllerAddr()
	controller.Set("process.roles=controller", "listeners="+listener,
		"advertised.listeners="+listener)
	broker := mirror.cluster.Add("broker")
	broker.Set(mirror.addNode(broker.Addr(), "", broker.Dir())...)
	broker.Set(mirrorOf(t, source.clients()),
		"listeners=PLAINTEXT://"+broker.Addr()+",CLIENT://"+mirror.backs[0])
	mirror.cluster.Start()
	broker.AllowErrors()
	mirror.await("mirror", 0, " 1 ACL")
	mirror.wantOrders("a")

	controller.Kill()
	source.run("kafka-acls --remove --force"+right, 0)
	mirror.await("mirror", 1, "orders-0: its records wait until the source's ACLs")
	source.run("produce orders <b", 0)
	mirror.await("mirror", 1, "its records wait")
	if batches := readLog(t, filepath.Join(broker.Dir(), "orders-0")); len(batches) != 1 {
		t.Errorf("the mirror has %d batches", len(batches))
	}
	controller.Restart()
	mirror.await("mirror", 0, " 0 ACLs")
	mirror.wantOrders("a", "b")
}

func TestRightThatMatchesNoClientOnTheSourceStaysWithoutEffect(t *testing.T) {
	t.Parallel()
	source := startOncelog(t, 1, "super.users=User:ANONYMOUS",
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer")
	for _, host := range []string{"::ffff:127.0.0.1", "::1", "10.0.0.0/8", "0:0:0:0:0:0:0:1"} {
		source.run("kafka-acls --add --allow-principal User:eve --allow-host "+host+
			" --operation Read --topic orders", 0)
	}
	mirror := startOncelog(t, 1, mirrorOf(t, source.clients()))
	mirror.await("mirror", 0, " 4 ACLs")
	source.rewrite(func(resp kmsg.Response) { // Kafka 4.0 has no reports, and no ranges.
		switch r := resp.(type) {
		case *kmsg.DescribeClusterResponse:
			r.UnknownTags = kmsg.Tags{}
		case *kmsg.ApiVersionsResponse:
			for i, f := range r.FinalizedFeatures {
				r.FinalizedFeatures[i].MaxVersionLevel = min(f.MaxVersionLevel, 25)
			}
		}
	})
	mirror.await("mirror", 0, `host "::ffff:127.0.0.1", which matches no client`, `host "::1"`,
		`host "10.0.0.0/8"`, " 2 ACLs") // One is the placeholder.
}

func TestStatusHasNoNameOrSettingOfAHiddenTopic(t *testing.T) {
	t.Parallel()
	source := startOncelog(t, 1)
	source.createTopics(1, "merger")
	mirror := startOncelog(t, 1, mirrorOf(t, source.clients()),
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"allow.everyone.if.no.acl.found=true")
	mirror.awaitCut(1)
	source.run("topic set merger retention.ms=86400000", 0)
	mirror.await("mirror promote", 0, "topic set merger retention.ms=86400000")
	mirror.run("kafka-acls --add --deny-principal User:ANONYMOUS --operation All --topic merger", 0)
	out := mirror.await("mirror", 0, "a topic that you may not describe: .*keeps more")
	if strings.Contains(out, "merger") || strings.Contains(out, "86400000") {
		t.Error(out)
	}
}

func TestRemovalOfACopiedACLOpensNothingThatAnEqualLocalOneHasClosed(t *testing.T) {
	t.Parallel()
	authorizer := []string{
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"super.users=User:ANONYMOUS", "allow.everyone.if.no.acl.found=true",
	}
	denial := func(user string) string {
		return " --deny-principal User:" + user + " --operation Read --topic orders"
	}
	source := startOncelog(t, 1, authorizer...)
	source.createTopics(1, "orders")
	mirror := startOncelog(t, 1, append(authorizer, mirrorOf(t, source.clients()))...)
	mirror.awaitCut(1)
	mirror.run("kafka-acls --add"+denial("earlier"), 0)
	const right = " --allow-principal User:alice --operation Read --topic pay"
	mirror.run("kafka-acls --add"+right, 0)
	source.run("kafka-acls --add"+right, 0)
	users := []string{"earlier", "later", "copied"}
	for _, user := range users {
		source.run("kafka-acls --add"+denial(user), 0)
	}
	mirror.await("mirror", 0, " 4 ACLs")
	source.run("kafka-acls --remove --force"+right, 0)
	mirror.run("deny later read orders", 0) // kafka-acls does not send an ACL that exists.
	for _, user := range users {
		source.run("kafka-acls --remove --force"+denial(user), 0)
	}
	mirror.await("mirror", 0, " 0 ACLs")
	out := mirror.run("kafka-acls --list", 0, "User:earlier", "User:later",
		`name=pay.*\s+\(principal=User:oncelog-mirror`)
	if strings.Contains(out, "User:copied") || strings.Contains(out, "User:alice") {
		t.Error(out)
	}
}
