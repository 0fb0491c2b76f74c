package groupapi

import (
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/coordinator"
	"oncelog/groupcoordinator"
	"oncelog/groupcoordinator/streamstopology"
	"oncelog/network"
	"oncelog/server/internal/handler"
)

// StreamsGroupHeartbeat (88), versions 0 and 1.
//
// Behavior
//   - Joins, updates or leaves a streams group (KIP-1071), and returns the member's tasks when they
//     change or differ from those that it reports.
//   - Starts to create the topology's missing internal topics, with the sender's rights and within
//     its mutation quota. Later responses report a failure in their status.
//   - A topology that can never become ready is rejected before it is stored.
//
// Version notes: v1 adds the acceptable recovery lag and the status MISSING_CLIENT_TAGS.

func (h *Handler) StreamsGroupHeartbeat(
	r *network.Request, req *kmsg.StreamsGroupHeartbeatRequest,
) network.Pending {
	type result = groupcoordinator.StreamsHeartbeatResult
	finish := func(got result, err error) kmsg.Response {
		if err != nil {
			resp := kmsg.NewPtrStreamsGroupHeartbeatResponse()
			resp.Version = req.Version
			resp.Status = []streamstopology.Status{}
			resp.ErrorCode = h.CodeOf(err)
			resp.ErrorMessage = handler.ErrorMessage(err)
			return resp
		}
		if len(got.Missing) > 0 {
			h.createInternalTopics(r, got)
		}
		return got.Response
	}
	if err := h.checkStreamsHeartbeat(req); err != nil {
		return network.Respond(finish(result{}, err))
	}
	submit := func(s *groupcoordinator.Shard) coordinator.Call[result] {
		return groupcoordinator.SubmitStreamsGroupHeartbeat(s, groupClient(r), req)
	}
	final := func(_ result, err error) bool { return err != nil && !kerr.IsRetriable(err) }
	return heartbeat(h, req.Group, submit, final, finish)
}

// streamsEnabled returns an error if streams groups are switched off.
func (h *Handler) streamsEnabled() error {
	if h.Config().GroupProtocolEnabled("streams") &&
		h.Image().Features()[cluster.StreamsVersion] >= 1 {
		return nil
	}
	return kerr.UnsupportedVersion
}

func (h *Handler) checkStreamsHeartbeat(req *kmsg.StreamsGroupHeartbeatRequest) error {
	if err := h.streamsEnabled(); err != nil {
		return err
	}
	names := streamstopology.Topics(req.Topology)
	if err := streamstopology.CheckNames(names, cluster.IsInternal); err != nil {
		return err
	}
	return groupcoordinator.CheckStreamsHeartbeat(req)
}

// createInternalTopics starts to create the missing topics, and adds to the response's status why
// some cannot be created.
func (h *Handler) createInternalTopics(
	r *network.Request, got groupcoordinator.StreamsHeartbeatResult,
) {
	interval := time.Duration(got.Response.HeartbeatIntervalMillis) * time.Millisecond
	denied, failed := h.CreateTopics(r, got.Missing, 2*interval)
	for i := range got.Response.Status {
		s := &got.Response.Status[i]
		if s.StatusCode != streamstopology.MissingInternalTopics {
			continue
		}
		if len(denied) > 0 {
			s.StatusDetail += "; Unauthorized to CREATE on topics " +
				streamstopology.Summarize(denied) + "."
		}
		if len(failed) > 0 {
			s.StatusDetail += "; Creation failed: " + streamstopology.Summarize(failed) + "."
		}
	}
}
