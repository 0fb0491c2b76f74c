// Package undelete lists, undeletes and purges the topics that deleted.topic.retention.ms keeps.
//
// A deletion removes a topic from the metadata as usual, and leaves a cluster.DeletedTopic. The
// other packages follow that entry:
//
//   - Package reconcile closes the replicas and keeps them (partition/kept.go).
//   - A transaction coordinator records the outcome of a transaction in the entry, in place of the
//     markers that it cannot write (outcomes.go).
//   - A group coordinator parks the topic's offsets (groupcoordinator/offsets_undelete.go).
//
// An undelete asks every broker for its copies and its open transactions (poll.go). Once each
// transaction that is open in a copy has ended, the controller chooses the ISRs and creates the
// topic again (cluster/undelete.go).
//
// # Invariants
//
//   - A copy is removed only after the metadata has given up its topic, even for a full disk. So a
//     copy that a broker has reported is still there when the undelete needs it.
//   - A transaction that lists a deleted topic's name completes only after its outcome is recorded.
//   - An undelete with a gap needs the operator's consent.
//
// # Concurrency
//
// A [Service] is safe for concurrent use. Its goroutine purges the topics that have expired, and
// those that a disk has no room for (sweep.go).
package undelete
