package mirror

import (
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
