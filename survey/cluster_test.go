package survey_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol/report"
	"oncelog/survey"
	"oncelog/survey/surveytest"
)

// Each node is asked for the partitions that were routed to it, and only a leader answers.
func TestRoutesReachLeadersAndCoordinators(t *testing.T) {
	nodes := surveytest.StartThree(t)
	ctx := t.Context()
	create := kmsg.CreateTopicsRequest{
		Version: 7, TimeoutMillis: 30000,
		Topics: []kmsg.CreateTopicsRequestTopic{
			{Topic: "t", NumPartitions: 3, ReplicationFactor: 1},
		},
	}
	if _, err := create.RequestWith(ctx, survey.At(nodes, survey.AnyNode)); err != nil {
		t.Fatal(err)
	}
	wanted := []survey.TopicPartition{
		{Topic: "t", Partition: 2}, {Topic: "t"}, {Topic: "t", Partition: 1}, {Topic: "t"},
		{Topic: "t", Partition: 3}, {Topic: "u"},
	}
	routes, err := survey.ByLeader(ctx, nodes, wanted)
	if err != nil || len(routes.ByNode) != 3 || len(routes.Failed) != 2 ||
		!errors.Is(routes.Failed[wanted[5]], kerr.UnknownTopicOrPartition) {
		t.Fatalf("routes: %v, %v", routes, err)
	}
	for _, c := range []survey.Cluster{nodes, nodes.OverSockets(t)} {
		_, silent := survey.Each(ctx, routes.ByNode,
			func(ctx context.Context, node int32, ps []survey.TopicPartition) (int, error) {
				return 0, awaitLeader(ctx, survey.At(c, node), ps)
			})
		if silent != nil {
			t.Errorf("%T: %v", c, silent)
		}
		if _, err := c.Request(ctx, 7, kmsg.NewPtrDescribeClusterRequest()); err == nil {
			t.Errorf("%T: a missing node answered", c)
		}
		_, _, err = survey.Reports[int](ctx, c, "none", "")
		if !errors.Is(err, kerr.UnsupportedVersion) {
			t.Errorf("%T: an unknown report: %v", c, err)
		}
	}
	surveytest.Until(t, func(ctx context.Context) error { // the groups' topic exists
		groups, err := survey.ByCoordinator(ctx, nodes, survey.GroupCoordinator,
			[]string{"a", "b", "c", "a"})
		if err != nil || len(groups.ByNode) != 3 {
			return fmt.Errorf("coordinators: %v, %v", groups, err)
		}
		return nil
	})
}

// awaitLeader repeats its request, because a node may learn of a topic later than its creator.
func awaitLeader(ctx context.Context, node kmsg.Requestor, ps []survey.TopicPartition) error {
	for len(ps) == 1 && ctx.Err() == nil {
		req := kmsg.DescribeProducersRequest{Topics: []kmsg.DescribeProducersRequestTopic{
			{Topic: ps[0].Topic, Partitions: []int32{ps[0].Partition}},
		}}
		resp, err := req.RequestWith(ctx, node)
		if err != nil || resp.Topics[0].Partitions[0].ErrorCode == 0 {
			return err
		}
	}
	return fmt.Errorf("not the leader of %v", ps)
}

func TestSilentNodesArePartOfTheResult(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		answers := map[int32]func(*kmsg.DescribeClusterResponse){
			survey.AnyNode: func(resp *kmsg.DescribeClusterResponse) {
				resp.Brokers = []kmsg.DescribeClusterResponseBroker{
					{NodeID: 1}, {NodeID: 2}, {NodeID: 3, IsFenced: true}, {NodeID: 4},
				}
			},
			1: func(resp *kmsg.DescribeClusterResponse) { report.Put(resp, 42) },
			4: func(*kmsg.DescribeClusterResponse) {}, // as Kafka does
		}
		c := survey.ClusterFunc(
			func(ctx context.Context, node int32, _ kmsg.Request) (kmsg.Response, error) {
				if answers[node] == nil {
					<-ctx.Done()
					return nil, ctx.Err()
				}
				resp := kmsg.NewPtrDescribeClusterResponse()
				answers[node](resp)
				return resp, nil
			})
		got, silent, err := survey.Reports[int](t.Context(), c, "kind", "")
		if err != nil || len(got) != 1 || got[1] != 42 || len(silent) != 3 ||
			silent[0].Reason != "it did not answer in time" || silent[1].Node != 3 ||
			silent[2].Err != report.ErrUnsupported {
			t.Errorf("got %v, %v, %v", got, silent, err)
		}
	})
}
