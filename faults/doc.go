// Package faults makes a broker misbehave on purpose, for tests of client code. Package testbroker
// and the route /faults are its two front ends; docs/testing.md is the manual.
//
// A rule matches requests and gives them an error code, a delay or a cut connection. An event
// happens once: a coordinator moves, a transaction times out, time jumps.
//
// Invariants:
//   - A broker without an [Injector] runs none of this code.
//   - Rules see only requests that a client sent over a connection, never those of the process or
//     of other nodes. A request is taken by the oldest rule that matches, and by no other.
//   - A fault before the effect keeps the matching entries from the handler. A fault after it
//     changes only the response. Entries that do not match are served as usual.
//   - Events use the broker's own paths: an election, the coordinator's abort, retention and the
//     cleaner. When one returns, its effects are visible to clients.
//   - Rules belong to one node. Events reach the nodes of a cluster that they concern.
package faults
