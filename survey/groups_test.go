package survey_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/survey"
	"oncelog/survey/surveytest"
)

// mixedLog fills a partition:
//
//	0-2 committed, 3 marker, 4-5 aborted, 6 marker, 7-8 plain, 9 open, 10-12 plain
func mixedLog(t *testing.T, c survey.Cluster, p survey.TopicPartition) *surveytest.Writer {
	w := surveytest.NewWriter(t, c, "w")
	plain := surveytest.NewWriter(t, c, "")
	w.Write(p, 3)
	succeed(t, w.Commit())
	w.Write(p, 2)
	succeed(t, w.Abort())
	plain.Write(p, 2)
	w.Write(p, 1)
	plain.Write(p, 3)
	return w
}

func TestLagCountsWhatEachIsolationLevelGets(t *testing.T) {
	c := surveytest.Start(t)
	counter := survey.NewCounter().Thorough()
	surveytest.NewTopics(t, c, 1, "orders")
	w := mixedLog(t, c, orders(0))
	for offset := range int64(15) {
		surveytest.Commit(t, c, fmt.Sprintf("g%02d", offset), orders(0), offset)
	}
	check := func(want string) {
		t.Helper()
		groups, _, err := survey.ListGroups(t.Context(), c)
		succeed(t, err)
		succeed(t, survey.DescribeGroups(t.Context(), c, groups, counter))
		var got []string
		for _, g := range groups {
			got = append(got, fmt.Sprint(g.Lag.Records, "/", g.Lag.ReadCommitted))
			if alone, err := survey.DescribeGroup(t.Context(), c, g.ID, nil); alone.Lag != g.Lag ||
				g.Lag.Estimated {
				t.Errorf("%s: %v, but alone %v, %v", g.ID, g.Lag, alone.Lag, err)
			}
		}
		if strings.Join(got, " ") != want {
			t.Errorf("got  %v\nwant [%s]", got, want)
		}
	}
	check("11/5 10/4 9/3 8/2 8/2 7/2 6/2 6/2 5/1 4/0 3/0 2/0 1/0 0/0 0/0")
	succeed(t, w.Abort()) // the cached counts beyond the last stable offset are now outdated
	check("11/8 10/7 9/6 8/5 8/5 7/5 6/5 6/5 5/4 4/3 3/3 2/2 1/1 0/0 0/0")
}

// join adds a member that subscribes to orders to a group of each type, which is named like it.
func join(t *testing.T, c survey.Cluster, kind survey.GroupType) {
	id := string(kind)
	topics := []string{"orders"}
	var member string
	var epoch int32
	surveytest.Until(t, func(ctx context.Context) error {
		node, _ := survey.CoordinatorOf(ctx, c, survey.GroupCoordinator, id)
		at := survey.At(c, node)
		switch kind {
		case survey.ConsumerGroup:
			req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
			req.Version = 1
			req.Group = id
			req.MemberID = "m"
			req.MemberEpoch = epoch
			req.RebalanceTimeoutMillis = 60_000
			req.SubscribedTopicNames = topics
			req.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
			resp, err := req.RequestWith(ctx, at)
			succeed(t, err)
			epoch = resp.MemberEpoch
		case survey.ShareGroup:
			req := kmsg.NewPtrShareGroupHeartbeatRequest()
			req.Version = 1
			req.GroupID = id
			req.MemberID = "m"
			req.MemberEpoch = epoch
			req.SubscribedTopicNames = topics
			resp, err := req.RequestWith(ctx, at)
			succeed(t, err)
			epoch = resp.MemberEpoch
		case survey.StreamsGroup:
			req := kmsg.NewPtrStreamsGroupHeartbeatRequest()
			req.Group = id
			req.MemberID = "m"
			req.MemberEpoch = epoch
			req.RebalanceTimeoutMillis = 60_000
			req.ProcessID = new("p")
			req.ActiveTasks = []kmsg.TaskIDs{}
			req.StandbyTasks = req.ActiveTasks
			req.WarmupTasks = req.ActiveTasks
			if epoch == 0 {
				req.Topology = &kmsg.StreamsGroupHeartbeatRequestTopology{
					Subtopologies: []kmsg.StreamsGroupHeartbeatRequestTopologySubtopology{
						{SubtopologyID: "0", SourceTopics: topics},
					},
				}
			}
			resp, err := req.RequestWith(ctx, at)
			succeed(t, err)
			epoch = resp.MemberEpoch
		default:
			joinClassic(t, at, id, &member)
		}
		g, err := survey.DescribeGroup(ctx, c, id, nil)
		if err == nil && (len(g.Members) == 0 || len(g.Members[0].Assigned) == 0) {
			err = fmt.Errorf("nothing is assigned: %+v", g)
		}
		return err
	})
}

func joinClassic(t *testing.T, at kmsg.Requestor, id string, member *string) {
	subscription := kmsg.ConsumerMemberMetadata{Version: 3, Topics: []string{"orders"}}
	joined, err := (&kmsg.JoinGroupRequest{
		Version: 2, Group: id, MemberID: *member, ProtocolType: "consumer",
		SessionTimeoutMillis: 60_000, RebalanceTimeoutMillis: 60_000,
		Protocols: []kmsg.JoinGroupRequestProtocol{
			{Name: "range", Metadata: subscription.AppendTo(nil)},
		},
	}).RequestWith(t.Context(), at)
	succeed(t, err)
	*member = joined.MemberID
	assignment := kmsg.ConsumerMemberAssignment{
		Topics: []kmsg.ConsumerMemberAssignmentTopic{{Topic: "orders", Partitions: []int32{1, 0}}},
	}
	_, err = (&kmsg.SyncGroupRequest{
		Group: id, Generation: joined.Generation, MemberID: *member,
		GroupAssignment: []kmsg.SyncGroupRequestGroupAssignment{
			{MemberID: *member, MemberAssignment: assignment.AppendTo(nil)},
		},
	}).RequestWith(t.Context(), at)
	succeed(t, err)
}

func TestEveryTypeOfGroupShowsItsMembersAndRefusesChanges(t *testing.T) {
	nodes := surveytest.StartThree(t, "share.coordinator.state.topic.num.partitions=1",
		"group.streams.initial.rebalance.delay.ms=0", "group.share.assignment.interval.ms=0",
		"group.streams.assignment.interval.ms=0")
	c := nodes.OverSockets(t)
	ctx := t.Context()
	surveytest.NewTopics(t, nodes, 2, "orders")
	for _, kind := range []survey.GroupType{
		survey.ClassicGroup, survey.ConsumerGroup, survey.ShareGroup, survey.StreamsGroup,
	} {
		join(t, nodes, kind)
		g, err := survey.DescribeGroup(ctx, c, string(kind), nil)
		succeed(t, err)
		m := g.Members[0]
		got := fmt.Sprint(m.Topics, m.Assigned, len(g.Partitions), g.Partitions[1].Members)
		if g.Type != kind || got != "[orders] [orders-0 orders-1] 2 ["+m.ID+"]" {
			t.Errorf("%s: %+v", kind, g)
		}
		moves := []survey.Move{{TopicPartition: orders(0), From: -1}}
		for _, err := range []error{
			survey.ApplyMove(ctx, c, g.ID, moves), survey.DeleteGroup(ctx, c, g.ID),
		} {
			if !errors.Is(err, kerr.NonEmptyGroup) || !strings.Contains(err.Error(), "stop it") {
				t.Errorf("%s: %v", kind, err)
			}
		}
	}
	if groups, _, err := survey.ListGroups(ctx, c); len(groups) != 4 {
		t.Error(groups, err)
	}
	if _, err := survey.DescribeGroup(ctx, c, "other", nil); !errors.Is(err, kerr.GroupIDNotFound) {
		t.Error(err)
	}
}

func planMove(t *testing.T, c survey.Cluster, group, to, topic string) survey.MovePlan {
	t.Helper()
	d, err := survey.ParseDestination(to)
	succeed(t, err)
	q := survey.MoveQuery{Group: group, To: d, Topic: topic, Partition: -1}
	plan, err := survey.PlanMove(t.Context(), c, q, nil)
	succeed(t, err)
	return plan
}

func TestMoveAppliesItsPreviewOrNothing(t *testing.T) {
	c := surveytest.Start(t)
	ctx := t.Context()
	surveytest.NewTopics(t, c, 2, "orders")
	mixedLog(t, c, orders(0))
	surveytest.Commit(t, c, "g", orders(0), 5)
	for to, want := range map[string]string{ // the offset, the skipped and the repeated records
		"earliest": "0 0 4", "latest": "13 7 0", "8": "8 2 0", "99": "13 7 0",
		"+2": "7 1 0", "-2": "3 0 1", "-9": "0 0 4", "+9223372036854775807": "13 7 0",
		"2001-02-03": "0 0 4", "2999-01-01 10:00+02:00": "13 7 0",
		"-1h30m": "0 0 4", "-0.5d": "0 0 4", "-999999d": "0 0 4",
	} {
		p := planMove(t, c, "g", to, "")
		if got := fmt.Sprint(p.Moves[0].To, p.Skipped.Records, p.Again.Records); got != want {
			t.Errorf("%s: got %s, want %s", to, got, want)
		}
	}
	plan := planMove(t, c, "g", "latest", "orders")
	surveytest.NewWriter(t, c, "").Write(orders(0), 2)
	succeed(t, survey.ApplyMove(ctx, c, "g", plan.Moves))
	g, _ := survey.DescribeGroup(ctx, c, "g", nil)
	if len(g.Partitions) != 2 || g.Partitions[0].Offset != 13 || g.Lag.Records != 2 {
		t.Errorf("%+v", g)
	}
	if err := survey.ApplyMove(ctx, c, "g", plan.Moves); !errors.Is(err, survey.ErrPlanOutdated) {
		t.Errorf("after another move: %v", err)
	}
	plan = planMove(t, c, "g", "earliest", "")
	_, err := c.Request(ctx, survey.AnyNode, &kmsg.DeleteRecordsRequest{
		TimeoutMillis: 60_000, Topics: []kmsg.DeleteRecordsRequestTopic{{
			Topic: "orders", Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: 2}},
		}},
	})
	succeed(t, err)
	if err := survey.ApplyMove(ctx, c, "g", plan.Moves); !errors.Is(err, survey.ErrPlanOutdated) {
		t.Errorf("after the records were deleted: %v", err)
	}
}

func TestShareGroupIsMovedAndDeleted(t *testing.T) {
	c := surveytest.Start(t, "share.coordinator.state.topic.num.partitions=1")
	ctx := t.Context()
	surveytest.NewTopics(t, c, 1, "orders")
	mixedLog(t, c, orders(0))
	surveytest.Until(t, func(ctx context.Context) error {
		survey.CoordinatorOf(ctx, c, survey.GroupCoordinator, "q")
		resp, err := (&kmsg.AlterShareGroupOffsetsRequest{
			GroupID: "q", Topics: []kmsg.AlterShareGroupOffsetsRequestTopic{{
				Topic: "orders", Partitions: []kmsg.AlterShareGroupOffsetsRequestTopicPartition{{}},
			}},
		}).RequestWith(ctx, survey.At(c, 1))
		succeed(t, err)
		if resp.ErrorCode == 0 {
			resp.ErrorCode = resp.Topics[0].Partitions[0].ErrorCode
		}
		return kerr.ErrorForCode(resp.ErrorCode)
	})
	succeed(t, survey.ApplyMove(ctx, c, "q", planMove(t, c, "q", "+2", "").Moves))
	g, err := survey.DescribeGroup(ctx, c, "q", nil)
	if g.Lag != (survey.Count{Records: 9, ReadCommitted: 3}) {
		t.Errorf("%+v, %v", g, err)
	}
	surveytest.Commit(t, c, "g", orders(0), 1)
	for _, id := range []string{"q", "g"} {
		succeed(t, survey.DeleteOffsets(ctx, c, id, "orders"))
		if g, err := survey.DescribeGroup(ctx, c, id, nil); err != nil || len(g.Partitions) != 0 {
			t.Errorf("%+v, %v", g, err)
		}
		succeed(t, survey.DeleteGroup(ctx, c, id))
	}
	if groups, _, err := survey.ListGroups(ctx, c); len(groups) != 0 || err != nil {
		t.Error(groups, err)
	}
}
