package faults

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/cluster"
	"oncelog/coordinator"
	"oncelog/groupcoordinator"
	"oncelog/protocol"
	"oncelog/txncoordinator"
)

const (
	eventTimeout = time.Minute
	// maxOffset keeps the clock within the range of a monotonic time.
	maxOffset = 100 * 365 * 24 * time.Hour
)

// A step is the part of an event that one node carries out.
type step struct {
	Action  action
	Subject subject
	By      time.Duration
}

type action string

const (
	advance   action = "advance" // move the clock, and run the due timers
	timeOut   action = "timeOut" // at the transaction's coordinator
	elect     action = "elect"   // at the active controller
	settle    action = "settle"  // apply the election, and load the coordinators
	reelected action = "stayed"  // at a coordinator that was re-elected
)

// AdvanceTime moves the clocks of all live nodes forward, and blocks until all expired timers have
// run.
func (in *Injector) AdvanceTime(ctx context.Context, by time.Duration) error {
	if err := in.checkJump(by); err != nil {
		return err
	}
	return in.withNode(ctx, func(ctx context.Context, n *attachedNode) error {
		return n.runEverywhere(ctx, step{Action: advance, By: by})
	})
}

func (in *Injector) checkJump(by time.Duration) error {
	if by <= 0 || by > maxOffset-in.clock.Offset() {
		return errors.New("time jumps only forward, and by at most 100 years in all")
	}
	return nil
}

// TimeOutTransaction aborts an open transaction as its timeout would, and returns when its markers
// are written.
func (in *Injector) TimeOutTransaction(ctx context.Context, id string) error {
	return in.withNode(ctx, func(ctx context.Context, n *attachedNode) error {
		of := subject{txnKind: id}
		at, err := n.locate(ctx, of)
		if err != nil {
			return err
		}
		return n.runAt(ctx, at.leader, step{Action: timeOut, Subject: of})
	})
}

// MoveGroupCoordinator moves the group's coordinator to the next in-sync replica, or reloads it on
// the same node if there is no other. It returns the new coordinator.
func (in *Injector) MoveGroupCoordinator(ctx context.Context, group string) (int32, error) {
	return in.move(ctx, subject{groupKind: group})
}

// MoveTransactionCoordinator is like [Injector.MoveGroupCoordinator] for a transactional id.
func (in *Injector) MoveTransactionCoordinator(ctx context.Context, id string) (int32, error) {
	return in.move(ctx, subject{txnKind: id})
}

func (in *Injector) move(ctx context.Context, of subject) (node int32, err error) {
	err = in.withNode(ctx, func(ctx context.Context, n *attachedNode) error {
		from, err := n.locate(ctx, of)
		if err != nil {
			return err
		}
		if err := n.runAt(ctx, n.controller(), step{Action: elect, Subject: of}); err != nil {
			return err
		}
		if err := n.runEverywhere(ctx, step{Action: settle}); err != nil {
			return err
		}
		to, err := n.locate(ctx, of)
		node = to.leader
		if err != nil || node != from.leader {
			return err
		}
		return n.runAt(ctx, node, step{Action: reelected, Subject: of})
	})
	return node, err
}

func (n *attachedNode) controller() int32 {
	if m := n.Controller.Member(); m != nil {
		return m.Leader()
	}
	return n.ID
}

// A location is the partition that holds the state of a group or a transactional id.
type location struct {
	topic         string
	index, leader int32
}

func (n *attachedNode) locate(ctx context.Context, of subject) (location, error) {
	topic := cluster.ConsumerOffsets
	kind := groupKind
	if of[groupKind] == "" {
		topic = cluster.TransactionState
		kind = txnKind
	}
	if of[kind] == "" {
		return location{}, errors.New("the group or transactional id is empty")
	}
	if err := n.Settle(ctx); err != nil {
		return location{}, err
	}
	if t := n.Controller.Image().Topic(topic); t != nil {
		index := protocol.CoordinatorPartition(of[kind], int32(len(t.Partitions)))
		if leader := t.Partitions[index].Leader; leader >= 0 {
			return location{topic, index, leader}, nil
		}
	}
	return location{}, fmt.Errorf("%s %.80q has no coordinator yet: let a client use it first",
		kindNames[kind], of[kind])
}

func (n *attachedNode) runEverywhere(ctx context.Context, s step) (failed error) {
	if err := n.Settle(ctx); err != nil {
		return err
	}
	for _, b := range n.Controller.Image().Brokers() {
		if !b.Fenced {
			failed = cmp.Or(failed, n.runAt(ctx, b.ID, s))
		}
	}
	return failed
}

func (n *attachedNode) run(ctx context.Context, s step) error {
	switch s.Action {
	case advance:
		if err := n.in.checkJump(s.By); err != nil {
			return err
		}
		return n.advance(ctx, s.By)
	case timeOut:
		return n.timeOut(ctx, s.Subject)
	case elect:
		at, err := n.locate(ctx, s.Subject)
		if err != nil {
			return err
		}
		return n.Controller.MoveLeader(ctx, at.topic, at.index)
	case settle:
		return n.settle(ctx)
	case reelected:
		n.in.noteMove(s.Subject)
		return nil
	}
	return fmt.Errorf("node %d does not support the step %.80q", n.ID, s.Action)
}

func (n *attachedNode) settle(ctx context.Context) error {
	if err := n.Settle(ctx); err != nil {
		return err
	}
	if _, err := n.Groups.Loaded(ctx); err != nil {
		return err
	}
	_, err := n.Transactions.Loaded(ctx)
	return err
}

func (n *attachedNode) timeOut(ctx context.Context, of subject) error {
	at, err := n.locate(ctx, of)
	if err == nil {
		err = n.Transactions.AwaitLoaded(ctx, at.index)
	}
	if err != nil {
		return err
	}
	shard, err := n.Transactions.Get(at.index)
	if err == nil {
		_, err = txncoordinator.SubmitTimeOut(shard, of[txnKind]).Await(ctx)
	}
	if errors.Is(err, kerr.InvalidTxnState) {
		return fmt.Errorf("%.80q has no open transaction: one opens with its first record or "+
			"offset, so flush the producer first", of[txnKind])
	}
	if err != nil {
		return err
	}
	return txncoordinator.AwaitCompletions(ctx, shard, eventTimeout)
}

// advance moves the clock and runs the due timers. Log cleanup comes last, because an abort may
// free records for compaction.
func (n *attachedNode) advance(ctx context.Context, by time.Duration) error {
	if err := n.settle(ctx); err != nil { // a load after the jump would restart its sessions
		return err
	}
	n.in.clock.Advance(by)
	err := eachShard(ctx, n.Transactions, func(s *txncoordinator.Shard) error {
		txncoordinator.SweepNow(s)
		return txncoordinator.AwaitCompletions(ctx, s, eventTimeout)
	})
	if err == nil {
		err = eachShard(ctx, n.Groups, func(s *groupcoordinator.Shard) error {
			groupcoordinator.SweepNow(s)
			return s.CatchUp(ctx)
		})
	}
	if err == nil {
		n.SharePartitions.CatchUp()
		err = eachShard(ctx, n.ShareState, nil)
	}
	if err == nil && n.controller() == n.ID {
		err = n.Controller.SweepTokens(ctx)
	}
	if err == nil {
		err = n.Replicas.CatchUp(ctx)
	}
	return err
}

// eachShard runs the timers of each shard that are due, followed by then unless that is nil.
func eachShard[M coordinator.Machine](
	ctx context.Context, h *coordinator.Host[M], then func(*coordinator.Shard[M]) error,
) error {
	shards, err := h.Loaded(ctx)
	for _, s := range shards {
		err = s.CatchUp(ctx)
		if err == nil && then != nil {
			err = then(s)
		}
		if err != nil {
			break
		}
	}
	return err
}
