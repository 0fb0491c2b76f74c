package survey

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/units"
)

// A Destination is the target of an offset reset.
type Destination struct {
	kind  destinationKind
	value int64 // an offset, a number of offsets, or Unix milliseconds
}

type destinationKind int

const (
	toEarliest destinationKind = iota
	toLatest
	toOffset
	byShift
	toTime
)

// ParseDestination reads "earliest", "latest", an offset, a shift such as "+5" or "-5", an age such
// as "10m" or "-7d", or a time, which is in UTC unless it has a zone.
func ParseDestination(s string) (Destination, error) {
	s = strings.TrimSpace(s)
	switch n, err := strconv.ParseInt(s, 10, 64); {
	case strings.EqualFold(s, "earliest"):
		return Destination{kind: toEarliest}, nil
	case strings.EqualFold(s, "latest"):
		return Destination{kind: toLatest}, nil
	case err == nil && (s[0] == '+' || s[0] == '-'):
		return Destination{byShift, n}, nil
	case err == nil:
		return Destination{toOffset, n}, nil
	}
	t, err := units.ParseTime(s, time.Now().UTC())
	if err == nil {
		return Destination{toTime, max(0, t.UnixMilli())}, nil
	}
	if !errors.Is(err, units.ErrNotTime) {
		return Destination{}, fmt.Errorf("%.60q: %w", s, err)
	}
	return Destination{}, notDestination(s)
}

// A notDestination is a text that has none of the forms of a Destination.
type notDestination string

func (s notDestination) Error() string {
	return fmt.Sprintf("%.60q is not earliest, latest, an offset, a shift such as +5 or -5, an "+
		"age such as -10m, or a time such as 2026-01-31T08:00:00Z", string(s))
}

func (notDestination) Unwrap() error { return units.ErrNotTime }

// A MoveQuery describes a reset of a group's offsets.
type MoveQuery struct {
	Group     string
	To        Destination
	Topic     string // empty for all partitions in which the group has an offset
	Partition int32  // of Topic, or -1 for all
}

// A MovePlan is the preview of a reset.
type MovePlan struct {
	Group   string    `json:"group"`
	Type    GroupType `json:"type"`
	Moves   []Move    `json:"moves"`
	Skipped Count     `json:"skipped"`
	Again   Count     `json:"readAgain"`
	Refusal string    `json:"refusal,omitempty"` // why it cannot be applied now
}

// A Move is the change of one offset.
type Move struct {
	TopicPartition
	From    int64  `json:"from"` // -1 if the group has no offset
	To      int64  `json:"to"`
	Skipped Count  `json:"skipped"`
	Again   Count  `json:"readAgain"` // without an old offset, all that the group will read
	Note    string `json:"note,omitempty"`
}

// PlanMove returns the preview of a reset, and changes nothing.
func PlanMove(ctx context.Context, c Cluster, q MoveQuery, counter *Counter) (MovePlan, error) {
	g, offsets, err := groupWithOffsets(ctx, c, q.Group)
	if err != nil {
		return MovePlan{}, err
	}
	plan := MovePlan{Group: g.ID, Type: g.Type}
	if err := g.CheckEmpty("reset its offsets"); err != nil {
		plan.Refusal = err.Error()
	}
	partitions, x, err := q.scope(ctx, c, offsets)
	if err != nil {
		return plan, err
	}
	atTime, err := q.To.lookUp(ctx, c, x)
	if err != nil {
		return plan, err
	}
	for _, p := range partitions {
		e := x.of(p)
		if e.err != nil {
			return plan, fmt.Errorf("%.300s: %w", p, e.err)
		}
		m := Move{TopicPartition: p, From: offsets.of(p)}
		if m.From >= 0 || q.To.kind != byShift {
			m.To, m.Note = q.To.resolve(m.From, e, atTime[e])
			plan.Moves = append(plan.Moves, m)
		}
	}
	if len(plan.Moves) == 0 {
		return plan, refuse(kerr.InvalidRequest, "group %q has no offset to move there; "+
			"name a topic and a destination other than a shift", g.ID)
	}
	plan.count(ctx, c, x, counter)
	return plan, nil
}

type groupOffsets map[TopicPartition]int64

func (offsets groupOffsets) of(p TopicPartition) int64 {
	if offset, ok := offsets[p]; ok {
		return offset
	}
	return -1
}

func groupWithOffsets(ctx context.Context, c Cluster, id string) (Group, groupOffsets, error) {
	g, err := GroupOffsets(ctx, c, id)
	offsets := groupOffsets{}
	for _, p := range g.Partitions {
		offsets[p.TopicPartition] = p.Offset
		if p.Error != "" {
			return g, nil, fmt.Errorf("%s: %s", p.TopicPartition, p.Error)
		}
	}
	return g, offsets, err
}

// CheckEmpty returns an error if the group has members, which prevents the action.
func (g Group) CheckEmpty(action string) error {
	switch len(g.Members) {
	case 0:
		return nil
	case 1:
		return refuse(kerr.NonEmptyGroup, "group %q has a member, %q at %s: stop it, then %s",
			g.ID, g.Members[0].ClientID, g.Members[0].Host, action)
	}
	return refuse(kerr.NonEmptyGroup,
		"group %q has %d members, such as %q at %s: stop them, then %s",
		g.ID, len(g.Members), g.Members[0].ClientID, g.Members[0].Host, action)
}

// scope returns the partitions to move, sorted, and their offset ranges.
func (q MoveQuery) scope(
	ctx context.Context, c Cluster, offsets groupOffsets,
) (partitions []TopicPartition, x offsetRanges, err error) {
	switch {
	case q.Topic == "" && q.Partition >= 0:
		return nil, x, refuse(kerr.InvalidRequest, "a partition needs its topic")
	case q.Topic == "":
		for p := range offsets {
			partitions = append(partitions, p)
		}
	case q.Partition >= 0:
		partitions = []TopicPartition{{q.Topic, q.Partition}}
	default:
		x, err = rangesOf(ctx, c, nil, q.Topic)
		if err == nil && len(x.known) == 0 {
			err = fmt.Errorf("topic %.300q: %w", q.Topic, x.of(TopicPartition{q.Topic, 0}).err)
		}
		for p := range x.known {
			partitions = append(partitions, p)
		}
		return sortedSet(partitions), x, err
	}
	x, err = rangesOf(ctx, c, partitions)
	return sortedSet(partitions), x, err
}

type timeOffsets map[*offsetRange]int64

// lookUp returns, for a time, the offset of each partition's first record from then on, or -1.
func (d Destination) lookUp(ctx context.Context, c Cluster, x offsetRanges) (timeOffsets, error) {
	work := map[int32][]TopicPartition{}
	all := timeOffsets{}
	for p, e := range x.known {
		if d.kind == toTime && e.err == nil {
			work[e.leader] = append(work[e.leader], p)
		}
	}
	answers, silent := Each(ctx, work,
		func(ctx context.Context, node int32, led []TopicPartition) (timeOffsets, error) {
			found := timeOffsets{}
			return found, x.lookUp(ctx, At(c, node), led, d.value, 0,
				func(e *offsetRange, offset int64) { found[e] = offset })
		})
	if len(silent) > 0 {
		node := silent[0].Node
		topic := work[node][0].Topic
		return nil, blameSearch(tierStatus(ctx, c, topic), node, topic,
			fmt.Errorf("node %d: %w", node, silent[0].Err))
	}
	if len(work) > 0 {
		x.blameDamage(ctx, c)
	}
	for _, found := range answers {
		for e, offset := range found {
			all[e] = offset
		}
	}
	return all, nil
}

// resolve returns the new offset within e, and a note if that is not the one that was asked for.
func (d Destination) resolve(from int64, e *offsetRange, atTime int64) (to int64, note string) {
	switch d.kind {
	case toEarliest:
		to = e.start
	case toLatest:
		to = e.end
	case toOffset:
		to = d.value
	case byShift:
		to = from + min(d.value, math.MaxInt64-from)
	case toTime:
		to = min(atTime, e.end)
		if to < 0 {
			return e.end, "no record is at or after that time, so it moves to the end"
		}
	}
	switch {
	case to < e.start:
		return e.start, fmt.Sprintf("%d is before the start of the log", to)
	case to > e.end:
		return e.end, fmt.Sprintf("%d is beyond the end of the log", to)
	}
	return to, ""
}

func (plan *MovePlan) count(ctx context.Context, c Cluster, x offsetRanges, counter *Counter) {
	var queries []countQuery
	for i := range plan.Moves {
		m := &plan.Moves[i]
		e := x.of(m.TopicPartition)
		from := min(max(m.From, e.start), e.end)
		if m.From < 0 {
			from = e.end
		}
		queries = append(queries, countQuery{m.TopicPartition, from, m.To, &m.Skipped},
			countQuery{m.TopicPartition, m.To, from, &m.Again})
	}
	counter.count(ctx, c, x, queries)
	for _, m := range plan.Moves {
		plan.Skipped = plan.Skipped.Plus(m.Skipped)
		plan.Again = plan.Again.Plus(m.Again)
	}
}

// ErrPlanOutdated means that a reset would no longer do what its preview showed.
var ErrPlanOutdated = errors.New("nothing was changed; preview the reset again")

// ApplyMove sets exactly the offsets of a preview, of which it uses the partitions, From and To. It
// changes nothing if the group has members, an offset is no longer From, or a log lacks To.
func ApplyMove(ctx context.Context, c Cluster, group string, moves []Move) error {
	g, offsets, err := groupWithOffsets(ctx, c, group)
	err = cmp.Or(err, g.CheckEmpty("reset its offsets"))
	if err != nil {
		return err
	}
	to := groupOffsets{}
	partitions := []TopicPartition{}
	for _, m := range moves {
		to[m.TopicPartition] = m.To
		partitions = append(partitions, m.TopicPartition)
	}
	x, err := rangesOf(ctx, c, partitions)
	if err != nil {
		return err
	}
	for _, m := range moves {
		name := fmt.Sprintf("%.300s", m.TopicPartition)
		switch e, now := x.of(m.TopicPartition), offsets.of(m.TopicPartition); {
		case e.err != nil:
			return fmt.Errorf("%s: %w", name, e.err)
		case now != m.From:
			return fmt.Errorf("the group's offset in %s has changed: %w", name, ErrPlanOutdated)
		case m.To < e.start || m.To > e.end:
			return fmt.Errorf("%s no longer has offset %d: %w", name, m.To, ErrPlanOutdated)
		}
	}
	return SetOffsets(ctx, At(c, g.Coordinator), g.Type, group, to)
}

// SetOffsets changes the offsets of a group without members, at its coordinator.
func SetOffsets(
	ctx context.Context, coordinator kmsg.Requestor, kind GroupType, id string,
	to map[TopicPartition]int64,
) error {
	set := commitOffsets
	if kind == ShareGroup {
		set = alterShareOffsets
	}
	failed, err := set(ctx, coordinator, id, sortedSet(slices.Collect(maps.Keys(to))), to)
	return cmp.Or(err, failed.summary(len(to)))
}

// partitionErrors are the failures of a request that changes several partitions.
type partitionErrors []error

func (list *partitionErrors) add(topic string, index int32, code int16, message *string) {
	if code == kerr.UnknownMemberID.Code { // a member has joined since the check
		code = kerr.NonEmptyGroup.Code
		message = new("the group has members")
	}
	if code != 0 {
		*list = append(*list, fmt.Errorf("%s-%d: %w", topic, index, CodeError(code, message)))
	}
}

func (list partitionErrors) summary(of int) error {
	switch len(list) {
	case 0:
		return nil
	case of:
		return list[0]
	}
	return fmt.Errorf("only %d of %d partitions were changed: %w", of-len(list), of, list[0])
}

func commitOffsets(
	ctx context.Context, at kmsg.Requestor, group string, moved []TopicPartition, to groupOffsets,
) (failed partitionErrors, err error) {
	req := &kmsg.OffsetCommitRequest{Version: 9, Group: group, Generation: -1}
	for topic, indexes := range topicRuns(moved) {
		row := kmsg.OffsetCommitRequestTopic{Topic: topic}
		for _, index := range indexes {
			row.Partitions = append(row.Partitions, kmsg.OffsetCommitRequestTopicPartition{
				Partition: index, Offset: to[TopicPartition{topic, index}], LeaderEpoch: -1,
			})
		}
		req.Topics = append(req.Topics, row)
	}
	resp, err := req.RequestWith(ctx, at)
	if err != nil {
		return nil, err
	}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			failed.add(t.Topic, p.Partition, p.ErrorCode, nil)
		}
	}
	return failed, nil
}

func alterShareOffsets(
	ctx context.Context, at kmsg.Requestor, group string, moved []TopicPartition, to groupOffsets,
) (failed partitionErrors, err error) {
	req := &kmsg.AlterShareGroupOffsetsRequest{GroupID: group}
	for topic, indexes := range topicRuns(moved) {
		row := kmsg.AlterShareGroupOffsetsRequestTopic{Topic: topic}
		for _, index := range indexes {
			p := kmsg.NewAlterShareGroupOffsetsRequestTopicPartition()
			p.Partition = index
			p.StartOffset = to[TopicPartition{topic, index}]
			row.Partitions = append(row.Partitions, p)
		}
		req.Topics = append(req.Topics, row)
	}
	resp, err := req.RequestWith(ctx, at)
	if err != nil {
		return nil, err
	}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			failed.add(t.Topic, p.Partition, p.ErrorCode, p.ErrorMessage)
		}
	}
	return failed, CodeError(resp.ErrorCode, resp.ErrorMessage)
}

// DeleteGroup deletes a group without members, and its offsets.
func DeleteGroup(ctx context.Context, c Cluster, id string) error {
	g, err := findGroup(ctx, c, id)
	err = cmp.Or(err, g.CheckEmpty("delete it"))
	if err != nil {
		return err
	}
	req := &kmsg.DeleteGroupsRequest{Version: 2, Groups: []string{id}}
	resp, err := req.RequestWith(ctx, At(c, g.Coordinator))
	if err != nil || len(resp.Groups) == 0 {
		return cmp.Or(err, errIncomplete)
	}
	return CodeError(resp.Groups[0].ErrorCode, nil)
}

// DeleteOffsets deletes a group's offsets in a topic, to which no member may subscribe. A share
// group must have no members at all.
func DeleteOffsets(ctx context.Context, c Cluster, id, topic string) error {
	g, _, err := groupWithOffsets(ctx, c, id)
	if err != nil {
		return err
	}
	row := kmsg.OffsetDeleteRequestTopic{Topic: topic}
	for _, p := range g.Partitions {
		if p.Topic == topic {
			row.Partitions = append(row.Partitions,
				kmsg.OffsetDeleteRequestTopicPartition{Partition: p.Partition})
		}
	}
	if len(row.Partitions) == 0 {
		return refuse(kerr.UnknownTopicOrPartition, "group %q has no offsets in %.300q", id, topic)
	}
	g.Members = slices.DeleteFunc(g.Members, func(m Member) bool {
		return g.Type != ShareGroup && !slices.Contains(m.Topics, topic)
	})
	if err := g.CheckEmpty("delete the offsets"); err != nil {
		return err
	}
	if g.Type == ShareGroup {
		return deleteShareOffsets(ctx, At(c, g.Coordinator), id, topic)
	}
	req := &kmsg.OffsetDeleteRequest{Group: id, Topics: []kmsg.OffsetDeleteRequestTopic{row}}
	resp, err := req.RequestWith(ctx, At(c, g.Coordinator))
	if err != nil {
		return err
	}
	var failed partitionErrors
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			failed.add(t.Topic, p.Partition, p.ErrorCode, nil)
		}
	}
	return cmp.Or(CodeError(resp.ErrorCode, nil), failed.summary(len(row.Partitions)))
}

func deleteShareOffsets(ctx context.Context, at kmsg.Requestor, id, topic string) error {
	req := &kmsg.DeleteShareGroupOffsetsRequest{
		GroupID: id, Topics: []kmsg.DeleteShareGroupOffsetsRequestTopic{{Topic: topic}},
	}
	resp, err := req.RequestWith(ctx, at)
	if err != nil {
		return err
	}
	err = CodeError(resp.ErrorCode, resp.ErrorMessage)
	for _, t := range resp.Topics {
		err = cmp.Or(err, CodeError(t.ErrorCode, t.ErrorMessage))
	}
	return err
}
