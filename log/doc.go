// Package log stores the segments of one partition in Apache Kafka's on-disk format. It appends
// record batches, finds them by offset and timestamp, truncates at both ends, rewrites segments for
// compaction, and recovers after a crash.
//
// The package has no notion of producers, transactions, leaders, keys or topics. Those belong to
// the log's owner, the code that opened it. Return values notify the owner when a segment is
// created ([Appended], [Log.Roll]), removed ([Removed]) or rewritten ([RewriteResult]), so that it
// can maintain its own .snapshot, .txnindex and checkpoint files.
//
// # Layout
//
// The files of a segment are named after its base offset, the lowest offset that it may contain:
//
//	00000000000000000000.log         batches back to back
//	00000000000000000000.index       sparse: offset -> position in the .log
//	00000000000000000000.timeindex   sparse: timestamp -> offset
//
// All integers are big-endian. Package protocol specifies the batches, which have no padding.
//
// An .index entry holds the last offset of a batch and the position where the batch starts. A
// .timeindex entry holds the greatest timestamp so far and the last offset of its batch:
//
//	.index, 8 bytes                          .timeindex, 12 bytes
//	+-------------------+----------------+   +----------------------+-------------------+
//	| int32 offset-base | int32 position |   | int64 timestamp (ms) | int32 offset-base |
//	+-------------------+----------------+   +----------------------+-------------------+
//
// Both indexes ascend. A batch gets an entry if more than index.interval.bytes were appended since
// the last entry or since the segment was opened. The time index gets an entry only if the
// timestamp increased, and a final one when a roll or Close seals the segment. The first batch of a
// segment gets no entry, and a segment with only negative timestamps has an empty time index.
//
// Kafka preallocates and maps the indexes of the active segment. This package keeps up to 512
// recent entries per index in memory and never preallocates. Index files are created on their first
// write, at the latest when the segment is sealed. An empty segment needs no indexes, and a log
// from [New] needs no directory until its first append.
//
// Files with these suffixes may also be present. Unknown files are ignored.
//
//	.deleted          waits for the owner or the next Open to unlink it
//	.cleaned, .swap   output of a compaction in progress
//	.cut              data that recovery removed, kept for the operator
//
// # Concurrency
//
// The owner's lock admits one writer at a time. One Rewrite, Sync and any number of readers run
// concurrently with it. Sync and truncation exclude each other.
//
// Readers do not lock the log. The segment list is immutable and replaced atomically, the end of a
// segment is published under a sequence lock, and published index entries never change. A reader
// whose segment is replaced or removed retries with the current list. Compaction reuses file names,
// so a reader that opens a file checks afterwards that its segment still exists. A [Slice] keeps
// its file open until it is released.
//
// The lock order is segmentList.replaceMu, syncer.syncMu, sidecars.syncMu, sidecars.mu, and then at
// most one of a directory's locks, handle.syncMu and FileCache.mu.
//
// The logs of a log directory share a [FileCache]. An idle log has no open files and uses little
// memory. The cache never closes a file with unsynced writes, because only an open descriptor
// reliably reports a writeback error. It syncs such files on up to 32 goroutines, which end when
// few enough remain.
//
// # Crash safety
//
// A power loss may drop or tear any unsynced write or directory change. Package vfs defines the
// model. The owner durably checkpoints the recovery point and the log start.
//
// Recovery trusts the data below the recovery point, and all data after a clean shutdown. It never
// truncates a trusted segment: if one is unreadable, Open or the read returns [ErrCorrupt]. If data
// listed in Recovery.Segments is missing, Open returns [ErrLost] before it changes anything. It
// rejects message formats 0 and 1 with [ErrUnsupportedMagic].
//
// The following sections list the steps of each operation and the outcome of a crash.
//
// # Append
//
//  1. Roll if the batch needs a new segment.
//  2. If the batch needs an index entry and the in-memory tail is full, write the tail.
//  3. Write the batch, or a run of batches, at the end of the .log. If that fails, truncate the
//     partial write. If the truncation fails too, fail the log.
//  4. Publish the index entries, the segment's end and the log's end.
//
// The batch survives SIGKILL after step 3, and a power loss after the next Sync. Recovery either
// finds it complete with a valid CRC or truncates it.
//
// # Roll
//
// A batch needs a new segment in these cases:
//
//   - It would exceed segment.bytes, or its last offset is more than 2^31-1 above the base offset.
//   - Its max timestamp exceeds that of the segment's first batch by more than segment.ms, less a
//     random jitter of up to segment.jitter.ms.
//   - An index is full. The offset index holds segment.index.bytes/8 entries, and the time index
//     segment.index.bytes/12-1.
//
// If the first batch has no timestamp, the age counts from the segment's creation. An empty segment
// rolls only for the offset. The owner may roll earlier, as partition/roll.go does for internal
// topics. The steps are:
//
//  1. Seal the old segment's indexes. Sync them if nothing was appended since Open, because the
//     checkpointed recovery point may then equal the log end.
//  2. Sync the directory if a .log was created, renamed or removed since its last sync.
//  3. Create the new .log and publish the segment list. This is the commit point. The segment
//     starts at the log end, even before a gap, unless the batch's relative offset would overflow.
//
// Because of step 2, only the newest .log can be missing after a crash. The old segment need not be
// durable before the new one is written, because Open detects gaps. A log that may have gaps is
// synced before step 3.
//
// # Sync and AdvanceRecoveryPoint
//
//  1. Sync the sidecars, every unsynced .log below the offset, and the indexes of inactive
//     segments. AdvanceRecoveryPoint also syncs the indexes of the active segment.
//  2. Sync the directory if it changed. This is the commit point.
//  3. Advance the recovery point.
//
// After a kill, directory entries may not be durable, so the first sync always includes step 2. An
// error fails the log and is never retried. The recovery point stays below the end of the active
// segment and below its first unsynced index entry, so recovery never trusts an unsynced entry.
// AdvanceRecoveryPoint moves it up to the last batch.
//
// # TruncateTo
//
//  1. Lower the log end and the recovery point.
//  2. Rename later segments to .deleted, newest first, syncing the directory after each.
//  3. Truncate and sync the .log. This is the commit point.
//  4. Truncate and sync both indexes.
//
// After a crash before step 3, the log has no gap and ends between the offset and its old end.
// After a later crash, index entries beyond the end of the .log trigger a rebuild. The owner must
// checkpoint the recovery point before the next append.
//
// # ResetTo
//
//  1. Apply steps 1 and 2 of TruncateTo to all segments.
//  2. Create an empty .log and sync the directory.
//
// Recovery finds a prefix of the old log, the new log, or no segment. In the last case it creates
// one at the checkpointed log start.
//
// A reset to the log's end instead rolls, and removes the old segments from the first on. Recovery
// after a kill then finds a suffix, and so the same end.
//
// # TrimTo and RemoveBefore
//
// TrimTo raises the log start in memory. The owner's checkpoint is the commit point. RemoveBefore
// repeats these steps for each segment:
//
//  1. Sync the directory if an earlier change to a .log is not durable.
//  2. Raise the log start, remove the segment from the list, and rename its files to .deleted.
//
// Because of step 1, only the most recently removed segment can reappear. That leaves no gap, and
// retention removes it again.
//
// # Rewrite
//
//  1. Write and sync the new .log, indexes and .txnindex as .cleaned files. Sync the directory. A
//     single segment whose contents do not change is not rewritten.
//  2. Rename the .cleaned files to .swap, the .log last. Sync the directory. This is the commit
//     point, after which readers see the new segment.
//  3. Remove the .log of every old segment but the first. Remove the first one's .txnindex unless
//     there is a new one. Sync the directory.
//  4. Rename the .log.swap over the first .log. Sync the directory.
//  5. Rename the other .swap files and remove the remaining old files. Sync the directory.
//
// If recovery finds a .cleaned file, it removes the .swap files and then the .cleaned files.
// Otherwise the .swap files are complete, and it repeats steps 3 to 5. Each step is durable before
// the next, so no old segment reappears within the range of the new batches or without its
// .txnindex. As in Kafka, old segments after the last new batch may reappear intact. They contain
// only records that compaction had dropped.
//
// # Close
//
//  1. Seal the indexes of the active segment.
//  2. Sync as AdvanceRecoveryPoint does. Skip the indexes if the offset index is empty, because the
//     segment is then small enough to scan.
//
// A clean shutdown needs no recovery. Reads detect and bypass a wrong index.
//
// # Open
//
//  1. List the directory. Remove .deleted files and indexes without a .log. As in Kafka, discard
//     .cleaned files and the .swap files at or above the lowest of them. Other .swap files replace
//     the segments in their offset range.
//  2. After a clean shutdown, read only from the last index entry of the last segment. Scan that
//     segment if it does not end with a complete batch, and any segment without plausible indexes.
//  3. Otherwise, scan once from the batch at the recovery point, or from the start of its segment
//     if the index does not lead there. Each batch must be complete and have magic 2, a valid CRC
//     and ascending offsets. Pass it to [Replay].
//  4. Stop at the first invalid batch. Unless the log is compacted, also stop at a gap between
//     segments above the recovery point. Durably copy the rest of the segment to a .cut file if it
//     contains valid batches. Remove the later segments, renaming those with valid batches to .cut.
//     Then truncate the segment.
//  5. Rewrite the indexes of each scanned segment from where the scan started, except for a last
//     segment that is too small to have entries.
//
// Open is idempotent. After a crash it runs again and reuses an identical .cut file.
//
// # RepairIndexes
//
//  1. Treat the indexes as empty, so that readers search from the start of the segment. Scan the
//     segment and collect the entries in memory.
//  2. Durably remove the .index. Write and sync both indexes, and sync the directory.
//
// After a crash, Open rebuilds the indexes of a segment that has no .index.
//
// # Source files
//
// Start with log.go, append.go and read.go. A Log is the writer. Its parts own their locks: the
// segmentList, the syncer and the directory.
//
//	segment.go, index.go                        one segment
//	open.go, recover.go, salvage.go, repair.go  recovery
//	rewrite.go, swap.go                         compaction
//	filecache.go, writeback.go                  open files
package log
