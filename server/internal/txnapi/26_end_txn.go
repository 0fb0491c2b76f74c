package txnapi

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/controlmarkers"
	"oncelog/network"
	"oncelog/protocol"
	"oncelog/txncoordinator"
)

// EndTxn (26), versions 0 to 5.
//
// Behavior
//   - Commits or aborts a transaction. The outcome is final once its record is committed; the
//     markers follow.
//   - A retry gets the original response until the next transaction begins.
//
// Version notes: v2 adds PRODUCER_FENCED (previously INVALID_PRODUCER_EPOCH), v3 flexible encoding,
// and v4 TRANSACTION_ABORTABLE. v5 (KIP-890) bumps the epoch after each transaction and returns it,
// with a new producer ID if the epoch is exhausted. It also allows an abort without an open
// transaction.
//
// Where we differ
//   - The response waits up to a second for the markers, so that the records are visible and the
//     next transaction does not conflict with this one. Kafka responds once the outcome is final.
//   - A v5 commit of a transaction that the coordinator aborted gets PRODUCER_FENCED, as in earlier
//     versions. Kafka 4.4.0 returns INVALID_TXN_STATE (KAFKA-20785).
//   - An abort with protocol.PutAbortStart fences the producer as a timeout does. It gets
//     INVALID_TXN_STATE unless exactly that transaction is open.

func (h *Handler) EndTxn(_ *network.Request, req *kmsg.EndTxnRequest) network.Pending {
	resp := req.ResponseKind().(*kmsg.EndTxnResponse)
	op := txncoordinator.EndTxn{
		TransactionalID: req.TransactionalID,
		Producer:        txncoordinator.Producer{ID: req.ProducerID, Epoch: req.ProducerEpoch},
		Commit:          req.Commit,
		Wait:            completionWait,
	}
	if req.Version >= 5 {
		op.ClientVersion = controlmarkers.TransactionV2
	}
	if start, ok := protocol.AbortStartOf(req); ok {
		op.OnlyStart = &start
	}
	call := submitTxn(h.Node, h.txnShard, op.TransactionalID, txncoordinator.SubmitEndTxn, op)
	return call.Respond(func(producer txncoordinator.Producer, err error) kmsg.Response {
		if err != nil {
			resp.ErrorCode = fencedCode(h.CodeOf(err), req.Version, 2)
			return resp
		}
		resp.ProducerID = producer.ID
		resp.ProducerEpoch = producer.Epoch
		return resp
	})
}
