package txnapi

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/network"
	"oncelog/txncoordinator"
)

// AddOffsetsToTxn (25), versions 0 to 4.
//
// Behavior: adds the group's partition of __consumer_offsets to the transaction, even if that topic
// does not exist yet. Only clients of transaction version 1 or lower send it.
//
// Version notes: v2 adds PRODUCER_FENCED (previously INVALID_PRODUCER_EPOCH), v3 flexible encoding,
// and v4 TRANSACTION_ABORTABLE.
//
// Where we differ: the connection of a stalled librdkafka is closed; see wakeIfStalled.

func (h *Handler) AddOffsetsToTxn(
	r *network.Request, req *kmsg.AddOffsetsToTxnRequest,
) network.Pending {
	resp := req.ResponseKind().(*kmsg.AddOffsetsToTxnResponse)
	groupPartition := h.GroupPartition(req.Group)
	h.wakeIfStalled(r, req.TransactionalID, groupPartition)
	call := h.submitAdd(txncoordinator.AddPartitions{
		TransactionalID: req.TransactionalID,
		Producer:        txncoordinator.Producer{ID: req.ProducerID, Epoch: req.ProducerEpoch},
		Partitions: txncoordinator.Partitions{{
			Name: cluster.ConsumerOffsets, Partitions: []int32{groupPartition},
		}},
		Wait: completionWait, MetadataIndex: h.Image().Index,
	})
	return call.Respond(func(_ txncoordinator.Partitions, err error) kmsg.Response {
		resp.ErrorCode = fencedCode(h.CodeOf(err), req.Version, 2)
		return resp
	})
}
