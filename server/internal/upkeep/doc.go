// Package upkeep serves the jobs that concern every node: settings that take effect at a start, a
// restart, and the setup of a bucket. The broker that receives such a job calls the nodes, so it
// also reaches those that are only controllers.
//
// The metadata has the shared settings, and each node keeps a copy in a file (follow.go, package
// shared). A node that has started with an outdated copy starts again before it serves or deletes
// anything. A change is committed only after every running node has loaded it for a trial
// (change.go), and a bucket only after every broker has written to it and read the others' objects
// (bucket.go, probe.go, move.go).
//
// A node restarts only if its installed program accepts its settings (restart.go). The command
// decides when that is safe, and a lease at the controller keeps two commands apart.
//
// A Service is safe for concurrent use. Its locks are leaves.
package upkeep
