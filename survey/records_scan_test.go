package survey_test

import (
	"context"
	"io"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/survey"
	"oncelog/survey/surveytest"
)

func TestFetchWithoutAResponseIsAProblemOfThePage(t *testing.T) {
	c := surveytest.Start(t)
	surveytest.NewTopics(t, c, 1, "t")
	surveytest.NewWriter(t, c, "").Write(survey.TopicPartition{Topic: "t"}, 1)
	broken := func(ctx context.Context, node int32, req kmsg.Request) (kmsg.Response, error) {
		if req.Key() == kmsg.Fetch.Int16() {
			return nil, io.ErrUnexpectedEOF
		}
		return c.Request(ctx, node, req)
	}
	page, err := survey.ReadRecords(t.Context(), survey.ClusterFunc(broken),
		survey.RecordQuery{Topic: "t", Cursor: "0", Limit: 1})
	if err != nil || len(page.Problems) != 1 ||
		!strings.Contains(page.Problems[0].Reason, "does not respond") {
		t.Errorf("%+v, %v", page, err)
	}
}
