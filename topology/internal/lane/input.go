package lane

import (
	"context"
	"fmt"
	"slices"

	"oncelog/topology/internal/table"
)

const skipAdvice = "to keep the table and continue at offset %d, set Options.SkipDeleted or " +
	"TOPOLOGY_SKIP_DELETED=true"

// checkInput gives a new lane its first offset, and makes sure that any other can continue where it
// has stopped. It reports whether it has changed the progress.
func (s *Session) checkInput(ctx context.Context, tr Transport, proven bool) (bool, error) {
	p := &s.progress
	if p.InputID == "" && p.Next == 0 && len(p.Cuts) == 0 && !proven {
		return true, s.placeNewLane(ctx, tr)
	}
	start, end, err := s.inputBounds(ctx, tr)
	if err != nil {
		return false, fmt.Errorf("input: %w", err)
	}
	needed := max(p.Next, p.Proof.Read)
	if p.Sealed {
		needed = max(needed, p.Cuts[0])
	}
	switch {
	case end < needed:
		return true, s.rewind(end, needed)
	case p.Next == 0 && !proven: // for v0.5.0, that is the oldest record
		p.Next = start
		s.dropCuts(func(cut int64) bool { return cut <= start })
		return true, nil
	case p.Next < start:
		s.dropCuts(func(cut int64) bool { return cut > end })
		return true, s.skip(start)
	}
	if s.hasOtherInput() && p.Proof.Read > start && !s.stage.ReadsBundles() {
		if err := s.checkLastRecord(ctx, tr); err != nil {
			return false, err
		}
	}
	cuts := len(p.Cuts)
	s.dropCuts(func(cut int64) bool { return cut > end })
	s.dropLargeCuts()
	return len(p.Cuts) != cuts, nil
}

// checkLastRecord compares the last record that the lane has used with that of a restored input.
// Leader epochs prove nothing there, because two restores of one backup continue with the same.
func (s *Session) checkLastRecord(ctx context.Context, tr Transport) error {
	proof := s.progress.Proof
	chunk, err := tr.ReadInput(ctx, proof.Read-1, 1)
	if err != nil {
		return fmt.Errorf("input: %w", err)
	}
	// No record there may mean a marker or an aborted one.
	if len(chunk.Records) > 0 && chunk.Records[0].Offset == proof.Read-1 &&
		fingerprintOf(&chunk.Records[0]) == proof.Last {
		return nil
	}
	other := fmt.Sprintf("the input lacks the record that the stage has used at offset %d; unless "+
		"compaction has removed it, the stage would miss new records up to there", proof.Read-1)
	if !s.stage.SkipDeleted {
		return Fatalf("%s; "+skipAdvice, other, s.progress.Next)
	}
	s.Warnings = append(s.Warnings, other)
	return nil
}

// dropLargeCuts lets a lower Stage.Records shrink a batch of bundles that has failed for its size.
func (s *Session) dropLargeCuts() {
	p := &s.progress
	limit := max(s.stage.Records, maxBundleRecords)
	if s.stage.ReadsBundles() && !p.Sealed && len(p.Counts) > 0 && slices.Max(p.Counts) > limit {
		s.dropCuts(func(int64) bool { return true })
	}
}

func (s *Session) placeNewLane(ctx context.Context, tr Transport) (err error) {
	start := s.stage.Start
	if start == Newest {
		s.progress.Proof.Lanes = s.claim.Lanes
	}
	// All records of a partition that was added later have come after the stage's first start.
	if start == Newest && s.stage.Stateless && s.partition > 0 {
		first, err := tr.FirstProgress(ctx)
		if err != nil {
			return fmt.Errorf("first lane: %w", err)
		}
		text, _ := first.Headers.Get(proofHeader)
		proof, _ := proofOf(table.Position{Proof: string(text)})
		if first.Key != nil && s.partition >= proof.Lanes {
			start = Oldest
		}
	}
	if start != Oldest {
		s.forgetWriters()
	}
	s.progress.Next, err = tr.Locate(ctx, start)
	return err
}

// inputBounds returns the oldest offset of the input, and the end of the records that the lane may
// have seen. That is lower than the high watermark if the input has gone back and grown again.
func (s *Session) inputBounds(ctx context.Context, tr Transport) (start, end int64, err error) {
	start, err = tr.Locate(ctx, Oldest)
	if err == nil {
		end, err = tr.Locate(ctx, Newest)
	}
	if proof := s.progress.Proof; err == nil && proof.Read > start && proof.Epoch >= 0 {
		var epochEnd int64
		epochEnd, err = tr.EpochEnd(ctx, proof.Epoch)
		if epochEnd >= 0 && epochEnd < proof.Read {
			end = min(end, epochEnd)
		}
	}
	return start, end, err
}

// skip continues at the oldest record.
func (s *Session) skip(start int64) error {
	p := &s.progress
	if p.Sealed { // the target may have all of that batch
		start = max(start, p.Cuts[0])
	}
	lost := fmt.Sprintf("retention or a deletion has removed the unread offsets %d to %d",
		p.Next, start-1)
	if s.stage.ReadsBundles() {
		lost += ", which had bundles of records"
	}
	if !s.stage.SkipDeleted {
		return Fatalf("cannot continue at offset %d: %s; "+skipAdvice, p.Next, lost, start)
	}
	s.Warnings = append(s.Warnings, lost)
	s.Skipped = start - p.Next
	s.forgetWriters()
	p.Next = start
	s.dropCuts(func(cut int64) bool { return cut <= start })
	return nil
}

// rewind continues at the first offset whose record the input has lost.
func (s *Session) rewind(end, needed int64) error {
	p := &s.progress
	lost := fmt.Sprintf("the input has gone back and lost the offsets %d to %d, which the stage "+
		"has already used, as after a power failure or an unclean election", end, needed-1)
	if s.stage.ReadsBundles() {
		lost += "; if their writer has gone back too, they will count twice"
	}
	if !s.stage.SkipDeleted {
		return Fatalf("%s; "+skipAdvice, lost, min(p.Next, end))
	}
	s.Warnings = append(s.Warnings, lost)
	s.Skipped = needed - end
	s.forgetWriters()
	// The target may have the sealed batch, so what is left of its records must not come again.
	if p.Sealed {
		p.Next = p.Cuts[0]
	}
	p.Next = min(p.Next, end)
	p.Proof.Read = 0
	s.dropCuts(func(int64) bool { return true })
	return nil
}

// dropCuts removes batches in flight. A sealed one keeps its id, which the target may have stored.
func (s *Session) dropCuts(drops func(end int64) bool) {
	p := &s.progress
	for i, end := range slices.Backward(p.Cuts) {
		if !drops(end) {
			continue
		}
		p.Cuts = slices.Delete(p.Cuts, i, i+1)
		p.Counts = slices.Delete(p.Counts, i, i+1)
		if i == 0 && p.Sealed {
			p.ID++
			p.Sealed = false
			p.Dead = nil
		}
	}
}
