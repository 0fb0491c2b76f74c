package txnapi

import (
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/cluster"
	"oncelog/coordinator"
	"oncelog/partition"
	"oncelog/protocol"
	"oncelog/server/internal/handler"
	"oncelog/txncoordinator"
)

// completionWait bounds how long a request without a timeout of its own waits for the markers of a
// transaction. They take two round trips, which this covers between any two continents. It is short
// compared to the timeouts of clients.
const completionWait = time.Second

// A Host is this node's transaction coordinator.
type Host = coordinator.Host[*txncoordinator.Machine]

// A Handler serves the APIs of the transaction coordinator.
type Handler struct {
	*handler.Node
	Host        *Host
	ProducerIDs *ProducerIDs
	Replicas    *partition.LogDirs

	wakeUps wakeUps
}

// txnShard returns the local shard that owns a transactional ID.
func (h *Handler) txnShard(id string) (*txncoordinator.Shard, error) {
	if id == "" {
		return nil, kerr.InvalidRequest
	}
	t := h.Image().Topic(cluster.TransactionState)
	if t == nil {
		return nil, kerr.NotCoordinator
	}
	return h.Host.Get(protocol.CoordinatorPartition(id, int32(len(t.Partitions))))
}

// submitTxn is handler.Submit for an operation of a producer. The coordinator must be confirmed
// before it returns a result that ends the producer or its transaction, or that admits an append
// without a write.
func submitTxn[Key, Arg, T any](
	n *handler.Node, find func(Key) (*txncoordinator.Shard, error), key Key,
	op func(*txncoordinator.Shard, Arg) coordinator.Call[T], arg Arg,
) handler.Call[T] {
	shard, err := find(key)
	if err != nil {
		return handler.Call[T]{Err: err}
	}
	c := handler.Call[T]{Op: op(shard, arg)}
	leadership := &handler.Confirmer{Node: n}
	c.Confirm = leadership.Later(cluster.TransactionState, shard.Partition, shard.Epoch)
	c.Final = txncoordinator.NeedsConfirmation[T]
	return c
}

// fencedCode replaces PRODUCER_FENCED with INVALID_PRODUCER_EPOCH if version is below since.
func fencedCode(code, version, since int16) int16 {
	if code == kerr.ProducerFenced.Code && version < since {
		return kerr.InvalidProducerEpoch.Code
	}
	return code
}
