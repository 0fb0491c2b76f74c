package partition

import "oncelog/protocol"

// Mirrored batches have the source's leader epochs, which a source that is put back uses again. So
// two leaders of a mirror may copy different batches with the same offset and epoch. Until it has
// matched a leader's log, a follower therefore sends the fingerprint of its last batch too. It
// truncates one batch after another while those differ.

// unmatchedBatchLocked returns zero unless the last batch is mirrored, and has not been matched.
func (f *Follower) unmatchedBatchLocked() protocol.Fingerprint {
	p := f.p
	mirrored := p.mirror.copies.Load() || p.mirror.cutAt.Load() == f.epoch+1
	if !mirrored || f.leads || p.mu.following.matched == f.epoch+1 {
		return 0
	}
	return f.lastFingerprint()
}

func (f *Follower) lastFingerprint() protocol.Fingerprint {
	if f.end <= f.p.log.Start() {
		return 0
	}
	for b, err := range f.p.log.Batches(f.end - 1) {
		if err != nil {
			break // A later read reports the damage.
		}
		return protocol.FingerprintOf(b.Header())
	}
	return 0
}

// divergingInBatch returns where a follower truncates if its last batch is not this log's, or nil.
// Compaction may be the cause, so the offsets of a compacted log count as a ReadResult.Gap.
func (p *Partition) divergingInBatch(r *ReadRequest, o Offsets) (_ *EpochEnd, gap int64, _ error) {
	start := p.log.Start()
	if r.LastBatch == 0 || r.Offset <= start || r.Offset > o.End {
		return nil, 0, nil
	}
	for b, err := range p.log.Batches(r.Offset - 1) {
		if err != nil {
			return nil, 0, p.readError(err)
		}
		h := b.Header()
		if h.LastOffset() == r.Offset-1 && protocol.FingerprintOf(h) == r.LastBatch {
			break
		}
		end := min(h.BaseOffset, r.Offset-1)
		if _, compacted := p.cleaning.checkpoint(); compacted {
			if r.Offset < o.HW { // The follower is not in sync, and no earlier batch may be left.
				end = start
			}
			gap = r.Offset - end
		}
		return &EpochEnd{r.LastFetchedEpoch, end}, gap, nil
	}
	return nil, 0, nil
}
