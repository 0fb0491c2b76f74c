package partition

import (
	"oncelog/log"
	"oncelog/protocol"
)

// Mirrored batches have the source's leader epochs, which a source that is put back uses again. So
// two leaders of a mirror may copy different batches with the same offset and epoch. Until it has
// matched a leader's log, a follower therefore sends the fingerprint of its last batch too. It
// truncates one batch after another while those differ.

// lastFingerprintLocked returns zero unless the last batch is mirrored, and has not been matched.
func (f *Follower) lastFingerprintLocked() (none protocol.Fingerprint) {
	p := f.p
	mirrored := p.mirror.copies.Load() || p.mirror.cutAt.Load() == f.epoch+1
	if !mirrored || f.leads || p.mu.following.matched == f.epoch+1 || f.end == p.log.Start() {
		return none
	}
	for b, err := range p.log.Batches(f.end - 1) {
		if err != nil {
			break // A later read reports the damage.
		}
		return protocol.FingerprintOf(b.Header())
	}
	return none
}

// divergingInBatch returns where a follower truncates if its last batch is not this log's, or nil.
func (p *Partition) divergingInBatch(r *ReadRequest, o Offsets) (*EpochEnd, error) {
	if r.LastBatch == (protocol.Fingerprint{}) || r.Offset <= p.log.Start() || r.Offset > o.End {
		return nil, nil
	}
	for b, err := range p.log.Batches(r.Offset - 1) {
		if err != nil {
			return nil, p.readError(err)
		}
		switch h := b.Header(); {
		case h.BaseOffset < r.Offset && r.LastBatch.Differs(protocol.FingerprintOf(h)):
			return &EpochEnd{r.LastFetchedEpoch, h.BaseOffset}, nil
		case h.BaseOffset >= r.Offset && r.Offset < o.HW:
			// The records in a gap cannot be compared, and their replica is not in sync.
			from, _, err := log.Gap(p.log, r.Offset-1)
			if err != nil {
				return nil, p.readError(err)
			}
			return &EpochEnd{r.LastFetchedEpoch, from}, nil
		}
		break
	}
	return nil, nil
}
