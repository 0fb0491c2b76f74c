package server

import (
	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/coordinator"
	"oncelog/protocol"
	"oncelog/server/internal/handler"
	"oncelog/txncoordinator"
)

// A txnHandler serves the APIs of the transaction coordinator.
type txnHandler struct {
	*handler.Node
	txns        *txnHost
	producerIDs *producerIDs
}

// txnShard returns the local shard that owns a transactional ID.
func (h *txnHandler) txnShard(id string) (*txncoordinator.Shard, error) {
	if id == "" {
		return nil, kerr.InvalidRequest
	}
	t := h.Image().Topic(transactionsTopic)
	if t == nil {
		return nil, kerr.NotCoordinator
	}
	return h.txns.Get(protocol.CoordinatorPartition(id, int32(len(t.Partitions))))
}

// submitTxn is submit for an operation of a producer. In a cluster, a result that ends the producer
// or its transaction, or admits an append without a write, is returned only
// by a confirmed coordinator.
func submitTxn[Key, Arg, T any](
	n *handler.Node, find func(Key) (*txncoordinator.Shard, error), key Key,
	op func(*txncoordinator.Shard, Arg) coordinator.Call[T], arg Arg,
) handler.Call[T] {
	shard, err := find(key)
	if err != nil {
		return handler.Call[T]{Err: err}
	}
	c := handler.Call[T]{Op: op(shard, arg)}
	if n.Barrier != nil {
		leadership := &handler.Confirmer{Node: n}
		c.Confirm = leadership.Later(transactionsTopic, shard.Partition, shard.Epoch)
		c.Final = txncoordinator.NeedsConfirmation[T]
	}
	return c
}

// fencedCode replaces PRODUCER_FENCED with INVALID_PRODUCER_EPOCH if version is below since.
func fencedCode(code, version, since int16) int16 {
	if code == kerr.ProducerFenced.Code && version < since {
		return kerr.InvalidProducerEpoch.Code
	}
	return code
}
