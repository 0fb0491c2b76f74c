package adminapi

import (
	"cmp"
	"context"
	"net/netip"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/activity"
	"oncelog/budget"
	"oncelog/doctor/host"
	"oncelog/network"
	"oncelog/protocol/report"
	"oncelog/security"
	"oncelog/server/internal/handler"
)

// A Reporter returns one kind of report. The client of r may describe the cluster; the reporter
// must check any further right itself. It may block until ctx is done.
type Reporter func(ctx context.Context, r *network.Request, name string) (any, error)

// NodeReports produces the reports about this node as a whole.
type NodeReports struct {
	*handler.Node
	Network  *network.Service
	Tracker  *activity.Tracker
	Prober   *host.Prober
	Budget   *budget.Keeper
	Counters func() report.Traffic // of Produce and Fetch
	Latency  []prometheus.Observer // by API key
	Version  string
	Stranded func() string // see report.Host
}

// Disk returns report.KindDisk.
func (h *NodeReports) Disk(_ context.Context, _ *network.Request, preview string) (any, error) {
	return h.Budget.Report(preview)
}

// Suspects returns report.KindSuspects.
func (h *NodeReports) Suspects(context.Context, *network.Request, string) (any, error) {
	suspects := []report.Suspect{}
	for _, s := range h.Metadata.Load().Suspects() {
		suspects = append(suspects, report.Suspect(s))
	}
	return suspects, nil
}

// Disputes returns report.KindDisputes.
func (h *NodeReports) Disputes(context.Context, *network.Request, string) (any, error) {
	return append([]report.Dispute{}, h.Metadata.Load().Disputes()...), nil
}

func (h *Discovery) serveReport(
	r *network.Request, req *kmsg.DescribeClusterRequest,
) network.Pending {
	resp := req.ResponseKind().(*kmsg.DescribeClusterResponse)
	if err := h.putReport(r, req, resp); err != nil {
		resp.ErrorCode = handler.ErrorCode(err)
		resp.ErrorMessage = cmp.Or(handler.ErrorMessage(err), new(err.Error()))
	}
	return network.Respond(resp)
}

func (h *Discovery) putReport(
	r *network.Request, req *kmsg.DescribeClusterRequest, resp *kmsg.DescribeClusterResponse,
) error {
	q, err := report.QueryOf(req)
	if err != nil {
		return handler.WithMessage(kerr.InvalidRequest, "%v", err)
	}
	answer := h.Reports[q.Kind]
	if answer == nil {
		return handler.WithMessage(kerr.UnsupportedVersion,
			"node %d has no report %.100q: upgrade it", h.NodeID, q.Kind)
	}
	ctx, cancel := context.WithTimeout(r.Context(), h.RequestTimeout())
	defer cancel()
	value, err := answer(ctx, r, q.Name)
	if err != nil {
		return err
	}
	return report.Put(resp, value)
}

// From returns the reporter for a source outside the server.
func (h *NodeReports) From(source report.Source) Reporter {
	return func(_ context.Context, r *network.Request, name string) (any, error) {
		return source(name, h.mayDescribe(r)), nil
	}
}

func (h *NodeReports) mayDescribe(r *network.Request) func(kmsg.ACLResourceType, string) bool {
	return func(of kmsg.ACLResourceType, name string) bool {
		return h.Guard.Allows(r, kmsg.ACLOperationDescribe, security.Resource{Type: of, Name: name})
	}
}

// Clients returns report.KindClients.
func (h *NodeReports) Clients(_ context.Context, r *network.Request, filter string) (any, error) {
	list, err := h.Tracker.Report(filter, h.mayDescribe(r))
	for i := range list.Clients {
		c := &list.Clients[i]
		if len(h.Image().Brokers()) > 1 && strings.HasPrefix(c.ID, handler.NodeClientPrefix) {
			ip, _ := netip.ParseAddr(c.Host)
			as := &network.Request{Session: &network.Session{Principal: c.Principal, IP: ip}}
			c.IsNode = h.IsBroker(as)
		}
	}
	return list, err
}

// Traffic returns report.KindTraffic. It reads no partition.
func (h *NodeReports) Traffic(context.Context, *network.Request, string) (any, error) {
	t := h.Counters()
	t.TimeMillis = time.Now().UnixMilli()
	t.Connections = h.Network.Stats().Connections
	t.BudgetTight = h.Budget.Tight()
	for key, observer := range h.Latency {
		var metric dto.Metric
		if series, ok := observer.(prometheus.Metric); !ok || series.Write(&metric) != nil {
			continue
		}
		count := metric.Histogram.GetSampleCount()
		switch kmsg.Key(key) {
		case kmsg.Produce:
			t.Produces = count
			for _, b := range metric.Histogram.Bucket {
				t.ProduceLatency = append(t.ProduceLatency,
					report.Bucket{Seconds: b.GetUpperBound(), Count: b.GetCumulativeCount()})
			}
		case kmsg.Fetch, kmsg.ShareFetch:
			t.Fetches += count
		case kmsg.DescribeCluster:
		default:
			t.OtherRequests += count
		}
	}
	return t, nil
}
