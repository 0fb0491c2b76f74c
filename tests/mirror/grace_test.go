package mirror

import (
	"testing"
	"time"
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
