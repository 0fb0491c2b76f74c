package server

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
)

// stockTransactionLog has the settings of Kafka's example configuration.
var stockTransactionLog = []string{
	"transaction.state.log.replication.factor=1", "transaction.state.log.min.isr=1",
	"transaction.state.log.num.partitions=2",
}

// wantTransactionLog lets the balancer finish. It then compares the log's replicas, its minimum and
// the gauge of fragile topics.
func (c *testCluster) wantTransactionLog(what, want string) {
	c.t.Helper()
	time.Sleep(time.Minute)
	n := c.nodes[1]
	equal(c.t, what, fmt.Sprint(len(c.partition(cluster.TransactionState, 0).Replicas),
		n.node.TopicConfig(cluster.TransactionState).MinInsyncReplicas,
		n.metric("controller_fragile_internal_topics")), want)
}

func TestMinimumOfALateTransactionLogIsRaised(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, append(stockTransactionLog,
			"balancer.enable=true", "balancer.min.replication.factor=3")...)
		c.await("the cluster's minimum", func() bool {
			return c.image().Config(kmsg.ConfigResourceTypeBroker, "")["min.insync.replicas"] == "2"
		})
		c.client(1).findCoordinator()
		c.wantTransactionLog("after its creation", "3 2 0")

		req := kmsg.NewPtrIncrementalAlterConfigsRequest()
		req.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{
			ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: cluster.TransactionState,
			Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{
				{Name: "min.insync.replicas", Value: new("1")},
			},
		}}
		do(c.client(1), req)
		c.wantTransactionLog("after an operator has lowered it", "3 1 1")
	})
}

func TestFragileTransactionLogIsCounted(t *testing.T) {
	for want, settings := range map[string][]string{
		"3 2 0": nil,
		"1 1 1": stockTransactionLog,
		"3 1 1": {"transaction.state.log.min.isr=1"},
		"3 3 1": {"transaction.state.log.min.isr=3"},
	} {
		synctest.Test(t, func(t *testing.T) {
			c := startCluster(t, settings...)
			c.client(1).findCoordinator()
			c.wantTransactionLog(fmt.Sprint(settings), want)
		})
	}
}
