package lane

import (
	"context"
	"errors"
	"fmt"
	"hash/maphash"

	"oncelog/topology/internal/table"
)

// A group is the work of one transaction. It consists of steps, each of which commits one batch or
// fires some timers, and can be undone.
type group struct {
	session *Session
	tx      *Transaction
	out     *Outbox
	step    func(context.Context, *Call) error
	call    Call
	sets    []Changeset
	timers  *Timers    // nil unless the stage has timers
	before  outboxMark // of the current step
	fired   int        // by the current step
}

func (s *Session) newGroup(tx *Transaction) *group {
	step, overlay := s.stage.Begin(s.table)
	g := &group{session: s, tx: tx, out: tx.Out, step: step, sets: []Changeset{overlay}}
	if s.timers != nil {
		g.timers = newTimers(s.table, s.timers)
		g.sets = append(g.sets, g.timers)
	}
	return g
}

// commitBatches adds batches until one is not ready, fails, or does not fit. All timers that are
// due fire before the next batch. It returns an error only if the session must end.
func (g *group) commitBatches(ctx context.Context) error {
	s := g.session
	for _, b := range s.batches {
		// Only the first batch can be sealed, so an Outside stage commits one at a time.
		if b.processed == nil || b.fatal != nil || s.stage.Outside && !b.sealed {
			break
		}
		if done, err := g.fireAll(ctx); err != nil || !done {
			return err
		}
		more, err := g.commitBatch(ctx, b)
		if err != nil || g.tx.Failure != nil {
			return err
		}
		if !more {
			break
		}
	}
	_, err := g.fireAll(ctx)
	return err
}

// commitBatch reports whether another batch may follow.
func (g *group) commitBatch(ctx context.Context, b *batch) (more bool, _ error) {
	s := g.session
	tx := g.tx
	timeMillis := max(tx.progress.TimeMillis, b.timeMillis)
	g.prepareCall(b.processed, b.id, timeMillis)
	err := g.take(ctx, func(ctx context.Context) error { return g.step(ctx, &g.call) })
	if errors.Is(err, table.ErrDamaged) {
		return false, err
	}
	if err != nil {
		stop := b.commits.fail(s.stage, "commit", err)
		tx.Failure = fmt.Errorf("batch %d: %w", b.id, err)
		tx.Delay = Backoff(b.commits.failures)
		if stop != nil {
			b.stop("%w", stop)
		}
		return false, nil
	}
	size := g.size()
	if size > maxTransactionBytes && tx.Batches > 0 {
		g.undo()
		return false, nil
	}
	tx.progress.ID = b.id
	tx.progress.Next = b.end
	tx.progress.TimeMillis = timeMillis
	tx.progress.Proof.noteRead(b)
	tx.Batches++
	tx.Records += b.count - len(b.dead)
	tx.DeadLetters += b.writeDeadLetters(s.stage, s.partition, tx.Out)
	s.advance(tx, b)
	// Stop early if another batch of average size would be undone.
	return b.commits.failures == 0 && size+size/tx.Batches <= maxTransactionBytes, nil
}

// fireAll reports whether it has fired all timers that are due.
func (g *group) fireAll(ctx context.Context) (done bool, _ error) {
	s := g.session
	tx := g.tx
	for g.timers != nil {
		if _, due := s.firstDue(g.timers.queue, tx.progress.Watermark); !due {
			break
		}
		if tx.Timers >= maxTransactionTimers || tx.Timers > 0 && g.size() > maxTransactionBytes {
			return false, nil
		}
		g.prepareCall(nil, tx.progress.ID, tx.progress.TimeMillis)
		err := g.take(ctx, g.fireSome)
		if errors.Is(err, table.ErrDamaged) {
			return false, err
		}
		if err != nil {
			stop := s.firings.fail(s.stage, "its function", err)
			tx.Failure = fmt.Errorf("timer: %w", err)
			tx.Delay = Backoff(s.firings.failures)
			if stop != nil && tx.Batches+tx.Timers == 0 {
				return false, Fatalf("timer: %w", stop)
			}
			return false, nil
		}
		s.firings = retries{}
		tx.Timers += g.fired
	}
	return true, nil
}

func (g *group) prepareCall(a *Attempt, id, timeMillis int64) {
	g.call = Call{
		Attempt: a, BatchID: id, Partition: g.session.partition, TimeMillis: timeMillis,
		WatermarkMillis: g.tx.progress.Watermark, NowMillis: g.session.NowMillis, Out: g.out,
		Timers: g.timers,
	}
}

func (g *group) size() int {
	size := g.out.size()
	for _, set := range g.sets {
		size += set.size()
	}
	return size
}

// take takes a step, and undoes it after an error.
func (g *group) take(ctx context.Context, step func(context.Context) error) error {
	s := g.session
	err := g.run(ctx, step, s.Audit)
	if err == nil && s.Audit && !s.stage.Outside {
		err = g.repeat(ctx, step)
	}
	if err != nil {
		g.undo()
	}
	return err
}

func (g *group) run(ctx context.Context, step func(context.Context) error, audit bool) (err error) {
	g.before = g.out.mark()
	for _, set := range g.sets {
		set.savepoint(audit)
	}
	// An error of the overlay comes first, because it may have caused the function's.
	defer func() {
		for _, set := range g.sets {
			if cause := set.check(); cause != nil {
				err = cause
			}
		}
	}()
	defer catchPanic(&err)
	return step(ctx)
}

func (g *group) undo() {
	for _, set := range g.sets {
		set.rollback()
	}
	g.out.truncate(g.before)
}

// repeat undoes the step, runs it again, and returns a fatal error if the effects differ.
func (g *group) repeat(ctx context.Context, step func(context.Context) error) error {
	seed := maphash.MakeSeed()
	first := g.fingerprint(seed)
	g.undo()
	if err := g.run(ctx, step, false); err != nil {
		return err
	}
	if g.fingerprint(seed) != first {
		return Fatalf("commit had different effects for the same batch and table; it must not " +
			"depend on the clock, random numbers or outer variables, nor modify its argument")
	}
	return nil
}

// fingerprint hashes the effects of the step. It ignores their order, so that a commit function may
// range over a map.
func (g *group) fingerprint(seed maphash.Seed) uint64 {
	d, _ := g.delta() // Prepare reports the error
	sum := d.sum
	for m := range g.out.since(g.before) {
		sum += maphash.Comparable(seed, [...]uint64{
			maphash.String(seed, m.Topic), maphash.Bytes(seed, m.Key), maphash.Bytes(seed, m.Value),
		})
	}
	return sum
}

func (g *group) delta() (d delta, _ error) {
	for _, set := range g.sets {
		if err := set.addChanges(&d); err != nil {
			return d, err
		}
	}
	return d, nil
}
