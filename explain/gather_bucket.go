package explain

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol/report"
	"oncelog/survey"
)

// findBucket sets the status of the bucket, and where the local logs of the partitions begin.
func (g gatherer) findBucket() {
	if g.subject == Transaction || len(g.partitions) == 0 {
		return
	}
	topic := ""
	if g.subject == Topic { // The report is empty for a topic that is not tiered.
		topic = g.name
	}
	var err error
	g.bucket, err = survey.Report[report.BucketStatus](
		g.ctx, g.cluster, survey.AnyNode, report.KindBucket, topic)
	g.note(fromBucket, "DESCRIBE on the cluster", err)
	if g.bucket.TieredTopics == 0 && !isDenial(err) {
		return
	}
	_ = g.atLeaders(func( // findOffsets reports a leader that does not respond.
		ctx context.Context, at kmsg.Requestor, led map[survey.TopicPartition]*partitionFacts,
	) error {
		starts, err := survey.LocalStarts(ctx, at, slices.Collect(maps.Keys(led)))
		for key, start := range starts {
			led[key].localStart = start
		}
		return err
	})
}

// searchFailingTiers sets firstRecent where a search by time may wait for the bucket in vain. If it
// does, all records count as old, so that a consumer that is stuck on a local one is still found.
func (g gatherer) searchFailingTiers(
	ctx context.Context, at kmsg.Requestor, led map[survey.TopicPartition]*partitionFacts,
	threshold int64,
) error {
	var failing []survey.TopicPartition
	for key, p := range led {
		if g.tierMayFail(p) {
			failing = append(failing, key)
		}
	}
	if failing == nil {
		return nil
	}
	offsets, _, err := survey.ListOffsetsWithin(ctx, at, failing, threshold, time.Second)
	for _, key := range failing {
		offset, found := offsets[key]
		if !found {
			offset = led[key].End
		}
		led[key].firstRecent = offset
	}
	return err
}

// probeTiers reads the group's next record where that is only in the bucket. The status alone does
// not tell whether this record is affected, because it names only the last read that has failed.
func (g gatherer) probeTiers() {
	if g.subject != Group || g.has(fromBucket) && len(g.bucket.Problems) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(g.ctx, survey.NodeTimeout)
	defer cancel()
	for i := range g.partitions {
		p := &g.partitions[i]
		next := g.nextOffset(p)
		_, suspect := survey.TierFailure(&g.bucket, p.leader, p.Topic)
		if ctx.Err() != nil || next >= p.localStart || !suspect && g.since(p.moved) < g.Patience ||
			survey.CutOffFromBucket(&g.bucket, p.leader) {
			continue
		}
		_, err := survey.ReadRecord(ctx, g.cluster, p.TopicPartition, next)
		refusal, refused := errors.AsType[survey.TierError](err)
		p.probed = err == nil || refused
		if refused {
			p.refusal = &refusal
		}
	}
}
