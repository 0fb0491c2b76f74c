package txnapi

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/network"
	"oncelog/server/internal/handler"
	"oncelog/txncoordinator"
)

// DescribeTransactions (65), version 0 (KIP-664).
//
// Behavior
//   - Returns one result per transactional ID in request order, including duplicates.
//   - A completing transaction lists the partitions that still lack their marker.
//   - A result with an error has zero values in its other fields.

func (h *Handler) DescribeTransactions(
	_ *network.Request, req *kmsg.DescribeTransactionsRequest,
) network.Pending {
	type state = kmsg.DescribeTransactionsResponseTransactionState
	ids, positions := handler.Distinct(req.TransactionalIDs)
	calls := make([]handler.Call[state], len(ids))
	for i, id := range ids {
		calls[i] = handler.Submit(h.txnShard, id, txncoordinator.SubmitDescribe, id)
	}
	return handler.RespondAfterAll(calls, func(ctx context.Context) kmsg.Response {
		resp := req.ResponseKind().(*kmsg.DescribeTransactionsResponse)
		budget := new(network.ResponseBudget)
		described := 0 // described counts distinct IDs
		for _, pos := range positions {
			result, err := calls[pos].Await(ctx)
			if pos < described && !budget.Spend(sizeOfTransaction(&result)) {
				err = handler.ErrResponseTooLarge
			}
			described = max(described, pos+1)
			if err != nil {
				result = state{TransactionalID: ids[pos], ErrorCode: h.CodeOf(err)}
			}
			resp.TransactionStates = append(resp.TransactionStates, result)
		}
		return resp
	})
}

// sizeOfTransaction estimates the encoded size of t.
func sizeOfTransaction(t *kmsg.DescribeTransactionsResponseTransactionState) int {
	n := 0
	for i := range t.Topics {
		n += 8 + len(t.Topics[i].Topic) + 4*len(t.Topics[i].Partitions)
	}
	return n
}
