package survey

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// An offsetRange is the range of offsets that consumers can read in a partition.
type offsetRange struct {
	topicID [16]byte
	leader  int32
	// Invariant: start ≤ stable ≤ end, unless err is set.
	start, stable, end int64
	err                error
}

// offsetRanges holds partitions, and the errors of topics whose partitions are unknown.
type offsetRanges struct {
	known  map[TopicPartition]*offsetRange
	topics map[string]error
}

// of returns the offset range of p, or one with the reason why it is unknown.
func (x offsetRanges) of(p TopicPartition) *offsetRange {
	if e := x.known[p]; e != nil {
		return e
	}
	err := cmp.Or(x.topics[p.Topic], CodeError(kerr.UnknownTopicOrPartition.Code, nil))
	return &offsetRange{leader: -1, err: err}
}

// rangesOf returns the offset ranges of partitions, and of all partitions of topics.
func rangesOf(
	ctx context.Context, c Cluster, partitions []TopicPartition, topics ...string,
) (offsetRanges, error) {
	x := offsetRanges{make(map[TopicPartition]*offsetRange, len(partitions)), map[string]error{}}
	wanted := make(map[TopicPartition]bool, len(partitions))
	names := slices.Clone(topics)
	for _, p := range partitions {
		wanted[p] = true
		names = append(names, p.Topic)
	}
	for _, topic := range topics {
		wanted[TopicPartition{topic, -1}] = true
	}
	if len(names) == 0 {
		return x, nil
	}
	slices.Sort(names)
	meta, err := Metadata(ctx, c, slices.Compact(names))
	if err != nil {
		return x, err
	}
	work := map[int32][]TopicPartition{}
	for _, t := range meta.Topics {
		x.topics[*t.Topic] = CodeError(t.ErrorCode, nil)
		for _, row := range t.Partitions {
			p := TopicPartition{*t.Topic, row.Partition}
			if !wanted[p] && !wanted[TopicPartition{p.Topic, -1}] {
				continue
			}
			x.known[p] = &offsetRange{topicID: t.TopicID, leader: row.Leader}
			if row.Leader < 0 {
				x.known[p].err = CodeError(kerr.LeaderNotAvailable.Code, nil)
			} else {
				work[row.Leader] = append(work[row.Leader], p)
			}
		}
	}
	_, silent := Each(ctx, work,
		func(ctx context.Context, node int32, led []TopicPartition) (struct{}, error) {
			return struct{}{}, x.measure(ctx, At(c, node), led)
		})
	for _, s := range silent {
		for _, p := range work[s.Node] {
			x.known[p].err = silentLeader(s)
		}
	}
	return x, nil
}

// measure sets the offsets of one leader's partitions. The end is read before the last stable
// offset, so that an append between the two does not look like an open transaction.
func (x offsetRanges) measure(
	ctx context.Context, leader kmsg.Requestor, led []TopicPartition,
) error {
	const (
		earliest = -2
		latest   = -1
	)
	for _, q := range []struct {
		timestamp int64
		isolation int8
		set       func(*offsetRange, int64)
	}{
		{earliest, 0, func(e *offsetRange, offset int64) { e.start = offset }},
		{latest, 0, func(e *offsetRange, offset int64) { e.end = max(e.start, offset) }},
		{latest, 1, func(e *offsetRange, at int64) { e.stable = min(max(e.start, at), e.end) }},
	} {
		if err := x.lookUp(ctx, leader, led, q.timestamp, q.isolation, q.set); err != nil {
			return err
		}
	}
	return nil
}

// lookUp passes each partition's offset at timestamp, or -1, to set, and records its error.
func (x offsetRanges) lookUp(
	ctx context.Context, leader kmsg.Requestor, led []TopicPartition,
	timestamp int64, isolation int8, set func(*offsetRange, int64),
) error {
	offsets, failed, err := ListOffsets(ctx, leader, led, timestamp, isolation)
	if err != nil {
		return err
	}
	for _, p := range led {
		offset, found := offsets[p]
		if !found {
			offset = -1
		}
		e := x.known[p]
		e.err = cmp.Or(e.err, failed[p])
		set(e, offset)
	}
	return nil
}

// ListOffsets returns the offsets of one leader's partitions at a timestamp, and the errors of the
// partitions that failed. A partition without such an offset is in neither map.
func ListOffsets(
	ctx context.Context, leader kmsg.Requestor, led []TopicPartition,
	timestamp int64, isolation int8,
) (offsets map[TopicPartition]int64, failed map[TopicPartition]error, err error) {
	req := &kmsg.ListOffsetsRequest{
		Version: 6, ReplicaID: -1, IsolationLevel: isolation, TimeoutMillis: changeTimeoutMillis,
	}
	return listOffsets(ctx, leader, req, led, timestamp)
}

// ListOffsetsWithin is like [ListOffsets] without isolation, for a leader with tiered storage. A
// partition whose search in the bucket takes longer than wait fails with REQUEST_TIMED_OUT.
func ListOffsetsWithin(
	ctx context.Context, leader kmsg.Requestor, led []TopicPartition,
	timestamp int64, wait time.Duration,
) (offsets map[TopicPartition]int64, failed map[TopicPartition]error, err error) {
	req := &kmsg.ListOffsetsRequest{
		Version: 10, ReplicaID: -1, TimeoutMillis: int32(wait.Milliseconds()),
	}
	return listOffsets(ctx, leader, req, led, timestamp)
}

func listOffsets(
	ctx context.Context, leader kmsg.Requestor, req *kmsg.ListOffsetsRequest,
	led []TopicPartition, timestamp int64,
) (offsets map[TopicPartition]int64, failed map[TopicPartition]error, err error) {
	for topic, indexes := range topicRuns(sortedSet(slices.Clone(led))) {
		row := kmsg.ListOffsetsRequestTopic{Topic: topic}
		for _, index := range indexes {
			row.Partitions = append(row.Partitions, kmsg.ListOffsetsRequestTopicPartition{
				Partition: index, CurrentLeaderEpoch: -1, Timestamp: timestamp,
			})
		}
		req.Topics = append(req.Topics, row)
	}
	resp, err := req.RequestWith(ctx, leader)
	if err != nil {
		return nil, nil, err
	}
	offsets = make(map[TopicPartition]int64, len(led))
	failed = map[TopicPartition]error{}
	for _, p := range led {
		failed[p] = errIncomplete
	}
	for _, t := range resp.Topics {
		for _, row := range t.Partitions {
			p := TopicPartition{t.Topic, row.Partition}
			if row.ErrorCode != 0 {
				failed[p] = CodeError(row.ErrorCode, nil)
			} else {
				delete(failed, p)
				if row.Offset >= 0 {
					offsets[p] = row.Offset
				}
			}
		}
	}
	return offsets, failed, nil
}

var (
	errIncomplete   = errors.New("the broker's response is incomplete")
	errSilentLeader = errors.New("the partition's leader does not respond")
)

func silentLeader(s Silence) error {
	return fmt.Errorf("%w: node %d: %s", errSilentLeader, s.Node, s.Reason)
}

// topicRuns yields each run of partitions of one topic.
func topicRuns(partitions []TopicPartition) func(yield func(string, []int32) bool) {
	return func(yield func(string, []int32) bool) {
		var indexes []int32
		for i, p := range partitions {
			indexes = append(indexes, p.Partition)
			if i+1 == len(partitions) || partitions[i+1].Topic != p.Topic {
				if !yield(p.Topic, indexes) {
					return
				}
				indexes = nil
			}
		}
	}
}

// appendPartitions appends partitions of one topic to list.
func appendPartitions(list []TopicPartition, topic string, indexes []int32) []TopicPartition {
	for _, index := range indexes {
		list = append(list, TopicPartition{topic, index})
	}
	return list
}

// sortedSet sorts partitions in place and removes duplicates.
func sortedSet(partitions []TopicPartition) []TopicPartition {
	slices.SortFunc(partitions, TopicPartition.Compare)
	return slices.Compact(partitions)
}
