package mirror

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
)

func TestSourcesSettingElectsNoIncompleteReplica(t *testing.T) {
	takeTurn(t)
	source := startOncelog(t, 1)
	source.run("topic create orders unclean.leader.election.enable=true", 0)
	mirror := newOncelog(t, 3, mirrorOf(t, source.clients()),
		"default.replication.factor=2", "min.insync.replicas=1")
	mirror.cluster.Start()
	mirror.awaitCut(1)
	topics, err := kadm.NewClient(mirror.client()).ListTopics(t.Context(), "orders")
	must(t, err)
	replicas := topics["orders"].Partitions[0].Replicas
	behind := mirror.cluster.Nodes[replicas[0]-1]
	complete := mirror.cluster.Nodes[replicas[1]-1]
	behind.Stop()
	source.run("produce orders <only", 0)
	mirror.awaitCutAfter(time.Now())
	source.killAll()
	complete.Stop()
	behind.Restart()
	mirror.await("cluster", 1, "(?i)offline")
	complete.Restart()
	mirror.wantOrders("only")
}

// One of the two replicas is away, so the leader copies records that it cannot commit.
func TestPromotionKeepsRecordsAboveTheHighWatermark(t *testing.T) {
	takeTurn(t)
	source := startOncelog(t, 1)
	source.createTopics(3, "orders")
	mirror := startOncelog(t, 3, mirrorOf(t, source.clients()),
		"default.replication.factor=2", "min.insync.replicas=2")
	mirror.awaitCut(1)
	admin := kadm.NewClient(mirror.client())
	topics, err := admin.ListTopicsWithInternal(t.Context(), "orders", "__mirror_samples")
	must(t, err)
	away := mirror.cluster.Nodes[slices.IndexFunc([]int32{1, 2, 3}, func(id int32) bool {
		return !slices.Contains(topics["__mirror_samples"].Partitions[0].Replicas, id)
	})]
	away.Stop()
	// The first record holds the consistent point, which could otherwise pass another one.
	partitions := topics["orders"].Partitions.Sorted()
	first := slices.IndexFunc(partitions, func(p kadm.PartitionDetail) bool {
		return slices.Contains(p.Replicas, away.ID())
	})
	for i := range 3 {
		source.run(fmt.Sprintf("produce orders --partition %d <plain", (first+i)%3), 0)
	}
	mirror.await("mirror promote --force --dry-run", 0, "It would keep 3 later offsets")
	mirror.await("mirror", 1, "too few of its replicas on the mirror are in sync")
	source.killAll()
	mirror.run("mirror promote --force --timeout 3s", 1, "too few of its replicas have confirmed")
	away.Restart()
	mirror.await("mirror promote --force", 0, "Kept 3 later offsets")
	mirror.wantOrders("plain", "plain", "plain")
}
