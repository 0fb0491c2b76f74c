package adminapi

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/network"
)

// CreatePartitions (37), versions 0 to 3.
//
// Behavior
//   - Grows topics to Count partitions. Each topic succeeds or fails separately. The response waits
//     until the new partitions accept writes on this node.
//   - From v3, a topic beyond controller_mutation_rate gets THROTTLING_QUOTA_EXCEEDED.
//   - A topic beyond max.partitions gets POLICY_VIOLATION.
//   - A duplicate name gets one INVALID_REQUEST, before all other topics. With a timeout of 0 or
//     less, the others get REQUEST_TIMED_OUT.
//   - More than 10,000 new partitions fail the whole request with POLICY_VIOLATION.
//   - An explicit assignment must match the topic's replication factor.

func (h *Handler) CreatePartitions(
	r *network.Request, req *kmsg.CreatePartitionsRequest,
) network.Pending {
	succeeded := func(t kmsg.CreatePartitionsResponseTopic) bool { return t.ErrorCode == 0 }
	changed := func(resp *kmsg.CreatePartitionsResponse) bool {
		return !req.ValidateOnly && slices.ContainsFunc(resp.Topics, succeeded)
	}
	timeout := h.topicTimeout(req.TimeoutMillis)
	quota := h.Quotas.Mutations(r)
	op := h.Controller.Metered(quota.Take).CreatePartitions
	return quota.Respond(r, changeMetadata(h.Controller, r, timeout, op, req, changed))
}
