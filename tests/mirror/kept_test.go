package mirror

import (
	"bytes"
	"fmt"
	"net/netip"
	"path/filepath"
	"runtime"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/testenv"
	"oncelog/tests/brokertest"
)

// In these tests, a promotion serves a topic that the source has deleted.

func TestGroupContinuesInATopicWhoseDeletionWasWitnessed(t *testing.T) {
	t.Parallel()
	source, mirror := mirrorOrders(t, startOncelog(t, 1, undeletable))
	source.createTopics(1, "other")
	source.run("consume orders --group billing -n 1", 0)
	mirror.awaitCutAfter(time.Now())
	source.run("topic delete orders -y", 0)
	mirror.await("mirror", brokertest.AnyCode, "orders: the source has deleted it")
	mirror.awaitCutAfter(time.Now())
	source.killAll()
	mirror.await("mirror promote --force", 0)
	mirror.run("consume orders --group billing", 0, "^b\n$")
}

func TestSourceThatDiesInAPassLeavesADeletionWitnessed(t *testing.T) {
	t.Parallel()
	source, mirror := mirrorOrders(t, startOncelog(t, 1, undeletable))
	var dies, isDead atomic.Bool
	source.rewrite(func(resp kmsg.Response) {
		if isDead.Load() {
			runtime.Goexit() // This closes the connection.
		}
		// The pass looks the topic up, and then asks its anchor.
		r, ok := resp.(*kmsg.MetadataResponse)
		if ok && len(r.Topics) == 1 && r.Topics[0].ErrorCode != 0 && dies.Load() {
			isDead.Store(true)
		}
	})
	source.createTopics(1, "other")
	mirror.await("topic list", 0, "other")
	source.run("consume orders --group billing -n 1", 0)
	mirror.awaitCutAfter(time.Now())
	source.run("topic delete orders -y", 0)
	mirror.await("mirror", brokertest.AnyCode, "orders: the source has deleted it")
	mirror.awaitCutAfter(time.Now())
	dies.Store(true)
	mirror.await("mirror", 1, "cannot be copied")
	mirror.await("mirror promote --force", 0)
	mirror.run("consume orders --group billing", 0, "^b\n$")
}

func TestGroupSkipsNothingOfATopicThatWasPutBackAndDeletedUnseen(t *testing.T) {
	t.Parallel()
	for _, how := range []string{"--force", "--force --keep-all"} {
		t.Run(how, func(t *testing.T) {
			t.Parallel()
			source, mirror := mirrorOrders(t, startOncelog(t, 1, undeletable))
			source.createTopics(1, "other")
			source.run("consume orders --group billing", 0)
			putBack := source.keepDisk()
			source.run("produce orders <lost", 0)
			mirror.wantOrders("a", "b", "lost")
			mirror.awaitCutAfter(time.Now())
			node := mirror.cluster.Nodes[0]
			node.Stop()
			putBack()
			source.run("produce orders <x", 0)
			source.run("consume orders --group billing", 0, "^x\n$")
			source.run("topic delete orders -y", 0)
			node.Restart()
			node.AllowErrors()
			mirror.await("mirror", brokertest.AnyCode, "orders: the source has deleted it")
			mirror.awaitCutAfter(time.Now())
			source.killAll()
			mirror.await("mirror promote "+how, 0, `1 group \(billing\) go back`)
			mirror.run("consume orders --group billing", 0, "^a\nb\nlost\n$")
		})
	}
}

// diverge makes a source lose a copied record of the topic bad.
func diverge(source, mirror *site, rewrite func(kmsg.Response)) {
	source.createTopics(1, "bad", "other")
	putBack := source.keepDisk()
	source.run("produce bad <lost", 0)
	mirror.await("consume bad", 0, "lost")
	putBack()
	source.rewrite(rewrite)
	mirror.await("mirror", 1, "bad-0: the source no longer has")
}

func TestCutoverLeavesNoReportedOffsetBeyondADoubtfulTopic(t *testing.T) {
	source := startHiding(t)
	mirror := startOncelog(t, 1, mirrorOf(t, source.clients()))
	mirror.cluster.Nodes[0].AllowErrors()
	mirror.wantOrders("a", "b")
	refuse := withoutRecordsOf(source, "orders")
	stall := func(resp kmsg.Response) {
		hideInternalTopics(resp)
		refuse(resp)
	}
	source.rewrite(stall)
	source.run("produce orders <c <d", 0)
	source.run("consume orders --group late", 0)
	mirror.await("consume __mirror_samples", 0, `"t":"orders","p":0,"o":4`)
	diverge(source, mirror, stall)
	source.run("topic delete orders -y", 0)
	mirror.await("mirror", brokertest.AnyCode, "orders: the source no longer has it")
	source.run("topic delete bad -y", 0)
	mirror.await("mirror promote", 0, "orders: .*may skip records")
	mirror.run("produce orders <x", 0)
	mirror.run("consume orders --group late", 0, "^x\n$")
}

func TestForceAsksBeforeItLeavesOutASuccessor(t *testing.T) {
	t.Parallel()
	source, mirror := mirrorOrders(t, startOncelog(t, 1))
	source.createTopics(1, "first")
	mirror.awaitCutAfter(time.Now())
	diverge(source, mirror, nil)
	source.run("topic delete orders -y", 0)
	source.run("topic create orders", 0)
	source.run("topic create later", 0) // The pass that copies it has seen the successor.
	mirror.await("topic list", 0, "later")
	source.killAll()
	mirror.await("mirror promote --force", 1, "leave out 1 new topic")
	mirror.run("mirror promote --force --accept-loss", 0, "orders: .*the mirror has nothing")
}

func TestGroupBeginsAnewInADeletedTopicAfterAnOutage(t *testing.T) {
	t.Parallel()
	source, mirror := mirrorOrders(t, startOncelog(t, 1, undeletable))
	source.createTopics(1, "other")
	source.run("consume orders --group billing -n 1", 0)
	mirror.awaitCutAfter(time.Now())
	source.run("topic delete orders -y", 0)
	mirror.await("mirror", brokertest.AnyCode, "orders: the source has deleted it")
	node := mirror.cluster.Nodes[0]
	node.Stop()
	node.Restart()
	node.AllowErrors()
	mirror.awaitCutAfter(time.Now())
	source.killAll()
	mirror.await("mirror promote --force", 0, `1 group \(billing\) go back`)
}

func TestRightThatIsRevokedBeforeTheLastTopicGoesEnds(t *testing.T) {
	t.Parallel()
	const right = "--allow-principal User:bob --operation Read --topic orders"
	source := startOncelog(t, 1, authorizing...)
	source.createTopics(1, "orders")
	source.run("kafka-acls --add "+right, 0)
	mirror := startOncelog(t, 1, append(authorizing, mirrorOf(t, source.clients()))...)
	mirror.cluster.Nodes[0].AllowErrors()
	mirror.await("kafka-acls --list", 0, "User:bob.*ALLOW")
	mirror.awaitCutAfter(time.Now())
	source.run("topic delete orders -y", 0)
	source.run("kafka-acls --remove --force "+right, 0)
	mirror.await("kafka-acls --list", 0, `User:\*.*DENY`, "User:bob.*ALLOW")
	mirror.await("mirror", 1, "none of the copied topics")
}

func TestTopicThatARestoreHasLostOutlastsACutover(t *testing.T) {
	source, mirror := startPair(t)
	putBack := source.keepDisk()
	source.run("topic create pay", 0)
	source.run("produce pay <only", 0)
	mirror.await("consume pay", 0, "only")
	putBack()
	mirror.await("mirror promote", 0, "pay: .*may have lost it")
	mirror.run("consume pay", 0, "^only\n$")
}

func TestCopyGoesOnAfterAShortenedTopicIsReplaced(t *testing.T) {
	source, mirror := startPair(t)
	source.createTopics(1, "other")
	putBack := source.keepDisk()
	source.run("produce orders <undone", 0)
	mirror.awaitCutAfter(time.Now())
	putBack()
	mirror.await("mirror", 1, lostRecords)
	source.run("topic delete orders -y", 0)
	source.run("topic create orders", 0)
	source.run("produce orders <new", 0)
	mirror.await("mirror promote", 0, "orders: .*may have lost this one")
	mirror.wantOrders("new")
	strays, _ := filepath.Glob(filepath.Join(mirror.dirs[0], "orders-0.*-stray"))
	if len(strays) != 1 ||
		!bytes.Contains(slices.Concat(readLog(t, strays[0])...), []byte("undone")) {
		t.Errorf("the records that only the mirror had are not in %q", strays)
	}
}

func TestTopicThatIsHiddenAfterARestoreStaysDoubtful(t *testing.T) {
	source, mirror := startPair(t)
	putBack := source.keepDisk()
	source.run("topic create pay", 0)
	mirror.await("topic list", 0, "pay")
	var hides atomic.Bool
	hides.Store(true)
	source.pointAt(nil)
	putBack()
	source.rewrite(func(resp kmsg.Response) {
		r, ok := resp.(*kmsg.MetadataResponse)
		for i := 0; ok && hides.Load() && i < len(r.Topics); i++ {
			if *r.Topics[i].Topic == "pay" {
				r.Topics[i].ErrorCode = kerr.TopicAuthorizationFailed.Code
			}
		}
	})
	mirror.await("mirror", 1, "pay: the login may no longer describe it")
	hides.Store(false)
	mirror.await("mirror", 0, "pay: .*may have lost it")
}

func TestStatusNamesTheSourcesUndelete(t *testing.T) {
	t.Parallel()
	_, mirror := mirrorOrders(t, startOncelog(t, 1, undeletable))
	mirror.await("mirror", 0, "deleted.topic.retention.ms.*final sooner")
}

func TestGroupSkipsNothingOfATopicThatAnACLHasHidden(t *testing.T) {
	t.Parallel()
	const denial = "--deny-principal User:ANONYMOUS --operation All --topic orders"
	source := startOncelog(t, 1, authorizing[0], "allow.everyone.if.no.acl.found=true")
	source.createTopics(1, "orders", "other")
	source.run("produce orders <a <b", 0)
	source.run("consume orders --group billing", 0)
	refuse := withoutRecordsOf(source, "orders")
	source.run("kafka-acls --add "+denial, 0)
	mirror := startOncelog(t, 1, mirrorOf(t, source.clients()))
	mirror.cluster.Nodes[0].AllowErrors()
	mirror.await("mirror", 1, "would return to")
	source.rewrite(refuse)
	source.run("kafka-acls --remove --force "+denial, 0)
	mirror.await("topic list", 0, "orders")
	source.killAll()
	mirror.await("mirror promote --force --accept-loss", 0, `1 group \(billing\) go back`)
	mirror.run("produce orders <x", 0)
	mirror.run("consume orders --group billing", 0, "^x\n$")
}

func TestCutoverNamesTheLongerCopyOfATopicThatARestoreHasBroughtBack(t *testing.T) {
	source, mirror := startPair(t)
	source.createTopics(1, "other")
	putBack := source.keepDisk()
	source.run("produce orders <undone", 0)
	mirror.awaitCutAfter(time.Now())
	mirror.awaitCut(2)
	source.run("topic create later", 0) // The pass that copies it follows the source's restart.
	mirror.await("topic list", 0, "later")
	source.run("topic delete orders -y", 0)
	source.run("topic create orders", 0)
	mirror.await("mirror", 0, "orders: the source has replaced it")
	mirror.awaitCutAfter(time.Now()) // A sample with the old topic would make this a divergence.
	putBack()
	mirror.await("mirror promote", 0, "orders: .*its files stay in .truncated")
}

func TestTopicThatARestoreLosesDuringItsRenameNeverExpires(t *testing.T) {
	t.Parallel()
	source, mirror := mirrorOrders(t, startOncelog(t, 1, undeletable))
	putBack := source.keepDisk()
	source.run("topic create pay", 0)
	source.run("produce pay <only", 0)
	mirror.await("consume pay", 0, "only")
	source.run("topic delete pay -y", 0)
	source.run("topic undelete pay --as archive", 0)
	mirror.await("mirror", brokertest.AnyCode, "pay: .* on the source is archive|archive: ")
	node := mirror.cluster.Nodes[0]
	node.Stop()
	putBack()
	source.run("topic create pay", 0)
	node.Restart()
	node.AllowErrors()
	// The rename may have preceded the stop. The topic then keeps its new name.
	mirror.await("mirror promote", 0, "(pay|archive): .*may have lost")
	kept, _ := filepath.Glob(filepath.Join(mirror.dirs[0], "pay-0.*-stray"))
	renamed, _ := filepath.Glob(filepath.Join(mirror.dirs[0], "archive-0"))
	if len(kept)+len(renamed) != 1 {
		t.Errorf("the only copy is in %q and %q", kept, renamed)
	}
}

func TestStrayCopyIsNamedAfterItsTopicHasReturnedAndGone(t *testing.T) {
	t.Parallel()
	source, mirror := mirrorOrders(t, startOncelog(t, 1, undeletable))
	source.createTopics(1, "other")
	mirror.awaitCut(2)
	node := mirror.cluster.Nodes[0]
	node.Stop()
	source.run("topic delete orders -y", 0)
	source.run("topic create orders", 0)
	node.Restart()
	node.AllowErrors()
	mirror.await("mirror", 0, "orders: .*-stray")
	source.run("topic undelete orders --as old", 0)
	mirror.await("consume old", 0, "^a\nb\n$")
	source.run("topic delete old -y", 0)
	mirror.await("mirror", 0, "old: the source has deleted it", "orders: .*-stray")
}

// withoutPay makes the source look as if it had never had the topic pay.
func withoutPay(resp kmsg.Response) {
	r, ok := resp.(*kmsg.MetadataResponse)
	for i := 0; ok && i < len(r.Topics); i++ {
		if *r.Topics[i].Topic == "pay" {
			r.Topics[i] = kmsg.MetadataResponseTopic{
				Topic: new("pay"), ErrorCode: kerr.UnknownTopicOrPartition.Code,
			}
		}
	}
}

// The mirror closes its connection after each error, so it has none that the restore could break.
func TestTopicThatAQuickRestoreLosesAmidErrorsIsDoubtful(t *testing.T) {
	source, mirror := startPair(t)
	source.run("topic create pay", 0)
	mirror.await("topic list", 0, "pay")
	var refused atomic.Int64
	source.rewrite(func(resp kmsg.Response) {
		if r, ok := resp.(*kmsg.ListOffsetsResponse); ok {
			r.Topics[0].Partitions[0].ErrorCode = kerr.NotLeaderForPartition.Code
			refused.Add(1)
		}
	})
	testenv.Eventually(t, timeout, func() error {
		if n := refused.Load(); n < 40 { // This spans a pass over the settings.
			return fmt.Errorf("only %d requests were refused", n)
		}
		return nil
	})
	source.rewrite(withoutPay)
	mirror.await("mirror", brokertest.AnyCode, "pay: .*may have lost it")
}

func TestEndOfALoginSessionIsNoOutage(t *testing.T) {
	t.Parallel()
	const (
		// The mirror logs in again during the last quarter, which must outlast a slow round.
		session = 24 * time.Second
		module  = "org.apache.kafka.common.security.plain.PlainLoginModule required "
	)
	source := startOncelog(t, 1, undeletable,
		"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CLIENT:SASL_PLAINTEXT,"+
			"CONTROLLER:PLAINTEXT",
		"listener.name.client.sasl.enabled.mechanisms=PLAIN",
		"listener.name.client.plain.sasl.jaas.config="+module+`user_mirror="secret";`,
		fmt.Sprint("connections.max.reauth.ms=", session.Milliseconds()))
	source.createTopics(1, "orders", "other")
	source.run("produce orders <a <b", 0)
	source.run("consume orders --group billing -n 1", 0)
	mirror := startOncelog(t, 1, mirrorOf(t, source.clients(),
		"security.protocol=SASL_PLAINTEXT", "sasl.mechanism=PLAIN",
		"sasl.jaas.config="+module+`username="mirror" password="secret";`))
	mirror.cluster.Nodes[0].AllowErrors()
	mirror.awaitCut(2)
	source.run("topic delete orders -y", 0)
	mirror.await("mirror", brokertest.AnyCode, "orders: the source has deleted it")
	mirror.awaitCutAfter(time.Now().Add(session))
	source.killAll()
	mirror.await("mirror promote --force", 0)
	mirror.run("consume orders --group billing", 0, "^b\n$")
}

// A broker that is cut off from its cluster outlasts the restore, and has never had the topic.
func TestStaleBrokerDoesNotConfirmADeletion(t *testing.T) {
	t.Parallel()
	source := startOncelog(t, 1)
	source.createTopics(1, "orders")
	stale := newProxy(t, "")
	var isCutOff atomic.Bool
	stale.point(source.backs[0], func(resp kmsg.Response) {
		withoutPay(resp)
		if r, ok := resp.(*kmsg.MetadataResponse); ok && !isCutOff.Load() {
			r.Brokers[0].Port = int32(netip.MustParseAddrPort(stale.addr).Port())
		}
	})
	mirror := startOncelog(t, 1, mirrorOf(t, []string{stale.addr}))
	mirror.cluster.Nodes[0].AllowErrors()
	mirror.awaitCut(1)
	isCutOff.Store(true)
	source.createTopics(1, "pay")
	mirror.awaitCut(2)
	mirror.awaitCutAfter(time.Now())
	source.rewrite(withoutPay)
	mirror.await("mirror", brokertest.AnyCode, "pay: .*may have lost it")
}
