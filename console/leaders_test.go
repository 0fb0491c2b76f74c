package console

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// fakeCluster is node 1, which coordinates group g and holds no records. The group has read nothing
// of t-0, which node 2 leads, t-1, whose leader is silent, and t-2, which has no leader.
type fakeCluster struct {
	coordinator, leader fakeBroker
	fenced              bool
}

func (f *fakeCluster) request(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	switch req := req.(type) {
	case *kmsg.MetadataRequest:
		if req.AllowAutoTopicCreation {
			return nil, errors.New("a scrape must not create topics")
		}
		return &kmsg.MetadataResponse{Topics: []kmsg.MetadataResponseTopic{{
			Topic: new("t"), Partitions: []kmsg.MetadataResponseTopicPartition{
				{Partition: 0, Leader: 2}, {Partition: 1, Leader: 3}, {Partition: 2, Leader: -1},
			},
		}}}, nil
	case *kmsg.OffsetFetchRequest:
		return &kmsg.OffsetFetchResponse{Groups: []kmsg.OffsetFetchResponseGroup{{
			Group: "g", Topics: []kmsg.OffsetFetchResponseGroupTopic{{
				Topic: "t", Partitions: []kmsg.OffsetFetchResponseGroupTopicPartition{
					{Partition: 0}, {Partition: 1}, {Partition: 2},
				},
			}},
		}}}, nil
	case *kmsg.DescribeClusterRequest:
		resp := &kmsg.DescribeClusterResponse{ControllerID: 2}
		if !f.fenced || req.IncludeFencedBrokers {
			resp.Brokers = []kmsg.DescribeClusterResponseBroker{{NodeID: 1, IsFenced: f.fenced}}
		}
		resp.Brokers = append(resp.Brokers,
			kmsg.DescribeClusterResponseBroker{NodeID: 2, Host: "<b>"})
		return resp, nil
	}
	return f.coordinator.request(ctx, req)
}

func (f *fakeCluster) requestAt(
	ctx context.Context, broker int32, req kmsg.Request,
) (kmsg.Response, error) {
	if broker == 3 {
		<-ctx.Done()
	}
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	return f.leader.request(ctx, req)
}

func (f *fakeCluster) get(path string) (status int, body string) {
	c := New(Options{
		Request: f.request, RequestAt: f.requestAt, NodeID: 1,
		Gatherer: prometheus.NewRegistry(), Logger: slog.New(slog.DiscardHandler),
	})
	w := httptest.NewRecorder()
	c.server.Handler.ServeHTTP(w, httptest.NewRequest(http.MethodGet, path, nil))
	return w.Code, w.Body.String()
}

func TestLagComesFromEachLeaderThatAnswers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := new(fakeCluster)
		f.leader.append(t, 5, false)
		f.leader.append(t, 1, true)
		for range 20 { // the leaders are asked in any order
			_, body := f.get("/metrics")
			const want = `oncelog_consumer_group_lag_messages{group="g",partition="0",topic="t"} 5`
			if got := grep(body, "lag_messages{"); got != want+"\n" {
				t.Fatalf("got %q", got)
			}
		}
	})
}

func TestFencedNodeIsNotReady(t *testing.T) {
	f := new(fakeCluster)
	if status, body := f.get("/readyz"); status != http.StatusOK {
		t.Error(status, body)
	}
	f.fenced = true
	status, body := f.get("/readyz")
	if status == http.StatusOK || !strings.Contains(body, "fenced") {
		t.Error(status, body)
	}
	if _, page := f.get("/"); !strings.Contains(page, "1 (this one) (fenced), 2<") ||
		strings.Contains(page, "<b>") {
		t.Error(page)
	}
}
