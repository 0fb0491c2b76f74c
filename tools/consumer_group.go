package tools

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/kclient"
	"oncelog/survey"
)

// groupOptions reads the properties of a group member.
func (r *consumer) groupOptions(p *kclient.Properties) []kgo.Opt {
	const shortest = 100 * time.Millisecond // the minimum that franz-go accepts
	p.Reject("group.instance.id")
	kind := p.Choice("group.protocol", "classic", "consumer")
	for _, key := range map[string][]string{
		"classic": {"group.remote.assignor"},
		"consumer": {
			"partition.assignment.strategy", "heartbeat.interval.ms", "session.timeout.ms",
		},
	}[kind] {
		if p.Values[key] != "" {
			p.Failf("%s cannot be set when group.protocol=%s", key, kind)
		}
	}
	opts := []kgo.Opt{
		kgo.ConsumerGroup(r.group), kgo.Balancers(kgo.RangeBalancer()),
		kgo.RebalanceTimeout(max(p.Duration("max.poll.interval.ms", 5*time.Minute), shortest)),
		kgo.BlockRebalanceOnPoll(), kgo.AdjustFetchOffsetsFn(r.resetOffsets),
	}
	r.classic = kind == "classic"
	if r.classic {
		p.Choice("partition.assignment.strategy", "org.apache.kafka.clients.consumer.RangeAssignor")
		session := max(p.Duration("session.timeout.ms", 45*time.Second), shortest)
		beat := min(max(p.Duration("heartbeat.interval.ms", 3*time.Second), time.Millisecond),
			session)
		opts = append(opts, kgo.SessionTimeout(session), kgo.HeartbeatInterval(beat))
	} else {
		opts = append(opts, kgo.ServerSideBalancer())
		// franz-go derives the name of the broker's assignor from its own balancer.
		switch name := p.Text("group.remote.assignor", ""); name {
		case "range":
		case "uniform", "":
			opts = append(opts, kgo.Balancers(kgo.StickyBalancer()))
		default:
			text := "group.remote.assignor=" + name + " is not supported; use uniform or range"
			p.Err = cmp.Or(p.Err, kclient.Coded(text, kerr.UnsupportedAssignor))
		}
	}
	if !r.autoCommit {
		return append(opts, kgo.DisableAutoCommit())
	}
	return append(opts, kgo.AutoCommitMarks(), kgo.AutoCommitCallback(r.afterCommit),
		kgo.AutoCommitInterval(max(r.commitInterval, shortest)))
}

// resetOffsets applies auto.offset.reset to the assigned partitions without a committed offset in
// their log, and commits the result. franz-go would commit only partitions with records, so the
// next run would skip what arrives in the others meanwhile.
func (r *consumer) resetOffsets(
	ctx context.Context, offsets map[string]map[int32]kgo.Offset,
) (map[string]map[int32]kgo.Offset, error) {
	committed := map[partition]int64{}
	var missing []partition
	for topic, byIndex := range offsets {
		for i, at := range byIndex {
			p := kclient.PartitionOf(topic, i)
			offset := at.EpochOffset().Offset
			committed[p] = offset
			if offset < 0 {
				missing = append(missing, p)
			} else {
				// Only a relative offset makes franz-go forget the committed leader epoch. It would
				// never commit records of a lower one, which a restored or mirrored log has.
				byIndex[i] = kgo.NewOffset().At(offset + 1).Relative(-1)
			}
		}
	}
	if missing != nil && r.reset == "none" {
		return nil, errNoOffset(missing...)
	}
	if r.reset == "none" || !r.autoCommit || len(committed) == 0 {
		return offsets, nil
	}
	ctx, cancel := context.WithTimeout(ctx, kclient.QueryTimeout)
	defer cancel()
	list := func(timestamp int64, isolation int8) map[partition]int64 {
		found, _, _ := survey.ListOffsets(ctx, r.records, kclient.SortedPartitions(committed),
			timestamp, isolation)
		return found // after a failure, franz-go finds the offset itself
	}
	starts := list(kclient.Earliest, kclient.ReadUncommitted)
	ends := list(kclient.Latest, kclient.ReadUncommitted)
	targets := starts
	if r.reset == "latest" {
		targets = list(kclient.Latest, r.isolation)
	}
	commits := map[string]map[int32]kgo.EpochOffset{}
	for p, offset := range targets {
		if end, known := ends[p]; committed[p] >= starts[p] && (committed[p] <= end || !known) {
			continue
		}
		if commits[p.Topic] == nil {
			commits[p.Topic] = map[int32]kgo.EpochOffset{}
		}
		commits[p.Topic][p.Partition] = kgo.EpochOffset{Epoch: -1, Offset: offset}
		offsets[p.Topic][p.Partition] = kgo.NewOffset().At(offset)
	}
	r.records.CommitOffsetsSync(ctx, commits, r.afterCommit)
	return offsets, nil
}

func errNoOffset(partitions ...partition) error {
	slices.SortFunc(partitions, partition.Compare)
	return failf("Undefined offset with no reset policy for partitions: %v", partitions)
}

// afterCommit reports a commit that the broker has rejected. A later one repeats a lost request.
func (r *consumer) afterCommit(
	_ *kgo.Client, _ *kmsg.OffsetCommitRequest, resp *kmsg.OffsetCommitResponse, err error,
) {
	err = kclient.CommitError(resp, err)
	if kclient.IsBrokerError(err) {
		r.warnUncommitted(err)
	}
}

func (r *consumer) warnUncommitted(err error) {
	r.warnf("Warning: offsets were not committed, so records may be read again: %v", err)
}

// commit commits what has been printed since the last periodic commit.
func (r *consumer) commit() error {
	err := r.records.Within(context.Background(), kclient.CloseTimeout,
		r.records.CommitMarkedOffsets)
	if kclient.IsRebalance(err) ||
		kclient.IsAny(err, kerr.UnknownTopicOrPartition, kerr.UnknownTopicID) {
		r.warnUncommitted(err)
		return nil
	}
	return err
}
