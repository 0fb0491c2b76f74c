package lane

import (
	"context"
	"errors"
	"fmt"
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

// Issued returns the highest id that a target may have from p.
func (p *Progress) Issued() int64 {
	if p.Sealed {
		return p.ID + 1
	}
	return p.ID
}

// issuedByTable returns the highest id that the local table of an Outside stage has seen, also in a
// log that has since been deleted.
func (s *Session) issuedByTable() int64 {
	cached, _ := s.table.State()
	if !s.stage.Outside {
		return 0
	}
	p, _ := ParseProgress(cached.Progress)
	return max(p.Issued(), cached.Issued)
}

// checkTarget warns if the target lacks the batch id. A target may leave empty batches out, so that
// is no proof.
func (s *Session) checkTarget(ctx context.Context, stored, id int64) {
	if s.stage.LastBatch == nil || stored >= id {
		return
	}
	stored, err := askTarget(ctx, s.stage, s.partition) // the last owner wrote until the claim
	if err == nil && stored < id {
		s.Warnings = append(s.Warnings, fmt.Sprintf("the target has batch %d, and the lane has "+
			"committed %d: if it was restored, it lacks the records of the batches between",
			stored, id))
	}
}

// checkIDs moves the ids past those that the target may have, or else returns why the lane stops.
// stored is the result of askTarget, and cached that of issuedByTable before the restore.
func (s *Session) checkIDs(stored, cached int64) error {
	p := &s.progress
	if !s.stage.Outside {
		return nil
	}
	reason := s.findLostIDs(stored, cached)
	switch {
	case reason == "":
	case !s.stage.SkipIDs:
		if s.stage.LastBatch != nil {
			reason += ", so the target would skip new batches; put the target back to the log's " +
				"batch, or else"
		} else {
			reason += ", so the target would skip new batches;"
		}
		return Fatalf("%s set Options.SkipIDs or TOPOLOGY_SKIP_IDS=true to continue with higher "+
			"ids: the target then gets the input from offset %d on, also the records that it "+
			"already has", reason, p.Next)
	case p.Sealed: // A sealed batch must keep its id.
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
func (s *Session) findLostIDs(stored, cached int64) string {
	p := &s.progress
	behind := func(witness string, id int64) string {
		return fmt.Sprintf("topic %s has gone back, as after a restore: it ends at batch %d, and "+
			"%s batch %d", s.stage.Log, p.Issued(), witness, id)
	}
	if s.stage.LastBatch != nil {
		if stored > p.Issued() {
			return behind("the target has", stored)
		}
		return ""
	}
	if cached > max(p.Issued(), p.Proof.UsedID) {
		p.Proof.UsedID = cached
	}
	switch {
	case p.Proof.UsedID > p.Issued():
		return behind("this lane has had", p.Proof.UsedID)
	case p.Proof.Cluster != "" && p.Proof.Cluster != s.claim.ClusterID:
		return fmt.Sprintf("topic %s comes from another cluster, as after a restore, and may lack "+
			"the batches after %d", s.stage.Log, p.Issued())
	}
	return ""
}
