package lane

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"oncelog/topology/internal/codec"
	"oncelog/topology/internal/table"
)

// RenameAdvice ends the errors after which a lane log cannot be continued.
const RenameAdvice = "to start over with an empty table, give the stage a new name " +
	"(it then sends its output again)"

// ErrFenced reports that another process has claimed the lane.
var ErrFenced = errors.New("another process has claimed the lane")

// Open claims a lane, brings t up to date with the lane log, and returns the session.
func Open(
	ctx context.Context, stage *Stage, partition int32, t table.Table, tr Transport,
) (*Session, error) {
	// This precedes the claim, after which the log has every id that the target had.
	stored, err := askTarget(ctx, stage, partition)
	if err != nil {
		return nil, err
	}
	claim, err := tr.Claim(ctx)
	if err != nil {
		return nil, fmt.Errorf("claim: %w", err)
	}
	s := &Session{stage: stage, partition: partition, table: t, claim: claim}
	s.NowMillis = claim.NowMillis
	issued := s.issuedByTable()
	if err := s.restoreTable(ctx, tr, issued); err != nil {
		return nil, err
	}
	position, size := t.State()
	before, proven := proofOf(position)
	s.progress.Proof = before
	s.progress.Proof.Sum = sumOf(size.Sum, position.Shape)
	moved, refusal := s.checkInput(ctx, tr, proven)
	if refusal != nil && !(IsFatal(refusal) && stage.Outside) {
		return nil, refusal
	}
	moved = (moved || s.hasOtherInput()) && refusal == nil
	id := s.progress.ID
	refusal = cmp.Or(refusal, s.checkIDs(stored, issued)) // the log keeps the evidence of the ids
	if refusal == nil {
		s.checkTarget(ctx, stored, id)
	}
	s.resume()
	moved = s.excuseWriters() || moved
	moved = s.declareSequences() || moved
	if err := s.loadTimers(); err != nil {
		return nil, s.tableError(err)
	}
	if !proven || moved || id != s.progress.ID || before != s.progress.Proof {
		err = s.commitProgress(ctx, tr)
	}
	if err := cmp.Or(err, refusal); err != nil {
		return nil, err
	}
	return s, nil
}

// commitProgress records what Open has decided.
func (s *Session) commitProgress(ctx context.Context, tr Transport) error {
	tx := s.newTransaction()
	s.recordFlight(tx)
	s.writeLog(tx)
	last, err := tr.Commit(ctx, tx.Out)
	return s.Committed(tx, last, err)
}

// restoreTable continues the table if the log proves it, and otherwise reads the whole log.
func (s *Session) restoreTable(ctx context.Context, tr Transport, issued int64) error {
	t := s.table
	err := errStale
	cached, _ := t.State()
	if from, ok := Resume(cached, s.claim.LogID); ok && cached.Next <= s.claim.Offset {
		var proven bool
		proven, err = s.restore(ctx, tr, from, issued)
		if err == nil && !proven {
			err = errStale
		}
	}
	if err == errStale || errors.Is(err, ErrOutOfRange) || errors.Is(err, table.ErrDamaged) {
		err = t.Reset()
		if err == nil {
			_, err = s.restore(ctx, tr, 0, issued)
		}
	}
	position, size := t.State()
	switch {
	case err == errStale && size.Keys == s.progress.Keys:
		return Fatalf("topic %s has other values up to offset %d than the stage committed: "+
			"another program writes there; %s", s.stage.Log, s.claim.Offset, RenameAdvice)
	case err == errStale:
		return Fatalf("topic %s has %d keys up to offset %d, but the stage committed %d: "+
			"records were deleted, or another program writes there; %s", s.stage.Log, size.Keys,
			s.claim.Offset, s.progress.Keys, RenameAdvice)
	case err != nil:
		return fmt.Errorf("restore from %s: %w", s.stage.Log, err)
	case s.hasOtherInput() && !s.stage.RestoredInput:
		return Fatalf("the stage has read up to offset %d of topic id %s, but its input now has "+
			"id %s; if that topic was restored with its offsets, set Options.RestoredInput or "+
			"TOPOLOGY_RESTORED_INPUT=true for one start; %s",
			s.progress.Next, s.progress.InputID, s.claim.InputID, RenameAdvice)
	case s.progress.Timers > 0 && s.stage.Clock == NoTimers:
		return Fatalf("the stage has %d timers, and no function for them; call OnTimer",
			s.progress.Timers)
	}
	if err := CheckShape(position, s.stage.Shape); err != nil {
		return Fatalf("the table in %s has another type: %w; %s", s.stage.Log, err, RenameAdvice)
	}
	return nil
}

func (s *Session) hasOtherInput() bool {
	return s.progress.InputID != "" && s.progress.InputID != s.claim.InputID
}

// errStale reports that a table does not match its log.
var errStale = errors.New("table does not match its log")

// errClaimAborted reports a claim that was aborted although its commit succeeded. franz-go can send
// a new client's records before it has stored their partitions, and then treats the transaction as
// empty. Later transactions are safe, because they include the lane log, whose partitions the
// client has by then.
var errClaimAborted = errors.New("the client aborted the claim")

// restore folds the log up to the session's claim. Only the lane's owner writes to the partition,
// and a committed read cannot pass an open transaction. So reading one's own claim proves that
// nothing is missing.
func (s *Session) restore(
	ctx context.Context, tr Transport, next, issued int64,
) (proven bool, err error) {
	position, _ := s.table.State()
	if position.Issued < issued { // the session may end before it has checked the ids
		position.LogID = s.claim.LogID
		position.Issued = issued
		if err := s.table.Apply(nil, position); err != nil {
			return false, err
		}
	}
	for position.Next <= s.claim.Offset {
		chunk, err := tr.ReadLog(ctx, next)
		if err != nil {
			return false, err
		}
		if err := Fold(s.table, s.claim.LogID, chunk.Records); err != nil {
			return false, err
		}
		proven = proven || HasProgress(chunk.Records)
		s.Restored += len(chunk.Records)
		next = chunk.Next
		position, _ = s.table.State()
		if next > s.claim.Offset && position.Next <= s.claim.Offset {
			return false, errClaimAborted
		}
	}
	if position.Next > s.claim.Offset+1 {
		return false, ErrFenced
	}
	s.progress, err = ParseProgress(position.Progress)
	if err != nil {
		return false, err
	}
	// An old table may have missed a tombstone, or belong to a log that has since gone back.
	matches, hasProof := Matches(s.table, s.progress)
	if !matches {
		return false, errStale
	}
	return proven && hasProof, nil
}

// Fold applies consecutive records of a lane log to t.
func Fold(t table.Table, logID string, records []Record) error {
	position, _ := t.State()
	position.LogID = logID
	changes := make([]table.Change, 0, len(records))
	for _, r := range records {
		switch key := string(r.Key); {
		case key == ProgressKey:
			proof, _ := r.Headers.Get(proofHeader)
			position.Progress = string(r.Value)
			position.Proof = string(proof)
			position.ProgressOffset = r.Offset
		case key == shapeKey:
			position.Shape = string(r.Value)
		case !IsReserved(key), strings.HasPrefix(key, timerPrefix):
			changes = append(changes, table.Change{Key: key, Value: bytes.Clone(r.Value)})
		}
		position.Next = r.Offset + 1
	}
	return t.Apply(changes, position)
}

// FoldPlain applies consecutive records of any topic to t, apart from the library's own.
func FoldPlain(t *table.Memory, records []Record) {
	changes := make([]table.Change, 0, len(records))
	for _, r := range records {
		if !IsInternal(r) {
			changes = append(changes, table.Change{Key: string(r.Key), Value: r.Value})
		}
	}
	t.Apply(changes, table.Position{}) // Apply copies the values, and cannot fail.
}

// CheckShape returns an error if the values of a table at position p do not fit shape.
func CheckShape(p table.Position, shape codec.Shape) error {
	var stored codec.Shape
	if err := json.Unmarshal([]byte(cmp.Or(p.Shape, "{}")), &stored); err != nil {
		return err
	}
	return shape.CanRead(stored)
}
