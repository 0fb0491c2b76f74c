package txnapi

import (
	"context"
	"log/slog"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/controlmarkers"
	"oncelog/coordinator"
	"oncelog/network"
	"oncelog/partition"
	"oncelog/protocol"
	"oncelog/server/internal/handler"
	"oncelog/txncoordinator"
)

// WriteTxnMarkers (27), versions 1 and 2.
//
// Behavior
//   - Appends transaction markers to partitions that this broker leads, and responds when all are
//     committed.
//   - Partitions fail individually: UNKNOWN_TOPIC_OR_PARTITION without a local replica,
//     NOT_LEADER_OR_FOLLOWER on a follower, and INVALID_PRODUCER_EPOCH or
//     TRANSACTION_COORDINATOR_FENCED for a stale marker.
//   - The response has one result per producer and partition. It omits markers without partitions.
//   - Markers for __consumer_offsets and __transaction_state go through the partition's
//     coordinator. They get NOT_LEADER_OR_FOLLOWER unless it is loaded.
//   - A negative producer ID, epoch or transaction version is UNKNOWN_SERVER_ERROR.
//
// Version notes: v1 is flexible and the oldest in Kafka 4. v2 adds the transaction version, which
// determines the stale producer epochs (KIP-1228). Transaction versions above 2 are treated as 2.
//
// Where we differ
//   - A client's marker that would exceed max.producer.ids is POLICY_VIOLATION.
//   - Another node's request has a protocol.MarkerStamp, which shortens the wait. If the request is
//     late, its partitions get NOT_LEADER_OR_FOLLOWER. It also has topic IDs, and a replica with a
//     different ID is unknown.

// A MarkerWriter writes transaction markers, both for WriteTxnMarkers and for this node's
// txncoordinator.Sender.
type MarkerWriter struct {
	*handler.Node
	Replicas     *partition.LogDirs
	Coordinators *handler.Coordinators

	gate txncoordinator.Gate
}

func (mw *MarkerWriter) WriteTxnMarkers(
	r *network.Request, req *kmsg.WriteTxnMarkersRequest,
) network.Pending {
	if mw.Mirroring() {
		return network.Respond(handler.ErrorResponse(req, kerr.NotEnoughReplicas.Code))
	}
	origin := partition.OriginClient
	if len(mw.Image().Brokers()) > 1 && mw.IsBroker(r) {
		// The marker may be another broker's, and would retry forever.
		origin = partition.OriginCoordinator
	}
	var resp *kmsg.WriteTxnMarkersResponse
	var wait func(context.Context) *kmsg.WriteTxnMarkersResponse
	stamp, stamped := protocol.MarkerStampOf(req)
	if !stamped || origin == partition.OriginClient {
		resp, wait = mw.writeMarkers(req, origin, mw.RequestTimeout())
	} else if b := mw.Image().Broker(stamp.Node); b == nil || b.Epoch < stamp.BrokerEpoch ||
		!mw.gate.Admit(stamp, func() { resp, wait = mw.writeMarkers(req, origin, stamp.Wait) }) {
		return network.Respond(handler.ErrorResponse(req, kerr.NotLeaderForPartition.Code))
	}
	if resp != nil {
		return network.Respond(resp)
	}
	return network.Await(func(ctx context.Context) kmsg.Response {
		if resp := wait(ctx); resp != nil {
			return resp
		}
		return nil
	})
}

// A markerWrite is the append of one marker to one partition.
type markerWrite struct {
	producerID int64
	topic      string
	index      int32
	code       int16

	call      coordinator.Call[struct{}] // set while a coordinator writes the marker
	partition *partition.Partition       // set while a direct append is uncommitted
	commit    partition.Wait             // for that append
}

func (w *markerWrite) pending() bool { return !w.call.IsZero() || w.partition != nil }

// WriteLocal writes the markers of this node's coordinator; see txncoordinator.SenderOptions.
func (mw *MarkerWriter) WriteLocal(
	req *kmsg.WriteTxnMarkersRequest,
) (*kmsg.WriteTxnMarkersResponse, func(context.Context) *kmsg.WriteTxnMarkersResponse) {
	return mw.writeMarkers(req, partition.OriginCoordinator, mw.RequestTimeout())
}

// writeMarkers appends the markers of req. If all are already committed, it returns the response.
// Otherwise it returns a function that waits up to timeout for the response, and returns nil if its
// context is done first.
func (mw *MarkerWriter) writeMarkers(
	req *kmsg.WriteTxnMarkersRequest, origin partition.Origin, timeout time.Duration,
) (*kmsg.WriteTxnMarkersResponse, func(context.Context) *kmsg.WriteTxnMarkersResponse) {
	now := mw.Clock.Now()
	var writes []markerWrite
	waits := false
	for i := range req.Markers {
		m := &req.Markers[i]
		seen := make(map[handler.PartitionKey]bool)
		for _, t := range m.Topics {
			epochs := protocol.MarkerEpochsOf(&t)
			id, ok := protocol.TopicIDOf(&t.UnknownTags)
			if !ok {
				id = mw.TopicID(t.Topic)
			}
			for j, p := range t.Partitions {
				if seen[handler.KeyOf(t.Topic, p)] {
					continue
				}
				seen[handler.KeyOf(t.Topic, p)] = true
				w := mw.writeMarker(m, t.Topic, id, p, epochs.At(j), origin, now)
				waits = waits || w.pending()
				writes = append(writes, w)
			}
		}
	}
	if !waits {
		return markersResponse(req, writes), nil
	}
	return nil, func(ctx context.Context) *kmsg.WriteTxnMarkersResponse {
		bounded, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		for i := range writes {
			if writes[i].pending() {
				mw.awaitMarker(bounded, &writes[i])
			}
		}
		if ctx.Err() != nil {
			return nil
		}
		return markersResponse(req, writes)
	}
}

// markersResponse groups the results by producer and topic. The last marker for a partition wins.
func markersResponse(
	req *kmsg.WriteTxnMarkersRequest, writes []markerWrite,
) *kmsg.WriteTxnMarkersResponse {
	type producerTopic struct {
		producerID int64
		topic      string
	}
	type producerPartition struct {
		producerTopic
		index int32
	}
	producers := make(map[int64]int)
	topics := make(map[producerTopic]int)
	partitions := make(map[producerPartition]int)
	resp := req.ResponseKind().(*kmsg.WriteTxnMarkersResponse)
	for i := range writes {
		w := &writes[i]
		at, ok := producers[w.producerID]
		if !ok {
			at = len(resp.Markers)
			producers[w.producerID] = at
			resp.Markers = append(resp.Markers, kmsg.WriteTxnMarkersResponseMarker{
				ProducerID: w.producerID,
			})
		}
		producer := &resp.Markers[at]
		t := producerTopic{w.producerID, w.topic}
		at, ok = topics[t]
		if !ok {
			at = len(producer.Topics)
			topics[t] = at
			producer.Topics = append(producer.Topics,
				kmsg.WriteTxnMarkersResponseMarkerTopic{Topic: w.topic})
		}
		topic := &producer.Topics[at]
		at, ok = partitions[producerPartition{t, w.index}]
		if !ok {
			at = len(topic.Partitions)
			partitions[producerPartition{t, w.index}] = at
			topic.Partitions = append(topic.Partitions,
				kmsg.WriteTxnMarkersResponseMarkerTopicPartition{Partition: w.index})
		}
		topic.Partitions[at].ErrorCode = w.code
	}
	return resp
}

// writeMarker appends one marker at leaderEpoch, or at any epoch if that is -1. If the result is
// pending, the caller must pass it to awaitMarker.
func (mw *MarkerWriter) writeMarker(
	m *kmsg.WriteTxnMarkersRequestMarker, topic string, id [16]byte, index, leaderEpoch int32,
	origin partition.Origin, now time.Time,
) markerWrite {
	w := markerWrite{producerID: m.ProducerID, topic: topic, index: index}
	p := mw.Replicas.Get(topic, index)
	switch {
	case p == nil, p.TopicID() != id && p.Err() == nil: // an offline replica may lack its ID
		w.code = kerr.UnknownTopicOrPartition.Code
		return w
	case m.ProducerID < 0 || m.ProducerEpoch < 0 || m.TransactionVersion < 0:
		w.code = kerr.UnknownServerError.Code
		return w
	case origin == partition.OriginClient:
		if err := p.CheckProducerLimit(m.ProducerID, now); err != nil {
			w.code = mw.CodeOf(err, "topic", topic, "partition", index)
			return w
		}
	}
	if cluster.IsInternal(topic) {
		c := mw.Coordinators.SubmitMarker(topic, index, leaderEpoch, coordinator.Marker{
			Marker: controlmarkers.Marker{
				Commit: m.Committed, CoordinatorEpoch: m.CoordinatorEpoch,
			},
			ProducerID: m.ProducerID, ProducerEpoch: m.ProducerEpoch,
			TransactionVersion: int16(m.TransactionVersion),
		})
		if c.Err != nil {
			w.code = kerr.NotLeaderForPartition.Code
			return w
		}
		w.call = c.Op
		if c.Ready() {
			mw.awaitMarker(context.Background(), &w)
		}
		return w
	}
	if leaderEpoch < 0 { // the wait needs the epoch of the append
		leaderEpoch = p.Offsets().LeaderEpoch
	}
	last, err := p.WriteMarker(partition.MarkerRequest{
		ProducerID: m.ProducerID, Epoch: m.ProducerEpoch, CoordinatorEpoch: m.CoordinatorEpoch,
		Commit: m.Committed, TransactionVersion: int16(m.TransactionVersion),
		ExpectEpoch: leaderEpoch, Now: now,
	})
	w.commit = partition.Wait{LeaderEpoch: leaderEpoch, Offset: last + 1}
	if err != nil {
		w.code = mw.CodeOf(err, "topic", topic, "partition", index)
	} else if !p.Leader().Reached(w.commit) {
		w.partition = p
	}
	return w
}

// awaitMarker blocks until a pending marker is committed, and sets its code.
func (mw *MarkerWriter) awaitMarker(ctx context.Context, w *markerWrite) {
	var err error
	if !w.call.IsZero() {
		_, err = w.call.Await(ctx)
	} else {
		err = w.partition.Leader().Await(ctx, w.commit)
	}
	w.call = coordinator.Call[struct{}]{}
	w.partition = nil
	w.code = mw.CodeOf(err)
	switch w.code {
	case kerr.NotCoordinator.Code, kerr.CoordinatorLoadInProgress.Code,
		kerr.CoordinatorNotAvailable.Code:
		w.code = kerr.NotLeaderForPartition.Code
	}
}

// Destination returns the live leader of a partition, or -1 if it has none.
func (mw *MarkerWriter) Destination(topic string, index int32) (broker int32, exists bool) {
	im := mw.Image()
	t := im.Topic(topic)
	if !handler.HasPartition(t, index) {
		return -1, false
	}
	b := im.Broker(t.Partitions[index].Leader)
	if b == nil || b.Fenced {
		return -1, true
	}
	return b.ID, true
}

// WriteRemote sends markers to another broker.
func (mw *MarkerWriter) WriteRemote(
	ctx context.Context, broker int32, req *kmsg.WriteTxnMarkersRequest,
) (*kmsg.WriteTxnMarkersResponse, error) {
	resp, err := mw.Peers.Request(ctx, broker, req)
	if err != nil {
		mw.Log.Debug("cannot send transaction markers",
			slog.Int("broker", int(broker)), slog.Any("error", err))
		return nil, err
	}
	return resp.(*kmsg.WriteTxnMarkersResponse), nil
}
