package txnapi

import (
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/config"
	"oncelog/coordinator"
	"oncelog/network"
	"oncelog/server/internal/handler"
	"oncelog/txncoordinator"
)

// ListTransactions (66), versions 0 to 2 (KIP-664).
//
// Behavior
//   - Lists this broker's transactional IDs that match the filters, or returns
//     COORDINATOR_LOAD_IN_PROGRESS while any shard is loading.
//   - Unknown state names are echoed and match nothing.
//
// Version notes: v1 adds the duration filter (KIP-994), which also matches IDs that never began a
// transaction. v2 adds an RE2 pattern that must match the whole ID; null and "" match all. A
// pattern beyond the limits of config.CompilePattern is INVALID_REGULAR_EXPRESSION.

func (h *Handler) ListTransactions(
	_ *network.Request, req *kmsg.ListTransactionsRequest,
) network.Pending {
	resp := req.ResponseKind().(*kmsg.ListTransactionsResponse)
	var pattern *config.Pattern
	if expr := req.TransactionalIDPattern; req.Version >= 2 && expr != nil && *expr != "" {
		var err error
		pattern, err = config.CompilePattern(*expr)
		if err != nil {
			resp.ErrorCode = kerr.InvalidRegularExpression.Code
			return network.Respond(resp)
		}
	}
	filter, unknown := listFilter(req)
	shards, loading := h.Host.Shards()
	if loading {
		resp.ErrorCode = kerr.CoordinatorLoadInProgress.Code
		return network.Respond(resp)
	}
	resp.UnknownStateFilters = unknown
	calls := make([]coordinator.Call[[]kmsg.ListTransactionsResponseTransactionState], len(shards))
	for i, shard := range shards {
		calls[i] = txncoordinator.SubmitList(shard, filter)
	}
	return network.Await(func(ctx context.Context) kmsg.Response {
		for _, call := range calls {
			results, err := call.Await(ctx)
			if errors.Is(err, kerr.CoordinatorNotAvailable) {
				return handler.ErrorResponse(req, kerr.CoordinatorNotAvailable.Code)
			}
			if err != nil {
				continue // the partition moved to another broker, which lists its ids
			}
			// The pattern is matched outside the shard, so that a slow one delays no transaction.
			for _, result := range results {
				if pattern != nil && ctx.Err() != nil {
					return handler.ErrorResponse(req, kerr.CoordinatorNotAvailable.Code)
				}
				if pattern == nil || pattern.Match(result.TransactionalID) {
					resp.TransactionStates = append(resp.TransactionStates, result)
				}
			}
		}
		return resp
	})
}

// listFilter returns the filters of req except its pattern. It also returns the unknown state
// names.
func listFilter(req *kmsg.ListTransactionsRequest) (f txncoordinator.Filter, unknown []string) {
	f.LongerThan = -1
	if req.Version >= 1 && req.DurationFilterMillis >= 0 {
		const maxMillis = math.MaxInt64 / int64(time.Millisecond)
		f.LongerThan = time.Duration(min(req.DurationFilterMillis, maxMillis)) * time.Millisecond
	}
	if len(req.StateFilters) > 0 {
		f.States = make(map[kmsg.TransactionState]bool)
		known := kmsg.TransactionStateStrings()
		names, _ := handler.Distinct(req.StateFilters)
		for _, name := range names {
			if state := slices.Index(known, name); state >= 0 {
				f.States[kmsg.TransactionState(state)] = true
			} else {
				unknown = append(unknown, name)
			}
		}
	}
	if len(req.ProducerIDFilters) > 0 {
		f.ProducerIDs = make(map[int64]bool)
		for _, id := range req.ProducerIDFilters {
			f.ProducerIDs[id] = true
		}
	}
	return f, unknown
}
