package partition

import (
	"iter"
	"time"

	"oncelog/protocol"
)

// CoordinatorLog is a coordinator's handle on a partition of an internal topic. It is bound to one
// leader epoch: appends fail once that epoch has ended.
type CoordinatorLog struct {
	p     *Partition
	epoch int32
}

// CoordinatorLog returns the handle for a coordinator that is loaded at the given leader epoch.
func (p *Partition) CoordinatorLog(epoch int32) *CoordinatorLog { return &CoordinatorLog{p, epoch} }

// Append appends a coordinator's batch with acks=-1. guard applies to a transactional batch that
// was verified, and transactionVersion to a marker.
func (l *CoordinatorLog) Append(
	b protocol.Batch, guard Guard, transactionVersion int16, now time.Time,
) (lastOffset int64, err error) {
	a, err := l.p.Append(AppendRequest{
		Batch: b, Origin: OriginCoordinator, Acks: -1, Guard: guard, ExpectEpoch: l.epoch,
		TransactionVersion: transactionVersion, Now: now,
	})
	return a.LastOffset, err
}

// AppendLazily is like Append, for a batch outside a transaction that nobody waits for. See
// AppendRequest.Lazy.
func (l *CoordinatorLog) AppendLazily(b protocol.Batch, now time.Time) (last int64, err error) {
	a, err := l.p.Append(AppendRequest{
		Batch: b, Origin: OriginCoordinator, Acks: -1, ExpectEpoch: l.epoch, Lazy: true, Now: now,
	})
	return a.LastOffset, err
}

// Committed returns the high watermark and a channel that is closed when it moves or leadership
// ends. After the epoch it returns 0, because another leader's records may have replaced the
// coordinator's.
func (l *CoordinatorLog) Committed() (highWatermark int64, changed <-chan struct{}) {
	highWatermark, changed = l.p.Committed()
	if _, err := l.p.view.checkLeader(l.epoch); err != nil {
		ended := make(chan struct{})
		close(ended)
		return 0, ended
	}
	return highWatermark, changed
}

// Batches iterates over the log; see [Partition.Batches].
func (l *CoordinatorLog) Batches(from int64) iter.Seq2[protocol.Batch, error] {
	return l.p.Batches(from)
}
