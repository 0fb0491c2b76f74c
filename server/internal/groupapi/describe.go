package groupapi

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/network"
	"oncelog/server/internal/handler"
)

// groupOperations is the bit set of the ACL operations on a group. Without an authorizer, all are
// allowed.
const groupOperations = 1<<kmsg.ACLOperationRead | 1<<kmsg.ACLOperationDelete |
	1<<kmsg.ACLOperationDescribe | 1<<kmsg.ACLOperationDescribeConfigs |
	1<<kmsg.ACLOperationAlterConfigs

// A description is the result for one name of a describe request.
type description[G any] struct {
	name  string
	group *G // nil if err is set; shared by the repetitions of name
	err   error
}

// describeGroups describes each distinct name once, and passes the results to finish in the order
// of names. Repetitions count against the response budget, with the size that sizeOf returns.
func describeGroups[G any](
	names []string, submit func(name string) handler.Call[*G], sizeOf func(*G) int,
	finish func([]description[G]) kmsg.Response,
) network.Pending {
	distinct, positions := handler.Distinct(names)
	calls := make([]handler.Call[*G], len(distinct))
	for i, name := range distinct {
		calls[i] = submit(name)
	}
	return handler.RespondAfterAll(calls, func(ctx context.Context) kmsg.Response {
		var budget network.ResponseBudget
		all := make([]description[G], len(names))
		sizes := map[int]int{}
		seen := 0
		for i, at := range positions {
			group, err := calls[at].Await(ctx)
			if err == nil && at < seen {
				if _, known := sizes[at]; !known {
					sizes[at] = sizeOf(group)
				}
				if !budget.Spend(sizes[at]) {
					group = nil
					err = handler.ErrResponseTooLarge
				}
			}
			all[i] = description[G]{names[i], group, err}
			seen = max(seen, at+1)
		}
		return finish(all)
	})
}

// describeError returns the code of err. As in Kafka, an error of the coordinator has no message.
func (h *Handler) describeError(err error) (int16, *string) {
	if err == handler.ErrResponseTooLarge {
		return h.CodeOf(err), handler.ErrorMessage(err)
	}
	return h.CodeOf(err), nil
}
