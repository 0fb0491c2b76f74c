package survey

import (
	"context"
	"errors"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol"
)

// AbortTransaction aborts the transaction that shown describes, in all partitions, and fences
// its producer as a timeout does. It uses the ID, producer and start of shown. If that transaction
// has ended or is ending, it changes nothing, and the error wraps kerr.InvalidTxnState.
func AbortTransaction(ctx context.Context, c Cluster, shown Transaction) error {
	node, err := stillOngoing(ctx, c, shown)
	if err != nil {
		return err
	}
	// Kafka ignores the start, but with version 5 it checks and bumps the epoch (KIP-890).
	req := &kmsg.EndTxnRequest{
		Version: 5, TransactionalID: shown.ID,
		ProducerID: shown.ProducerID, ProducerEpoch: shown.ProducerEpoch,
	}
	protocol.PutAbortStart(req, shown.Started.UnixMilli())
	resp, err := req.RequestWith(ctx, At(c, node))
	if err != nil || resp.ErrorCode == 0 {
		return err
	}
	if _, err := stillOngoing(ctx, c, shown); errors.Is(err, kerr.InvalidTxnState) {
		return err
	}
	return CodeError(resp.ErrorCode, nil)
}

// stillOngoing returns the coordinator of shown, or why that transaction cannot be aborted.
func stillOngoing(ctx context.Context, c Cluster, shown Transaction) (int32, error) {
	t, err := DescribeTransaction(ctx, c, shown.ID)
	var why string
	switch same := t.Started.Equal(shown.Started); {
	case err != nil:
		return 0, err
	case t.IsOngoing() && same && t.ProducerID == shown.ProducerID &&
		t.ProducerEpoch == shown.ProducerEpoch:
		return t.Coordinator, nil
	case t.State == "Empty":
		why = "has no open transaction"
	case !same || t.IsOngoing():
		why = "has ended that transaction and begun a later one"
	case t.State == "PrepareCommit":
		why = "is committing its transaction, which cannot be undone"
	case t.State == "CompleteCommit":
		why = "has committed its transaction"
	case t.IsOpen():
		why = "is already aborting its transaction"
	default:
		why = "has already aborted its transaction"
	}
	return 0, refuse(kerr.InvalidTxnState, "nothing was aborted: %q %s", shown.ID, why)
}

// AbortHanging writes an abort marker for the transaction that begins at firstOffset of p, and
// returns it. Unless that transaction hangs, it changes nothing, and the error wraps
// kerr.InvalidTxnState: a marker in one partition would break the atomicity of a live transaction.
func AbortHanging(
	ctx context.Context, c Cluster, p TopicPartition, firstOffset int64,
) (Holder, error) {
	x, err := rangesOf(ctx, c, []TopicPartition{p})
	if err != nil {
		return Holder{}, err
	}
	if err := x.of(p).err; err != nil {
		return Holder{}, err
	}
	var holders []Holder
	for _, b := range judge(ctx, c, blockedPartitions(ctx, c, x), nil) {
		holders = b.Holders
		if b.Error != "" {
			return Holder{}, errors.New(b.Error)
		}
	}
	i := slices.IndexFunc(holders, func(h Holder) bool { return h.FirstOffset == firstOffset })
	switch {
	case i < 0:
		return Holder{}, refuse(kerr.InvalidTxnState,
			"nothing was aborted: no open transaction begins at offset %d of %s-%d",
			firstOffset, p.Topic, p.Partition)
	case holders[i].Verdict == Live:
		return holders[i], refuse(kerr.InvalidTxnState,
			"nothing was aborted: the transaction does not hang; abort it by its id %q",
			holders[i].TransactionalID)
	case holders[i].Verdict != Hanging:
		return holders[i], refuse(kerr.InvalidTxnState,
			"nothing was aborted: the transaction may be live, and %s", holders[i].Reason)
	}
	return holders[i], writeAbortMarker(ctx, At(c, x.of(p).leader), p, holders[i])
}

// writeAbortMarker uses the partition's current epochs, so the marker fences nobody, and is
// rejected if the producer has moved on to a later epoch.
func writeAbortMarker(
	ctx context.Context, leader kmsg.Requestor, p TopicPartition, h Holder,
) error {
	req := &kmsg.WriteTxnMarkersRequest{Version: 1, Markers: []kmsg.WriteTxnMarkersRequestMarker{{
		ProducerID: h.ProducerID, ProducerEpoch: h.ProducerEpoch,
		CoordinatorEpoch: max(0, h.CoordinatorEpoch),
		Topics: []kmsg.WriteTxnMarkersRequestMarkerTopic{
			{Topic: p.Topic, Partitions: []int32{p.Partition}},
		},
	}}}
	resp, err := req.RequestWith(ctx, leader)
	if err != nil {
		return err
	}
	for _, m := range resp.Markers {
		for _, t := range m.Topics {
			for _, row := range t.Partitions {
				return CodeError(row.ErrorCode, nil)
			}
		}
	}
	return errIncomplete
}
