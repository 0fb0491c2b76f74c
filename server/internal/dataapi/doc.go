// Package dataapi serves the Kafka APIs that need only this node's replicas: Produce, Fetch, offset
// lookups, record deletion and log directories. Its handlers follow the rules of package handler.
//
// A [Mover] has one goroutine while its queue is not empty. All locks are leaves.
package dataapi
