package adminapi

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/network"
)

// DeleteTopics (20), versions 1 to 6.
//
// Behavior
//   - Each topic succeeds or fails separately. Its name can be reused immediately, with a new ID.
//     The response waits until this node no longer serves the topic.
//   - Internal topics can be deleted.
//   - With delete.topic.enable=false, every topic gets TOPIC_DELETION_DISABLED (INVALID_REQUEST
//     before v3).
//   - A timeout of 0 or less deletes nothing and returns REQUEST_TIMED_OUT.
//   - From v5, a topic beyond controller_mutation_rate gets THROTTLING_QUOTA_EXCEEDED.
//   - A duplicate name or ID gets one INVALID_REQUEST.
//
// Version notes: v5 adds error messages. From v6 an entry has either a name or an ID, and the
// response has both.
//
// Where we differ: topics are in request order. Kafka shuffles them.

func (h *Handler) DeleteTopics(r *network.Request, req *kmsg.DeleteTopicsRequest) network.Pending {
	succeeded := func(t kmsg.DeleteTopicsResponseTopic) bool { return t.ErrorCode == 0 }
	changed := func(resp *kmsg.DeleteTopicsResponse) bool {
		return slices.ContainsFunc(resp.Topics, succeeded)
	}
	timeout := h.topicTimeout(req.TimeoutMillis)
	quota := h.Quotas.Mutations(r)
	op := h.Controller.Metered(quota.Take).DeleteTopics
	return quota.Respond(r, changeMetadata(h.Controller, r, timeout, op, req, changed))
}
