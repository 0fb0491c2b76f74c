package adminapi

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/network"
)

// CreateTopics (19), versions 2 to 7.
//
// Behavior
//   - Package cluster validates each topic separately and creates the valid ones atomically.
//   - The response waits until the new partitions accept writes on this node, up to the request's
//     timeout.
//   - A timeout of 0 or less creates nothing and returns REQUEST_TIMED_OUT.
//   - From v6, a topic beyond controller_mutation_rate gets THROTTLING_QUOTA_EXCEEDED.
//   - A topic beyond max.topics or max.partitions gets POLICY_VIOLATION.
//   - A duplicate name gets one INVALID_REQUEST, after all other topics.
//   - More than 10,000 records (one per topic, partition and config) fail the whole request with
//     POLICY_VIOLATION.
//   - ValidateOnly returns the same response, with a topic ID that is never used.
//
// Version notes: v5 returns the partition count, the replication factor and all configs, with
// values as they were set. v7 returns the topic ID.

func (h *Handler) CreateTopics(r *network.Request, req *kmsg.CreateTopicsRequest) network.Pending {
	succeeded := func(t kmsg.CreateTopicsResponseTopic) bool { return t.ErrorCode == 0 }
	changed := func(resp *kmsg.CreateTopicsResponse) bool {
		return !req.ValidateOnly && slices.ContainsFunc(resp.Topics, succeeded)
	}
	timeout := h.topicTimeout(req.TimeoutMillis)
	quota := h.Quotas.Mutations(r)
	op := h.Controller.Metered(quota.Take).CreateTopics
	return quota.Respond(r, changeMetadata(h.Controller, r, timeout, op, req, changed))
}
