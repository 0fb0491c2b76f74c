package survey

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// ListTransactionalIDs returns the IDs that the caller may describe, sorted, whether or not they
// have an open transaction. Each has only its state, producer ID and coordinator.
func ListTransactionalIDs(ctx context.Context, c Cluster) ([]Transaction, []Silence, error) {
	lists, silent, err := EachNode(ctx, c,
		func(ctx context.Context, node int32) ([]Transaction, error) {
			resp, err := new(kmsg.ListTransactionsRequest).RequestWith(ctx, At(c, node))
			if err != nil {
				return nil, err
			}
			list := make([]Transaction, len(resp.TransactionStates))
			for i, row := range resp.TransactionStates {
				list[i] = Transaction{
					ID: row.TransactionalID, State: row.TransactionState, Coordinator: node,
					ProducerID: row.ProducerID, ProducerEpoch: -1, TimeoutMillis: -1,
					Partitions: []TopicPartition{},
				}
			}
			return list, CodeError(resp.ErrorCode, nil)
		})
	all := slices.Concat(slices.Collect(maps.Values(lists))...)
	slices.SortFunc(all, func(a, b Transaction) int { return cmp.Compare(a.ID, b.ID) })
	// While a coordinator moves, two nodes may list its IDs.
	all = slices.CompactFunc(all, func(a, b Transaction) bool { return a.ID == b.ID })
	return all, silent, err
}

// CompleteTransactions adds the details and the owners to listed IDs, with one request to each
// coordinator. The epoch and the timeout of an ID stay -1 if it has expired or its node is silent.
func CompleteTransactions(ctx context.Context, c Cluster, list []Transaction) []Silence {
	work := map[int32][]string{}
	for _, t := range list {
		work[t.Coordinator] = append(work[t.Coordinator], t.ID)
	}
	answers, silent := Each(ctx, work,
		func(ctx context.Context, node int32, ids []string) ([]Transaction, error) {
			return describeTransactions(ctx, c, node, ids)
		})
	described := map[string]Transaction{}
	for _, answer := range answers {
		for _, t := range answer {
			described[t.ID] = t
		}
	}
	for i := range list {
		if t, ok := described[list[i].ID]; ok {
			list[i] = t
		}
	}
	addOwners(ctx, c, list)
	return silent
}
