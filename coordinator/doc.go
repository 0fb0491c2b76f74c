// Package coordinator runs deterministic state machines, each on one partition of an internal
// topic.
//
// A [Host] holds the shards of one topic: one [Shard], with its [Machine], for each partition that
// this node leads. [Submit] queues an operation on a shard and returns a [Call] for its result.
// Every operation and every timer goes through four steps:
//
//	decide   The operation reads the machine and returns an Output: records, replies and
//	         effects. It changes no hard state.
//	append   The shard writes the records to the partition as one batch.
//	replay   The machine applies the records to its hard state, exactly as during a load.
//	release  The shard delivers the replies and effects when the high watermark has passed
//	         every record that the operation could see.
//
// # Invariants
//
//   - A machine's hard state is the fold of its log: replaying the log reproduces it.
//   - A failed append changes no hard state.
//   - No reply or effect is delivered before the records that the operation could see are
//     committed. This includes read-only operations and loaded records, because a reply must not
//     reveal state that a crash could undo. With [Options.CommitTimeout], a caller that waits too
//     long receives an error instead. The exception is [Output.Immediate].
//   - When a shard's leader epoch ends, it drops its machine and fails all outstanding calls with
//     NOT_COORDINATOR.
//
// Effects are delivered at least once, because Recover emits unfinished ones again. Their handler
// must be idempotent.
//
// # Time
//
// The time passed to an operation has a wall-clock and a monotonic reading. Timestamps in records
// use the first. Timeouts use the second, usually through a [Clock].
//
// # Concurrency
//
// One goroutine at a time runs a shard, and operations run in the order they were queued. On an
// idle shard the caller runs its own operation, which avoids a goroutine switch. A backlog is
// handed to a new goroutine that exits when the queue is empty. A shard also has a goroutine while
// it loads, and one while it waits for the high watermark. An idle shard has no goroutine and at
// most one timer. The lock order is Host.mu, Shard.mu, call.mu. Shard.mu guards the queue, not the
// machine.
//
// A panic in a machine is logged with its stack and stops that shard, as the end of its epoch
// would. Other shards are unaffected.
//
// # Source files
//
// Start with machine.go and shard.go. host.go loads shards, and call.go holds typed results.
package coordinator
