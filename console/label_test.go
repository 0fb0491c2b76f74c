package console

import (
	"context"
	"log/slog"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestGroupIDsAreEscapedInLabels(t *testing.T) {
	f := &fakeBroker{}
	f.append(t, 3, false)
	request := func(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
		resp, err := f.request(ctx, req)
		switch r := resp.(type) {
		case *kmsg.ListGroupsResponse:
			r.Groups[0].Group = "g\x1b\xff"
		case *kmsg.DescribeGroupsResponse:
			r.Groups[0].Group = "g\x1b\xff"
		case *kmsg.OffsetFetchResponse:
			r.Groups[0].Group = "g\x1b\xff"
		}
		return resp, err
	}
	registry := prometheus.NewRegistry()
	registry.MustRegister(newLagCollector(Options{Request: request}, nil, slog.Default()))
	families, err := registry.Gather()
	if err != nil || len(families) != 3 {
		t.Fatalf("%d metrics, %v", len(families), err)
	}
	for _, family := range families {
		if got := family.Metric[0].Label[0].GetValue(); got != `"g\x1b\xff"` {
			t.Errorf("%s: group %s", family.GetName(), got)
		}
	}
}
