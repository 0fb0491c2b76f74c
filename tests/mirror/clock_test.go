package mirror

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestClockThatIsAheadOfTheSourcesRemovesNothing(t *testing.T) {
	t.Parallel()
	source := startOncelog(t, 1)
	source.rewrite(func(resp kmsg.Response) {
		if r, ok := resp.(*kmsg.DescribeQuorumResponse); ok {
			voter := &r.Topics[0].Partitions[0].CurrentVoters[0]
			voter.LastFetchTimestamp -= (30 * 24 * time.Hour).Milliseconds()
		}
	})
	source.run("topic create orders", 0)
	source.run("produce orders <a <b", 0)
	mirror := startOncelog(t, 1, mirrorOf(t, source.clients()))
	mirror.wantOrders("a", "b")
	source.trimOrders(1)
	const ahead = "the clock of node 1 is 720 hours ahead"
	mirror.await("mirror", 1, ahead)
	mirror.run("mirror promote --still 0s --timeout 1s", 1, ahead)
	mirror.run("mirror promote --force", 1, ahead+".* --accept-loss")
	mirror.wantOrders("a", "b")

	source.pointAt(nil)
	mirror.cluster.Nodes[0].Stop()
	mirror.cluster.Nodes[0].Restart()
	mirror.await("mirror promote --force --dry-run", 1, "followed by a loss, because "+ahead)
	source.pointAt(source)
	source.rewrite(nil)
	mirror.wantOrders("b")
	mirror.await("mirror promote", 0, "without loss")
}

func TestSmallLeadOfTheClockCountsForAShortRetention(t *testing.T) {
	t.Parallel()
	source := startOncelog(t, 1)
	source.rewrite(func(resp kmsg.Response) {
		if r, ok := resp.(*kmsg.DescribeQuorumResponse); ok {
			voter := &r.Topics[0].Partitions[0].CurrentVoters[0]
			voter.LastFetchTimestamp -= (50 * time.Minute).Milliseconds()
		}
	})
	source.run("topic create orders", 0)
	mirror := startOncelog(t, 1, mirrorOf(t, source.clients()))
	mirror.await("mirror promote --dry-run", 0, "without loss")
	cl := source.client(kgo.TransactionalID("shop"), kgo.DefaultProduceTopic("orders"))
	must(t, cl.BeginTransaction())
	must(t, cl.ProduceSync(t.Context(), kgo.StringRecord("open")).FirstErr())
	mirror.await("mirror promote --dry-run", 1, "would time out too early")
	must(t, cl.EndTransaction(t.Context(), kgo.TryCommit))
	source.run("topic create brief retention.ms=1800000", 0)
	mirror.await("mirror", 1, `the clock of node 1 is 50m\d+s ahead`)
	mirror.run("mirror promote --still 0s --timeout 1s", 1, "ahead")
}

func TestRecordsThatAgedDuringAnOutageCanStillBeRead(t *testing.T) {
	for name, answers := range map[string]bool{"dead": false, "put back": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			source := startOncelog(t, 1)
			source.run("topic create orders retention.ms=60000", 0)
			source.run("topic create state cleanup.policy=compact min.compaction.lag.ms=5000", 0)
			source.run("topic create other", 0)
			putBack := source.keepDisk()
			source.run("produce orders <a", 0)
			mirror := startOncelog(t, 1, mirrorOf(t, source.clients()))
			mirror.cluster.Nodes[0].AllowErrors()
			mirror.wantOrders("a")
			mirror.awaitCutAfter(time.Now())
			if answers {
				putBack()
			} else {
				source.killAll()
			}
			const advice = "orders: its records have aged .* set retention.ms=60000 again"
			mirror.await("mirror", 1)
			mirror.await("mirror promote --force --dry-run", 0, advice)
			mirror.run("mirror promote --force", 0, advice, "set min.compaction.lag.ms=5000 again")
			mirror.run("topic describe orders", 0, `retention.ms +([7-9]|\d\d)\d{4} `)
			mirror.run("topic describe other", 0, "retention.ms +604800000 ")
		})
	}
}
