package lane

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"oncelog/topology/internal/table"
)

// maxTransactionBytes bounds a group of batches. A single batch may exceed it.
const maxTransactionBytes = 8 << 20

// A Transaction is the output of [Session.Prepare].
type Transaction struct {
	// Out holds the messages to commit. It is nil if there is only a Failure.
	Out *Outbox

	// Failure is the error of the commit function for the next batch, or nil. The driver waits for
	// Delay before it calls Prepare again.
	Failure error
	Delay   time.Duration

	Batches, Records, DeadLetters int

	progress Progress
	position table.Position
	changes  []table.Change
}

// Ready reports whether Prepare has work to do.
func (s *Session) Ready() bool {
	if len(s.batches) > 0 {
		return s.batches[0].processed != nil || s.batches[0].fatal != nil
	}
	// The progress must pass trailing markers. Otherwise retention would remove its offset.
	return len(s.buffer) == 0 && s.next > s.progress.Next
}

// Prepare runs the commit function for the processed batches at the head of the lane, and returns
// their transaction. The session must be Ready, and the previous transaction confirmed.
func (s *Session) Prepare(ctx context.Context) (*Transaction, error) {
	tx := &Transaction{Out: outboxes.Get().(*Outbox), progress: s.progress}
	if len(s.batches) == 0 {
		tx.progress.Next = s.next
	} else if err := s.batches[0].fatal; err != nil {
		return nil, err
	} else if err := s.commitGroup(ctx, tx); err != nil {
		return nil, s.tableError(err)
	}
	if tx.Failure != nil && tx.Batches == 0 {
		tx.Out = nil
		return tx, s.batches[0].fatal
	}
	s.recordFlight(tx)
	s.writeLog(tx)
	return tx, nil
}

// commitGroup adds batches to tx until one is not ready, fails, or does not fit.
func (s *Session) commitGroup(ctx context.Context, tx *Transaction) error {
	commit, overlay := s.stage.Begin(s.table, tx.Out)
	for _, b := range s.batches {
		// Only the first batch can be sealed, so an Outside stage commits one at a time.
		if b.processed == nil || b.fatal != nil || s.stage.Outside && !b.sealed {
			break
		}
		timeMillis := max(tx.progress.TimeMillis, b.timeMillis)
		step := commitStep{commit, overlay, tx.Out, tx.Out.mark(), b.processed, timeMillis}
		err := step.run(ctx, s.Audit)
		if err == nil && s.Audit && !s.stage.Outside {
			err = step.repeat(ctx)
		}
		if errors.Is(err, table.ErrDamaged) {
			return err
		}
		if err != nil {
			step.undo()
			s.noteCommitFailure(tx, b, err)
			break
		}
		size := tx.Out.size() + overlay.size()
		if size > maxTransactionBytes && tx.Batches > 0 {
			step.undo()
			break
		}
		tx.progress.ID = b.id
		tx.progress.Next = b.end
		tx.progress.TimeMillis = step.timeMillis
		tx.Batches++
		tx.Records += b.count - len(b.dead)
		tx.DeadLetters += b.writeDeadLetters(s.stage, s.partition, tx.Out)
		// Stop early if another batch of average size would be undone.
		if b.commitFailures > 0 || size+size/tx.Batches > maxTransactionBytes {
			break
		}
	}
	changes, addedKeys, err := overlay.changes()
	if err != nil {
		return fmt.Errorf("offsets %d to %d: %w", s.progress.Next, tx.progress.Next-1, err)
	}
	tx.changes = changes
	tx.progress.Keys += addedKeys
	return nil
}

func (s *Session) noteCommitFailure(tx *Transaction, b *batch, err error) {
	b.commitFailures++
	tx.Failure = fmt.Errorf("batch %d: %w", b.id, err)
	tx.Delay = Backoff(b.commitFailures)
	if IsFatal(err) {
		b.stop("%w", err)
	} else if s.stage.Outside && !errors.As(err, new(*PanicError)) {
		b.outages++ // the target may come back at any time
	} else if b.commitFailures-b.outages >= s.stage.Attempts {
		b.stop("commit failed %d times: %w", b.commitFailures, err)
	}
}

// recordFlight adds the batches that remain in flight to the progress. In an Outside stage it seals
// the first of them, if that is processed.
func (s *Session) recordFlight(tx *Transaction) {
	p := &tx.progress
	rest := s.batches[tx.Batches:]
	p.InputID = s.claim.InputID
	p.Cuts = nil
	p.Counts = nil
	p.Sealed = false
	p.Dead = nil
	for _, b := range rest {
		p.Cuts = append(p.Cuts, b.end)
		p.Counts = append(p.Counts, b.count)
	}
	if s.stage.Outside && len(rest) > 0 && rest[0].processed != nil {
		p.Sealed = true
		p.Dead = rest[0].dead
		tx.DeadLetters += rest[0].writeDeadLetters(s.stage, s.partition, tx.Out)
	}
}

// writeLog adds the records for the lane log to tx. The progress comes last.
func (s *Session) writeLog(tx *Transaction) {
	log := Route{Topic: s.stage.Log, Partition: s.partition}
	tx.position, _ = s.table.State()
	if tx.position.Shape != s.shape {
		tx.Out.Add(log, []byte(shapeKey), []byte(s.shape))
	}
	for _, c := range tx.changes {
		tx.Out.Add(log, []byte(c.Key), c.Value)
	}
	tx.position.Shape = s.shape
	tx.position.Progress = mustJSON(tx.progress)
	tx.Out.Add(log, []byte(ProgressKey), []byte(tx.position.Progress))
}

// Committed takes the result of Transport.Commit for tx, and frees the slots of its batches.
func (s *Session) Committed(tx *Transaction, last int64, err error) error {
	if err != nil {
		return fmt.Errorf("commit from offset %d up to %d: %w",
			s.progress.Next, tx.progress.Next, err)
	}
	tx.Out.truncate(outboxMark{})
	outboxes.Put(tx.Out)
	tx.Out = nil
	tx.position.Next = last + 1
	s.progress = tx.progress
	s.batches = slices.Delete(s.batches, 0, tx.Batches)
	s.started -= tx.Batches
	if s.progress.Sealed {
		s.batches[0].sealed = true
	}
	return s.tableError(s.table.Apply(tx.changes, tx.position))
}

// tableError returns err. It first resets a damaged table, which the next session then rebuilds.
func (s *Session) tableError(err error) error {
	if errors.Is(err, table.ErrDamaged) {
		return cmp.Or(s.table.Reset(), err)
	}
	return err
}
