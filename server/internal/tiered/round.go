package tiered

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/cluster"
	"oncelog/coordinator"
	"oncelog/groupcoordinator"
	"oncelog/internal/bucket"
	"oncelog/partition"
	"oncelog/txncoordinator"
)

const pollTime = time.Second

// The steps of a backup; see the package documentation.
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

// A round is this node's part in one attempt to make a backup. A step belongs to the call that has
// advanced the round to it, so a request that arrives twice cannot move the consistent point.
type round struct {
	id     string
	step   atomic.Int32
	logs   []*pinnedLog
	shards []heldShard
	copied atomic.Int64 // bytes

	cancel context.CancelFunc
	lease  *time.Timer     // cancels the round if the director is gone
	start  chan *copyOrder // capacity 1; stepCopy sends
	done   chan struct{}   // closed once the logs are unpinned
	// These are valid after done.
	changes []bucket.LogChange
	err     error
}

type heldShard struct {
	*txncoordinator.Shard
	commits int64
}

// leaderships is the sum of a set of them. It lets the director compare sets of any size.
type leaderships uint64

// leadership returns the hash of a partition at a leader epoch.
func leadership(id bucket.LogID, epoch int32) leaderships {
	var buf [24]byte
	copy(buf[:], id.Topic[:])
	binary.BigEndian.PutUint32(buf[16:], uint32(id.Partition))
	binary.BigEndian.PutUint32(buf[20:], uint32(epoch))
	sum := sha256.Sum256(buf[:])
	return leaderships(binary.BigEndian.Uint64(sum[:]))
}

var errOtherRound = errors.New("another backup has begun")

func (r *round) hasEnded() bool {
	select {
	case <-r.done:
		return true
	default:
		return false
	}
}

// cancelRound ends the round, whose pins would otherwise hold back retention for as long as a
// directory's server is away.
func (c *copier) cancelRound() {
	if r := c.round.Load(); r != nil {
		r.cancel()
	}
}

func (c *copier) takeStep(ctx context.Context, in *call, a *answer) error {
	if in.Step == stepPin {
		return c.pin(ctx, in, a)
	}
	r := c.round.Load()
	if r == nil || r.id != in.Round {
		return errOtherRound
	}
	r.lease.Reset(2 * c.link.node.RequestTimeout())
	switch {
	case in.Step == stepEnd:
		r.cancel()
		shards, _ := c.coordinators.Transactions.Shards()
		for _, shard := range shards { // the backup may have failed during the hold
			txncoordinator.SubmitReleaseCommits(shard)
		}
		return nil
	case in.Step == stepPoll && step(r.step.Load()) == stepCopy:
		return r.poll(ctx, min(pollTime, c.link.node.RequestTimeout()/2), a)
	case in.Step > stepCopy, !r.step.CompareAndSwap(int32(in.Step-1), int32(in.Step)), r.hasEnded():
		return errOtherRound
	case in.Step == stepHold:
		return c.hold(ctx, r, in.Hold, a)
	case in.Step == stepRelease:
		return r.release(ctx, a)
	case in.Step == stepCopy:
		r.start <- cmp.Or(in.Copy, new(copyOrder))
		return nil
	}
	for _, pl := range r.logs {
		if pl.internal == (in.Step == stepOffsets) {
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
func (c *copier) pin(ctx context.Context, in *call, a *answer) error {
	if c.link.node.Image().Index < in.Index { // its tiers might be older than a full catalog's
		if _, err := c.link.barrier(ctx); err != nil {
			return err
		}
	}
	if _, err := c.link.target(ctx); err != nil {
		return err
	}
	if err := c.checkConsistentPoint(ctx); err != nil {
		return err
	}
	if err := c.pinning.acquire(ctx); err != nil {
		return err
	}
	defer c.pinning.release()
	if old := c.round.Load(); old != nil {
		if old.id == in.Round {
			return errOtherRound
		}
		old.cancel()
		select {
		case <-old.done:
		case <-ctx.Done():
			return errors.New("the uploads of the previous backup do not end")
		}
	}
	r := &round{id: in.Round, start: make(chan *copyOrder, 1), done: make(chan struct{})}
	im := c.link.node.Image()
	for p := range c.replicas().All() {
		o, err := p.Leader().Offsets(-1)
		if err != nil || p.Topic() == cluster.TransactionState || im.Restoring(p.TopicID()) != nil {
			continue
		}
		if pl := c.pinLog(p, o.LeaderEpoch); pl != nil { // otherwise the director misses it
			r.logs = append(r.logs, pl)
			a.Leaderships += leadership(pl.LogID, pl.epoch)
		}
	}
	a.Groups = coordinator.Sum(c.coordinators.Groups,
		coordinator.CountIDs[*groupcoordinator.Machine])
	copying, cancel := context.WithCancel(c.link.tasks.ctx)
	r.cancel = cancel
	r.lease = time.AfterFunc(2*c.link.node.RequestTimeout(), cancel)
	r.step.Store(int32(stepPin))
	c.round.Store(r)
	if !c.link.tasks.spawn(func() { c.runRound(copying, r) }) {
		c.runRound(copying, r)
	}
	return nil
}

// checkConsistentPoint returns a lasting reason why no consistent point can be found, so that no
// commits are held in vain.
func (c *copier) checkConsistentPoint(ctx context.Context) error {
	if _, loading := c.coordinators.Transactions.Shards(); loading {
		return errors.New("a transaction coordinator is still loading")
	}
	im := c.link.node.Image()
	for t := range im.Topics() {
		for i := 0; i < len(t.Partitions) && im.Restoring(t.ID) == nil; i++ {
			if t.Partitions[i].Leader != c.link.node.NodeID || t.Name == cluster.TransactionState {
				continue
			}
			if err := checkLeader(c.replicas().GetByID(t.ID, int32(i))); err != nil {
				return partitionError{t.Name, int32(i), err}
			}
		}
	}
	_, err := c.finishCommits(ctx, txncoordinator.SubmitAwaitCommits, maxHold)
	return err
}

// checkLeader returns why a replica, which may be nil, cannot tell where its log ends.
func checkLeader(p *partition.Partition) error {
	notReady := errors.New("its leader is not ready")
	if p == nil {
		return notReady
	}
	if _, err := p.Leader().Offsets(-1); err != nil {
		return notReady
	}
	_, err := p.OffsetFor(partition.LatestTimestamp, partition.ReadUncommitted, -1)
	if errors.Is(err, kerr.OffsetNotAvailable) { // a new leader lacks its minimum ISR
		return err
	}
	return nil
}

// runRound copies the logs once the consistent point is known.
func (c *copier) runRound(ctx context.Context, r *round) {
	defer close(r.done)
	defer r.lease.Stop()
	defer r.cancel()
	unpin := func() {
		for _, pl := range r.logs {
			pl.unpin()
		}
	}
	defer unpin()
	context.AfterFunc(ctx, unpin) // the uploads may hang
	select {
	case o := <-r.start:
		r.changes, r.err = c.copy(ctx, o, r.logs, &r.copied)
	case <-ctx.Done():
		r.err = ctx.Err()
	}
}

// deleted is the end of a log whose topic was deleted before its copy.
const deleted = -1

func (c *copier) hold(ctx context.Context, r *round, limit time.Duration, a *answer) (err error) {
	r.shards, err = c.finishCommits(ctx, txncoordinator.SubmitHoldCommits, min(limit, maxHold))
	for _, shard := range r.shards {
		id := bucket.LogID{Topic: c.link.node.TopicID(cluster.TransactionState),
			Partition: shard.Partition}
		a.Leaderships += leadership(id, shard.Epoch)
	}
	return err
}

// finishCommits waits until the commits that this node has decided have their markers.
func (c *copier) finishCommits(
	ctx context.Context,
	submit func(*txncoordinator.Shard, time.Duration) coordinator.Call[txncoordinator.Tally],
	limit time.Duration,
) (done []heldShard, _ error) {
	shards, _ := c.coordinators.Transactions.Shards()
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

var errCommitted = errors.New("a transaction has committed while commits were paused, because " +
	"the nodes answer too slowly")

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
		a.Changes = r.changes
	case <-time.After(wait):
	case <-ctx.Done():
		return ctx.Err() // an answer would make the director ask again at once
	}
	a.Copied = r.copied.Load()
	return nil
}
