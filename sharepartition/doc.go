// Package sharepartition delivers the records of share groups (KIP-932) on a partition's leader.
//
// A share partition is the progress of one group in one partition. A pure machine holds the state
// of each record between its start and its end, as ranges of offsets:
//
//	             fetch: count+1           accept
//	available  ------------------>  acquired  ------>  acknowledged
//	    ^                             |  |  |  gap
//	    +-----------------------------+  |  +------->  archived
//	     release, lock timeout or end    |                ^
//	     of the session, below the       |                | dead-lettered, or no queue
//	     delivery limit                  +---------->  archiving
//	                        reject, or at the limit
//
// A [Partition] drives one machine with the log, a timer and the [Persister]. A [Host] holds the
// partitions and the members' sessions. Records stay in their segment files: a fetch reads only
// batch headers, and records are decoded only for the dead-letter queue.
//
// # Invariants
//
//   - An acknowledgement takes effect, and is answered, only after it is stored. If the write
//     fails, its records remain locked. So an accepted record is not delivered again.
//   - That includes a deposed leader that has not noticed yet. A request gets records only under a
//     lease, which runs from the start of a successful write. A load fences such writes and then
//     waits for a lease's length. Acknowledgements renew the lease, or else an empty write does.
//   - Locks are never stored. After a load, a delivery without an outcome is forgotten, so no
//     record is lost. The end of a lock takes effect at once, and is stored afterwards.
//   - The start passes only records that are done, or that are no longer in the log.
//   - A Partition serves one leader epoch, and its load fences the writes of earlier ones. On the
//     same node, it loads only after its predecessor's last write.
//   - A dead-letter record is written at least once, unless the queue refuses it.
//
// # Concurrency
//
// Host.mu and Partition.mu are never held together. Partition.mu is held while a fetch reads the
// log, so it precedes the locks of package partition. It is never held during a call to the
// persister or the dead-letter queue. A Partition has a goroutine while it loads, one while it has
// changes to write, and one while it has dead-letter records to send.
//
// # Source files
//
// Start with machine.go, whose decisions are in acquire.go and acknowledge.go. partition.go and
// read.go drive it. host.go and session.go hold the sessions.
package sharepartition
