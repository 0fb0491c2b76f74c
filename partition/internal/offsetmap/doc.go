// Package offsetmap holds the last offset of each key during one compaction.
//
// Invariant: a map's memory stays within the limit that it was created with, and a key that it
// holds can always be updated. A map is owned by one goroutine.
package offsetmap
