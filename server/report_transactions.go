package server

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/network"
	"oncelog/partition"
	"oncelog/protocol/report"
	"oncelog/security"
	"oncelog/txncoordinator"
)

// transactionsReporter returns the reporter of report.OpenTransactions.
func transactionsReporter(h *txnHandler, replicas *partition.LogDirs) reporter {
	return func(ctx context.Context, r *network.Request, _ string) (any, error) {
		answer, im := report.Transactions{Unstable: map[string][]int32{}}, h.Image()
		for p := range replicas.All() {
			if o := p.Offsets(); o.LSO >= o.HW {
				continue
			}
			t, name := im.Topic(p.Topic()), p.Topic()
			if t != nil && int(p.Index()) < len(t.Partitions) &&
				t.Partitions[p.Index()].Leader == h.NodeID &&
				h.Guard.Allows(r, kmsg.ACLOperationDescribe,
					security.Resource{Type: kmsg.ACLResourceTypeTopic, Name: name}) {
				answer.Unstable[name] = append(answer.Unstable[name], p.Index())
			}
		}
		if t := im.Topic(transactionsTopic); t != nil {
			answer.ShardCount = len(t.Partitions)
		}
		filter, _ := listFilter(&kmsg.ListTransactionsRequest{
			StateFilters: []string{"Ongoing", "PrepareCommit", "PrepareAbort", "PrepareEpochFence"},
		})
		shards, _ := h.txns.Shards()
		for _, shard := range shards {
			open, err := txncoordinator.SubmitList(shard, filter).Await(ctx)
			if err != nil {
				continue
			}
			answer.Shards = append(answer.Shards, shard.Partition)
			for _, t := range open {
				answer.Producers = append(answer.Producers, t.ProducerID)
			}
		}
		return answer, nil
	}
}
