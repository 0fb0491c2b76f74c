// Package rolling restarts the nodes of a cluster one at a time, as a client.
//
// A node is restarted only while every node is up and every replica is in sync. The active
// controller goes last, so it is elected once. All nodes check their settings before the first one
// stops.
//
// A node of v0.5.0 has no operation for a restart. Its package's upgrade leaves a process beside
// it, which waits for a dynamic setting that names the node (earlier.go).
package rolling
