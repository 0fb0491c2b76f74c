// Package groupcoordinator implements the group coordinator: groups of all protocols and their
// committed offsets, with and without transactions.
//
// A [Machine] holds the groups of one partition of __consumer_offsets and runs on a [Shard]. The
// Submit functions queue its operations.
//
// # State
//
// Hard state is derived from the partition's records, and only Replay writes it. For each group it
// holds the last GroupMetadata record, the committed offsets, and the pending offsets of open
// transactions. An offset belongs to a topic id, and is not returned once that topic is deleted.
//
// Soft state is the progress of a rebalance: joined members, parked requests and timers. After a
// load, every group with members is Stable with full session timeouts. Members that were in a
// rebalance detect that and rejoin. Operations change soft state directly. A change that must not
// survive a failed append is either made in Output.Next or rolled back in Output.Failed.
//
// The history for reports is soft too: a group's last 16 changes of membership, and a machine's
// last expired offsets. No decision reads it, and it is not rolled back.
//
// # Records
//
// formats.md in this directory specifies the records that the package writes. It reads all versions
// of the values of offsets and classic groups.
//
// # Consumer, share and streams groups
//
// The broker assigns for these groups. Their members, epochs and assignments are hard state, in a
// memberSet; only their timers are soft. An operation is a chain of appends, each of which leaves a
// valid state. A heartbeat that changes nothing appends nothing, and its cost does not depend on
// the size of the group. Work that may take long runs on a [Background] and returns as an
// operation.
//
// # Transactions
//
// An offset in a transactional batch is pending until its producer's next marker. A commit marker
// makes it the committed offset, unless a later record has already set that. An abort marker
// discards it.
//
// # Concurrency
//
// A Machine has no goroutines or locks and never reads the system clock; its shard serializes all
// calls. It never modifies a reply after returning it. A JoinGroup or SyncGroup that must wait is
// parked: the member stores the caller's token, and a later operation or timer replies to it.
//
// # Source files
//
// Start with submit.go and state.go. A Machine finds a request's group in its groupTable and passes
// the request on. Groups share only an env: settings, timers and metrics.
//
//	classic*.go                           the classic protocol
//	modern.go, memberset*.go              the common part of the other protocols
//	consumer*.go, share*.go, streams*.go  those protocols
//	offsets*.go                           commits, fetches, deletion and expiry
//	view.go, admin.go, records.go         cluster metadata, admin requests, record formats
package groupcoordinator
