package console

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// newGroups adds the consumer group "c", the share group "q" and the streams group "s" to f.
func (f *fakeBroker) newGroups(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	switch req := req.(type) {
	case *kmsg.ListGroupsRequest:
		return &kmsg.ListGroupsResponse{Groups: []kmsg.ListGroupsResponseGroup{
			{Group: "c", GroupType: "consumer"}, {Group: "q", GroupType: "share"},
			{Group: "s", GroupType: "streams"},
		}}, nil
	case *kmsg.ConsumerGroupDescribeRequest:
		g := kmsg.ConsumerGroupDescribeResponseGroup{Group: req.Groups[0], State: "Reconciling"}
		g.Members = slices.Grow(g.Members, 1)[:1]
		return &kmsg.ConsumerGroupDescribeResponse{
			Groups: []kmsg.ConsumerGroupDescribeResponseGroup{g},
		}, nil
	case *kmsg.ShareGroupDescribeRequest:
		g := kmsg.ShareGroupDescribeResponseGroup{GroupID: req.GroupIDs[0], GroupState: "Stable"}
		g.Members = slices.Grow(g.Members, 2)[:2]
		return &kmsg.ShareGroupDescribeResponse{
			Groups: []kmsg.ShareGroupDescribeResponseGroup{g},
		}, nil
	case *kmsg.StreamsGroupDescribeRequest:
		g := kmsg.StreamsGroupDescribeResponseGroup{Group: req.Groups[0], State: "Empty"}
		return &kmsg.StreamsGroupDescribeResponse{
			Groups: []kmsg.StreamsGroupDescribeResponseGroup{g},
		}, nil
	case *kmsg.DescribeShareGroupOffsetsRequest:
		g := kmsg.DescribeShareGroupOffsetsResponseGroup{GroupID: req.Groups[0].GroupID}
		g.Topics = append(g.Topics, kmsg.DescribeShareGroupOffsetsResponseGroupTopic{
			Topic: "t", Partitions: []kmsg.DescribeShareGroupOffsetsResponseGroupTopicPartition{
				{Partition: 0, Lag: 7}, {Partition: 1, Lag: -1},
			},
		})
		return &kmsg.DescribeShareGroupOffsetsResponse{
			Groups: []kmsg.DescribeShareGroupOffsetsResponseGroup{g},
		}, nil
	case *kmsg.OffsetFetchRequest:
		resp, _ := f.request(ctx, req)
		all := resp.(*kmsg.OffsetFetchResponse)
		all.Groups = slices.Repeat(all.Groups, len(req.Groups))
		for i, g := range req.Groups {
			all.Groups[i].Group = g.Group
		}
		return all, nil
	}
	return f.request(ctx, req)
}

func TestEveryTypeOfGroupHasMembersAndLag(t *testing.T) {
	f := &fakeBroker{}
	f.append(t, 3, false)
	registry := prometheus.NewRegistry()
	registry.MustRegister(newLagCollector(Options{Request: f.newGroups}, nil, slog.Default()))
	families, err := registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	var got strings.Builder
	for _, family := range families {
		for _, m := range family.Metric {
			fmt.Fprintln(&got, family.GetName(), m.Label[0].GetValue(), m.Gauge.GetValue())
		}
	}
	const want = `oncelog_consumer_group_lag_messages c 3
oncelog_consumer_group_lag_messages s 3
oncelog_consumer_group_members c 1
oncelog_consumer_group_members q 2
oncelog_consumer_group_members s 0
oncelog_consumer_group_offset c 0
oncelog_consumer_group_offset s 0
oncelog_share_group_lag_messages q 7
`
	if got.String() != want {
		t.Errorf("got\n%swant\n%s", &got, want)
	}
}
