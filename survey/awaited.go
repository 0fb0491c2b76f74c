package survey

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol/report"
)

// Awaited returns the nodes that the election of a partition's leader waits for, sorted. The
// eligible replicas come first, then those that were eligible until they crashed, and then all.
func Awaited(p *kmsg.DescribeTopicPartitionsResponseTopicPartition) []int32 {
	if p.LeaderID >= 0 || len(p.ISR) > 0 {
		return nil
	}
	crashed := slices.DeleteFunc(slices.Clone(p.LastKnownELR),
		func(id int32) bool { return !slices.Contains(p.OfflineReplicas, id) })
	awaited := slices.Concat(p.EligibleLeaderReplicas, crashed)
	if len(awaited) == 0 {
		awaited = p.OfflineReplicas
	}
	return slices.Sorted(slices.Values(awaited))
}

// Disputes returns the disagreements about the cluster that the bootstrap node knows of. There are
// none if it does not support that report, as in earlier releases.
func Disputes(ctx context.Context, c Cluster) []report.Dispute {
	disputes, _ := Report[[]report.Dispute](ctx, c, AnyNode, report.KindDisputes, "")
	return disputes
}
