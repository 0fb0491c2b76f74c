package groupapi

import (
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/groupcoordinator"
	"oncelog/network"
	"oncelog/server/internal/handler"
)

// TxnOffsetCommit (28), versions 0 to 6.
//
// Behavior
//   - Stores a group's offsets in a transaction. A commit makes them visible, and an abort drops
//     them.
//   - The group's partition of __consumer_offsets must be in the transaction. From v5 it is added
//     first, and stays even if the offsets are then rejected.
//   - A request without a member ID may commit in any group state (KIP-447).
//   - Unknown partitions fail individually and come first in the response.
//   - A wrong producer epoch is INVALID_PRODUCER_EPOCH in every version.
//
// Version notes: v2 adds the leader epoch, v3 the member, the generation and flexible encoding, v4
// TRANSACTION_ABORTABLE (previously INVALID_TXN_STATE), and v5 the implicit add (KIP-890). v6 adds
// topic IDs and GROUP_ID_NOT_FOUND (previously ILLEGAL_GENERATION).

func (h *Handler) TxnOffsetCommit(
	r *network.Request, req *kmsg.TxnOffsetCommitRequest,
) network.Pending {
	merge := filterCommit[kmsg.TxnOffsetCommitResponseTopic](
		h.Node, r, req.Version >= 6, &req.Topics,
		func(p kmsg.TxnOffsetCommitRequestTopicPartition) int32 { return p.Partition })
	if len(req.Topics) == 0 {
		return network.Respond(
			&kmsg.TxnOffsetCommitResponse{Version: req.Version, Topics: merge(nil)})
	}
	finish := func(resp *kmsg.TxnOffsetCommitResponse, err error) kmsg.Response {
		if err != nil {
			code := h.txnOffsetCommitCode(err, req.Version)
			resp = handler.ErrorResponse(req, code).(*kmsg.TxnOffsetCommitResponse)
		}
		resp.Topics = merge(resp.Topics)
		return resp
	}
	shard, err := h.namedGroupShard(req.Group)
	if errors.Is(err, kerr.NotCoordinator) && h.Image().Topic(cluster.ConsumerOffsets) == nil {
		// Kafka looks up the partition before the group.
		err = kerr.CoordinatorNotAvailable
	}
	if err != nil {
		return network.Respond(finish(nil, err))
	}
	guard, err := h.VerifyOffsets(req, shard.Partition)
	if err != nil {
		return network.Respond(finish(nil, err))
	}
	call := groupcoordinator.SubmitTxnOffsetCommit(shard, req, guard)
	return respondAfterWrite(h, handler.Call[*kmsg.TxnOffsetCommitResponse]{Op: call}, finish)
}

// txnOffsetCommitCode maps an error of the whole commit to a code that clients of this API expect.
func (h *Handler) txnOffsetCommitCode(err error, version int16) int16 {
	code := h.CodeOf(err)
	switch code {
	case kerr.NetworkException.Code:
		code = kerr.CoordinatorLoadInProgress.Code
	case kerr.UnknownTopicOrPartition.Code, kerr.NotEnoughReplicas.Code, kerr.RequestTimedOut.Code:
		code = kerr.CoordinatorNotAvailable.Code
	case kerr.NotLeaderForPartition.Code, kerr.KafkaStorageError.Code:
		code = kerr.NotCoordinator.Code
	case kerr.MessageTooLarge.Code:
		code = kerr.UnknownServerError.Code
	}
	if code == kerr.CoordinatorLoadInProgress.Code && version < 2 {
		return kerr.CoordinatorNotAvailable.Code
	}
	return code
}
