package server

import (
	"context"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/coordinator"
	"oncelog/network"
)

// A shardCall is a coordinator operation, or the error that prevented its submission.
type shardCall[T any] struct {
	call coordinator.Call[T]
	err  error
	// confirm, if set, must succeed before a result is returned for which final reports true.
	confirm func(context.Context) error
	final   func(T, error) bool
}

// submit finds the shard that owns key and queues an operation on it. op is one of the
// coordinators' Submit functions.
func submit[Key, Shard, Arg, T any](
	find func(Key) (Shard, error), key Key, op func(Shard, Arg) coordinator.Call[T], arg Arg,
) shardCall[T] {
	shard, err := find(key)
	if err != nil {
		return shardCall[T]{err: err}
	}
	return shardCall[T]{call: op(shard, arg)}
}

// ready reports whether await would return without blocking. The zero shardCall is ready.
func (c shardCall[T]) ready() bool {
	return c.call.IsZero() ||
		c.call.Ready() && (c.confirm == nil || !c.final(c.call.Await(context.Background())))
}

// await returns the call's result. If ctx is done first, the operation may still commit, so the
// client has to find the coordinator again and retry.
func (c shardCall[T]) await(ctx context.Context) (result T, err error) {
	if c.call.IsZero() {
		return result, c.err
	}
	got, err := c.call.Await(ctx)
	if err != nil && err == ctx.Err() {
		return result, kerr.CoordinatorNotAvailable
	}
	if c.confirm != nil && c.final(got, err) {
		if err := c.confirm(ctx); err != nil {
			return result, err
		}
	}
	return got, err
}

// barrierWait bounds a coordinator's wait for the read barrier. It covers a controller election.
const barrierWait = 2 * time.Second

// catchUp is the read barrier with a timeout. The node must be in a cluster.
func (n *node) catchUp(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, barrierWait)
	defer cancel()
	if n.barrier(ctx) != nil {
		return kerr.CoordinatorNotAvailable
	}
	return nil
}

// imageWith returns the image, after a read barrier if it is not complete enough for r. Another
// node may have told the client of a topic that this one has not seen yet.
func (n *node) imageWith(r *network.Request, complete func(*cluster.Image) bool) *cluster.Image {
	if n.barrier != nil && !complete(n.image()) && r.WillBlock() == nil {
		_ = n.catchUp(r.Context()) // clients retry the errors for unknown topics
	}
	return n.image()
}

// A confirmer checks this node's leaderships for one request, as of a single read barrier. A paused
// or isolated node would otherwise answer from state that its successor has changed.
type confirmer struct {
	node *node
	once sync.Once
	err  error // of the barrier
}

// check returns nil if this node leads a partition at epoch. The first call waits for the barrier.
func (c *confirmer) check(ctx context.Context, topic string, index, epoch int32) error {
	if c.once.Do(func() { c.err = c.node.catchUp(ctx) }); c.err != nil {
		return c.err
	}
	if leader, latest := c.node.leaderOf(topic, index); leader != c.node.nodeID || latest != epoch {
		return kerr.NotCoordinator
	}
	return nil
}

// later returns check for a shardCall.
func (c *confirmer) later(topic string, index, epoch int32) func(context.Context) error {
	return func(ctx context.Context) error { return c.check(ctx, topic, index, epoch) }
}

// leadershipCheck returns a confirmer's check for a handler that blocks r's connection.
func (n *node) leadershipCheck(r *network.Request) func(topic string, index, epoch int32) bool {
	c := &confirmer{node: n}
	return func(topic string, index, epoch int32) bool {
		return r.WillBlock() == nil && c.check(r.Context(), topic, index, epoch) == nil
	}
}

// respond returns a Pending whose response finish builds from the call's result.
func (c shardCall[T]) respond(finish func(T, error) kmsg.Response) network.Pending {
	if c.ready() {
		return network.Respond(finish(c.await(context.Background())))
	}
	return network.Await(func(ctx context.Context) kmsg.Response { return finish(c.await(ctx)) })
}

// respondAfterAll returns a Pending for finish, which awaits the calls. If all are ready, finish
// runs immediately.
func respondAfterAll[T any](
	calls []shardCall[T], finish func(context.Context) kmsg.Response,
) network.Pending {
	for _, c := range calls {
		if !c.ready() {
			return network.Await(finish)
		}
	}
	return network.Respond(finish(context.Background()))
}
