package lane

import (
	"context"
	"errors"
	"fmt"

	"oncelog/topology/internal/table"
)

// The target of an Outside stage skips each batch whose id it has seen. So a lane log that has gone
// back must not issue its ids again. There are three kinds of evidence: the id that the target has
// stored, that of a local table, and a cluster id that a restore has changed.

// errSealedDone ends a session so that the next one skips ids.
var errSealedDone = errors.New("the batch from before the restore is committed")

func askTarget(ctx context.Context, stage *Stage, partition int32) (id int64, err error) {
	if stage.LastBatch == nil {
		return 0, nil
	}
	defer func() {
		if errors.As(err, new(*PanicError)) {
			err = Fatalf("the function of LastBatch: %w", err)
		} else if err != nil {
			err = fmt.Errorf("the function of LastBatch: %v", err)
		}
	}()
	defer catchPanic(&err)
	return stage.LastBatch(ctx, partition)
}

// issued returns the highest id that a target may have from p.
func (p *Progress) issued() int64 {
	if p.Sealed {
		return p.ID + 1
	}
	return p.ID
}

// checkIDs moves the ids past those that the target may have, or else returns why the lane stops.
// stored is the result of askTarget, and cached the position of the table before its restore.
func (s *Session) checkIDs(stored int64, cached table.Position) error {
	p := &s.progress
	if !s.stage.Outside {
		return nil
	}
	reason := s.findLostIDs(stored, cached)
	switch {
	case reason == "":
	case !s.stage.SkipIDs:
		return Fatalf("%s, so the target would skip new batches; to continue with higher ids, set "+
			"Options.SkipIDs or TOPOLOGY_SKIP_IDS=true: the target then gets the input from "+
			"offset %d on, also the records that it already has", reason, p.Next)
	case p.Sealed: // that batch must keep its id
		s.lastSealed = true
		return nil
	default:
		// A lane issues less than one id in a microsecond, so a second restore skips these too.
		if s.stage.LastBatch == nil {
			stored = max(p.ID, p.Proof.UsedID, s.claim.NowMillis*1000)
		}
		p.ID = stored
		s.Warnings = append(s.Warnings, fmt.Sprintf("%s; the next batch is %d", reason, p.ID+1))
	}
	p.Proof.Cluster = s.claim.ClusterID
	p.Proof.UsedID = 0
	return nil
}

// findLostIDs describes the evidence that the log has lost ids, or returns "". It notes that of the
// table in the progress, because the table is about to be replaced.
func (s *Session) findLostIDs(stored int64, cached table.Position) string {
	p := &s.progress
	behind := func(witness string, id int64) string {
		return fmt.Sprintf("topic %s has gone back, as after a restore: it ends at batch %d, and "+
			"%s batch %d", s.stage.Log, p.issued(), witness, id)
	}
	if s.stage.LastBatch != nil {
		if stored > p.issued() {
			return behind("the target has", stored)
		}
		return ""
	}
	if earlier, _ := ParseProgress(cached.Progress); cached.LogID == s.claim.LogID &&
		earlier.issued() > max(p.issued(), p.Proof.UsedID) {
		p.Proof.UsedID = earlier.issued()
	}
	switch {
	case p.Proof.UsedID > p.issued():
		return behind("this lane has had", p.Proof.UsedID)
	case p.Proof.Cluster != "" && p.Proof.Cluster != s.claim.ClusterID:
		return fmt.Sprintf("topic %s comes from another cluster, as after a restore, and may lack "+
			"the batches after %d", s.stage.Log, p.issued())
	}
	return ""
}
