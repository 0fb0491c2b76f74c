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

const (
	// maxTransactionBytes bounds a group of batches. A single batch may exceed it.
	maxTransactionBytes  = 8 << 20
	maxTransactionTimers = 100_000
)

// A Transaction is the output of [Session.Prepare].
type Transaction struct {
	// Out holds the messages to commit. It is nil if there is only a Failure.
	Out *Outbox

	// Failure is the error of the commit function for the next batch, or of the timer function, or
	// nil. The driver waits for Delay before it calls Prepare again.
	Failure error
	Delay   time.Duration

	Batches, Records, DeadLetters, Timers, Late int
	Idle                                        bool // the lane has found its input idle
	// HasTime means that a record had an event time. Dead letters and some tombstones have none.
	HasTime bool

	progress Progress
	position table.Position
	delta    delta
	timers   *timerQueue
	notices  int // of the session, that progress includes
	receipts int // likewise
	sent     sentMark
}

func (s *Session) newTransaction() *Transaction {
	return &Transaction{
		Out: outboxes.Get().(*Outbox), progress: s.progress, timers: s.timers,
		sent: s.watermarks.sent,
	}
}

// Ready reports whether Prepare has work to do.
func (s *Session) Ready() bool {
	if len(s.batches) > 0 && (s.batches[0].processed != nil || s.batches[0].fatal != nil) {
		return true
	}
	if _, drained := s.Drained(); drained && s.watermarks.quiet > 0 {
		return true
	}
	if _, due := s.firstDue(s.timers, s.progress.Watermark); due {
		return true
	}
	at, ok := s.Deadline()
	return ok && at <= s.NowMillis
}

// Deadline returns the wall time at which the session becomes Ready by itself, if it does.
func (s *Session) Deadline() (millis int64, ok bool) {
	millis, ok = s.markDueAt(&s.progress, s.timers)
	if at, has := s.trailDueAt(); has && (!ok || at < millis) {
		millis = at
		ok = true
	}
	if s.stage.Clock != WallTime {
		return millis, ok
	}
	if first, has := s.timers.Min(); has && (!ok || first.atMillis < millis) {
		return first.atMillis, true
	}
	return millis, ok
}

// trailDueAt returns when the progress must pass the markers and notices after the last batch, if
// there are any. Otherwise retention would remove its offset. Each upstream lane sends notices, and
// the progress grows with their number, so many share a transaction.
func (s *Session) trailDueAt() (millis int64, ok bool) {
	_, drained := s.Drained()
	ok = drained && s.next > s.progress.Next
	switch {
	case s.stage.Upstream == nil || s.Simulated || s.preparedMillis > s.NowMillis:
		return s.NowMillis, ok
	case s.progress.Timers > 0:
		return s.preparedMillis + markInterval.Milliseconds(), ok
	}
	return s.preparedMillis + restInterval.Milliseconds(), ok
}

// Prepare runs the commit function for the processed batches at the head of the lane, and the timer
// function for the timers that are due. It returns their transaction. The session must be Ready,
// and the previous transaction confirmed.
func (s *Session) Prepare(ctx context.Context) (*Transaction, error) {
	if len(s.batches) > 0 && s.batches[0].fatal != nil {
		return nil, s.batches[0].fatal
	}
	s.preparedMillis = s.NowMillis
	tx := s.newTransaction()
	if _, drained := s.Drained(); drained {
		tx.progress.Next = s.next
		s.applyNotices(tx)
		if s.watermarks.quiet > 0 {
			s.advanceIdle(tx)
		}
	}
	s.watermarks.quiet = 0
	if err := s.runGroup(ctx, tx); err != nil {
		return nil, s.tableError(err)
	}
	if tx.Failure != nil && tx.Batches+tx.Timers == 0 {
		tx.Out = nil
		if len(s.batches) > 0 {
			return tx, s.batches[0].fatal
		}
		return tx, nil
	}
	s.recordFlight(tx)
	s.applyReceipts(tx)
	s.bundleOutput(tx)
	s.writeMark(tx)
	s.writeLog(tx)
	return tx, nil
}

func (s *Session) runGroup(ctx context.Context, tx *Transaction) (err error) {
	g := s.newGroup(tx)
	if err := g.commitBatches(ctx); err != nil {
		return err
	}
	tx.delta, err = g.delta()
	if err != nil {
		return fmt.Errorf("offsets %d to %d: %w", s.progress.Next, tx.progress.Next-1, err)
	}
	tx.progress.Keys += tx.delta.keys
	tx.Late = tx.Out.Late
	if g.timers != nil {
		tx.timers = g.timers.queue
		tx.progress.Timers = int64(tx.timers.Len())
	}
	return nil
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
	if !s.stage.Outside || len(rest) == 0 {
		return
	}
	if b := rest[0]; b.sealed || b.processed != nil && !s.lastSealed {
		p.Sealed = true
		p.Dead = b.dead
		p.Proof.noteRead(b)
		tx.DeadLetters += b.writeDeadLetters(s.stage, s.partition, tx.Out)
	}
}

// writeLog adds the records for the lane log to tx. The progress comes last.
func (s *Session) writeLog(tx *Transaction) {
	log := Route{Topic: s.stage.Log, Partition: s.partition}
	var size table.Size
	tx.position, size = s.table.State()
	before := tx.Out.Len()
	if tx.position.Shape != s.shape {
		tx.Out.Add(log, Meta{}, []byte(shapeKey), []byte(s.shape))
	}
	for _, c := range tx.delta.changes {
		tx.Out.Add(log, Meta{}, []byte(c.Key), c.Value)
	}
	tx.progress.Proof.Sum = sumOf(size.Sum+tx.delta.sum, s.shape)
	tx.position.Shape = s.shape
	tx.position.Progress = mustJSON(tx.progress)
	tx.position.Proof = mustJSON(tx.progress.Proof)
	proof := Meta{Headers: Headers("").Add(proofHeader, []byte(tx.position.Proof))}
	tx.Out.Add(log, proof, []byte(ProgressKey), []byte(tx.position.Progress))
	// The marker of the previous transaction precedes these records.
	tx.Out.MinLast = tx.position.Next + int64(tx.Out.Len()-before)
}

// Committed takes the result of Transport.Commit for tx, and frees the slots of its batches.
func (s *Session) Committed(tx *Transaction, last int64, err error) error {
	if err != nil {
		return fmt.Errorf("commit from offset %d up to %d: %w",
			s.progress.Next, tx.progress.Next, err)
	}
	tx.Out.release()
	tx.Out = nil
	tx.position.Next = last + 1
	tx.position.ProgressOffset = last
	s.progress = tx.progress
	s.timers = tx.timers
	s.watermarks.notices = s.watermarks.notices[tx.notices:]
	s.watermarks.sent = tx.sent
	s.receipts.pending = s.receipts.pending[tx.receipts:]
	s.batches = slices.Delete(s.batches, 0, tx.Batches)
	s.started -= tx.Batches
	if s.progress.Sealed {
		s.batches[0].sealed = true
	}
	err = s.tableError(s.table.Apply(tx.delta.changes, tx.position))
	if s.lastSealed && tx.Batches > 0 {
		return cmp.Or(err, errSealedDone)
	}
	return err
}

// tableError returns err. It first resets a damaged table, which the next session then rebuilds.
func (s *Session) tableError(err error) error {
	if errors.Is(err, table.ErrDamaged) {
		return cmp.Or(s.table.Reset(), err)
	}
	return err
}
