package groupapi

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/coordinator"
	"oncelog/groupcoordinator"
	"oncelog/network"
)

// ConsumerGroupHeartbeat (68), versions 0 and 1.
//
// Behavior
//   - Joins a consumer group with epoch 0, renews a session, and leaves with -1, or with -2 for a
//     static member that will return (KIP-848). A null field is unchanged.
//   - The response has an assignment if that changed, or if the request had all its fields.
//   - A join converts an empty classic group, and one with members if
//     group.consumer.migration.policy allows that.
//   - It needs group.version 1, and "consumer" in group.coordinator.rebalance.protocols. Otherwise
//     the error is UNSUPPORTED_VERSION.
//
// Version notes: v1 adds subscriptions by regular expression, and requires the client to choose its
// member ID (KIP-1082).
//
// Where we differ: an expression is resolved with the rights of a member that subscribes to it.
// Kafka uses those of any member.

func (h *Handler) ConsumerGroupHeartbeat(
	r *network.Request, req *kmsg.ConsumerGroupHeartbeatRequest,
) network.Pending {
	type response = kmsg.ConsumerGroupHeartbeatResponse
	finish := finisher(req, func(err error) *response {
		return &response{ErrorCode: h.CodeOf(err)}
	})
	if !h.servesConsumerGroups() {
		return network.Respond(finish(nil, kerr.UnsupportedVersion))
	}
	beat := groupcoordinator.ConsumerHeartbeat{
		ConsumerGroupHeartbeatRequest: req, Client: groupClient(r), Visible: h.Guard.TopicFilter(r),
	}
	if invalid := beat.Check(h.Config().Group(nil).Consumer.Assignors); invalid != nil {
		return network.Respond(finish(invalid, nil))
	}
	submit := func(s *groupcoordinator.Shard) coordinator.Call[*response] {
		return groupcoordinator.SubmitConsumerGroupHeartbeat(s, beat)
	}
	return heartbeat(h, req.Group, submit, endsConsumer, finish)
}

// endsConsumer reports whether a client gives up after a response.
func endsConsumer(resp *kmsg.ConsumerGroupHeartbeatResponse, err error) bool {
	if err != nil {
		return false
	}
	switch resp.ErrorCode {
	case kerr.GroupIDNotFound.Code, kerr.GroupMaxSizeReached.Code,
		kerr.FencedInstanceID.Code, kerr.UnreleasedInstanceID.Code:
		return true
	}
	return false
}

func (h *Handler) servesConsumerGroups() bool {
	return h.Image().Features()[cluster.GroupVersion] > 0 &&
		h.Config().GroupProtocolEnabled("consumer")
}
