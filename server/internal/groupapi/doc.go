// Package groupapi serves the Kafka APIs of groups and their offsets.
//
// Its handlers follow the rules of package handler. They route a request to the shard that owns its
// group, where package groupcoordinator decides it.
package groupapi
