package groupapi

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/groupcoordinator"
	"oncelog/network"
	"oncelog/protocol/report"
	"oncelog/security"
	"oncelog/server/internal/handler"
)

// Report returns report.KindGroup, for a client that may describe the group.
func (h *Handler) Report(
	ctx context.Context, r *network.Request, group string,
) (*report.Group, error) {
	resource := security.Resource{Type: kmsg.ACLResourceTypeGroup, Name: group}
	if !h.Guard.Allows(r, kmsg.ACLOperationDescribe, resource) {
		return nil, kerr.GroupAuthorizationFailed
	}
	return handler.Submit(h.groupShard, group, groupcoordinator.SubmitReport, group).Await(ctx)
}
