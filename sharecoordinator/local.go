package sharecoordinator

import (
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/coordinator"
	"oncelog/protocol"
)

// A Call is a request that was submitted to a coordinator on this node.
type Call struct {
	persister *Persister
	request   *Request
	shard     *Shard
	result    coordinator.Call[State]
	err       error // prevented the submission
}

// Submit queues r on this node's coordinator of its key. It does not retry or forward. The batches
// of r must not change afterwards.
func (p *Persister) Submit(r Request) Call {
	partitions := p.options.StatePartitions()
	if partitions == 0 {
		return Call{err: kerr.NotCoordinator}
	}
	return p.submit(protocol.CoordinatorPartition(r.Key.String(), partitions), &r)
}

func (p *Persister) submit(partition int32, r *Request) Call {
	shard, err := p.options.Host.Get(partition)
	if err != nil {
		return Call{err: err}
	}
	op := func(m *Machine, now time.Time, to coordinator.Token) coordinator.Output {
		return m.Do(now, to, r)
	}
	return Call{p, r, shard, coordinator.Submit[State](shard, op), nil}
}

// Await returns the result, once it is committed and known to come from the current coordinator. If
// ctx is done first, the request may still take effect.
func (c Call) Await(ctx context.Context) (State, error) {
	if c.err != nil {
		return State{}, c.err
	}
	o := &c.persister.options
	state, err := c.result.Await(ctx)
	switch {
	case err != nil && err == ctx.Err():
		return State{}, kerr.CoordinatorNotAvailable
	case o.Confirm == nil, err == nil && c.request.Op == OpWrite, retriable(err):
		return state, err
	}
	if err := o.Confirm(ctx, c.shard.Partition, c.shard.Epoch); err != nil {
		return State{}, err
	}
	if errors.Is(err, kerr.UnknownTopicOrPartition) &&
		c.request.Partition < o.Partitions(c.request.TopicID) {
		return State{}, kerr.CoordinatorNotAvailable // this node's metadata was behind
	}
	return state, err
}

// retriable reports whether a request may succeed later or at another coordinator.
func retriable(err error) bool {
	return errors.Is(err, kerr.NotCoordinator) || errors.Is(err, kerr.CoordinatorNotAvailable) ||
		errors.Is(err, kerr.CoordinatorLoadInProgress)
}

// SubmitForgetDeletedTopics queues [Machine.ForgetDeletedTopics].
func SubmitForgetDeletedTopics(s *Shard) {
	s.Tell(func(m *Machine, _ time.Time) coordinator.Output { return m.ForgetDeletedTopics() })
}
