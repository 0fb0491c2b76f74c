package txnapi

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/network"
	"oncelog/protocol/report"
	"oncelog/security"
	"oncelog/server/internal/handler"
	"oncelog/txncoordinator"
)

// ReportOpen returns report.OpenTransactions.
func (h *Handler) ReportOpen(
	ctx context.Context, r *network.Request, _ string,
) (report.Transactions, error) {
	answer := report.Transactions{Unstable: map[string][]int32{}}
	im := h.Image()
	for p := range h.Replicas.All() {
		if o := p.Offsets(); o.LSO >= o.HW {
			continue
		}
		t := im.Topic(p.Topic())
		name := p.Topic()
		if handler.HasPartition(t, p.Index()) && t.Partitions[p.Index()].Leader == h.NodeID &&
			h.Guard.Allows(r, kmsg.ACLOperationDescribe,
				security.Resource{Type: kmsg.ACLResourceTypeTopic, Name: name}) {
			answer.Unstable[name] = append(answer.Unstable[name], p.Index())
		}
	}
	if t := im.Topic(cluster.TransactionState); t != nil {
		answer.ShardCount = len(t.Partitions)
	}
	filter, _ := listFilter(&kmsg.ListTransactionsRequest{
		StateFilters: []string{"Ongoing", "PrepareCommit", "PrepareAbort", "PrepareEpochFence"},
	})
	shards, _ := h.Host.Shards()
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

// ReportTimeout returns report.KindTimeout, for a client that may describe the id.
func (h *Handler) ReportTimeout(
	ctx context.Context, r *network.Request, id string,
) (report.Timeout, error) {
	resource := security.Resource{Type: kmsg.ACLResourceTypeTransactionalId, Name: id}
	if !h.Guard.Allows(r, kmsg.ACLOperationDescribe, resource) {
		return report.Timeout{}, kerr.TransactionalIDAuthorizationFailed
	}
	return handler.Submit(h.txnShard, id, txncoordinator.SubmitTimeoutReport, id).Await(ctx)
}
