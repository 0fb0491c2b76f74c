// Package horizon keeps a replica's removal horizon: the offset after the last tombstone or
// transaction marker that compaction has removed from its log, or from the log that it was copied
// from.
//
// Invariant: the horizon is durable before the log lacks such a record. It may be too high, which
// costs a follower an unnecessary copy.
package horizon
