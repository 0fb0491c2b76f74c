package dataapi

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/network"
	"oncelog/partition"
	"oncelog/server/internal/handler"
)

// ListOffsets (2), versions 1 to 11.
//
// Behavior
//   - Finds an offset by timestamp, or by a special negative timestamp, within the isolation level.
//     If there is none, the offset is -1 without an error.
//   - Each topic appears once in the response. A duplicate partition gets one INVALID_REQUEST.
//   - A special timestamp that is newer than the request version gets UNSUPPORTED_VERSION.
//   - Only the leader responds, except to replica ID -2. A consumer gets a result that depends on
//     the end of the log only after the controller has confirmed the leader.
//   - An invalid isolation level fails every entry with UNKNOWN_SERVER_ERROR.
//
// Version notes: v2 adds the isolation level, v4 leader epochs, v5 OFFSET_NOT_AVAILABLE (previously
// LEADER_NOT_AVAILABLE), v6 flexible encoding, v7 the maximum timestamp (KIP-734), v8 earliest
// local (KIP-405), v9 latest tiered (KIP-1005), v10 a timeout for remote storage (unused here), and
// v11 earliest pending upload (KIP-1023).

// timestampVersions maps each special timestamp to the version that introduced it.
var timestampVersions = map[int64]int16{
	partition.LatestTimestamp:                1,
	partition.EarliestTimestamp:              1,
	partition.MaxTimestamp:                   7,
	partition.EarliestLocalTimestamp:         8,
	partition.LatestTieredTimestamp:          9,
	partition.EarliestPendingUploadTimestamp: 11,
}

func (h *Handler) ListOffsets(r *network.Request, req *kmsg.ListOffsetsRequest) network.Pending {
	resp := req.ResponseKind().(*kmsg.ListOffsetsResponse)
	valid, leads := validIsolation(req.IsolationLevel), h.LeadershipCheck(r)
	counts := make(map[handler.PartitionKey]int)
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			counts[handler.KeyOf(t.Topic, p.Partition)]++
		}
	}
	var topics handler.TopicIndex
	for i := range req.Topics {
		t := &req.Topics[i]
		at, found := len(resp.Topics), false
		if valid { // otherwise every entry fails, including duplicates
			if len(t.Partitions) == 0 {
				continue
			}
			at, found = topics.Position(t.Topic, [16]byte{}, at)
		}
		if !found {
			resp.Topics = append(resp.Topics, kmsg.ListOffsetsResponseTopic{Topic: t.Topic})
		}
		rt := &resp.Topics[at]
		for j := range t.Partitions {
			p := &t.Partitions[j]
			result := kmsg.NewListOffsetsResponseTopicPartition()
			result.Partition = p.Partition
			if key := handler.KeyOf(t.Topic, p.Partition); valid && counts[key] != 1 {
				if counts[key] == 0 {
					continue // a duplicate that already has its result
				}
				counts[key] = 0
				result.ErrorCode = kerr.InvalidRequest.Code
			} else if found, err := h.listOffset(req, t.Topic, p, leads); err != nil {
				result.ErrorCode = h.listOffsetsCode(req.Version, err, t.Topic, p.Partition)
			} else {
				result.Offset = found.Offset
				result.Timestamp = found.Timestamp
				result.LeaderEpoch = found.LeaderEpoch
			}
			rt.Partitions = append(rt.Partitions, result)
		}
	}
	return network.Respond(resp)
}

func (h *Handler) listOffset(
	req *kmsg.ListOffsetsRequest, topic string, p *kmsg.ListOffsetsRequestTopicPartition,
	leads func(handler.Replica, int32) bool,
) (partition.FoundOffset, error) {
	isolation := partition.ReadUncommitted
	switch {
	case !validIsolation(req.IsolationLevel):
		return partition.FoundOffset{}, kerr.UnknownServerError
	case req.ReplicaID == debuggingID:
		isolation = partition.ReadLocal
	case req.ReplicaID != consumerID: // as in Kafka, only consumers are isolated
		isolation = partition.ReadLogEnd
	case req.IsolationLevel == 1:
		isolation = partition.ReadCommitted
	}
	since, known := timestampVersions[p.Timestamp]
	if p.Timestamp < 0 && (!known || req.Version < since) {
		return partition.FoundOffset{}, kerr.UnsupportedVersion
	}
	replica := h.Replicas.Get(topic, p.Partition)
	if replica == nil {
		return partition.FoundOffset{}, h.NoReplicaError(topic, p.Partition)
	}
	epoch := replica.Offsets().LeaderEpoch
	found, err := replica.OffsetFor(p.Timestamp, isolation, p.CurrentLeaderEpoch)
	atEnd := p.Timestamp == partition.LatestTimestamp || p.Timestamp == partition.MaxTimestamp ||
		p.Timestamp >= 0 && found.Offset < 0
	if err == nil && atEnd && req.ReplicaID == consumerID && !leads(replica, epoch) {
		err = kerr.NotLeaderForPartition
	}
	return found, err
}

func (h *Handler) listOffsetsCode(version int16, err error, topic string, index int32) int16 {
	code := h.CodeOf(err, "topic", topic, "partition", index)
	if code == kerr.OffsetNotAvailable.Code && version < 5 {
		return kerr.LeaderNotAvailable.Code
	}
	return code
}

// HighWatermark returns the high watermark of a partition from its leader, which may be this node.
func (h *Handler) HighWatermark(ctx context.Context, topic string, index int32) (int64, error) {
	leader, epoch := h.LeaderOf(topic, index)
	p := kmsg.ListOffsetsRequestTopicPartition{
		Partition: index, CurrentLeaderEpoch: epoch, Timestamp: partition.LatestTimestamp,
	}
	req := &kmsg.ListOffsetsRequest{Version: 7, ReplicaID: consumerID}
	if leader == h.NodeID {
		found, err := h.listOffset(req, topic, &p, handler.AssumeLeader)
		return found.Offset, err
	}
	req.Topics = []kmsg.ListOffsetsRequestTopic{
		{Topic: topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{p}},
	}
	resp, err := h.Peers.Request(ctx, leader, req)
	if err == nil {
		for _, t := range resp.(*kmsg.ListOffsetsResponse).Topics {
			if len(t.Partitions) == 1 {
				return t.Partitions[0].Offset, kerr.ErrorForCode(t.Partitions[0].ErrorCode)
			}
		}
	}
	return -1, kerr.LeaderNotAvailable
}
