// Package raftstore keeps hashicorp/raft's log, term, vote and snapshots on disk. It detects
// damage and tolerates a full disk. The content of entries and snapshots is opaque to it.
//
// # On disk
//
//	metadata.db           a bbolt file with two buckets
//	  log                 | index u64 | -> entry (entry.go)
//	  stable              raft's term and vote, and the seal (seal.go)
//	snapshots/            raft's file snapshot store, with the two newest snapshots
//	reserve               the ballast, deleted when the disk is full (ballast.go)
//	repair.tmp/           a store that Replace is building
//	metadata.db.repaired  a store that Replace has committed but not yet moved into place
//	damaged-*/            the files that Replace has replaced
//
// # Crash safety
//
// An entry is durable once bbolt has synced the meta page of its transaction, which happens before
// StoreLogs returns. A snapshot is durable once raft has renamed its directory. Only then is the
// log compacted.
//
// # Concurrency
//
// A [Store] is safe for concurrent use and starts no goroutine. Store.mu serializes its writes. An
// open store holds an exclusive file lock; [Replay] and [Salvage] take a shared one.
//
// # Invariants
//
//   - Neither bbolt nor raft reads a file before it is verified. [Open] yields every committed
//     entry or a [DamageError], which [Salvage] and [Replace] resolve.
//   - The log reaches back to the older snapshot, so either snapshot may be lost. The exception is
//     a snapshot from the leader of a cluster: the log then starts again after it.
//   - snapshots/ is created after metadata.db is durable. A short or missing metadata.db is damage
//     if snapshots/ exists, and an interrupted first start otherwise.
package raftstore
