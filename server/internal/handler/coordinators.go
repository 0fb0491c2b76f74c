package handler

import (
	"context"
	"iter"

	"oncelog/cluster"
	"oncelog/coordinator"
	"oncelog/groupcoordinator"
	"oncelog/partition"
	"oncelog/protocol"
	"oncelog/sharecoordinator"
	"oncelog/txncoordinator"
)

// Coordinators holds this node's coordinators and selects one by its internal topic.
type Coordinators struct {
	Groups       *coordinator.Host[*groupcoordinator.Machine]
	Transactions *coordinator.Host[*txncoordinator.Machine]
	Shares       *coordinator.Host[*sharecoordinator.Machine]
}

// An anyHost is the part of a coordinator.Host that does not depend on its machine.
type anyHost interface {
	Load(partition, epoch int32, log coordinator.Log)
	Unload(partition, epoch int32)
	AwaitLoaded(ctx context.Context, partition int32) error
}

// host returns the coordinator of a topic, or nil if it has none.
func (c *Coordinators) host(topic string) anyHost {
	switch topic {
	case cluster.TransactionState:
		return c.Transactions
	case cluster.ConsumerOffsets:
		return c.Groups
	case cluster.ShareGroupState:
		return c.Shares
	}
	return nil
}

// Load starts loading the coordinator of a partition that this node leads at epoch. It does not
// block, and it ignores topics without a coordinator.
func (c *Coordinators) Load(topic string, index, epoch int32, p *partition.Partition) {
	if h := c.host(topic); h != nil {
		h.Load(index, epoch, coordinatorLog{p.CoordinatorLog(epoch), p})
	}
}

// Unload stops the coordinator of a partition if it was loaded at epoch or earlier.
func (c *Coordinators) Unload(topic string, index, epoch int32) {
	if h := c.host(topic); h != nil {
		h.Unload(index, epoch)
	}
}

// Loaded reports whether the coordinator of a partition accepts requests on this node.
func (c *Coordinators) Loaded(topic string, index int32) bool {
	var err error
	switch topic {
	case cluster.TransactionState:
		_, err = c.Transactions.Get(index)
	case cluster.ConsumerOffsets:
		_, err = c.Groups.Get(index)
	default:
		_, err = c.Shares.Get(index)
	}
	return err == nil
}

// AwaitLoaded blocks until the coordinator of a partition is loaded or ctx is done.
func (c *Coordinators) AwaitLoaded(ctx context.Context, topic string, index int32) error {
	return c.host(topic).AwaitLoaded(ctx, index)
}

// SubmitMarker queues a transaction marker on the coordinator of a partition, which must be loaded
// at epoch unless that is -1.
func (c *Coordinators) SubmitMarker(
	topic string, index, epoch int32, m coordinator.Marker,
) Call[struct{}] {
	switch topic {
	case cluster.TransactionState:
		return Submit(c.Transactions.At(epoch), index, coordinator.SubmitMarker, m)
	case cluster.ConsumerOffsets:
		return Submit(c.Groups.At(epoch), index, coordinator.SubmitMarker, m)
	}
	return Submit(c.Shares.At(epoch), index, coordinator.SubmitMarker, m)
}

// coordinatorLog adapts a partition to coordinator.Log.
type coordinatorLog struct {
	*partition.CoordinatorLog
	partition *partition.Partition
}

func (l coordinatorLog) Append(a coordinator.AppendRequest) (lastOffset int64, err error) {
	if a.Lazy {
		return l.AppendLazily(a.Batch, a.Now)
	}
	guard, _ := a.Guard.(partition.Guard)
	return l.CoordinatorLog.Append(a.Batch, guard, a.TransactionVersion, a.Now)
}

func (l coordinatorLog) Batches(from int64) iter.Seq2[protocol.Batch, error] {
	return l.CoordinatorLog.Batches(max(from, l.partition.Offsets().Start))
}
