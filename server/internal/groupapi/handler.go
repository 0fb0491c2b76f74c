package groupapi

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/coordinator"
	"oncelog/groupcoordinator"
	"oncelog/network"
	"oncelog/server/internal/handler"
	"oncelog/sharecoordinator"
)

// A Handler serves the APIs of the group coordinator.
type Handler struct {
	*handler.Node
	Groups *coordinator.Host[*groupcoordinator.Machine]
	// VerifyOffsets ensures that a partition of the offsets topic is in the transaction, and
	// returns the guard for the append. It blocks the connection, so that later requests cannot
	// overtake the commit.
	VerifyOffsets func(req *kmsg.TxnOffsetCommitRequest, partition int32) (guard any, err error)

	ShareState *sharecoordinator.Persister
	// HighWatermark returns the high watermark of a partition from its leader.
	HighWatermark func(ctx context.Context, topic string, partition int32) (int64, error)
	// CreateTopics starts to create topics for r's sender. It returns those that the sender may not
	// create, and the failures of the last backoff, during which it does not try again.
	CreateTopics func(
		r *network.Request, topics []kmsg.CreateTopicsRequestTopic, backoff time.Duration,
	) (denied, failures []string)
}

// groupShard returns the local shard that owns a group.
func (h *Handler) groupShard(group string) (*groupcoordinator.Shard, error) {
	return h.Groups.Get(h.GroupPartition(group))
}

// namedGroupShard is like groupShard, but rejects the empty group ID. Kafka still accepts that ID
// in the APIs that predate the rule.
func (h *Handler) namedGroupShard(group string) (*groupcoordinator.Shard, error) {
	if group == "" {
		return nil, kerr.InvalidGroupID
	}
	return h.groupShard(group)
}

// respondAfterWrite is like c.Respond, but waits for at most offsets.commit.timeout.ms. It is for
// operations that wait only for the log, not for other members.
func respondAfterWrite[T any](
	h *Handler, c handler.Call[T], finish func(T, error) kmsg.Response,
) network.Pending {
	if c.Ready() {
		return c.Respond(finish)
	}
	return network.Await(func(ctx context.Context) kmsg.Response {
		ctx, cancel := context.WithTimeout(ctx, h.Duration("offsets.commit.timeout.ms"))
		defer cancel()
		return finish(c.Await(ctx))
	})
}

// heartbeat submits the heartbeat of a consumer, share or streams group. final reports whether a
// client gives up after a result. A deposed coordinator must not send such a result.
func heartbeat[T any](
	h *Handler, group string, submit func(*groupcoordinator.Shard) coordinator.Call[T],
	final func(T, error) bool, finish func(T, error) kmsg.Response,
) network.Pending {
	shard, err := h.groupShard(group)
	if err != nil {
		return handler.Call[T]{Err: err}.Respond(finish)
	}
	call := handler.Call[T]{Op: submit(shard), Final: final}
	leadership := &handler.Confirmer{Node: h.Node}
	call.Confirm = leadership.Later(cluster.ConsumerOffsets, shard.Partition, shard.Epoch)
	return respondAfterWrite(h, call, finish)
}

// changeShareOffsets submits a request that changes some topics of a share group. bare returns a
// response without topics.
func changeShareOffsets[Req kmsg.Request, Resp responsePointer](
	h *Handler, req Req, group string, topics int,
	submit func(*groupcoordinator.Shard, Req) coordinator.Call[Resp],
	bare func(code int16, message *string) Resp,
) network.Pending {
	shard, err := h.shareGroupShard(group)
	call := handler.Call[Resp]{Err: err}
	if err == nil && topics > 0 {
		call.Op = submit(shard, req)
	}
	return call.Respond(finisher(req, func(err error) Resp { return bare(h.shareError(err)) }))
}

type responsePointer interface {
	comparable
	kmsg.Response
}

// finisher returns the function that completes the response to req. It calls otherwise if the
// operation has returned none.
func finisher[R responsePointer](
	req kmsg.Request, otherwise func(error) R,
) func(R, error) kmsg.Response {
	return func(resp R, err error) kmsg.Response {
		var none R
		if resp == none {
			resp = otherwise(err)
		}
		resp.SetVersion(req.GetVersion())
		return resp
	}
}
