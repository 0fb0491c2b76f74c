package survey_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol/report"
	"oncelog/survey"
	"oncelog/survey/surveytest"
)

func TestPlanTakesNoFailureForRoom(t *testing.T) {
	c := surveytest.StartThree(t, "log.disk.budget=1GB", "default.replication.factor=1")
	create := &kmsg.CreateTopicsRequest{Version: 7, TimeoutMillis: 10000}
	create.Topics = []kmsg.CreateTopicsRequestTopic{{
		Topic: "t", NumPartitions: -1, ReplicationFactor: -1,
		ReplicaAssignment: []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: []int32{1}}},
	}}
	if _, err := c.Request(t.Context(), 1, create); err != nil {
		t.Fatal(err)
	}
	surveytest.NewWriter(t, c, "").Write(survey.TopicPartition{Topic: "t"}, 1)
	broken := errors.New("broken")
	for _, row := range []struct {
		reportOfTwo, sizesOfOne error
		want                    string
	}{
		{nil, nil, "<nil>"},
		{report.ErrUnsupported, nil, "<nil>"},
		{broken, nil, "the room within its log.disk.budget is unknown (broken)"},
		{nil, broken, "node 1 has not told the size of t-0"},
	} {
		failing := survey.ClusterFunc(func(
			ctx context.Context, node int32, req kmsg.Request,
		) (kmsg.Response, error) {
			switch req := req.(type) {
			case *kmsg.DescribeClusterRequest:
				if node == 2 && report.Asked(req) && row.reportOfTwo != nil {
					return nil, row.reportOfTwo
				}
			case *kmsg.DescribeLogDirsRequest:
				if node == 1 && row.sizesOfOne != nil {
					return nil, row.sizesOfOne
				}
			}
			return c.Request(ctx, node, req)
		})
		o := survey.PlanOptions{Topics: []string{"t"}, Nodes: []int32{2}}
		_, err := survey.PlanReplicas(t.Context(), failing, o)
		if !strings.Contains(fmt.Sprint(err), row.want) {
			t.Errorf("got %v, want %s", err, row.want)
		}
	}
}
