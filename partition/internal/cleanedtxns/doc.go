// Package cleanedtxns determines which transactional batches and markers a compaction may remove.
// A [Tracker] is owned by one goroutine.
package cleanedtxns
