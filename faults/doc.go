// Package faults injects faults into a broker, for tests of client code. Package testbroker and the
// route /faults are its two front ends; docs/testing.md is the manual.
//
// A rule matches requests and gives them an error code, a delay or a cut connection. An event
// happens once: a coordinator moves, a transaction times out, time jumps.
//
// Invariants:
//   - A broker without an [Injector] runs none of this code.
//   - Rules see only requests that a client sent over a connection, never those of the process or
//     of other nodes. Only the oldest matching rule applies to a request.
//   - By default, the handler never sees the matching entries. With Rule.After, the request takes
//     effect and only its response changes. Entries that do not match are served as usual.
//   - Events use the broker's own paths: an election, the coordinator's abort, retention and the
//     cleaner. When one returns, its effects are visible to clients.
//   - Rules belong to one node. Events are forwarded to the affected nodes of a cluster.
//
// rule.go defines rules and handler.go applies them: subject.go matches entries, refusal.go builds
// error responses, and sessions.go restores what a request omits. events.go runs events and node.go
// forwards them. http.go and json.go serve /faults.
package faults
