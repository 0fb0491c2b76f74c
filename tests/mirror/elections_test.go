package mirror

import (
	"cmp"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"oncelog/internal/testenv"
	"oncelog/tests/brokertest"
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

// failAlone has the leader of orders copy a record while its follower is away. The source and that
// leader then fail, and the follower takes over.
func failAlone(t *testing.T) (mirror *site, leader *brokertest.Node) {
	source := startOncelog(t, 1)
	source.createTopics(1, "orders")
	source.run("produce orders <old", 0)
	mirror = startOncelog(t, 3, mirrorOf(t, source.clients()),
		"default.replication.factor=2", "min.insync.replicas=2")
	mirror.awaitCut(1)
	mirror.awaitCutAfter(time.Now())
	topics, err := kadm.NewClient(mirror.client()).ListTopics(t.Context(), "orders")
	must(t, err)
	p := topics["orders"].Partitions[0]
	leader = mirror.cluster.Nodes[p.Leader-1]
	follower := mirror.cluster.Nodes[p.Replicas[0]+p.Replicas[1]-p.Leader-1]
	follower.Stop()
	source.run("produce orders <alone", 0)
	mirror.await("mirror", 1, "orders-0: too few of its replicas")
	source.killAll()
	leader.Kill()
	follower.Restart()
	mirror.wantOrders("old")
	return mirror, leader
}

func TestRecordsThatOnlyAFailedLeaderHadNeedConsent(t *testing.T) {
	takeTurn(t)
	mirror, leader := failAlone(t)
	leader.Restart()
	mirror.await("mirror promote --force --dry-run", 1, "lacks 1 offset.* --accept-loss")
	mirror.await("mirror promote --force --accept-loss", 0,
		"orders-0: it lacks at least the offsets 1 to 1")
	awaitAside(t, mirror.dirs[leader.ID()-1], "alone")
}

func TestReassignedReplicaKeepsWhatItHasCopiedAlone(t *testing.T) {
	for name, promotes := range map[string]bool{"copying": false, "promoted": true} {
		t.Run(name, func(t *testing.T) {
			takeTurn(t)
			mirror, leader := failAlone(t)
			mirror.moveOff(leader.ID())
			if promotes {
				mirror.await("mirror promote --force --accept-loss", 0, "Truncated")
			}
			leader.Restart()
			awaitAside(t, mirror.dirs[leader.ID()-1], "alone")
		})
	}
}

// moveOff reassigns the replicas of one of three nodes, which is down.
func (s *site) moveOff(id int32) {
	admin := kadm.NewClient(s.client())
	others := slices.DeleteFunc([]int32{1, 2, 3}, func(other int32) bool { return other == id })
	testenv.Eventually(s.t, timeout, func() error {
		m, err := admin.Metadata(s.t.Context())
		var moves kadm.AlterPartitionAssignmentsReq
		m.Topics.EachPartition(func(p kadm.PartitionDetail) {
			if slices.Contains(p.Replicas, id) {
				moves.Assign(p.Topic, p.Partition, others)
			}
		})
		if err != nil || len(moves) == 0 {
			return err
		}
		results, err := admin.AlterPartitionAssignments(s.t.Context(), moves)
		return cmp.Or(err, results.Error(), fmt.Errorf("node %d still has %v", id, moves))
	})
}

func TestCutOfAPromotionSparesARestoredTopicOfThatName(t *testing.T) {
	takeTurn(t)
	source := startOncelog(t, 1)
	source.createTopics(1, "orders", "good")
	source.run("produce orders <bad", 0)
	for _, value := range []string{"a", "b", "c"} {
		source.run("produce good <"+value, 0)
	}
	mirror := startOncelog(t, 3, mirrorOf(t, source.clients()),
		"remote.log.storage.url=file:"+t.TempDir())
	mirror.await("mirror promote", 0, "without loss")
	mirror.await("backup now", 0)
	mirror.run("kafka-topics --delete --topic orders", 0)
	mirror.run("restore --topic good --as orders", 0)
	mirror.wantOrders("a", "b", "c")
	for _, node := range mirror.cluster.Nodes {
		node.Stop()
		node.Restart()
		mirror.await("topic describe orders", 0, `\d,\d,\d +\d,\d,\d `)
	}
	mirror.cluster.Stop()
	mirror.cluster.Start()
	mirror.wantOrders("a", "b", "c")
}
