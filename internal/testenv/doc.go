// Package testenv is the kit that the tests of all packages share.
//
// By default, searches over seeds and crash points run a sample. With ONCELOG_EXHAUSTIVE=1, as in
// .ci/long, they run every case; see [Size]. [Poll] waits for state that has no notification,
// [LogBuffer] collects a log, and [Listener] accepts in-memory connections. All three also work in
// a synctest bubble.
//
// The package imports only the standard library. Raft's in-memory stores are in memraft.
package testenv
