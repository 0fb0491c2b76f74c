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
// omitted when its value is -1.
//
//	value v1: version int16 | producerId int64 | producerEpoch int16 | timeoutMillis int32
//	        | state int8 | topics | lastUpdateMillis int64 | startMillis int64 | tags
//	topics:   compact array of {name compact string, partitions compact array of int32, tags};
//	          null in state Empty
//	tags:     0 previousProducerId int64 (-1) | 1 nextProducerId int64 (-1)
//	        | 2 clientTransactionVersion int16 (0) | 100 lastProducerEpoch int16 (-1)
//
// # Crash safety
//
// The outcome of a transaction is final once its Prepare record is committed. Markers are effects
// of that record, so none is sent earlier. The Complete record is written when every partition has
// its marker. A coordinator that loads a completing transaction resends all its markers with a
// higher coordinator epoch. A duplicate marker has no effect on a partition. A partition without a
// leader is retried. One that the metadata lacks counts as deleted only after a read barrier.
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
// # Differences from Kafka
//
// Kafka responds to EndTxn when the Prepare record is committed, and rejects requests with
// CONCURRENT_TRANSACTIONS until the Complete record is written. Oncelog delays both the EndTxn
// response and those requests until the transaction is complete. If the wait times out, it responds
// as Kafka does.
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
// Start with submit.go and state.go. init.go, add.go, end.go and expire.go hold the transitions.
// sender.go, queue.go, retry.go and gate.go deliver markers.
package txncoordinator
