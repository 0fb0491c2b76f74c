// Package sharecoordinator stores the delivery state of share partitions (KIP-932).
//
// A share partition is one partition as one share group sees it. Its leader keeps the state of the
// records in memory, and the durable copy lives here: a [Machine] holds the keys of one partition
// of __share_group_state and runs on a shard of package coordinator. A [Persister] is the client of
// all machines in the cluster, for partition leaders and group coordinators.
//
// # Records
//
// The formats are Kafka's. A key is an int16 type and the share partition. A value is the int16
// version 0 and a flexible struct, in the encoding of groupcoordinator/formats.md.
//
//	key       type | group string | topic id | partition int32
//	snapshot  type 0: snapshot epoch | state epoch | leader epoch | start offset | create time |
//	          write time | batches | tag 0: complete count. A null value deletes the key.
//	update    type 1: snapshot epoch | leader epoch | start offset | batches |
//	          tag 0: complete count
//	batch     first offset | last offset | delivery state int8 | delivery count int16
//
// Epochs and the complete count are int32, and offsets and times int64. The complete count is the
// number of finished records from the start offset on. The delivery states are 0 available, 2
// acknowledged, 3 archiving and 4 archived. The start offset is -1 until it is known. A key maps to
// a partition by Java's String.hashCode of "group:topic id:partition", with the id in URL-safe
// base64.
//
// A write appends an update with only its own batches. Where batches overlap, the higher delivery
// count wins, and then the higher state. After
// share.coordinator.snapshot.update.records.per.snapshot updates, the write is a snapshot instead.
//
// The topic must not be compacted or limited by retention. Every PruneInterval, the machine has its
// partition synced, and pruned below the oldest snapshot that is still needed. Every ColdInterval,
// it rewrites the snapshots of idle keys, which would otherwise prevent the pruning. Both intervals
// are five minutes by default.
//
// # Invariants
//
//   - The batches of a key are sorted, disjoint, and at or above its start offset.
//   - Within a state epoch the start offset only rises, and so does the pair of delivery count and
//     delivery state of each offset. Writes may therefore be repeated and reordered.
//   - A Read fences the writes of earlier leader epochs, and an Initialize those of earlier state
//     epochs.
//   - A state epoch is initialized once. A late retry cannot erase what was written since.
//   - No result comes from a deposed coordinator: a write confirms the leadership by committing,
//     and every other result waits for [PersisterOptions.Confirm].
//   - A machine without recent writes has no timer.
//
// # Source files
//
// Start with operations.go and machine.go. state.go merges states, and maintenance.go snapshots and
// prunes. persister.go, local.go and remote.go are the client. each.go starts the only goroutines,
// up to 16 per call. rewind.go serves the promotion of a mirror.
package sharecoordinator
