package console

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"go.uber.org/goleak"

	"oncelog/protocol"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// fakeBroker has one topic "t" with one partition, and one group "g". It is not safe for concurrent
// use.
type fakeBroker struct {
	batches   []byte
	start     int64
	end       int64
	committed int64 // -1: none
	fetched   int   // total bytes returned by fetches
	broken    error
}

// append adds a batch of n records, or a marker.
func (f *fakeBroker) append(t *testing.T, n int, marker bool) {
	t.Helper()
	var records []protocol.Record
	for i := range n {
		records = append(records, protocol.Record{
			OffsetDelta: int32(i), Key: []byte{0, 0, 0, 0}, Value: []byte("value"),
		})
	}
	spec := protocol.BatchSpec{ProducerID: -1, ProducerEpoch: -1, BaseSequence: -1}
	if marker {
		spec.ProducerID = 1
		spec.ProducerEpoch = 0
		spec.Transactional = true
		spec.Control = true
	}
	b, err := protocol.AppendBatch(nil, spec, records)
	if err != nil {
		t.Fatal(err)
	}
	b.SetBase(f.end, 0)
	f.batches = append(f.batches, b...)
	f.end += int64(n)
}

func (f *fakeBroker) request(_ context.Context, req kmsg.Request) (kmsg.Response, error) {
	if f.broken != nil {
		return nil, f.broken
	}
	switch req := req.(type) {
	case *kmsg.DescribeClusterRequest:
		resp := kmsg.NewPtrDescribeClusterResponse()
		resp.ControllerID = 1
		resp.Brokers = make([]kmsg.DescribeClusterResponseBroker, 1)
		return resp, nil
	case *kmsg.MetadataRequest:
		return &kmsg.MetadataResponse{Topics: []kmsg.MetadataResponseTopic{{
			Topic: new("t"), Partitions: make([]kmsg.MetadataResponseTopicPartition, 1),
		}}}, nil
	case *kmsg.ListGroupsRequest:
		resp := kmsg.NewPtrListGroupsResponse()
		resp.Groups = []kmsg.ListGroupsResponseGroup{
			{Group: "g", GroupState: "Stable", ProtocolType: "consumer"},
		}
		return resp, nil
	case *kmsg.DescribeGroupsRequest:
		resp := kmsg.NewPtrDescribeGroupsResponse()
		resp.Groups = []kmsg.DescribeGroupsResponseGroup{
			{
				Group: "g", State: "Stable",
				Members: make([]kmsg.DescribeGroupsResponseGroupMember, 2),
			},
		}
		return resp, nil
	case *kmsg.OffsetFetchRequest:
		resp := kmsg.NewPtrOffsetFetchResponse()
		p := kmsg.OffsetFetchResponseGroupTopicPartition{Partition: 0, Offset: f.committed}
		resp.Groups = []kmsg.OffsetFetchResponseGroup{{
			Group: "g", Topics: []kmsg.OffsetFetchResponseGroupTopic{
				{Topic: "t", Partitions: []kmsg.OffsetFetchResponseGroupTopicPartition{p}}},
		}}
		return resp, nil
	case *kmsg.ListOffsetsRequest:
		resp := kmsg.NewPtrListOffsetsResponse()
		p := kmsg.ListOffsetsResponseTopicPartition{Offset: f.end}
		if req.Topics[0].Partitions[0].Timestamp == -2 { // the earliest
			p.Offset = f.start
		}
		resp.Topics = []kmsg.ListOffsetsResponseTopic{
			{Topic: "t", Partitions: []kmsg.ListOffsetsResponseTopicPartition{p}},
		}
		return resp, nil
	case *kmsg.FetchRequest:
		return f.fetch(req.Topics[0].Partitions[0]), nil
	}
	return nil, fmt.Errorf("unexpected request %T", req)
}

func (f *fakeBroker) fetch(req kmsg.FetchRequestTopicPartition) kmsg.Response {
	resp := kmsg.NewPtrFetchResponse()
	row := kmsg.NewFetchResponseTopicPartition()
	if req.FetchOffset < f.start || req.FetchOffset > f.end {
		row.ErrorCode = kerr.OffsetOutOfRange.Code
	}
	for rest := f.batches; ; {
		b, next, err := protocol.SplitBatch(rest)
		if err != nil {
			break
		}
		if b.Header().LastOffset() >= req.FetchOffset {
			row.RecordBatches = rest[:min(len(rest), max(len(b), int(req.PartitionMaxBytes)))]
			break
		}
		rest = next
	}
	f.fetched += len(row.RecordBatches)
	resp.Topics = []kmsg.FetchResponseTopic{
		{Topic: "t", Partitions: []kmsg.FetchResponseTopicPartition{row}},
	}
	return resp
}

func start(t *testing.T, f *fakeBroker) (url string) {
	t.Helper()
	registry := prometheus.NewRegistry()
	registry.MustRegister(prometheus.NewGauge(prometheus.GaugeOpts{Name: "broker_metric"}))
	c := New(Options{Address: "127.0.0.1:0", Request: f.request, Gatherer: registry})
	if err := c.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		http.DefaultClient.CloseIdleConnections()
		if err := c.Stop(context.Background()); err != nil {
			t.Error(err)
		}
	})
	return "http://" + c.Addr().String()
}

func get(t *testing.T, url string) (status int, body string) {
	t.Helper()
	resp, err := http.Get(url)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode, string(b)
}

// wantLag scrapes the metrics and checks the group's lag.
func wantLag(t *testing.T, url string, lag int) {
	t.Helper()
	status, body := get(t, url+"/metrics")
	line := fmt.Sprintf(`oncelog_consumer_group_lag_messages{group="g",partition="0",topic="t"} %d`+"\n", lag)
	if status != 200 || !strings.Contains(body, line) {
		t.Errorf("status %d, want %q in:\n%s", status, line, grep(body, "oncelog_"))
	}
}

func grep(text, what string) string {
	var found []string
	for line := range strings.Lines(text) {
		if strings.Contains(line, what) {
			found = append(found, line)
		}
	}
	return strings.Join(found, "")
}

// Lag counts the records that a consumer would receive, so it excludes markers at any offset.
func TestLagDoesNotCountMarkers(t *testing.T) {
	f := &fakeBroker{}
	for range 10 {
		f.append(t, 3, false)
		f.append(t, 1, true)
	}
	url := start(t, f)
	for _, step := range []struct {
		committed int64
		lag       int
	}{
		{0, 30}, // at the start
		{2, 28}, // within a batch
		{3, 27}, // before a marker
		{4, 27}, // after a marker
		{21, 14},
		{39, 0}, // only a marker is left
		{40, 0},
		{7, 24}, // rewound
		{-1, -1},
	} {
		f.committed = step.committed
		if step.committed < 0 {
			if _, body := get(t, url+"/metrics"); strings.Contains(body, "_lag_messages{") {
				t.Error("a group without an offset has a lag")
			}
			continue
		}
		wantLag(t, url, step.lag)
	}
	_, body := get(t, url+"/metrics")
	if !strings.Contains(body, `oncelog_consumer_group_members{group="g",state="Stable"} 2`) ||
		!strings.Contains(body, "broker_metric 0") {
		t.Errorf("member or broker metric is missing in:\n%s", body)
	}
}

// A scrape reads only the ranges that changed since the previous one.
func TestLagCountsAreCached(t *testing.T) {
	f := &fakeBroker{}
	for range 2000 {
		f.append(t, 50, false)
		f.append(t, 1, true)
	}
	url := start(t, f)
	wantLag(t, url, 100000)
	all := f.fetched
	f.append(t, 50, false)
	f.committed = 51
	f.fetched = 0
	wantLag(t, url, 100000)
	if f.fetched > all/2 {
		t.Errorf("the second scrape read %d bytes, the first %d", f.fetched, all)
	}
	f.fetched = 0
	wantLag(t, url, 100000)
	if f.fetched != 0 {
		t.Errorf("a scrape of an unchanged log read %d bytes", f.fetched)
	}
}

// A cached count is discarded if the log has become shorter, as when its topic is recreated.
func TestLagAfterLogShrinks(t *testing.T) {
	f := &fakeBroker{}
	f.append(t, 100, false)
	url := start(t, f)
	wantLag(t, url, 100)
	*f = fakeBroker{}
	f.append(t, 10, false)
	wantLag(t, url, 10)
}

// Deleted records do not count as lag.
func TestLagBeginsAtTheLogStart(t *testing.T) {
	f := &fakeBroker{}
	f.append(t, 10, false)
	f.append(t, 10, false)
	f.start = 10
	wantLag(t, start(t, f), 10)
}

// If requests to the broker fail, only the lag metrics are missing.
func TestMetricsSurviveBrokerErrors(t *testing.T) {
	f := &fakeBroker{broken: errors.New("no response")}
	url := start(t, f)
	status, body := get(t, url+"/metrics")
	if status != 200 || !strings.Contains(body, "broker_metric 0") {
		t.Errorf("%d\n%s", status, body)
	}
	status, body = get(t, url+"/readyz")
	if status != 503 || !strings.Contains(body, "no response") {
		t.Errorf("readyz: %d %q", status, body)
	}
	f.broken = nil
	for _, path := range []string{"/readyz", "/healthz"} {
		if status, _ := get(t, url+path); status != 200 {
			t.Errorf("%s: %d", path, status)
		}
	}
	if status, _ := get(t, url+"/nothing"); status != 404 {
		t.Errorf("/nothing: %d", status)
	}
}

// The error for a port in use includes the setting and the address.
func TestBusyPort(t *testing.T) {
	url := start(t, &fakeBroker{})
	address := strings.TrimPrefix(url, "http://")
	c := New(Options{
		Address: address, Request: (&fakeBroker{}).request, Gatherer: prometheus.NewRegistry(),
	})
	err := c.Start(t.Context())
	if err == nil || !strings.Contains(err.Error(), "http.listener "+address) {
		t.Errorf("got %v", err)
	}
}
