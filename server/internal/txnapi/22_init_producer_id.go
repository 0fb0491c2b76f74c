package txnapi

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/network"
	"oncelog/protocol"
	"oncelog/txncoordinator"
)

// InitProducerId (22), versions 0 to 5.
//
// Behavior
//   - Without a transactional ID, any broker returns a new producer ID with epoch 0.
//   - With a transactional ID, the coordinator bumps the epoch, which fences earlier producers. On
//     first use, or when the epoch is exhausted, it returns a new producer ID with epoch 0.
//   - An open transaction is aborted, and the client retries after CONCURRENT_TRANSACTIONS.
//   - The request must have both a producer ID and an epoch, or neither (KIP-360). With a
//     transactional ID they must be the current ones, or the previous ones if the request is a
//     retry.
//   - With the timeout 2147483647, transactions never time out.
//
// Version notes: v2 is flexible. v3 adds the producer ID and epoch, v4 PRODUCER_FENCED (previously
// INVALID_PRODUCER_EPOCH), and v5 TRANSACTION_ABORTABLE.
//
// Where we differ: the request briefly waits for a completing transaction, where Kafka returns
// CONCURRENT_TRANSACTIONS. After epoch exhaustion every retry gets the new producer ID, where Kafka
// fences the second retry. With transaction.two.phase.commit.enable, the timeout 2147483647 is
// exempt from transaction.max.timeout.ms: it stands for Enable2Pc of v6, which no released client
// sends.

func (h *Handler) InitProducerID(
	_ *network.Request, req *kmsg.InitProducerIDRequest,
) network.Pending {
	resp := req.ResponseKind().(*kmsg.InitProducerIDResponse)
	finish := func(p txncoordinator.Producer, err error) kmsg.Response {
		if err != nil {
			p = txncoordinator.NoProducer
			resp.ErrorCode = fencedCode(h.CodeOf(err), req.Version, 4)
		}
		resp.ProducerID = p.ID
		resp.ProducerEpoch = p.Epoch
		return resp
	}
	expected := txncoordinator.NoProducer
	if req.Version >= 3 {
		expected = txncoordinator.Producer{ID: req.ProducerID, Epoch: req.ProducerEpoch}
	}
	id := req.TransactionalID
	timeout := req.TransactionTimeoutMillis
	switch {
	case (expected.ID == -1) != (expected.Epoch == -1), id != nil && *id == "":
		return network.Respond(finish(txncoordinator.NoProducer, kerr.InvalidRequest))
	case id == nil:
		return h.initIdempotentProducer(finish)
	case timeout == protocol.NoTransactionTimeout &&
		h.Config().Bool("transaction.two.phase.commit.enable"):
	case timeout <= 0 || int64(timeout) > h.Config().Int("transaction.max.timeout.ms"):
		return network.Respond(finish(txncoordinator.NoProducer, kerr.InvalidTransactionTimeout))
	}
	op := txncoordinator.InitProducerID{
		TransactionalID: *id, TimeoutMillis: timeout, Expected: expected, Wait: completionWait,
	}
	call := submitTxn(h.Node, h.txnShard, *id, txncoordinator.SubmitInitProducerID, op)
	return call.Respond(finish)
}

// initIdempotentProducer serves an InitProducerId without a transactional ID.
func (h *Handler) initIdempotentProducer(
	finish func(txncoordinator.Producer, error) kmsg.Response,
) network.Pending {
	if id, err := h.ProducerIDs.TryNext(); err == nil {
		return network.Respond(finish(txncoordinator.Producer{ID: id}, nil))
	}
	return network.Await(func(ctx context.Context) kmsg.Response {
		id, err := h.ProducerIDs.next(ctx)
		return finish(txncoordinator.Producer{ID: id}, err)
	})
}
