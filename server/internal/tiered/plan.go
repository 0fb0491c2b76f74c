package tiered

import (
	"slices"

	"oncelog/cluster"
	"oncelog/config"
	"oncelog/internal/bucket"
	"oncelog/logdir"
)

// maxMergeBytes is the size up to which the pieces of a backup absorb their predecessors. Each
// absorption uploads those again.
const maxMergeBytes = 16 << 20

// drop removes the pieces that match, except those of the tier.
func drop(
	pieces []bucket.Piece, r cluster.RemoteLog, match func(bucket.Piece) bool,
) []bucket.Piece {
	return slices.DeleteFunc(pieces, func(p bucket.Piece) bool {
		return !p.InTier(r.Start, r.End) && match(p)
	})
}

// insert adds a piece in place of those that end within it.
func insert(pieces []bucket.Piece, r cluster.RemoteLog, added bucket.Piece) []bucket.Piece {
	pieces = drop(pieces, r,
		func(p bucket.Piece) bool { return p.Next > added.Base && p.Next <= added.Next })
	at := len(pieces)
	for at > 0 && pieces[at-1].Next > added.Next {
		at--
	}
	return slices.Insert(pieces, at, added)
}

// covered returns the end of the offsets that the pieces hold from start on without a gap.
func covered(pieces []bucket.Piece, start int64) int64 {
	for _, p := range pieces {
		if p.Base <= start {
			start = max(start, p.Next)
		}
	}
	return start
}

// dropDiverged removes the last pieces until one is part of the log. An unclean election or a power
// failure may have replaced their records. Equal epochs at an offset imply equal logs below it.
func dropDiverged(
	pieces []bucket.Piece, r cluster.RemoteLog, epochAt func(offset int64) int32,
) []bucket.Piece {
	for len(pieces) > 0 {
		if p := pieces[len(pieces)-1]; p.InTier(r.Start, r.End) || epochAt(p.Last) == p.LastEpoch {
			break
		}
		pieces = pieces[:len(pieces)-1]
	}
	return pieces
}

// absorb returns where a new piece of a number of bytes begins, which is at least floor. It takes
// in the last pieces while they are not much larger, which keeps their number logarithmic.
func absorb(pieces []bucket.Piece, from, floor, bytes int64) int64 {
	for _, p := range slices.Backward(pieces) {
		if p.Next != from || p.Base < floor || p.IndexBytes > 0 || bytes > maxMergeBytes-p.Bytes ||
			p.Bytes >= 2*bytes {
			break
		}
		from = p.Base
		bytes += p.Bytes
	}
	return from
}

// sizeOf returns the size of the pieces that overlap [start, end).
func sizeOf(pieces []bucket.Piece, start, end int64) (bytes int64) {
	for _, p := range pieces {
		if p.Next > start && p.Base < end && start < end {
			bytes += p.Bytes
		}
	}
	return bytes
}

// outdated reports whether the copy of a compacted log holds too much that compaction has removed,
// or has held it for too long. local is the size of the same offsets on the disk.
func outdated(m *bucket.Manifest, copied, local int64, cfg *config.Topic, now int64) bool {
	return copied > local && (copied >= 2*local || now-m.Whole > cfg.DeleteRetentionMs)
}

// expire returns the start of a tier after retention. local is the size of the log above the tier.
func expire(
	pieces []bucket.Piece, r cluster.RemoteLog, local int64, cfg *config.Topic, now int64,
) int64 {
	excess := local - cfg.RetentionBytes
	for _, p := range pieces {
		if p.InTier(r.Start, r.End) {
			excess += p.Bytes
		}
	}
	start := r.Start
	for _, p := range pieces {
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

func epochsOf(pieces []bucket.Piece, r cluster.RemoteLog) (all []logdir.EpochStart) {
	for _, p := range pieces {
		for _, e := range p.Epochs {
			if n := len(all); p.InTier(r.Start, r.End) && (n == 0 || e.Epoch > all[n-1].Epoch) {
				all = append(all, e)
			}
		}
	}
	return all
}
