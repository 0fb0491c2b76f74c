// Package workload runs clients whose history shows whether a broker keeps its exactly-once
// guarantees under faults. A [Load] has three topics and these clients:
//
//   - Writers run transactions over several partitions of "in", and abort a third of them.
//   - Copiers form a group that copies "in" to "out", with their offsets in the transaction.
//   - An idempotent producer numbers the records of "plain".
//   - A read_committed reader follows "in" and "out".
//
// [Load.Finish] checks that no acknowledged record is lost or duplicated, that no aborted record is
// visible, that each transaction is atomic, and that nothing the reader saw has changed. The checks
// do not depend on timing.
//
// [Groups] adds a consumer, a streams and a share group. It checks that no acknowledged offset is
// lost, that a member cannot commit once another has its partition, and that every committed record
// is processed and not delivered again after its acceptance.
//
// A [Chain] is for a cluster that takes over from another, and may have lost its latest state.
package workload
