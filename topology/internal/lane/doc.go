// Package lane makes the decisions for one stage on one input partition: where batches end, when
// they are retried, which of them share a transaction, and what that transaction contains.
//
// It has no client, clock or goroutine. Package topology drives it with goroutines and franz-go;
// package topologytest drives it step by step over logs in memory. Both follow this cycle:
//
//	Open                                      claim the lane, restore its table
//	Transport.ReadInput -> Feed -> Cut        form batches
//	Attempt.Run -> Finish                     process them, in any order
//	Prepare -> Transport.Commit -> Committed  commit them, in order
//
// An error ends the [Session]. Unless the error is fatal, the driver opens another session on the
// same table. A Session is owned by one goroutine; only Attempt.Run may run concurrently.
//
// # The lane log
//
// A lane owns one partition of a compacted topic:
//
//	KEY            a value of the table, or a tombstone
//	\x00timer KEY  the time of a timer, or a tombstone
//	\x00claim      the owner; a transaction of its own
//	\x00type       the codec.Shape of the table's values
//	\x00batch      the Progress, with its Proof in a header
//
// # Invariants
//
//  1. Each transaction except a claim ends with one progress record, and their ids never decrease.
//  2. At each progress record, the table is the result of the input up to that record's offset.
//  3. Batch n+1 commits after batch n, and is never visible before it.
//  4. A cut in the log binds every later attempt, unless compaction removes all of its records, or
//     it has more bundles than the stage now takes. An Outside stage commits only such batches, and
//     repeats one only with the same records.
//  5. After a claim, no earlier owner commits anything.
//  6. The table is the fold of the log up to its position. It changes only when the log is read or
//     a commit is confirmed. A local copy is used only if it has the sum that the log has.
//  7. Each timer that is due fires before the next batch commits.
//  8. A watermark never falls, and follows the records that were sent before it.
//
// # Files
//
// restore.go, proof.go, input.go and ids.go open a session. session.go and batch.go form batches.
// transaction.go and group.go commit them, with overlay.go, timers.go and outbox.go. bundle.go and
// sequence.go pack and number records. plan.go and watermark.go keep event time.
package lane
