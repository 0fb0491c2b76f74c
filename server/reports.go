package server

import (
	"cmp"
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/network"
	"oncelog/protocol/report"
	"oncelog/server/internal/handler"
)

// A reporter returns the answer to one kind of report. The client of r may describe the cluster;
// whatever needs more than that, the reporter must ask the guard. It may block until ctx is done.
type reporter func(ctx context.Context, r *network.Request, name string) (any, error)

// reportTable returns every report that the broker gives. All handlers must be wired.
func (h *handlers) reportTable() map[report.Kind]reporter {
	return map[report.Kind]reporter{
		report.KindClients:      h.clients.report,
		report.KindDisk:         h.budget.report,
		report.KindTraffic:      h.reportTraffic,
		report.KindHost:         h.host.report,
		report.OpenTransactions: transactionsReporter(&h.txns, h.replicas.replicas),
		report.KindSuspects:     h.metadata.reportSuspects,
		report.KindGroup:        h.groups.Report,
		report.KindTimeout:      h.txns.reportTimeout,
	}
}

func (h *metadataHandler) reportSuspects(context.Context, *network.Request, string) (any, error) {
	suspects := []report.Suspect{}
	for _, s := range h.Metadata.Load().Suspects() {
		suspects = append(suspects, report.Suspect(s))
	}
	return suspects, nil
}

func (h *metadataHandler) handleReport(
	r *network.Request, req *kmsg.DescribeClusterRequest,
) network.Pending {
	resp := req.ResponseKind().(*kmsg.DescribeClusterResponse)
	if err := h.putReport(r, req, resp); err != nil {
		resp.ErrorCode = handler.ErrorCode(err)
		resp.ErrorMessage = cmp.Or(handler.ErrorMessage(err), new(err.Error()))
	}
	return network.Respond(resp)
}

func (h *metadataHandler) putReport(
	r *network.Request, req *kmsg.DescribeClusterRequest, resp *kmsg.DescribeClusterResponse,
) error {
	q, err := report.QueryOf(req)
	if err != nil {
		return handler.WithMessage(kerr.InvalidRequest, "%v", err)
	}
	answer := h.reports[q.Kind]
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
