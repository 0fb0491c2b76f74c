package consume

import (
	"context"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/kclient"
	"oncelog/internal/prose"
	"oncelog/survey"
)

// groupOptions makes the reader a member of its group, if it has one. The balancers are eager, so
// each assignment replaces the previous one.
func (r *topicReader) groupOptions() []kgo.Opt {
	if r.Group == "" {
		return nil
	}
	disown := func(commit bool) func(context.Context, *kgo.Client, map[string][]int32) {
		return func(context.Context, *kgo.Client, map[string][]int32) {
			r.mu.Lock()
			defer r.mu.Unlock()
			if commit {
				r.commitOrNote()
			}
			for _, c := range r.cursors {
				c.owned = false
			}
			r.joined = false
		}
	}
	return []kgo.Opt{
		kgo.ConsumerGroup(r.Group), kgo.ConsumeTopics(r.Topics...), kgo.DisableAutoCommit(),
		kgo.Balancers(kgo.RangeBalancer(), kgo.RoundRobinBalancer(), kgo.StickyBalancer()),
		kgo.BlockRebalanceOnPoll(), kgo.AdjustFetchOffsetsFn(r.own),
		kgo.OnPartitionsRevoked(disown(true)), kgo.OnPartitionsLost(disown(false)),
		kgo.OnPartitionsAssigned(func(ctx context.Context, _ *kgo.Client, all map[string][]int32) {
			if len(all) == 0 { // franz-go then fetches no offsets
				_, _ = r.own(ctx, nil)
			}
		}),
	}
}

// own moves the cursors of the assigned partitions to the group's offsets.
func (r *topicReader) own(
	ctx context.Context, offsets map[string]map[int32]kgo.Offset,
) (map[string]map[int32]kgo.Offset, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	measured := r.measure(ctx) == nil
	owned := 0
	resumed := false
	for topic, byIndex := range offsets {
		for index, at := range byIndex {
			p := kclient.PartitionOf(topic, index)
			committed := at.EpochOffset().Offset
			c := r.cursors[p]
			if c == nil {
				c = r.add(survey.Span{TopicPartition: p}) // newer than the reader
			} else if measured && committed > c.End {
				r.Notef("%s: the group's offset %d is beyond the end, so reading begins at %d.",
					p, committed, c.From)
				committed = -1
			}
			resumed = resumed || committed >= 0
			if committed < 0 {
				committed = c.From
			}
			c.owned = true
			c.next = committed
			c.committed = -1
			c.caughtUp = committed >= c.stop
			byIndex[index] = kgo.NewOffset().At(committed)
			r.records.ResumeFetchPartitions(map[string][]int32{topic: {index}})
			owned++
		}
	}
	if resumed && (r.Last > 0 || r.From != survey.Destination{}) && !r.notedResume {
		r.notedResume = true
		r.Notef("The group continues at its offsets. To change them, use: groups move")
	}
	r.joined = true
	if owned < len(r.cursors) {
		r.Notef("Reading %d of %s; other members of the group read the rest.",
			owned, prose.Count(len(r.cursors), "partition"))
	}
	return offsets, nil
}

// noteSlowJoin explains a wait that outlasts a broker's default group.initial.rebalance.delay.ms.
func (r *topicReader) noteSlowJoin() {
	r.unjoined++
	if r.joined {
		r.unjoined = 0
	} else if r.unjoined == 5 {
		r.Notef("Still waiting to join the group. A member that was killed keeps its partitions " +
			"until its session ends, usually after 45 seconds. A mirror has no groups.")
	}
}

// commit stores the positions that have changed, also where no record was read. r.mu must be held.
func (r *topicReader) commit() (err error) {
	offsets := map[string]map[int32]kgo.EpochOffset{}
	for _, c := range r.cursors {
		if r.Group == "" || !c.owned || c.committed == c.next {
			continue
		}
		if offsets[c.Topic] == nil {
			offsets[c.Topic] = map[int32]kgo.EpochOffset{}
		}
		offsets[c.Topic][c.Partition] = kgo.EpochOffset{Epoch: -1, Offset: c.next}
	}
	if len(offsets) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(r.records.Lifetime, kclient.CloseTimeout)
	defer cancel()
	r.records.CommitOffsetsSync(ctx, offsets, func(
		_ *kgo.Client, _ *kmsg.OffsetCommitRequest, resp *kmsg.OffsetCommitResponse, failed error,
	) {
		err = kclient.CommitError(resp, failed)
	})
	for _, c := range r.cursors {
		if err == nil {
			c.committed = c.next
		}
	}
	return err
}

// commitOrNote notes the first of consecutive failures. A later commit repeats this one.
func (r *topicReader) commitOrNote() {
	err := r.commit()
	if err != nil && !r.commitFailed && r.records.Lifetime.Err() == nil {
		r.Notef("The offsets were not committed, so the group may get records again: %v", err)
	}
	r.commitFailed = err != nil
}
