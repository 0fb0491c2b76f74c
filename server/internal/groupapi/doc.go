// Package groupapi serves the Kafka APIs of groups and their offsets.
//
// Its handlers follow the rules of package server, whose API table lists them: one file per API,
// with a header that documents its behavior. They route a request to the shard that owns its group,
// where package groupcoordinator decides it.
package groupapi
