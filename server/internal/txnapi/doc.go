// Package txnapi serves the Kafka APIs of transactions. Its handlers follow the rules of package
// handler. A [Handler] routes a request to the shard that owns its transactional ID, where package
// txncoordinator decides it. On a partition's leader, a [Verifier] checks with that coordinator
// before a transaction's first append, and a [MarkerWriter] appends the marker that ends it.
//
// Verifications and markers between nodes carry topic IDs. A lagging node could otherwise write a
// marker to a deleted topic, and leave the transaction open in a new topic of the same name.
//
// [ProducerIDs] has one goroutine while it prefetches a block. stall.go runs on the timers of
// connections. All locks are leaves.
package txnapi
