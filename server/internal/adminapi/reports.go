package adminapi

import (
	"context"
	"net/netip"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/activity"
	"oncelog/budget"
	"oncelog/doctor/host"
	"oncelog/network"
	"oncelog/protocol/report"
	"oncelog/security"
	"oncelog/server/internal/handler"
)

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

	Completed func() (commits, aborts int64) // of transactions
	Started   time.Time                      // when Completed was 0
}

// Disk returns report.KindDisk.
func (h *NodeReports) Disk(
	_ context.Context, _ *network.Request, preview string,
) (report.DiskUsage, error) {
	return h.Budget.Report(preview)
}

// Suspects returns report.KindSuspects.
func (h *NodeReports) Suspects(
	context.Context, *network.Request, string,
) ([]report.Suspect, error) {
	suspects := []report.Suspect{}
	for _, s := range h.Metadata.Load().Suspects() {
		suspects = append(suspects, report.Suspect(s))
	}
	return suspects, nil
}

// Disputes returns report.KindDisputes.
func (h *NodeReports) Disputes(
	context.Context, *network.Request, string,
) ([]report.Dispute, error) {
	return append([]report.Dispute{}, h.Metadata.Load().Disputes()...), nil
}

// From returns the handler for a source of reports outside the server.
func (h *NodeReports) From(
	source report.Source,
) func(context.Context, *network.Request, string) (any, error) {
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
func (h *NodeReports) Clients(
	_ context.Context, r *network.Request, filter string,
) (report.Clients, error) {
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
func (h *NodeReports) Traffic(context.Context, *network.Request, string) (report.Traffic, error) {
	t := h.Counters()
	t.TimeMillis = time.Now().UnixMilli()
	t.Connections = h.Network.Stats().Connections
	t.BudgetTight = h.Budget.Tight()
	commits, aborts := h.Completed()
	t.Transactions = &report.EndedTransactions{
		SinceMillis: h.Started.UnixMilli(), Commits: commits, Aborts: aborts,
	}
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
