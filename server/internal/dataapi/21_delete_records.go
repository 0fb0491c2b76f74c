package dataapi

import (
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/network"
	"oncelog/partition"
	"oncelog/server/internal/handler"
)

// DeleteRecords (21), versions 0 to 2.
//
// Behavior
//   - Advances the log start offset to the given offset, or to the high watermark for -1. The
//     response waits until every live replica has done the same, and has their lowest log start
//     offset. A timeout does not undo the deletion.
//   - Internal topics get INVALID_TOPIC_EXCEPTION, and compact-only topics and those of a mirror
//     POLICY_VIOLATION. An error has low watermark -1.
//   - If a partition is listed twice, its last entry wins.
//
// Version notes: v2 is flexible.

func (h *Handler) DeleteRecords(
	r *network.Request, req *kmsg.DeleteRecordsRequest,
) network.Pending {
	resp := req.ResponseKind().(*kmsg.DeleteRecordsResponse)
	offsets := make(map[handler.PartitionKey]int64)
	var topics handler.TopicIndex
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			at, found := topics.Position(t.Topic, [16]byte{}, len(resp.Topics))
			if !found {
				resp.Topics = append(resp.Topics, kmsg.DeleteRecordsResponseTopic{Topic: t.Topic})
			}
			key := handler.KeyOf(t.Topic, p.Partition)
			if _, duplicate := offsets[key]; !duplicate {
				result := kmsg.DeleteRecordsResponseTopicPartition{Partition: p.Partition}
				resp.Topics[at].Partitions = append(resp.Topics[at].Partitions, result)
			}
			offsets[key] = p.Offset
		}
	}
	var deletions []recordDeletion
	leads := h.LeadershipCheck(r)
	for i := range resp.Topics {
		t := &resp.Topics[i]
		for j := range t.Partitions {
			d := recordDeletion{topic: t.Topic, result: &t.Partitions[j]}
			d.offset = offsets[handler.KeyOf(t.Topic, d.result.Partition)]
			low, err := h.deleteRecords(&d, leads)
			d.tiered = err == partition.ErrTiered
			h.setLowWatermark(&d, low, err)
			if err == nil || d.tiered {
				deletions = append(deletions, d)
			}
		}
	}
	if len(deletions) == 0 {
		return network.Respond(resp)
	}
	deadline := r.Received.Add(time.Duration(req.TimeoutMillis) * time.Millisecond)
	return network.Await(func(ctx context.Context) kmsg.Response {
		ctx, cancel := context.WithDeadline(ctx, deadline)
		defer cancel()
		for i := range deletions {
			if d := &deletions[i]; d.tiered {
				d.err = h.TrimTier(ctx, d.replica, d.epoch, d.offset)
				if d.err == nil {
					_, d.err = d.replica.DeleteRecords(d.offset)
				}
			}
		}
		for _, d := range deletions {
			low := int64(-1)
			err := d.err
			if err == nil {
				low, err = h.Leaders.AwaitLowWatermark(ctx, d.replica, d.offset,
					h.Metadata.Load().Changed)
			}
			h.setLowWatermark(&d, min(low, d.replica.LogStart()), err)
		}
		return resp
	})
}

// A recordDeletion is the part of a DeleteRecords request for one partition.
type recordDeletion struct {
	topic   string
	offset  int64
	replica *partition.Partition
	epoch   int32
	tiered  bool  // the start of the tier must move first
	err     error // of that
	result  *kmsg.DeleteRecordsResponseTopicPartition
}

func (h *Handler) deleteRecords(
	d *recordDeletion, leads func(handler.Replica, int32) bool,
) (low int64, err error) {
	d.replica = h.Replicas.Get(d.topic, d.result.Partition)
	switch {
	case d.replica == nil:
		return -1, h.NoReplicaError(d.topic, d.result.Partition)
	case cluster.IsInternal(d.topic):
		return -1, kerr.InvalidTopicException
	case h.Mirroring():
		return -1, kerr.PolicyViolation
	}
	d.epoch = d.replica.Offsets().LeaderEpoch
	low, err = d.replica.DeleteRecords(d.offset)
	if d.offset == -1 {
		d.offset = low
	}
	if errors.Is(err, kerr.OffsetOutOfRange) && !leads(d.replica, d.epoch) {
		err = kerr.NotLeaderForPartition
	}
	return low, err
}

func (h *Handler) setLowWatermark(d *recordDeletion, low int64, err error) {
	d.result.LowWatermark = low
	d.result.ErrorCode = 0
	if err != nil {
		d.result.LowWatermark = -1
		d.result.ErrorCode = h.CodeOf(err, "topic", d.topic, "partition", d.result.Partition)
	}
}
