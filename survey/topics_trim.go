package survey

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A TrimQuery selects the oldest records of a topic.
type TrimQuery struct {
	Topic     string
	Partition int32       // or -1 for all
	Before    Destination // the first record to keep; not a shift
}

// A TrimPlan is the preview of a deletion of records.
type TrimPlan struct {
	Topic   string `json:"topic"`
	Trims   []Trim `json:"partitions"`
	Deleted Count  `json:"deleted"`
	// Unread lists the groups, among those that the caller may see, that would miss records.
	Unread []string `json:"unreadBy"`
}

// A Trim is the change of one partition's start offset.
type Trim struct {
	Partition int32  `json:"partition"`
	From      int64  `json:"from"`
	To        int64  `json:"to"`
	Deleted   Count  `json:"deleted"`
	Note      string `json:"note,omitempty"`
}

// PlanTrim returns the preview of a deletion, and changes nothing. The plan ends at the last stable
// offset: a transaction that lost its first records could still commit the others.
func PlanTrim(ctx context.Context, c Cluster, q TrimQuery) (TrimPlan, error) {
	plan := TrimPlan{Topic: q.Topic, Unread: []string{}}
	if err := q.check(ctx, c); err != nil {
		return plan, err
	}
	partitions, x, err := MoveQuery{Topic: q.Topic, Partition: q.Partition}.scope(ctx, c, nil)
	if err != nil {
		return plan, err
	}
	atTime, err := q.Before.lookUp(ctx, c, x)
	if err != nil {
		return plan, err
	}
	plan.Trims = make([]Trim, len(partitions))
	var queries []countQuery
	for i, p := range partitions {
		e := x.of(p)
		t := &plan.Trims[i]
		if e.err != nil {
			return plan, fmt.Errorf("%s: %w", p, e.err)
		}
		if q.Before.kind == toOffset && q.Before.value > e.end {
			return plan, refuse(kerr.OffsetOutOfRange, "%s ends at offset %d", p, e.end)
		}
		t.Partition = p.Partition
		t.From = e.start
		t.To, _ = q.Before.resolve(e.start, e, atTime[e])
		if t.To > e.stable {
			t.To = e.stable
			t.Note = "an open transaction keeps the rest"
		}
		queries = append(queries, countQuery{p, t.From, t.To, &t.Deleted})
	}
	(*Counter)(nil).count(ctx, c, x, queries)
	for _, t := range plan.Trims {
		plan.Deleted = plan.Deleted.Plus(t.Deleted)
	}
	plan.findUnread(ctx, c)
	return plan, nil
}

func (q TrimQuery) check(ctx context.Context, c Cluster) error {
	t, err := FindTopic(ctx, c, q.Topic)
	switch {
	case err != nil:
		return err
	case q.Before.kind == byShift:
		return refuse(kerr.InvalidRequest, "records are deleted before an offset or a time")
	case int(q.Partition) >= t.Partitions:
		return refuse(kerr.UnknownTopicOrPartition, "the last partition of %s is %d",
			t.Name, t.Partitions-1)
	case q.Before.kind == toOffset && q.Partition < 0 && t.Partitions > 1:
		return refuse(kerr.InvalidRequest, "an offset belongs to one partition, and %s has %d: "+
			"name one", t.Name, t.Partitions)
	}
	settings, _ := TopicSettings(ctx, c, q.Topic) // without the right, the broker decides
	if slices.ContainsFunc(settings, func(s Setting) bool {
		return s.Name == "cleanup.policy" && strings.TrimSpace(s.Value) == "compact"
	}) {
		return refuse(kerr.PolicyViolation, "%s is only compacted: delete keys with tombstones, "+
			"or set cleanup.policy=compact,delete", t.Name)
	}
	return nil
}

func (plan *TrimPlan) findUnread(ctx context.Context, c Cluster) {
	newStart := map[TopicPartition]int64{}
	for _, t := range plan.Trims {
		if t.Deleted.Records > 0 {
			newStart[TopicPartition{plan.Topic, t.Partition}] = t.To
		}
	}
	groups, _, _ := ListGroups(ctx, c)
	atCoordinators(ctx, c, groups, fetchOffsets)
	for _, g := range groups {
		if slices.ContainsFunc(g.Partitions, func(p GroupPartition) bool {
			return p.Offset >= 0 && p.Offset < newStart[p.TopicPartition]
		}) {
			plan.Unread = append(plan.Unread, g.ID)
		}
	}
}

// ApplyTrim deletes the records of a plan, and none that were appended since.
func ApplyTrim(ctx context.Context, c Cluster, plan TrimPlan) error {
	offsets := map[TopicPartition]int64{}
	for _, t := range plan.Trims {
		if t.To > t.From {
			offsets[TopicPartition{plan.Topic, t.Partition}] = t.To
		}
	}
	routes, err := ByLeader(ctx, c, slices.Collect(maps.Keys(offsets)))
	for p, reason := range routes.Failed {
		err = fmt.Errorf("nothing was deleted: %s: %w", p, reason)
	}
	if err != nil {
		return err
	}
	answers, silent := Each(ctx, routes.ByNode,
		func(ctx context.Context, node int32, led []TopicPartition) (partitionErrors, error) {
			return deleteRecords(ctx, At(c, node), led, offsets)
		})
	if len(silent) > 0 {
		return fmt.Errorf("some records may remain: node %d: %w", silent[0].Node, silent[0].Err)
	}
	return slices.Concat(slices.Collect(maps.Values(answers))...).summary(len(offsets))
}

// deleteRecords raises the start offsets of one leader's partitions of one topic.
func deleteRecords(
	ctx context.Context, leader kmsg.Requestor, led []TopicPartition, to map[TopicPartition]int64,
) (failed partitionErrors, err error) {
	topic := kmsg.DeleteRecordsRequestTopic{Topic: led[0].Topic}
	for _, p := range led {
		topic.Partitions = append(topic.Partitions,
			kmsg.DeleteRecordsRequestTopicPartition{Partition: p.Partition, Offset: to[p]})
	}
	req := &kmsg.DeleteRecordsRequest{
		Version: 2, Topics: []kmsg.DeleteRecordsRequestTopic{topic},
		TimeoutMillis: int32(NodeTimeout.Milliseconds() * 4 / 5), // for the followers
	}
	resp, err := req.RequestWith(ctx, leader)
	if err != nil || len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != len(led) {
		return nil, cmp.Or(err, errIncomplete)
	}
	for _, row := range resp.Topics[0].Partitions {
		failed.add(topic.Topic, row.Partition, row.ErrorCode, nil)
	}
	return failed, nil
}
