package sim

import (
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/protocol/report"
	"oncelog/tests/workload"
)

// The group aheadGroup stands for one whose commits the mirror has copied before their records.
const (
	aheadGroup  = "ahead"
	aheadOffset = 1 << 40
)

func (x *takeover) commitAhead() {
	req := &kmsg.OffsetCommitRequest{
		Version: 8, Group: aheadGroup, Generation: -1, Topics: []kmsg.OffsetCommitRequestTopic{{
			Topic: workload.ChainTopics()[0],
			Partitions: []kmsg.OffsetCommitRequestTopicPartition{
				{Offset: aheadOffset, LeaderEpoch: -1},
			},
		}},
	}
	for _, n := range x.source.nodes() {
		_, _ = ask[*kmsg.OffsetCommitResponse](x.sim, n.id, req) // Only the coordinator accepts it.
	}
}

// checkNotAhead follows a promotion that keeps all records.
func (x *takeover) checkNotAhead(p report.Promotion) {
	if strings.Contains(fmt.Sprint(p.Denied), "may skip records") ||
		x.image().Topic(cluster.ConsumerOffsets) == nil {
		return
	}
	x.eventually("the offset of a group is read", func() error {
		resp, err := ask[*kmsg.OffsetFetchResponse](x.sim, x.anyBroker(x.rng),
			&kmsg.OffsetFetchRequest{Version: 7, Group: aheadGroup})
		err = failure(resp, err)
		if err == nil && len(resp.Topics) > 0 &&
			resp.Topics[0].Partitions[0].Offset == aheadOffset {
			x.failf("a group's offset is beyond the end of its log")
		}
		return err
	})
}
