// Package idempotence tracks the producers of one partition: their sequence numbers, epochs and
// open transactions. It decides whether a batch is new, a duplicate or invalid.
//
// A [Table] is a fold over the partition's log. Check and CheckMarker do not modify it. Apply and
// ApplyMarker run after a successful append, and during recovery. Only verifications (KIP-890) are
// not in the log: after a restart, the next append is verified with the transaction coordinator
// again. [Table.Rollback] undoes the batches that a follower truncates.
//
// A Table is guarded by its partition's lock. table.go has the rules, journal.go the rollback, and
// snapshot.go the file formats.
//
// # Snapshots
//
// A table is saved as two files, named after the log end offset at that time. `<offset>.snapshot`
// has Kafka's format:
//
//	+---------------------+------------------------------+-------------+---------+
//	| version int16 (1)   | CRC-32C uint32 over the rest | count int32 | entries |
//	+---------------------+------------------------------+-------------+---------+
//	entry, 46 bytes: producerId int64, epoch int16, lastSequence int32, lastOffset int64,
//	                 offsetDelta int32, timestamp int64, coordinatorEpoch int32,
//	                 currentTxnFirstOffset int64
//
// The entries are sorted by producer id. lastSequence, lastOffset and offsetDelta describe the
// producer's newest batch, and are -1, -1 and 0 if the log has only markers of that producer. The
// last two fields are -1 if absent.
//
// `<offset>.window` is an Oncelog extension that Kafka ignores. It holds each producer's whole
// deduplication window and last append time, and is omitted if there are no producers:
//
//	+-------------------+----------------+---------------------+-------------+---------+
//	| version int16 (1) | CRC-32C uint32 | snapshot CRC uint32 | count int32 | windows |
//	|                   | over the rest  |                     |             |         |
//	+-------------------+----------------+---------------------+-------------+---------+
//	window: producerId int64, appended int64, count uint8 (at most 5), batches (oldest first)
//	batch:  lastSequence int32, offsetDelta int32, lastOffset int64, timestamp int64
//
// The snapshot CRC ties the two files together. If Kafka rewrites the snapshot, the window file is
// ignored.
//
// # Invariants
//
//   - The sequence numbers of one producer and epoch are contiguous, modulo 2^31.
//   - A transaction is open from its first batch to its producer's next marker.
//   - Table.ongoing holds exactly the open transactions, sorted by first offset.
package idempotence
