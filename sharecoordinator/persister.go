package sharecoordinator

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/coordinator"
	"oncelog/protocol"
)

const (
	// Bounds of the exponential backoff between attempts. A change of the metadata ends it early.
	minBackoff = 5 * time.Millisecond
	maxBackoff = time.Second

	// attemptTimeout bounds one request to another node. It exceeds that node's own timeouts.
	attemptTimeout = 10 * time.Second
)

// PersisterOptions configures a Persister. The functions must be safe for concurrent use.
type PersisterOptions struct {
	NodeID int32
	Host   *coordinator.Host[*Machine]

	// StatePartitions returns the number of partitions of the state topic, or 0 if it is missing.
	StatePartitions func() int32
	// CreateTopic creates the state topic and waits until this node knows it.
	CreateTopic func(ctx context.Context) error
	// Leader returns the node that leads a partition of the state topic, or -1.
	Leader func(partition int32) int32
	// Partitions is Options.Partitions.
	Partitions func(topicID [16]byte) int32
	// Changed returns a channel that is closed at the next change of the metadata.
	Changed func() <-chan struct{}
	// Send sends a request to another node.
	Send func(ctx context.Context, node int32, req kmsg.Request) (kmsg.Response, error)
	// Confirm returns nil if this node leads a partition of the state topic at epoch, as of a read
	// barrier that begins during the call. It is nil on a single node.
	Confirm func(ctx context.Context, partition, epoch int32) error
}

// A Persister reads and writes the state of share partitions, wherever their coordinators are. It
// is safe for concurrent use.
//
// Its methods retry until the coordinator decides or ctx is done. In the second case the error
// wraps COORDINATOR_NOT_AVAILABLE, and the request may still take effect. All errors of a
// coordinator wrap kerr sentinels.
type Persister struct{ options PersisterOptions }

// NewPersister returns a Persister. It has no goroutines of its own.
func NewPersister(o PersisterOptions) *Persister { return &Persister{o} }

// Initialize replaces the state of a key with one that starts at an offset, or at -1 for the
// group's reset policy. It does nothing if the key is at stateEpoch already.
func (p *Persister) Initialize(ctx context.Context, k Key, stateEpoch int32, start int64) error {
	s := State{StateEpoch: stateEpoch, StartOffset: start}
	_, err := p.do(ctx, &Request{OpInitialize, k, s})
	return err
}

// Read returns the state of a key and fences earlier leaders. The CompleteCount is -1, because it
// follows from the batches.
func (p *Persister) Read(ctx context.Context, k Key, leaderEpoch int32) (State, error) {
	return p.do(ctx, &Request{OpRead, k, State{LeaderEpoch: leaderEpoch}})
}

// Write merges s into the state of a key. The caller may reuse s.Batches afterwards.
func (p *Persister) Write(ctx context.Context, k Key, s State) error {
	s.Batches = slices.Clone(s.Batches) // the shard may use them after ctx is done
	_, err := p.do(ctx, &Request{OpWrite, k, s})
	return err
}

// Delete removes the state of a key, if it has any.
func (p *Persister) Delete(ctx context.Context, k Key) error {
	_, err := p.do(ctx, &Request{Op: OpDelete, Key: k})
	return err
}

// Summary returns the state of a key without its batches. A key without state starts at -1.
func (p *Persister) Summary(ctx context.Context, k Key) (State, error) {
	return p.do(ctx, &Request{Op: OpSummary, Key: k})
}

func (p *Persister) do(ctx context.Context, r *Request) (State, error) {
	for backoff := minBackoff; ; backoff = min(2*backoff, maxBackoff) {
		state, err := p.attempt(ctx, r)
		if !retriable(err) {
			return state, err
		}
		select {
		case <-time.After(backoff):
		case <-p.options.Changed():
		case <-ctx.Done():
		}
		if ctx.Err() != nil {
			return State{}, unavailable(err)
		}
	}
}

func unavailable(cause error) error {
	return fmt.Errorf("%w: %w", kerr.CoordinatorNotAvailable, cause)
}

func (p *Persister) attempt(ctx context.Context, r *Request) (State, error) {
	o := &p.options
	partitions := o.StatePartitions()
	if partitions == 0 {
		if err := o.CreateTopic(ctx); err != nil {
			return State{}, unavailable(err)
		}
		partitions = o.StatePartitions()
		if partitions == 0 {
			return State{}, kerr.CoordinatorNotAvailable
		}
	}
	partition := protocol.CoordinatorPartition(r.Key.String(), partitions)
	leader := o.Leader(partition)
	switch {
	case leader == o.NodeID:
		return p.submit(partition, r).Await(ctx)
	case leader < 0:
		return State{}, kerr.CoordinatorNotAvailable
	}
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	ctx, stop := coordinator.While(ctx, o.Changed,
		func() bool { return o.Leader(partition) == leader })
	defer stop()
	resp, err := o.Send(ctx, leader, r.wire())
	if err != nil {
		return State{}, unavailable(err)
	}
	return r.result(resp)
}
