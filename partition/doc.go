// Package partition manages replicas: a single one ([Partition]), those in one log directory
// ([LogDir]), and all of a node ([LogDirs]). A replica consists of a log and the state derived from
// it: producer state, the index of aborted transactions, and leader epochs.
//
// # Concurrency
//
// Partition.mu guards the writer side of the log and all derived state. Under it, an append checks
// the sequence number, assigns offsets, writes the batch and updates the producer state. Checksums,
// record validation and compression happen before the lock is acquired. Readers do not acquire it:
// they use a view of four offsets that each completed change publishes. Syncs run concurrently with
// appends.
//
// Waits hold no lock. The view also guards a [Leader]'s state of its followers. The lock order is:
//
//  1. LogDirs.placementMu, or cleaner.evaluateMu in a cleaner worker
//  2. LogDir.changeMu
//  3. Partition.syncMu
//  4. Partition.mu
//  5. the checkpoint writers
//  6. the locks of the log, the transaction index and the view
//  7. leaves, such as LogDir.mu and cleaner.mu
//
// Each log directory runs a scheduler and log.cleaner.threads cleaner workers until it closes. The
// other goroutines end when their work is done: up to 32 for syncs, 32 for the recovery point
// flusher, GOMAXPROCS for creations, one to close idle files and one to probe the disk. Opening and
// closing use num.recovery.threads.per.data.dir.
//
// # Invariants
//
//   - Log start offset <= last stable offset <= high watermark <= log end offset. See [Offsets] for
//     the one exception.
//   - The producer state equals a replay of all batches up to the log end offset.
//   - A rejected append leaves the partition unchanged, but may modify the caller's batch.
//
// # Files
//
// Package logdir describes the log directory, and package log the segments. This package adds
// .snapshot and .txnindex files in Kafka's formats. A .window file next to a snapshot holds the
// producer state that Kafka's format lacks. Kafka ignores it.
//
// # Crash safety
//
// Creation: A replica is created in memory. Its directory, partition.metadata and first segment are
// created in the background and made durable before the first append. So a directory that a power
// failure leaves without metadata has no records, and the next start removes it. A deleted
// partition is removed from the checkpoints before its name is reused.
//
// Deletion: The directory gets the suffix -delete and is removed after file.delete.delay.ms. The
// rename is durable before any file is removed. After a power failure the partition is either
// intact or is removed by the next start. The commit point is the metadata entry that deletes the
// topic, so a directory that was not yet renamed becomes a stray.
//
// kept.go keeps the replicas of a topic that can be undeleted, and revive.go opens them again.
//
// Append: A written batch survives a process crash, and a synced one a power failure. Like Kafka,
// the default settings rely on replication instead of fsync. With flush.messages=1, the high
// watermark and every acknowledgement wait for the sync. With a larger value, only the append that
// reaches the count waits. Syncs use group commit: each covers all appends before it started. The
// transaction index entry of an abort marker is written after the marker. If that fails, the entry
// stays in memory, and recovery derives it from the log.
//
// Sync: Pending derived state is written and synced, then the log is synced, and then the recovery
// point moves. A failed fsync takes the partition offline, because the state of the disk is unknown
// and a retry could falsely succeed. If the disk is too full for the derived state, the log is
// still synced but the recovery point stays.
//
// Advancing the recovery point: This sync also covers the indexes of the active segment and a
// producer snapshot at the log end, so that recovery can start within the segment. The
// recoveryPointFlusher runs it often enough to honor log.recovery.max.bytes. It first writes out
// most of the data, one partition at a time, so that no append waits for a long fsync.
//
// Compaction: Before its first compaction, a log is added to cleaner-offset-checkpoint, so that
// recovery accepts gaps in it. Before a new segment replaces the old ones, the removal horizon is
// written, and so is each snapshot with an open transaction whose marker is being removed.
//
// Leader epochs: Batches carry their epoch, so leader-epoch-checkpoint may lag. It is made durable
// before the recovery point passes the start of an epoch, and at shutdown.
//
// Roll: A producer snapshot is written for the base of the new segment. Like the transaction index,
// it is synced before the recovery point passes it, and before the segments below it are removed.
// If its checksum is wrong, recovery replays from an older snapshot.
//
// Shutdown: Snapshots are written at the log ends, everything is synced, and the checkpoints are
// written. The clean-shutdown marker comes last, and only if all of that succeeded. The next start
// durably removes the marker before it changes anything else.
//
// Start: After a clean shutdown, only file names and sizes are checked, and producer state is
// loaded on first use. After a crash, the log is scanned from the recovery point and a torn tail is
// truncated. The same scan rebuilds the derived state, starting from the newest snapshot that is
// known to be durable. Data below the recovery point is not modified. An offset gap counts as data
// loss, unless the log is compacted or listed in cleaner-offset-checkpoint. Partitions open before
// the cluster metadata, so their provisional settings must neither delete nor compact.
//
// Damage: A clean shutdown lists all segments and their sizes in a manifest. If the next start
// finds a segment missing or shorter, it describes the loss in damage.txt. The partition stays
// offline until an operator removes that file or DiscardDamaged retires it. Missing or invalid
// indexes, transaction indexes and leader epochs are rebuilt from the log, and invalid snapshots
// are discarded. A partition without a readable partition.metadata is offline until Create supplies
// its topic ID or Stray retires it.
//
// Faults: A replica that has failed or has unreadable records reports a [Fault]. Its owner may
// Discard it and copy it again.
//
// Truncation: A follower whose leader lacks committed records copies them to a stray
// directory before it removes them. rescue.go has the steps.
//
// Checkpoints: They are replaced atomically and durably. An unreadable one counts as empty, which
// lengthens recovery.
//
// Deletion for the disk budget (space.go) is retention with file.delete.delay.ms=0. truncate.go,
// removals.go, move.go and reassign.go describe a follower's truncation, compaction while a
// follower is away, and moves between log directories and between nodes. writebehind.go writes a
// log back while it grows. mirror.go, replacement.go and install.go let a leader copy another
// cluster, and setaside.go, unexpired.go and unused.go keep what that copy gives up. gaps.go finds
// a segment that it has lost. tier.go, tail.go, guard.go, held.go and copy.go are the replica's
// part in tiered storage and backups.
//
// # Source files
//
// Start with partition.go, append.go and read.go. A Partition coordinates parts that own their
// state: storage, health, producerState, epochCache, syncScheduler and view.
//
//	producers.go, txnindex.go, epochs.go              derived state
//	open.go, recovery.go, sync.go, recoverypoint.go   durability
//	leader.go, await.go, follower.go, truncate.go     replication
//	rescue.go, rescued.go                             copies of truncated records
//	retention.go, cleaner.go, compaction.go           cleanup
//	logdir*.go, move.go                               sets of replicas
package partition
