package mirror

import (
	"fmt"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/internal/testenv"
	"oncelog/tests/brokertest"
)

// Whichever node directs, the longest grace period counts, and outlasts its node.
func TestShorterGracePeriodOfOneNodeDeletesNothing(t *testing.T) {
	takeTurn(t)
	source := startOncelog(t, 1)
	source.run("topic create orders", 0)
	source.run("topic create other", 0)
	source.run("produce orders <a", 0)
	mirror := newOncelog(t, 3, mirrorOf(t, source.direct), "mirror.deleted.topic.retention.ms=1")
	mirror.cluster.Node(3).Set("mirror.deleted.topic.retention.ms=86400000")
	mirror.cluster.Start()
	mirror.awaitCut(2)
	mirror.awaitCutAfter(time.Now())
	mirror.cluster.Node(3).Stop()
	source.run("kafka-topics --delete --topic orders", 0)
	mirror.await("mirror", 0, "orders: the source has deleted it, and the mirror keeps it")
	for _, later := range []string{"one", "two", "three"} { // Each takes a pass over the settings.
		source.run("topic create "+later, 0)
		mirror.await("kafka-topics --list", 0, later)
		mirror.awaitCutAfter(time.Now())
	}
	mirror.wantOrders("a")
}

func TestRecordsThatAreSetAsideAreNamedAfterARestart(t *testing.T) {
	source, mirror := startPair(t)
	source.trimOrders(1)
	const named = ": the source has deleted records before their retention has ended"
	mirror.await("mirror", 0, "orders-0"+named)
	mirror.awaitCutAfter(time.Now())
	mirror.cluster.Nodes[0].Stop()
	mirror.cluster.Nodes[0].Restart()
	mirror.await("mirror promote", 0, "orders"+named)
}

func TestTrimmedRecordsOutlastAReassignment(t *testing.T) {
	for _, how := range []string{"copying", "promoted", "down"} {
		t.Run(how, func(t *testing.T) { reassignTrimmed(t, how) })
	}
}

func reassignTrimmed(t *testing.T, how string) {
	takeTurn(t)
	source := startOncelog(t, 1)
	source.run("topic create orders", 0)
	source.run("produce orders <a", 0)
	source.run("produce orders <b", 0)
	mirror := startOncelog(t, 3, mirrorOf(t, source.direct), "default.replication.factor=1",
		"min.insync.replicas=1")
	mirror.awaitCut(1)
	source.trimOrders(1)
	const kept = "the source has deleted records before .* their files stay"
	mirror.await("mirror", 0, kept)
	mirror.awaitCutAfter(time.Now())
	if how != "copying" {
		mirror.await("mirror promote", 0, kept)
		mirror.cluster.Stop()
		mirror.cluster.Start()
	}
	holder := slices.IndexFunc(mirror.dirs,
		func(dir string) bool { return len(readLog(t, filepath.Join(dir, "orders-0"))) > 0 })
	other := fmt.Sprint((holder+1)%3 + 1)
	reassign := func(replicas string) {
		file := writeFile(t, `{"version": 1, "partitions": [{"topic": "orders", "partition": 0,
			"replicas": [`+replicas+`]}]}`)
		mirror.await("kafka-reassign-partitions --execute --reassignment-json-file "+file, 0)
	}
	if how == "down" {
		node := mirror.cluster.Nodes[holder]
		reassign(fmt.Sprint(other, ",", node.ID()))
		mirror.await("topic describe orders", 0, `\d,\d +\d,\d `)
		node.Stop()
		reassign(other)
		mirror.await("topic describe orders", brokertest.AnyCode, `(?m)^0 +\d +\d +\d `)
		node.Restart()
	} else {
		reassign(other)
	}
	testenv.Eventually(t, timeout, func() error {
		dirs, _ := filepath.Glob(filepath.Join(mirror.dirs[holder], ".truncated", "orders-0.*"))
		if len(dirs) != 1 || len(readLog(t, dirs[0])) != 2 {
			return fmt.Errorf("the node keeps %q", dirs)
		}
		return nil
	})
	mirror.await("mirror", 0, kept)
}

func TestCopyIsKeptIfTheSourceHasDeletedBeyondItsEnd(t *testing.T) {
	t.Parallel()
	source := startOncelog(t, 1)
	source.run("topic create orders retention.ms=1", 0)
	source.run("produce orders <copied", 0)
	mirror := startOncelog(t, 1, mirrorOf(t, source.clients()))
	mirror.wantOrders("copied")
	mirror.cluster.Nodes[0].Stop()
	source.run("topic set orders retention.ms=-1", 0)
	source.run("produce orders <lost <left", 0)
	source.trimOrders(2)
	mirror.cluster.Nodes[0].Restart()
	mirror.wantOrders("left")
	awaitAside(t, mirror.dirs[0], "copied")
}

func TestTransactionThatHidesRecordsOfAKeptTopicIsNamed(t *testing.T) {
	source, mirror := startPair(t)
	cl := source.client(kgo.TransactionalID("shop"), kgo.DefaultProduceTopic("orders"))
	must(t, cl.BeginTransaction())
	must(t, cl.ProduceSync(t.Context(), kgo.StringRecord("open")).FirstErr())
	mirror.await("consume orders --uncommitted", 0, "open")
	source.createTopics(1, "other")
	mirror.awaitCut(2)
	source.run("kafka-topics --delete --topic orders", 0)
	mirror.await("mirror", 0, "orders-0: a transaction that was open at its deletion hides")
}

func TestDeletionThatOnlyTheCutoverFollowsIsNamed(t *testing.T) {
	source, mirror := startPair(t)
	mirror.awaitCutAfter(time.Now())
	source.trimOrders(1)
	mirror.run("mirror promote --still 0s", 0, "without loss",
		"orders-0: the source has (just deleted or lost its first|deleted) records")
}

func TestBucketThatOnlyTheSourceHasIsNamed(t *testing.T) {
	t.Parallel()
	source := startOncelog(t, 1, "remote.log.storage.url=file:"+t.TempDir())
	mirror := startOncelog(t, 1, mirrorOf(t, source.clients()))
	mirror.await("mirror promote", 0, "Not copied: the source's bucket")
}
