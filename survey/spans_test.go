package survey_test

import (
	"context"
	"errors"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/survey"
	"oncelog/survey/surveytest"
)

func TestSpansTellALeaderThatLagsFromAMissingTopic(t *testing.T) {
	c := surveytest.Start(t)
	surveytest.NewTopics(t, c, 1, "t")
	lagging := survey.ClusterFunc(
		func(ctx context.Context, node int32, req kmsg.Request) (kmsg.Response, error) {
			resp, err := c.Request(ctx, node, req)
			if r, ok := resp.(*kmsg.ListOffsetsResponse); ok {
				r.Topics[0].Partitions[0].ErrorCode = kerr.UnknownTopicOrPartition.Code
			}
			return resp, err
		})
	for topic, want := range map[string]error{
		"t": kerr.LeaderNotAvailable, "missing": kerr.UnknownTopicOrPartition,
	} {
		_, err := survey.Spans(t.Context(), lagging, survey.SpanQuery{Topics: []string{topic}})
		if !errors.Is(err, want) {
			t.Errorf("%s: %v, want %v", topic, err, want)
		}
	}
}
