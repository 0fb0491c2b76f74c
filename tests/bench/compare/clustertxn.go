package main

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	// oneNode keys the results of a single Oncelog node that runs beside the clusters.
	oneNode = "one node"
	// overOneNode names the CPU time of Oncelog's three nodes, divided by that of oneNode.
	overOneNode = "CPU, times one node's"
)

// replicatedTxnLoads returns the single-node loads of the same names. The busier one is first,
// because it warms up a JVM sooner.
func replicatedTxnLoads() []load {
	return []load{
		{
			name: "transactions/32", about: "32 producers on 32 partitions, 1 record each",
			run: txnsOf32.run, limit: txnsOf32.limit("replicate"),
			goals: []goal{{figure: overOneNode, max: 3.5, versus: absolute}},
		}, {
			name: "transactions/1", about: "1 producer, 1 record each",
			run: txnsOf1.run, limit: txnsOf1.limit("replicate"),
			goals: []goal{{figure: overOneNode, max: 6, versus: absolute}},
		},
	}
}

// addOverOneNode derives that figure in each round that has oneNode.
func (o outcome) addOverOneNode() {
	for _, round := range o.Rounds {
		if one, ok := round[oneNode]; ok {
			round["oncelog"][overOneNode] = round["oncelog"][cpuCost] / one[cpuCost]
		}
	}
}

// transactionalID returns a new ID for producer i, which writes to partition i. A commit costs less
// if the coordinator also leads the partition, so that is not left to chance: it holds for three of
// every nine producers, and not for the first.
func (b *testbed) transactionalID(ctx context.Context, topic string, i int) (string, error) {
	if b.cluster == nil {
		return fmt.Sprint(topic, i), nil
	}
	cl, err := kgo.NewClient(b.clientOptions()...)
	if err != nil {
		return "", err
	}
	defer cl.Close()
	node := int32((i+1+i/clusterSize)%clusterSize + 1)
	for try := range 1000 {
		id := fmt.Sprint(topic, "-", i, "-", try)
		var found kadm.FindCoordinatorResponse
		err := b.cluster.retry(ctx, func(ctx context.Context) error {
			found = kadm.NewClient(cl).FindTxnCoordinators(ctx, id)[id]
			return found.Err
		})
		if err != nil || found.NodeID == node {
			return id, err
		}
	}
	return "", fmt.Errorf("node %d coordinates no transactions", node)
}
