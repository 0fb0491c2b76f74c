package tiered

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"golang.org/x/sync/errgroup"

	"oncelog/cluster"
	"oncelog/coordinator"
	"oncelog/groupcoordinator"
	"oncelog/internal/bucket"
	"oncelog/partition"
	"oncelog/txncoordinator"
)

const (
	backupWorkers = 16
	pollTime      = time.Second
)

// The steps of a point; see the package documentation.
type step int32

const (
	stepPin step = iota + 1
	stepHold
	stepOffsets
	stepData
	stepRelease
	stepCopy
	stepPoll // repeats until the copy is done
	stepEnd  // at any time
)

// A round is this node's part in one attempt to make a point. A step belongs to the call that has
// advanced the round to it, so a request that arrives twice cannot move the cut.
type round struct {
	id     string
	step   atomic.Int32
	logs   []*pinnedLog
	shards []heldShard
	copied atomic.Int64 // bytes

	cancel context.CancelFunc
	lease  *time.Timer   // cancels the round if the director is gone
	start  chan struct{} // closed by stepCopy
	done   chan struct{} // closed once the logs are unpinned
	err    error         // of the copy; valid after done
}

type heldShard struct {
	*txncoordinator.Shard
	commits int64
}

// A leadership is a partition at its leader epoch.
type leadership struct {
	bucket.LogID
	Epoch int32 `json:"epoch"`
}

var errOtherRound = errors.New("another point has begun")

func (s *Service) inRound() bool {
	r := s.round.Load()
	if r == nil {
		return false
	}
	select {
	case <-r.done:
		return false
	default:
		return true
	}
}

func (s *Service) takeStep(ctx context.Context, c *call, a *answer) error {
	if c.Step == stepPin {
		return s.pin(ctx, c, a)
	}
	r := s.round.Load()
	if r == nil || r.id != c.Round {
		return errOtherRound
	}
	r.lease.Reset(2 * s.RequestTimeout())
	switch {
	case c.Step == stepEnd:
		r.cancel()
		shards, _ := s.Coordinators.Transactions.Shards()
		for _, shard := range shards { // the cut may have failed during the hold
			txncoordinator.SubmitReleaseCommits(shard)
		}
		return nil
	case c.Step == stepPoll && step(r.step.Load()) == stepCopy:
		return r.poll(ctx, min(pollTime, s.RequestTimeout()/2), a)
	case c.Step > stepCopy, !r.step.CompareAndSwap(int32(c.Step-1), int32(c.Step)), !s.inRound():
		return errOtherRound
	case c.Step == stepHold:
		return s.hold(ctx, r, c.Hold, a)
	case c.Step == stepRelease:
		return r.release(ctx, a)
	case c.Step == stepCopy:
		close(r.start)
		return nil
	}
	for _, pl := range r.logs {
		if pl.internal == (c.Step == stepOffsets) {
			end, err := pl.replica.OffsetFor(partition.LatestTimestamp, partition.ReadUncommitted,
				pl.epoch)
			pl.End = end.Offset
			pl.Start = min(pl.Start, end.Offset)
			if err != nil {
				return inPartition(pl.replica, err)
			}
		}
	}
	return nil
}

// pin ends the current round, and begins one with the partitions that this node leads.
func (s *Service) pin(ctx context.Context, c *call, a *answer) error {
	if !s.owns.Load() {
		select {
		case s.recheck <- struct{}{}: // the director may have taken the bucket over
		default:
		}
		return s.notOwned()
	}
	if err := s.checkCut(ctx); err != nil {
		return err
	}
	if err := acquire(ctx, s.pinning); err != nil {
		return err
	}
	defer func() { <-s.pinning }()
	if old := s.round.Load(); old != nil {
		if old.id == c.Round {
			return errOtherRound
		}
		old.cancel()
		select {
		case <-old.done:
		case <-ctx.Done():
			return errors.New("the uploads of the previous point do not end")
		}
	}
	s.lastPins.Store(time.Now().UnixNano())
	r := &round{id: c.Round, start: make(chan struct{}), done: make(chan struct{})}
	for p := range s.Replicas().All() {
		o, err := p.Leader().Offsets(-1)
		if err != nil || p.Topic() == cluster.TransactionState {
			continue
		}
		pin, err := p.Tier().Pin()
		if err != nil {
			continue // the director misses it
		}
		pl := &pinnedLog{
			Log:     bucket.Log{LogID: idOf(p), Start: pin.Start, Compacted: pin.Compacted},
			replica: p, remote: s.logOf(p), epoch: o.LeaderEpoch,
			internal: cluster.IsInternal(p.Topic()), afresh: c.Full,
		}
		if pin.Tier.Start < pin.Tier.End {
			pl.TieredEnd = pin.Tier.End
			pl.LastEpoch = pin.Tier.LastEpoch
		}
		pl.remote.pinned.Store(&pin.Start)
		if c.Full && s.recordOf(p).Manifest != "" {
			pl.remote.failed.Store(true) // the manifest may be damaged too
		}
		r.logs = append(r.logs, pl)
		a.Led = append(a.Led, leadership{pl.LogID, pl.epoch})
	}
	a.Groups = coordinator.Sum(s.Coordinators.Groups,
		coordinator.CountIDs[*groupcoordinator.Machine])
	copying, cancel := context.WithCancel(s.ctx)
	r.cancel = cancel
	r.lease = time.AfterFunc(2*s.RequestTimeout(), cancel)
	r.step.Store(int32(stepPin))
	s.round.Store(r)
	if !s.spawn(func() { s.runRound(copying, r) }) {
		s.runRound(copying, r)
	}
	return nil
}

// checkCut returns a lasting reason why a cut would fail, so that no commits are held in vain.
func (s *Service) checkCut(ctx context.Context) error {
	if _, loading := s.Coordinators.Transactions.Shards(); loading {
		return errors.New("a transaction coordinator is still loading")
	}
	for p := range s.Replicas().All() {
		if _, err := p.Leader().Offsets(-1); err != nil || p.Topic() == cluster.TransactionState {
			continue
		}
		_, err := p.OffsetFor(partition.LatestTimestamp, partition.ReadUncommitted, -1)
		if errors.Is(err, kerr.OffsetNotAvailable) { // a new leader lacks its minimum ISR
			return inPartition(p, err)
		}
	}
	_, err := s.finishCommits(ctx, txncoordinator.SubmitAwaitCommits, maxHold)
	return err
}

// runRound copies the logs once the cut is known, and unpins each.
func (s *Service) runRound(ctx context.Context, r *round) {
	defer close(r.done)
	defer r.lease.Stop()
	defer r.cancel()
	context.AfterFunc(ctx, func() { // the workers may hang
		for _, pl := range r.logs {
			pl.unpin()
		}
	})
	select {
	case <-r.start:
	case <-ctx.Done():
	}
	// A failure lets the running uploads finish, because the next attempt can use them.
	var workers errgroup.Group
	var down atomic.Bool
	workers.SetLimit(backupWorkers)
	for _, pl := range r.logs {
		workers.Go(func() error {
			defer pl.unpin()
			if down.Load() || ctx.Err() != nil {
				return ctx.Err()
			}
			err := s.copyLog(ctx, pl, &r.copied)
			if _, fromBucket := errors.AsType[bucketError](err); fromBucket {
				down.Store(true)
			} else if err != nil && s.Image().TopicByID(pl.Topic) == nil {
				pl.End = deleted
				err = nil
			}
			return inPartition(pl.replica, err)
		})
	}
	r.err = workers.Wait()
}

// deleted is the end of a log whose topic was deleted before its copy.
const deleted = -1

func (s *Service) hold(ctx context.Context, r *round, limit time.Duration, a *answer) (err error) {
	r.shards, err = s.finishCommits(ctx, txncoordinator.SubmitHoldCommits, min(limit, maxHold))
	for _, shard := range r.shards {
		id := bucket.LogID{Topic: s.TopicID(cluster.TransactionState), Partition: shard.Partition}
		a.Led = append(a.Led, leadership{id, shard.Epoch})
	}
	return err
}

// finishCommits waits until the commits that this node has decided have their markers.
func (s *Service) finishCommits(
	ctx context.Context,
	submit func(*txncoordinator.Shard, time.Duration) coordinator.Call[txncoordinator.Tally],
	limit time.Duration,
) (done []heldShard, _ error) {
	shards, _ := s.Coordinators.Transactions.Shards()
	calls := make([]coordinator.Call[txncoordinator.Tally], len(shards))
	for i, shard := range shards {
		calls[i] = submit(shard, limit)
	}
	for i, shard := range shards {
		tally, err := calls[i].Await(ctx)
		if err != nil {
			return nil, partitionError{cluster.TransactionState, shard.Partition,
				fmt.Errorf(`a commit does not finish; "oncelog transactions" shows it: %w`, err)}
		}
		done = append(done, heldShard{shard, tally.Commits})
	}
	return done, nil
}

var errCommitted = errors.New("a transaction has committed during the cut, because the nodes " +
	"answer too slowly")

func (r *round) release(ctx context.Context, a *answer) (err error) {
	calls := make([]coordinator.Call[txncoordinator.Tally], len(r.shards))
	for i, shard := range r.shards {
		calls[i] = txncoordinator.SubmitReleaseCommits(shard.Shard)
	}
	for i, shard := range r.shards {
		tally, err := calls[i].Await(ctx)
		a.Open += tally.Open
		if err != nil {
			return partitionError{cluster.TransactionState, shard.Partition, err}
		}
		if tally.Commits != shard.commits {
			return errCommitted
		}
	}
	return nil
}

func (r *round) poll(ctx context.Context, wait time.Duration, a *answer) error {
	select {
	case <-r.done:
		a.Done = true
		if r.err != nil {
			return r.err
		}
		for _, pl := range r.logs {
			a.Logs = append(a.Logs, pl.Log)
		}
	case <-time.After(wait):
	case <-ctx.Done():
		return ctx.Err() // an answer would make the director ask again at once
	}
	a.Copied = r.copied.Load()
	return nil
}
