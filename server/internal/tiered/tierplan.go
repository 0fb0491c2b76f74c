package tiered

import (
	"slices"

	"oncelog/cluster"
	"oncelog/config"
	"oncelog/internal/bucket"
	"oncelog/logdir"
)

// The decisions about the pieces of a tier are pure.

// inTier returns the pieces that belong to the tier of r, in a new slice.
func inTier(pieces []bucket.Piece, r cluster.RemoteLog) []bucket.Piece {
	return slices.DeleteFunc(slices.Clone(pieces),
		func(p bucket.Piece) bool { return !p.InTier(r.Start, r.End) })
}

// expire returns the start of a tier after retention. size is that of both tiers.
func expire(
	pieces []bucket.Piece, r cluster.RemoteLog, size int64, cfg *config.Topic, now int64,
) int64 {
	excess := size - cfg.RetentionBytes
	start := r.Start
	for i := range pieces {
		p := &pieces[i]
		if !p.InTier(r.Start, r.End) {
			continue
		}
		latest := p.MaxTime
		if latest < 0 {
			latest = p.Written
		}
		if !cfg.CleanupDelete || (cfg.RetentionBytes < 0 || excess < p.Bytes) &&
			(cfg.RetentionMs < 0 || now-latest <= cfg.RetentionMs) {
			break
		}
		start = p.Next
		excess -= p.Bytes
	}
	return start
}

func epochsOf(tier []bucket.Piece) (all []logdir.EpochStart) {
	for _, p := range tier {
		for _, e := range p.Epochs {
			if n := len(all); n == 0 || e.Epoch > all[n-1].Epoch {
				all = append(all, e)
			}
		}
	}
	return all
}

// regain returns r with the later pieces of its manifest that have left the local log, which begins
// at localStart. Their record was lost in a repair or a recovery.
func regain(
	pieces []bucket.Piece, r cluster.RemoteLog, localStart int64, epochAt func(int64) int32,
) cluster.RemoteLog {
	for _, p := range pieces {
		empty := r.Start >= r.End
		switch {
		case p.IndexBytes == 0, p.Next <= r.End:
			continue
		case p.Base >= localStart, !empty && p.Base > r.End,
			p.Next > localStart && epochAt(p.Last) != p.LastEpoch:
			return r
		case empty:
			r.Start = max(r.Start, p.Base)
		}
		r.End = p.Next
		r.LastEpoch = p.LastEpoch
	}
	return r
}

// holesOf returns the offsets of the tier of r that none of its pieces has.
func holesOf(tier []bucket.Piece, r cluster.RemoteLog) (holes []span) {
	next := r.Start
	for _, p := range tier {
		if p.Base > next {
			holes = append(holes, span{next, p.Base})
		}
		next = max(next, p.Next)
	}
	if next < r.End {
		holes = append(holes, span{next, r.End})
	}
	return holes
}
