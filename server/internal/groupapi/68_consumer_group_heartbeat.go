package groupapi

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/groupcoordinator"
	"oncelog/network"
	"oncelog/server/internal/handler"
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
	finish := func(resp *kmsg.ConsumerGroupHeartbeatResponse, err error) kmsg.Response {
		if err != nil {
			resp = &kmsg.ConsumerGroupHeartbeatResponse{ErrorCode: h.CodeOf(err)}
		}
		resp.Version = req.Version
		return resp
	}
	if !h.servesConsumerGroups() {
		return network.Respond(finish(nil, kerr.UnsupportedVersion))
	}
	beat := groupcoordinator.ConsumerHeartbeat{
		ConsumerGroupHeartbeatRequest: req, Client: groupClient(r), Visible: h.Guard.TopicFilter(r),
	}
	if invalid := beat.Check(h.Config().Group(nil).Consumer.Assignors); invalid != nil {
		return network.Respond(finish(invalid, nil))
	}
	shard, err := h.groupShard(req.Group)
	if err != nil {
		return network.Respond(finish(nil, err))
	}
	call := handler.Call[*kmsg.ConsumerGroupHeartbeatResponse]{
		Op: groupcoordinator.SubmitConsumerGroupHeartbeat(shard, beat),
	}
	if h.Barrier != nil {
		leadership := &handler.Confirmer{Node: h.Node}
		call.Confirm = leadership.Later(cluster.ConsumerOffsets, shard.Partition, shard.Epoch)
		call.Final = endsConsumer
	}
	return respondAfterWrite(h, call, finish)
}

// endsConsumer reports whether a client gives up after a response. A deposed coordinator must not
// send such a response.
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
