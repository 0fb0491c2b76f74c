package tiered

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/cluster"
	"oncelog/groupcoordinator"
	"oncelog/internal/bucket"
	"oncelog/internal/sleep"
	"oncelog/protocol"
	"oncelog/protocol/report"
	"oncelog/server/internal/handler"
)

const restorePollTime = 200 * time.Millisecond

// A restoreDirector advances the restores of topics while its node directs.
type restoreDirector struct {
	link        *link
	restorer    *restorer
	ensureTopic func(ctx context.Context, name string) (*cluster.Topic, error)
}

// groupOffsets are those of one group in a topic that is being restored.
type groupOffsets struct {
	TopicID protocol.UUID
	Group   string
	Offsets []groupcoordinator.StoredOffset
}

func (d *restoreDirector) run() {
	l := d.link
	ctx := l.tasks.ctx
	for failures := 0; ctx.Err() == nil; {
		changed := l.imageChanged()
		wait := time.Hour
		var failed error
		for _, r := range l.node.Image().Restores() {
			if r.Phase == report.Restored || !l.directs() {
				continue
			}
			wait = restorePollTime
			if err := d.advance(ctx, &r); err != nil && l.node.Image().Restoring(r.TopicID) != nil {
				failed = partitionError{r.Topic, -1, fmt.Errorf("%s: %w", r.Topic, adviseOn(err))}
			}
		}
		failures++
		if failed == nil {
			failures = 0
		} else {
			wait = backoff(failures, min(l.taskInterval(), idleWait))
		}
		if failed == nil || failures > reportedFailures {
			l.problems.set(restoreWork, topicOf(failed), failed)
		}
		sleep.OrWake(ctx, wait, nil, changed)
	}
}

func (d *restoreDirector) advance(ctx context.Context, r *report.TopicRestore) error {
	c := cluster.RestoreChange{TopicID: r.TopicID}
	if r.Phase == report.RestoringOffsets {
		groups, err := d.restoreOffsets(ctx, r)
		if err != nil {
			return err
		}
		c.Groups = &groups
	} else {
		c.Finish = d.finishedEpochs(ctx, r)
		if c.Finish == nil {
			return nil
		}
	}
	return d.link.changeRestore(ctx, c, func(im *cluster.Image) bool {
		now := im.Restoring(r.TopicID)
		return now == nil || now.Phase != r.Phase
	})
}

// finishedEpochs returns the leader epochs of the topic if all its leaders are done, or else nil.
func (d *restoreDirector) finishedEpochs(ctx context.Context, r *report.TopicRestore) []int32 {
	ctx, cancel := context.WithTimeout(ctx, d.link.node.RequestTimeout())
	defer cancel()
	t := d.link.node.Image().TopicByID(r.TopicID)
	answers := map[int32]answer{}
	var epochs []int32
	for i := 0; t != nil && i < len(t.Partitions); i++ {
		p := &t.Partitions[i]
		if _, asked := answers[p.Leader]; !asked && p.Leader >= 0 {
			// A node that does not answer soon loses its partitions.
			a, _ := d.link.call(ctx, p.Leader, call{Restored: (*protocol.UUID)(&t.ID)})
			answers[p.Leader] = a
		}
		if epoch, done := answers[p.Leader].Restored[int32(i)]; !done || epoch != p.LeaderEpoch {
			return nil
		}
		epochs = append(epochs, p.LeaderEpoch)
	}
	return epochs
}

// restoreOffsets commits the offsets that the groups had in the backup, and counts the groups.
func (d *restoreDirector) restoreOffsets(ctx context.Context, r *report.TopicRestore) (int, error) {
	source, err := d.restorer.open(ctx, r.Backup)
	if err != nil {
		return 0, err
	}
	stored := source.TopicNamed(cluster.ConsumerOffsets)
	groups := 0
	for i := int32(0); stored != nil && i < stored.Partitions; i++ {
		l := source.LogOf(bucket.LogID{Topic: stored.ID, Partition: i})
		reader := groupcoordinator.NewOffsetReader()
		b := bucket.NewBuilder(l.Start, func(run []byte) (err error) {
			for len(run) > 0 && err == nil {
				size := protocol.Batch(run).Header().Size
				err = reader.Read(run[:size])
				run = run[size:]
			}
			return err
		})
		if err := source.Build(ctx, l, b, d.link.lossRecorder(ctx, r, func() {})); err != nil {
			return 0, err
		}
		found := reader.Offsets(r.Source, r.SourceID)
		if err := d.sendOffsets(ctx, r, found); err != nil {
			return 0, err
		}
		groups += len(found)
	}
	return groups, nil
}

func (d *restoreDirector) sendOffsets(
	ctx context.Context, r *report.TopicRestore, found map[string][]groupcoordinator.StoredOffset,
) error {
	n := d.link.node
	for _, group := range slices.Sorted(maps.Keys(found)) {
		ctx, cancel := context.WithTimeout(ctx, n.RequestTimeout())
		t, err := d.ensureTopic(ctx, cluster.ConsumerOffsets)
		if err == nil {
			leader := t.Partitions[protocol.CoordinatorPartition(group,
				int32(len(t.Partitions)))].Leader
			_, err = d.link.call(ctx, leader,
				call{Offsets: &groupOffsets{r.TopicID, group, found[group]}})
		}
		cancel()
		if err != nil {
			return fmt.Errorf("the offsets of the group %.200q: %w", group, err)
		}
	}
	return nil
}

// commitOffsets is the coordinator's side of sendOffsets.
func commitOffsets(
	ctx context.Context, l *link, coordinators *handler.Coordinators, o *groupOffsets,
) error {
	im, err := l.barrier(ctx)
	if err != nil {
		return err
	}
	r := im.Restoring(o.TopicID)
	if r == nil || r.Phase != report.RestoringOffsets {
		return errOvertaken
	}
	shard, err := coordinators.Groups.Get(l.node.GroupPartition(o.Group))
	if err != nil {
		return err
	}
	still := func() bool {
		r := l.node.Image().Restoring(o.TopicID)
		return r != nil && r.Phase == report.RestoringOffsets
	}
	resp, err := groupcoordinator.SubmitRestoreOffsets(shard, o.Group, r.Topic, r.TopicID,
		o.Offsets,
		still).Await(ctx)
	if err != nil || resp == nil {
		return cmp.Or(err, errOvertaken)
	}
	for _, p := range resp.Topics[0].Partitions {
		// The group may have become a share group, which has no offsets.
		if err := kerr.ErrorForCode(p.ErrorCode); err != nil &&
			!errors.Is(err, kerr.GroupIDNotFound) {
			return err
		}
	}
	return nil
}
