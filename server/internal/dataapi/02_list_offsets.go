package dataapi

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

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
//   - A search in the bucket ends with REQUEST_TIMED_OUT after the request's timeout, or else
//     remote.list.offsets.request.timeout.ms. Later requests on the connection proceed meanwhile.
//   - For a follower, the earliest offset of a tiered partition is that of its tail, and comes
//     with protocol.Producers.
//   - An invalid isolation level fails every entry with UNKNOWN_SERVER_ERROR.
//
// Version notes: v2 adds the isolation level, v4 leader epochs, v5 OFFSET_NOT_AVAILABLE (previously
// LEADER_NOT_AVAILABLE), v6 flexible encoding, v7 the maximum timestamp (KIP-734), v8 earliest
// local (KIP-405), v9 latest tiered (KIP-1005), v10 a timeout for remote storage, and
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
	valid := validIsolation(req.IsolationLevel)
	leads := h.LeadershipCheck(r)
	counts := make(map[handler.PartitionKey]int)
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			counts[handler.KeyOf(t.Topic, p.Partition)]++
		}
	}
	var topics handler.TopicIndex
	var searches []tierSearch
	for i := range req.Topics {
		t := &req.Topics[i]
		at := len(resp.Topics)
		found := false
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
			} else if found, err := h.listOffset(req, t.Topic, p, leads, localOffsets); err ==
				partition.ErrTiered {
				searches = append(searches, tierSearch{p, at, len(rt.Partitions)})
			} else {
				h.putOffset(req, t.Topic, p, &result, found, err)
			}
			rt.Partitions = append(rt.Partitions, result)
		}
	}
	if searches == nil {
		return network.Respond(resp)
	}
	return network.Await(func(ctx context.Context) kmsg.Response {
		h.searchTiers(ctx, r, req, resp, searches)
		return resp
	})
}

// A tierSearch is an entry of a request that needs the bucket, and its place in the response.
type tierSearch struct {
	request          *kmsg.ListOffsetsRequestTopicPartition
	topic, partition int
}

// maxTierSearches is the number of searches of one request that run at once.
const maxTierSearches = 8

func (h *Handler) searchTiers(
	ctx context.Context, r *network.Request, req *kmsg.ListOffsetsRequest,
	resp *kmsg.ListOffsetsResponse, searches []tierSearch,
) {
	timeout := h.Duration("remote.list.offsets.request.timeout.ms")
	if req.Version >= 10 && req.TimeoutMillis > 0 {
		timeout = time.Duration(req.TimeoutMillis) * time.Millisecond
	}
	ctx, cancel := context.WithDeadline(ctx, r.Received.Add(timeout))
	defer cancel()
	offsetFor := func(
		p *partition.Partition, timestamp int64, i partition.Isolation, epoch int32,
	) (partition.FoundOffset, error) {
		return p.Tier().OffsetFor(ctx, timestamp, i, epoch)
	}
	var searching errgroup.Group
	searching.SetLimit(maxTierSearches)
	for _, s := range searches {
		searching.Go(func() error {
			t := &resp.Topics[s.topic]
			leadership := &handler.Confirmer{Node: h.Node}
			found, err := h.listOffset(req, t.Topic, s.request,
				func(p handler.Replica, epoch int32) bool {
					return leadership.Leads(ctx, p, epoch)
				},
				offsetFor)
			h.putOffset(req, t.Topic, s.request, &t.Partitions[s.partition], found, err)
			return nil
		})
	}
	_ = searching.Wait() // the errors are in the response
}

func (h *Handler) putOffset(
	req *kmsg.ListOffsetsRequest, topic string, p *kmsg.ListOffsetsRequestTopicPartition,
	result *kmsg.ListOffsetsResponseTopicPartition, found partition.FoundOffset, err error,
) {
	if err == nil && req.ReplicaID >= 0 && p.Timestamp == partition.EarliestTimestamp {
		replica := h.Replicas.Get(topic, p.Partition)
		if replica != nil && replica.Config().Tiered {
			start, producers, failed := replica.Tier().Tail()
			err = failed
			if start > 0 {
				found.Offset = start
				found.LeaderEpoch = replica.Tier().EpochAt(start)
				producers.Put(result)
			}
		}
	}
	if err != nil {
		result.ErrorCode = h.listOffsetsCode(req.Version, err, topic, p.Partition)
		return
	}
	result.Offset = found.Offset
	result.Timestamp = found.Timestamp
	result.LeaderEpoch = found.LeaderEpoch
}

// An offsetFinder is like partition.Partition.OffsetFor.
type offsetFinder func(
	*partition.Partition, int64, partition.Isolation, int32,
) (partition.FoundOffset, error)

var localOffsets offsetFinder = (*partition.Partition).OffsetFor

func (h *Handler) listOffset(
	req *kmsg.ListOffsetsRequest, topic string, p *kmsg.ListOffsetsRequestTopicPartition,
	leads func(handler.Replica, int32) bool, offsetFor offsetFinder,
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
	found, err := offsetFor(replica, p.Timestamp, isolation, p.CurrentLeaderEpoch)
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
		found, err := h.listOffset(req, topic, &p, handler.AssumeLeader, localOffsets)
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
