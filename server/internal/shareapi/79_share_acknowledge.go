package shareapi

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/network"
	"oncelog/protocol"
	"oncelog/server/internal/handler"
	"oncelog/sharepartition"
)

// ShareAcknowledge (79), versions 1 and 2.
//
// Behavior
//   - Continues or ends a share session, but never opens one.
//   - Applies all of a partition's acknowledgements or none, and responds when they are stored.
//   - Ending the session releases the member's other records.
//   - A request that asks for protocol.QueueCounts needs no session and changes no record.
//
// Version notes: v2 adds renewals (KIP-1222).

func (d *Delivery) ShareAcknowledge(
	r *network.Request, req *kmsg.ShareAcknowledgeRequest,
) network.Pending {
	x := &exchange{d: d, request: r}
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			i := x.entry(sharepartition.TopicPartition{TopicID: t.TopicID, Index: p.Partition})
			for _, b := range p.AcknowledgementBatches {
				x.entries[i].acks = append(x.entries[i].acks, sharepartition.Acknowledgement{
					First: b.FirstOffset, Last: b.LastOffset, Types: b.AcknowledgeTypes,
				})
			}
		}
	}
	if protocol.AsksQueueCounts(req) && req.GroupID != nil {
		return network.Await(func(ctx context.Context) kmsg.Response { return x.count(ctx, req) })
	}
	if err := x.continueSession(req); err != nil {
		return network.Respond(
			&kmsg.ShareAcknowledgeResponse{Version: req.Version, ErrorCode: handler.ErrorCode(err)})
	}
	pending := false
	for i := range x.entries {
		pending = x.acknowledge(&x.entries[i], req.IsRenewAck) || pending
	}
	if req.ShareSessionEpoch == sharepartition.ClosingEpoch {
		x.session.End()
	}
	finish := func(ctx context.Context) kmsg.Response {
		x.awaitReceipts(ctx)
		return x.acknowledgeResponse(req.Version, nil)
	}
	if pending {
		return network.LongPoll(finish) // the write may need request memory on another node
	}
	return network.Respond(finish(r.Context()))
}

func (x *exchange) continueSession(req *kmsg.ShareAcknowledgeRequest) (err error) {
	if err := x.d.checkSender(req.GroupID, req.MemberID); err != nil {
		return err
	}
	if req.ShareSessionEpoch == sharepartition.OpeningEpoch {
		return kerr.InvalidShareSessionEpoch
	}
	x.settings = x.d.Groups.Settings(*req.GroupID)
	x.session, _, err = x.d.Host.Begin(sharepartition.Visit{
		Group: *req.GroupID, Member: *req.MemberID, Epoch: req.ShareSessionEpoch,
	})
	return err
}

// count serves a query for queue counts.
func (x *exchange) count(ctx context.Context, req *kmsg.ShareAcknowledgeRequest) kmsg.Response {
	ctx, cancel := context.WithTimeout(ctx, x.d.RequestTimeout()/2)
	defer cancel()
	counts := make([]protocol.QueueCounts, len(x.entries))
	for i := range x.entries {
		e := &x.entries[i]
		replica, err := x.resolve(e, kmsg.ACLOperationDescribe)
		e.ackErr = err
		if err == nil {
			counts[i], e.ackErr = x.d.Host.Counts(ctx, *req.GroupID, replica)
		}
	}
	return x.acknowledgeResponse(req.Version, counts)
}

// acknowledgeResponse returns the outcomes of the entries. counts is nil or parallel to them.
func (x *exchange) acknowledgeResponse(version int16, counts []protocol.QueueCounts) kmsg.Response {
	resp := &kmsg.ShareAcknowledgeResponse{Version: version}
	resp.AcquisitionLockTimeoutMillis = int32(x.settings.LockDuration.Milliseconds())
	var leaders endpoints
	topics := handler.TopicIndex{ByID: true}
	for i := range x.entries {
		e := &x.entries[i]
		at, found := topics.Position("", e.TopicID, len(resp.Topics))
		if !found {
			resp.Topics = append(resp.Topics,
				kmsg.ShareAcknowledgeResponseTopic{TopicID: e.TopicID})
		}
		o := x.outcome(e, e.ackErr)
		p := kmsg.ShareAcknowledgeResponseTopicPartition{
			Partition: e.Index, ErrorCode: o.code, ErrorMessage: o.message,
		}
		p.CurrentLeader.LeaderID, p.CurrentLeader.LeaderEpoch = x.hint(e, &leaders)
		if counts != nil && e.ackErr == nil {
			counts[i].Put(&p)
		}
		resp.Topics[at].Partitions = append(resp.Topics[at].Partitions, p)
	}
	for _, n := range leaders {
		resp.NodeEndpoints = append(resp.NodeEndpoints,
			kmsg.ShareAcknowledgeResponseNodeEndpoint(n))
	}
	return resp
}
