// Package txncoordinator implements the transaction coordinator: its state machine and the sender
// of its markers.
//
// A [Machine] holds the transactional ids of one partition of __transaction_state and runs on a
// [Shard]. The Submit functions queue its operations. Each transition appends one record with the
// complete new state of an id:
//
//	from                  event                               to
//	unknown, or idle      InitProducerId                      Empty
//	idle, or Ongoing      a partition or group is added       Ongoing
//	Ongoing               EndTxn(commit)                      PrepareCommit
//	Ongoing               EndTxn(abort), timeout, or fencing  PrepareAbort
//	idle                  EndTxn(abort) v5+                   PrepareAbort
//	PrepareCommit         all markers are written             CompleteCommit
//	PrepareAbort          all markers are written             CompleteAbort
//	idle                  the id expires                      unknown (a tombstone)
//
// Here "idle" is Empty, CompleteCommit or CompleteAbort. A transaction in a Prepare state is called
// completing.
//
// # Records
//
// Records use Kafka's TransactionLogKey version 0 and TransactionLogValue version 1 (version 0 if
// transaction.version is 0). Oncelog adds one tagged field, which Kafka skips: tag 100 holds
// lastProducerEpoch, so that a retried InitProducerId is recognized after a restart. The tag is
// omitted when its value is -1. An id maps to a partition as a group does in __consumer_offsets, by
// Java's String.hashCode. The topic is compacted. groupcoordinator/formats.md has the encoding of
// strings, arrays and tags.
//
//	key:      version int16 | transactionalId string
//	value v1: version int16 | producerId int64 | producerEpoch int16 | timeoutMillis int32
//	        | state int8 | topics | lastUpdateMillis int64 | startMillis int64 | tags
//	state:    0 Empty, 1 Ongoing, 2 PrepareCommit, 3 PrepareAbort, 4 CompleteCommit,
//	          5 CompleteAbort
//	topics:   compact array of {name compact string, partitions compact array of int32, tags};
//	          null in state Empty
//	tags:     0 previousProducerId int64 (-1) | 1 nextProducerId int64 (-1)
//	        | 2 clientTransactionVersion int16 (0) | 100 lastProducerEpoch int16 (-1)
//
// # Crash safety
//
// The outcome of a transaction is final once its Prepare record is committed. Markers are effects
// of that record, so none is sent earlier. The Complete record is written after every partition has
// its marker. A coordinator that loads a completing transaction resends all its markers with a
// higher coordinator epoch. A duplicate marker has no effect on a partition. A partition without a
// leader is retried. One that the metadata lacks counts as deleted only after a read barrier.
//
// # Round trips
//
// On a cluster, a transaction takes five round trips between nodes: a leader's call that adds its
// partitions, the replication of the data, that of the Prepare record, the call that sends the
// markers, and their replication. Each needs the one before it. The markers could travel with the
// next transaction's data only if EndTxn returned before its records are visible. Two more writes
// are replicated in the background, for the following reasons.
//
// No reply waits for the Complete record. The outcome follows from the Prepare record, and the
// committed markers make it visible. If the Complete record is lost, the next coordinator resends
// the markers. They cannot end the next transaction, whose add follows the Complete record in the
// log, and so is committed only together with it.
//
// The exception is a provisional add, which is answered before its Ongoing record is committed.
// Without that record, a transaction in a partition would hang. But the Prepare record of the
// previous transaction can stand in for it, under transaction version 2:
//
//  1. When the markers are written, the Complete record waits for up to completeDelay.
//  2. An add in that time, of partitions that the Prepare record lists, appends one batch: the
//     Complete record, and an Ongoing record with all partitions of the Prepare record. The others
//     are reserved. Their adds write nothing, and those that are never added get no marker.
//  3. The reply names the coordinator epoch. The leader appends only while the producer's last
//     marker in the partition has that coordinator epoch and the batch's producer epoch.
//
// A crash at any point leaves the next coordinator one of two records:
//
//   - The Ongoing record. It lists every partition of a provisional add. The coordinator does not
//     know which are reserved, and gives each a marker. That has a higher producer epoch, which
//     rejects a late append.
//   - The Prepare record, whose markers it resends. A partition that commits the marker voids the
//     provisional add by step 3, however late a deposed coordinator has given it. One that holds
//     records of the next transaction rejects the marker, because it has their epoch (KIP-1228).
//     The coordinator then appends the batch of step 2 itself.
//
// In both cases the producer then depends on the partitions of its previous transaction. So adds
// are provisional only if those outlast the coordinator's node: each has three replicas in sync.
// Also, no replica of the coordinator's partition may run an earlier release, which would retry a
// rejected marker forever. All other adds wait for their record, which takes a sixth round trip.
//
// # A log that has gone back
//
// A power failure or an unclean election can take records from the coordinator's log and leave the
// producer's later ones in a partition. That partition rejects every marker, for its old epoch.
// The coordinator then completes the transaction without it, and in the same batch prepares an
// abort at the highest epoch. This ends whatever the producer has left open in those partitions,
// and its next InitProducerId gets a new producer id. A deposed coordinator meets the same
// rejection, but cannot commit the batch, and so sends no marker.
//
// # Late markers
//
// A request that its sender abandoned may still arrive after its transaction is complete. Before
// transaction version 2, its marker would end the producer's next transaction. Three checks reject
// it, one for each way in which the marker can have been written meanwhile:
//
//   - By a new coordinator: the partition has seen a higher coordinator epoch.
//   - At a new leader epoch: the request names the leader epoch of each partition.
//   - By a repeated request to the same leader: the leader's [Gate] has seen a later generation.
//
// # Recreated topics
//
// Records and markers name a topic, and a lagging node may still know a deleted topic by that name.
// A marker written there would leave the transaction open in the new topic. So a leader sends the
// topic's id when it adds or verifies a partition, and the coordinator accepts only the id in its
// own metadata. From then on it knows that topic or a later one, and its markers carry the id.
//
// A deleted topic may be undeleted later, with the transactions that were open in it. So a
// transaction that lists its name completes only after [SenderOptions.KeepOutcome].
//
// # Differences from Kafka
//
// Kafka responds to EndTxn when the Prepare record is committed, and rejects requests with
// CONCURRENT_TRANSACTIONS until the Complete record is written. Oncelog delays both the EndTxn
// response and those requests until the markers are committed, and from then on reports the
// transaction as complete. If the wait times out, it responds as Kafka does.
//
// In Kafka, a transaction whose marker is rejected for its epoch never completes.
//
// A failed append leaves no pending transition behind.
//
// # Concurrency
//
// A [Sender] starts goroutines on demand: up to 8 per remote broker, one per local batch that is
// large or must wait, one per batch with an unknown topic, and one for retries. Gate.mu is acquired
// before the locks of shards and partitions.
//
// # Source files
//
// Start with submit.go and state.go. init.go, add.go, end.go, complete.go and expire.go hold the
// transitions. sender.go, queue.go, retry.go and gate.go deliver markers. hold.go delays commits
// for a backup.
package txncoordinator
