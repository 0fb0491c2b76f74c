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
	claim, err := tr.Claim(ctx)
	if err != nil {
		return nil, fmt.Errorf("claim: %w", err)
	}
	s := &Session{stage: stage, partition: partition, table: t, claim: claim}
	position, _ := t.State()
	err = errStale
	if position.LogID == claim.LogID && position.Next <= claim.Offset {
		err = s.restore(ctx, tr)
	}
	if err == errStale || errors.Is(err, ErrOutOfRange) || errors.Is(err, table.ErrDamaged) {
		err = t.Reset()
		if err == nil {
			err = s.restore(ctx, tr)
		}
	}
	position, size := t.State()
	switch {
	case err == errStale:
		return nil, Fatalf("topic %s has %d keys up to offset %d, but the stage committed %d: "+
			"records were deleted, or another program writes there; %s", stage.Log, size.Keys,
			claim.Offset, s.progress.Keys, RenameAdvice)
	case err != nil:
		return nil, fmt.Errorf("restore from %s: %w", stage.Log, err)
	case s.progress.InputID != "" && s.progress.InputID != claim.InputID:
		return nil, Fatalf(
			"the stage has read up to offset %d of topic id %s, but its input now has id %s; %s",
			s.progress.Next, s.progress.InputID, claim.InputID, RenameAdvice)
	}
	if err := CheckShape(position, stage.Shape); err != nil {
		return nil, Fatalf("the table in %s has another type: %w; %s", stage.Log, err, RenameAdvice)
	}
	s.resume()
	return s, nil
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
func (s *Session) restore(ctx context.Context, tr Transport) (err error) {
	position, size := s.table.State()
	for next := position.Next; position.Next <= s.claim.Offset; {
		chunk, err := tr.ReadLog(ctx, next)
		if err != nil {
			return err
		}
		if err := Fold(s.table, s.claim.LogID, chunk.Records); err != nil {
			return err
		}
		s.Restored += len(chunk.Records)
		next = chunk.Next
		position, size = s.table.State()
		if next > s.claim.Offset && position.Next <= s.claim.Offset {
			return errClaimAborted
		}
	}
	if position.Next > s.claim.Offset+1 {
		return ErrFenced
	}
	s.progress, err = ParseProgress(position.Progress)
	if err != nil {
		return err
	}
	// Compaction eventually drops tombstones. An old table that missed one has too many keys.
	if size.Keys != s.progress.Keys {
		return errStale
	}
	return nil
}

// Fold applies consecutive records of a lane log to t.
func Fold(t table.Table, logID string, records []Record) error {
	position, _ := t.State()
	position.LogID = logID
	changes := make([]table.Change, 0, len(records))
	for _, r := range records {
		switch key := string(r.Key); {
		case key == ProgressKey:
			position.Progress = string(r.Value)
		case key == shapeKey:
			position.Shape = string(r.Value)
		case !strings.HasPrefix(key, reservedPrefix):
			changes = append(changes, table.Change{Key: key, Value: bytes.Clone(r.Value)})
		}
		position.Next = r.Offset + 1
	}
	return t.Apply(changes, position)
}

// CheckShape returns an error if the values of a table at position p do not fit shape.
func CheckShape(p table.Position, shape codec.Shape) error {
	var stored codec.Shape
	if err := json.Unmarshal([]byte(cmp.Or(p.Shape, "{}")), &stored); err != nil {
		return err
	}
	return shape.CanRead(stored)
}
