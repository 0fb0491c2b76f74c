package handler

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

// A Call is a coordinator operation, or the error that prevented its submission.
type Call[T any] struct {
	Op  coordinator.Call[T]
	Err error
	// Confirm, if set, must succeed before a result is returned for which Final reports true.
	Confirm func(context.Context) error
	Final   func(T, error) bool
}

// Submit finds the shard that owns key and queues an operation on it. op is one of the
// coordinators' Submit functions.
func Submit[Key, Shard, Arg, T any](
	find func(Key) (Shard, error), key Key, op func(Shard, Arg) coordinator.Call[T], arg Arg,
) Call[T] {
	shard, err := find(key)
	if err != nil {
		return Call[T]{Err: err}
	}
	return Call[T]{Op: op(shard, arg)}
}

// Ready reports whether Await would return without blocking. The zero Call is ready.
func (c Call[T]) Ready() bool {
	return c.Op.IsZero() ||
		c.Op.Ready() && (c.Confirm == nil || !c.Final(c.Op.Await(context.Background())))
}

// Await returns the call's result. If ctx is done first, the operation may still commit, so the
// client has to find the coordinator again and retry.
func (c Call[T]) Await(ctx context.Context) (result T, err error) {
	if c.Op.IsZero() {
		return result, c.Err
	}
	got, err := c.Op.Await(ctx)
	if err != nil && err == ctx.Err() {
		return result, kerr.CoordinatorNotAvailable
	}
	if c.Confirm != nil && c.Final(got, err) {
		if err := c.Confirm(ctx); err != nil {
			return result, err
		}
	}
	return got, err
}

// ReplicationWait bounds how long a coordinator in a cluster holds a reply for the high watermark.
// The client then looks for the coordinator again, which may have moved.
const ReplicationWait = 5 * time.Second

// CollectWait bounds how long a scrape of the metrics waits for a coordinator.
const CollectWait = time.Second

// barrierWait bounds a coordinator's wait for the read barrier. It covers a controller election.
const barrierWait = 2 * time.Second

// CatchUp is the read barrier with a timeout.
func (n *Node) CatchUp(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, barrierWait)
	defer cancel()
	if n.Barrier(ctx) != nil {
		return kerr.CoordinatorNotAvailable
	}
	return nil
}

// ImageWith returns the image, after a read barrier if it is not complete enough for r. Another
// node may have told the client of a topic that this one has not seen yet.
func (n *Node) ImageWith(r *network.Request, complete func(*cluster.Image) bool) *cluster.Image {
	if !complete(n.Image()) && r.WillBlock() == nil {
		_ = n.CatchUp(r.Context()) // clients retry the errors for unknown topics
	}
	return n.Image()
}

// A Confirmer checks this node's leaderships for one request, as of a single read barrier. A paused
// or isolated node would otherwise answer from state that its successor has changed.
type Confirmer struct {
	Node *Node
	once sync.Once
	err  error // of the barrier
}

// Check returns nil if this node leads a partition at epoch. The first call waits for the barrier.
func (c *Confirmer) Check(ctx context.Context, topic string, index, epoch int32) error {
	c.once.Do(func() { c.err = c.Node.CatchUp(ctx) })
	if c.err != nil {
		return c.err
	}
	if leader, latest := c.Node.LeaderOf(topic, index); leader != c.Node.NodeID || latest != epoch {
		return kerr.NotCoordinator
	}
	return nil
}

// Later returns Check for a Call.
func (c *Confirmer) Later(topic string, index, epoch int32) func(context.Context) error {
	return func(ctx context.Context) error { return c.Check(ctx, topic, index, epoch) }
}

// Leads reports whether this node leads a replica's partition at epoch, in the same topic. The
// first call waits for the barrier.
func (c *Confirmer) Leads(ctx context.Context, p Replica, epoch int32) bool {
	return c.Check(ctx, p.Topic(), p.Index(), epoch) == nil &&
		c.Node.TopicID(p.Topic()) == p.TopicID()
}

// A Replica is a local replica of a partition.
type Replica interface {
	Topic() string
	TopicID() [16]byte
	Index() int32
}

// AssumeLeader replaces a LeadershipCheck where no confirmation is needed.
func AssumeLeader(Replica, int32) bool { return true }

// LeadershipCheck returns a Confirmer's Leads for a handler that blocks r's connection.
func (n *Node) LeadershipCheck(r *network.Request) func(p Replica, epoch int32) bool {
	c := &Confirmer{Node: n}
	return func(p Replica, epoch int32) bool {
		return r.WillBlock() == nil && c.Leads(r.Context(), p, epoch)
	}
}

// Respond returns a Pending whose response finish builds from the call's result.
func (c Call[T]) Respond(finish func(T, error) kmsg.Response) network.Pending {
	if c.Ready() {
		return network.Respond(finish(c.Await(context.Background())))
	}
	return network.Await(func(ctx context.Context) kmsg.Response { return finish(c.Await(ctx)) })
}

// RespondAfterAll returns a Pending for finish, which awaits the calls. If all are ready, finish
// runs immediately.
func RespondAfterAll[T any](
	calls []Call[T], finish func(context.Context) kmsg.Response,
) network.Pending {
	for _, c := range calls {
		if !c.Ready() {
			return network.Await(finish)
		}
	}
	return network.Respond(finish(context.Background()))
}
