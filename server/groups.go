package server

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/groupcoordinator"
	"oncelog/network"
	"oncelog/partition"
)

// A groupHandler serves the APIs of the group coordinator.
type groupHandler struct {
	*node
	groups *groupHost

	// TxnOffsetCommit verifies its transaction with these.
	replicas *partition.LogDirs
	verifier *txnVerifier
	ctx      context.Context // canceled when the server stops
}

// groupShard returns the local shard that owns a group.
func (h *groupHandler) groupShard(group string) (*groupcoordinator.Shard, error) {
	return h.groups.Get(h.groupPartition(group))
}

// namedGroupShard is like groupShard, but rejects the empty group ID. Kafka still accepts that ID
// in the APIs that predate the rule.
func (h *groupHandler) namedGroupShard(group string) (*groupcoordinator.Shard, error) {
	if group == "" {
		return nil, kerr.InvalidGroupID
	}
	return h.groupShard(group)
}

// respondAfterWrite is like c.respond, but waits for at most offsets.commit.timeout.ms. It is for
// operations that wait only for the log, not for other members.
func respondAfterWrite[T any](
	h *groupHandler, c shardCall[T], finish func(T, error) kmsg.Response,
) network.Pending {
	if c.ready() {
		return c.respond(finish)
	}
	return network.Await(func(ctx context.Context) kmsg.Response {
		ctx, cancel := context.WithTimeout(ctx, h.duration("offsets.commit.timeout.ms"))
		defer cancel()
		return finish(c.await(ctx))
	})
}
