package tiered

import (
	"slices"

	"oncelog/config"
	"oncelog/internal/bucket"
	"oncelog/protocol"
)

// The decisions about the pieces of a backup are pure.

// mergeGrowth is the minimum factor by which a merge enlarges each of its pieces. It bounds how
// often a byte is uploaded.
const mergeGrowth = 8

// A span is a range of offsets that must be uploaded.
type span struct{ from, to int64 }

// logFacts describe a partition in a backup.
type logFacts struct {
	from, end int64 // the offsets above the tier
	// avoids reports whether a pack must not be used any more.
	avoids func(key string) bool
	// epochAt returns the leader epoch of an offset in the log, or -1.
	epochAt func(offset int64) int32
	// mergeFloor is the lowest offset that may be merged in this backup.
	mergeFloor int64
	newBytes   int64 // the bytes that follow the pieces
}

// planPieces returns the pieces that stay, and the spans that complete them.
func planPieces(old []bucket.Piece, f logFacts) (kept []bucket.Piece, missing []span) {
	kept = old
	// The first piece may begin within a batch, which a log start that has gone back needs whole.
	drops := func(p bucket.Piece) bool {
		return p.Next <= f.from || f.avoids(p.Key) || p.Base == old[0].Base && p.Base > f.from
	}
	if slices.ContainsFunc(old, drops) {
		kept = slices.DeleteFunc(slices.Clone(old), drops)
	}
	// An unclean election or a power failure may have replaced the last records. Equal epochs at an
	// offset imply equal logs below it.
	for n := len(kept); n > 0 && f.epochAt(kept[n-1].Last) != kept[n-1].LastEpoch; n-- {
		kept = kept[:n-1]
	}
	kept = kept[:len(kept)-countMerged(kept, f)]
	next := f.from
	for _, p := range kept {
		if p.Base > next && next < f.end {
			missing = append(missing, span{next, p.Base})
		}
		next = p.Next
	}
	if next < f.end {
		missing = append(missing, span{next, f.end})
	}
	return kept, missing
}

// countMerged returns the number of last pieces that are uploaded again with the new records.
func countMerged(pieces []bucket.Piece, f logFacts) (merged int) {
	total := f.newBytes
	largest := int64(0)
	for i, p := range slices.Backward(pieces) {
		if p.Bytes >= bucket.LargePiece || p.Base < f.mergeFloor || p.Next > f.end {
			break
		}
		total += p.Bytes
		largest = max(largest, p.Bytes)
		if n := len(pieces) - i; n >= mergeGrowth && total >= mergeGrowth*largest {
			merged = n
		}
	}
	return merged
}

// mergesIn reports whether a partition's small pieces may be merged in the backup that follows a
// generation. The partitions take turns, which spreads the load.
func mergesIn(id bucket.LogID, generation int64) bool {
	return (uint64(leadership(id, 0))+uint64(generation))%bucket.MergeInterval == 0
}

func sizeOf(pieces []bucket.Piece) (bytes int64) {
	for i := range pieces {
		bytes += pieces[i].Bytes
	}
	return bytes
}

// outdated reports whether the copy of a compacted log holds too much that compaction has removed,
// or has held it for too long. local is the size of the same offsets on the disk.
func outdated(copied, local, ageMillis int64, cfg *config.Topic) bool {
	return copied > local && (copied >= 2*local || ageMillis > cfg.DeleteRetentionMs)
}

// A class is a kind of pieces that share packs, because they become unused at about the same time.
type class struct {
	again bool
	topic protocol.UUID // of a large one, which the deletion of another must not move
}

// classOf returns that of a piece. again means that its offsets were uploaded before. A small new
// piece is soon merged, and one that is uploaded again belongs to a slow partition.
func classOf(bytes int64, again bool, topic protocol.UUID) class {
	if bytes < bucket.LargePiece {
		return class{again: again}
	}
	return class{topic: topic}
}
